import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { firstIdAt, formatId, PART_MAX, streamId, subtractIds } from './stream-id.ts';

const POWERS = [0n, 31n, 32n, 41n, 53n, 63n].map((exponent) => 2n ** exponent);
const PARTS = [...POWERS.flatMap((power) => [power - 1n, power, power + 1n]), PART_MAX];

test('an id is formatted exactly around the limits of numbers', () => {
  for (const ms of PARTS) {
    for (const sequence of PARTS) equal(formatId(streamId(ms, sequence)), `${ms}-${sequence}`);
  }
});

test('the first id of a millisecond has the sequence number 0', () => {
  for (const ms of PARTS.filter((part) => part <= Number.MAX_SAFE_INTEGER)) {
    equal(firstIdAt(Number(ms)), streamId(ms, 0n));
  }
});

test('the parts of ids are subtracted separately, as signed 64-bit integers', () => {
  for (const one of PARTS) {
    for (const other of PARTS) {
      deepEqual(subtractIds(streamId(one, other), streamId(other, one)), {
        ms: Number(BigInt.asIntN(64, one - other)),
        sequence: Number(BigInt.asIntN(64, other - one)),
      });
    }
  }
});
