import { deepEqual, equal, throws } from 'node:assert/strict';
import { test } from 'node:test';
import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import type { Slot } from '../../../base/ids.ts';
import { LOG } from '../../causality/position.ts';
import { type LogEntry, readEntry, writeEntry } from './log-messages.ts';
import { abridge, expand, fillIn, viewValue } from './repeated-values.ts';

const WRITE = { slot: 7 as Slot, key: Buffer.from('k'), dot: { actor: LOG, counter: 9 }, time: 5 };
const FIRST = { ...WRITE, itemOffset: 1, length: 3, replyOffsets: [4, 8] };
const SECOND = { ...WRITE, itemOffset: 5, length: 2, replyOffsets: [1] };
const ENTRY: LogEntry = {
  position: 10,
  epoch: 3,
  items: Buffer.from('aXYZbVW'),
  replies: Buffer.from('cVWdXYZeXYZf'),
  records: [],
  repeated: [FIRST, SECOND],
  omitted: undefined,
};

test('an abridged entry and its values make the same entry again', () => {
  const w = new ByteWriter();
  writeEntry(w, abridge(ENTRY));
  const abridged = readEntry(new ByteReader(w.view()));
  equal(`${abridged.items}${abridged.replies}`, 'abcdef');
  const entry = expand(abridged);
  for (const value of [FIRST, SECOND]) fillIn(entry, value, viewValue(ENTRY.items, value));
  deepEqual(entry, ENTRY);
});

test('gaps that overlap, exceed the entry or stay partly empty are rejected', () => {
  for (const itemOffset of [3, 6]) {
    const omitted = [FIRST, { ...SECOND, itemOffset }];
    throws(() => expand({ ...abridge(ENTRY), omitted }), { code: 'BAD_BYTES' });
  }
  throws(() => fillIn(expand(abridge(ENTRY)), FIRST, Buffer.from('XY')), { code: 'BAD_BYTES' });
});
