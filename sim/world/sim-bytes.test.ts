import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { CHUNK_BYTES, SimBytes } from './sim-bytes.ts';

const nearBorder = fc
  .tuple(fc.nat(2), fc.integer({ min: -3, max: 3 }))
  .map(([chunks, bytes]) => Math.abs(chunks * CHUNK_BYTES + bytes));
const operation = fc.record({
  kind: fc.constantFrom('write', 'read', 'truncate', 'clone', 'keep a copy'),
  offset: nearBorder,
  length: nearBorder,
  pattern: fc.constantFrom('\0', 'abc', 'vwxyz'),
});

test('chunks and holes behave like one array of bytes', async () => {
  const property = fc.property(fc.array(operation, { minLength: 8 }), (operations) => {
    const model = Buffer.alloc(5 * CHUNK_BYTES);
    let size = 0;
    let bytes = new SimBytes();
    const copies: { copy: SimBytes; expected: Buffer }[] = [];
    for (const { kind, offset, length, pattern } of operations) {
      if (kind === 'write') {
        bytes.write(offset, Buffer.alloc(length, pattern));
        model.fill(pattern, offset, offset + length);
        size = Math.max(size, offset + length);
      } else if (kind === 'truncate') {
        bytes.truncate(length);
        model.fill(0, length);
        size = length;
      } else if (kind === 'clone') {
        const original = bytes;
        bytes = original.clone();
        original.write(offset, Buffer.alloc(length, '!'));
        original.truncate(0);
      } else if (kind === 'keep a copy') {
        copies.push({ copy: bytes.clone(), expected: Buffer.from(model.subarray(0, size)) });
      }
      equal(bytes.length, size);
      ok(
        bytes.read(offset, length).equals(model.subarray(offset, Math.min(offset + length, size))),
      );
    }
    ok(bytes.read(0, size).equals(model.subarray(0, size)));
    for (const { copy, expected } of copies) ok(copy.read(0, copy.length).equals(expected));
  });
  await fc.assert(property);
});
