import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';
import { intentKeyOf } from './old-intents.ts';

test('an intent key uses the lowest hash tag that maps to its slot', () => {
  const first = new Map<Slot, string>();
  const key = Buffer.from('\0kvorum:intent:{..}');
  for (let tag = 0; tag < 2 ** 16; tag++) {
    key.writeUInt16BE(tag, key.length - 3);
    const slot = slotOf(key);
    if (!first.has(slot)) first.set(slot, key.toString('latin1'));
  }
  equal(first.size, SLOT_COUNT);
  for (const [slot, expected] of first) equal(intentKeyOf(slot).toString('latin1'), expected);
});
