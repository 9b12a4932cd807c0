import { deepEqual, throws } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { asBuffer } from '../../../base/bytes.ts';
import type { Slot } from '../../../base/ids.ts';
import { RecordsReader, RecordsWriter } from './load-records.ts';

function writeSlots(slots: readonly (readonly string[])[], memoryBytes = 0) {
  const writer = new RecordsWriter(Buffer.from(new SharedArrayBuffer(memoryBytes)));
  for (const [slot, keys] of slots.entries()) {
    for (const [index, key] of keys.entries()) {
      const values = [{ value: Buffer.from(`value of ${key}`), expiresAt: 0 }];
      writer.add(slot as Slot, { key: Buffer.from(key), index, values });
    }
    writer.endSlot();
  }
  return writer.finish();
}

test('records are read in the order of a table, also if they outgrow their memory', async () => {
  const anyKeys = fc.uniqueArray(fc.string({ maxLength: 3 }));
  const anySlots = fc.array(
    fc.oneof(
      anyKeys,
      anyKeys.map((keys) => keys.toSorted()),
    ),
  );
  const property = fc.property(anySlots, fc.nat(1_000), (slots, memoryBytes) => {
    const expected = slots.flatMap((keys, slot) => {
      return keys.toSorted().map((key) => [slot, key, keys.indexOf(key), `value of ${key}`]);
    });
    const records = writeSlots(slots, memoryBytes);
    const found = [];
    const reader = new RecordsReader(asBuffer(records?.bytes ?? Buffer.alloc(0)));
    while (reader.next()) {
      const value = String(reader.readOnlyValue()?.value.view());
      found.push([reader.slot, String(reader.key.view()), reader.index, value]);
    }
    deepEqual(found, expected);
    const ends = { first: expected[0]?.slice(0, 2), last: expected.at(-1)?.slice(0, 2) };
    deepEqual(records?.outline, records && { count: expected.length, ...ends });
  });
  await fc.assert(property);
});

test('a repeated key is refused, whether or not the keys arrive in order', () => {
  throws(() => writeSlots([['a', 'b', 'b']]), /slot 0 twice/);
  throws(() => writeSlots([['a'], ['b', 'a', 'b']]), /slot 1 twice/);
});
