import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import {
  BFLOAT16,
  decodeFloatBits,
  FLOAT16,
  FLOAT32,
  mayPrintAs,
  roundFloat,
  shortenFloat,
} from './float-types.ts';

const TYPES_OF_16_BITS = [
  { type: FLOAT16, infinityBits: 0x7c00, max: 65_504 },
  { type: BFLOAT16, infinityBits: 0x7f80, max: 255 * 2 ** 120 },
];

for (const { type, infinityBits, max } of TYPES_OF_16_BITS) {
  test(`a number rounds to the nearest ${type.name}, and a tie to the even float`, () => {
    equal(decodeFloatBits(infinityBits - 1, type), max);
    equal(roundFloat(max * 1.01, type), Number.POSITIVE_INFINITY);
    for (let bits = 0; bits < infinityBits - 1; bits++) {
      const low = decodeFloatBits(bits, type);
      const high = decodeFloatBits(bits + 1, type);
      const middle = (low + high) / 2;
      equal(roundFloat(middle * (1 - 1e-12), type), low);
      equal(roundFloat(middle, type), bits % 2 === 0 ? low : high);
      equal(roundFloat(middle * (1 + 1e-12), type), high);
      equal(roundFloat(shortenFloat(-low, type), type), decodeFloatBits(0x8000 | bits, type));
    }
  });
}

test('a shortened float of 32 bits has at most nine digits, and rounds to that float', async () => {
  await fc.assert(
    fc.property(fc.float({ noNaN: true, noDefaultInfinity: true }), (float) => {
      const short = shortenFloat(float, FLOAT32);
      equal(Math.fround(short), float);
      ok(short === Number(short.toPrecision(9)));
    }),
  );
});

test('Redis prints fewer digits only for a float that it can pack without a loss', () => {
  const pairs = [
    [Math.fround(0.3), 0.3],
    [0.300048828125, 0.3],
    [0.30000001, 0.3],
    [Math.fround(0.3), 0.30000001],
  ] as const;
  deepEqual(
    pairs.map(([float, printed]) => mayPrintAs(float, printed)),
    [true, true, false, false],
  );
});
