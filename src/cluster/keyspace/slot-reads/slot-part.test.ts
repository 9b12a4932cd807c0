import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { mutants, readOrExpectedError } from '../../../../test/support/inputs/test-fuzz.ts';
import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import type { Slot } from '../../../base/ids.ts';
import { readPart, type SlotPart, writePart } from './slot-part.ts';

const WHOLE: SlotPart = {
  slot: 16_383 as Slot,
  after: undefined,
  isLast: true,
  keys: 2,
  digest: { high: -1, low: 7 },
  items: Buffer.from('3fff00016b', 'hex'),
};
const CONTINUED = { ...WHOLE, after: Buffer.from('key'), isLast: false, items: Buffer.alloc(0) };

function encoded(part: SlotPart): Buffer {
  const w = new ByteWriter();
  writePart(w, part);
  return w.copy();
}

test('a slot part survives an encoding round trip', () => {
  for (const part of [WHOLE, CONTINUED]) {
    const reader = new ByteReader(encoded(part));
    deepEqual(readPart(reader), part);
    equal(reader.left, 0);
  }
});

test('corrupt bytes are rejected or decode to another valid part', async () => {
  const samples = [encoded(WHOLE), encoded(CONTINUED)];
  await fc.assert(
    fc.property(mutants(samples), (bytes) => {
      const part = readOrExpectedError(() => readPart(new ByteReader(bytes)), ['BAD_BYTES']);
      if (part !== undefined) deepEqual(readPart(new ByteReader(encoded(part))), part);
    }),
  );
});
