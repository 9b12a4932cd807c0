import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ByteReader, ByteWriter } from './bytes.ts';

function encodeLeb128(value: bigint): Buffer {
  const bytes: number[] = [];
  let rest = value;
  for (; rest >= 0x80n; rest >>= 7n) bytes.push(Number(rest & 0x7fn) | 0x80);
  return Buffer.of(...bytes, Number(rest));
}

test('varints around each power of two are LEB128, and are rejected from 2^53 on', () => {
  for (let power = 1n; power <= 2n ** 64n; power *= 2n) {
    for (const value of [power - 1n, power, power + 1n]) {
      const bytes = encodeLeb128(value);
      if (value > Number.MAX_SAFE_INTEGER) {
        assert.throws(() => new ByteReader(bytes).varint(), /longer than 53 bits/);
        continue;
      }
      const w = new ByteWriter(1);
      w.varint(Number(value));
      assert.deepEqual(w.view(), bytes);
      assert.equal(new ByteReader(bytes).varint(), Number(value));
      assert.throws(() => new ByteReader(bytes.subarray(0, -1)).varint(), /only 0 remain/);
    }
  }
});
