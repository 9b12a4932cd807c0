import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { combineBits, countOnesInRange, firstBit } from './bits.ts';

/** Runs of equal bytes, in a view that begins at an odd address. */
const value = fc
  .array(fc.tuple(fc.oneof(fc.constantFrom(0, 255), fc.nat(255)), fc.nat(9)), { maxLength: 5 })
  .map((runs) => Buffer.from([0, ...runs.flatMap(([byte, count]) => Array(count).fill(byte))]))
  .map((bytes) => bytes.subarray(1));

function bitsOf(bytes: Buffer): string {
  return [...bytes].map((byte) => byte.toString(2).padStart(8, '0')).join('');
}

test('bits are counted and found as in a string of zeros and ones', async () => {
  const property = fc.property(value, fc.nat(), fc.nat(), (bytes, start, length) => {
    fc.pre(bytes.length > 0);
    const from = start % (8 * bytes.length);
    const to = from + (length % (8 * bytes.length - from));
    const bits = bitsOf(bytes).slice(from, to + 1);
    equal(countOnesInRange(bytes, from, to), bits.replaceAll('0', '').length);
    for (const wanted of [0, 1] as const) {
      const at = bits.indexOf(String(wanted));
      equal(firstBit(bytes, from, to, wanted), at < 0 ? undefined : from + at);
    }
  });
  await fc.assert(property, { numRuns: 500 });
});

test('the shorter operand is padded with zeros when values are combined', async () => {
  const operator = fc.constantFrom('and', 'or', 'xor');
  const property = fc.property(operator, value, value, (name, a, b) => {
    const expected = Array.from({ length: Math.max(a.length, b.length) }, (_, at) => {
      const [x, y] = [a[at] ?? 0, b[at] ?? 0];
      return { and: x & y, or: x | y, xor: x ^ y }[name];
    });
    deepEqual([...combineBits(name, Buffer.from(a), b)], expected);
  });
  await fc.assert(property, { numRuns: 500 });
});
