import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import {
  mutants,
  readOrExpectedError,
  withFixedChecksum,
} from '../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../test/support/inputs/test-repeats.ts';
import { hasCode } from '../../base/errors.ts';
import type { KeyspaceNumber } from '../../base/ids.ts';
import {
  decodeClientContext,
  decodeContext,
  encodeContext,
  rejectFutureIncarnations,
} from './context.ts';
import { actorOf } from './dot.ts';
import { CUT_ACTOR, EMPTY_VECTOR, type VersionVector } from './version-vector.ts';

const KEYSPACE = 3 as KeyspaceNumber;
const VECTOR: VersionVector = [
  { actor: actorOf(5, 1), counter: 300 },
  { actor: actorOf(9, 2), counter: 7 },
];
const TEXT = encodeContext(VECTOR, KEYSPACE);

function writers(count: number): VersionVector {
  return Array.from({ length: count }, (_, i) => ({ actor: actorOf(i, 1), counter: i + 1 }));
}

test('a context survives an encode/decode round trip', async () => {
  const keyspaces = fc.nat(255).map((number) => number as KeyspaceNumber);
  await fc.assert(
    fc.property(fc.nat(300), keyspaces, (count, keyspace) => {
      const text = encodeContext(writers(count), keyspace);
      assert.match(text, /^[\w-]+$/);
      assert.deepEqual(decodeContext(text, keyspace), writers(count));
    }),
  );
  assert.deepEqual(decodeContext(encodeContext(EMPTY_VECTOR, KEYSPACE), KEYSPACE), EMPTY_VECTOR);
});

test('a context keeps its number of values, and the first format stands for one value', () => {
  for (const valueCount of [0, 1, 2, 200]) {
    const text = encodeContext(VECTOR, KEYSPACE, valueCount);
    assert.deepEqual(decodeClientContext(text, KEYSPACE), { context: VECTOR, valueCount });
    assert.equal(Buffer.from(text, 'base64url')[0], valueCount === 1 ? 1 : 2);
  }
});

const INVALID_CONTEXTS = [
  ['empty', '', /too short/],
  ['cut', TEXT.slice(0, -4), /checksum|base64url/],
  ['quoted', `"${TEXT}"`, /base64url/],
  ['trailing space', `${TEXT} `, /base64url/],
  ['padded', `${TEXT}==`, /base64url/],
  ['from another keyspace', encodeContext(VECTOR, 4 as KeyspaceNumber), /keyspace number 4/],
  ['too long', encodeContext(writers(2_000), KEYSPACE), /8192/],
  ['not a context', 'hello-world-this-is-text', /checksum/],
] as const;

for (const [name, text, why] of INVALID_CONTEXTS) {
  test(`an invalid context is rejected: ${name}`, () => {
    assert.throws(
      () => decodeContext(text, KEYSPACE),
      (error) => hasCode(error, 'BAD_CONTEXT') && why.test(error.message) && error.fix.length > 0,
    );
  });
}

test('a context has room for five hundred writers', () => {
  const text = encodeContext(writers(500), KEYSPACE);
  assert.equal(decodeContext(text, KEYSPACE).length, 500);
});

test('any client input decodes to a vector or throws BAD_CONTEXT', async () => {
  const flip = fc.tuple(fc.nat(TEXT.length - 1), fc.constantFrom(...'ABCxyz019-_+/= é'));
  await fc.assert(
    fc.property(fc.oneof(fc.string(), fc.base64String()), fc.array(flip), (text, flips) => {
      const changed = [...TEXT];
      for (const [at, character] of flips) changed[at] = character;
      for (const sent of [text, changed.join('')]) {
        try {
          const vector = decodeContext(sent, KEYSPACE);
          assert.deepEqual(vector, VECTOR);
        } catch (error) {
          assert.ok(hasCode(error, 'BAD_CONTEXT'), String(error));
        }
      }
    }),
    { numRuns: 2_000 },
  );
});

test('malformed bytes with a valid checksum decode to a vector or throw BAD_CONTEXT', async () => {
  const samples = [VECTOR, EMPTY_VECTOR, writers(20)].map((vector, valueCount) =>
    Buffer.from(encodeContext(vector, KEYSPACE, valueCount), 'base64url'),
  );
  const property = fc.property(mutants(samples), (bytes) => {
    const text = withFixedChecksum(bytes).toString('base64url');
    const vector = readOrExpectedError(() => decodeContext(text, KEYSPACE), ['BAD_CONTEXT']);
    if (vector === undefined) return;
    assert.deepEqual(decodeContext(encodeContext(vector, KEYSPACE), KEYSPACE), vector);
  });
  await fc.assert(property, casesOf(3_000));
});

test('a far-future incarnation is rejected, but one from a fast clock is accepted', () => {
  const nowMs = Date.UTC(2027, 0, 1);
  const life = (year: number): VersionVector => {
    const incarnation = (Date.UTC(year, 0, 1) - Date.UTC(2026, 0, 1)) / 1000;
    return [{ actor: actorOf(5, incarnation), counter: 1 }];
  };
  for (const year of [2027, 2028, 2036]) rejectFutureIncarnations(life(year), nowMs);
  const cut: VersionVector = [{ actor: CUT_ACTOR, counter: 2 ** 40 }];
  for (const forged of [life(2038), life(2160), cut]) {
    assert.throws(
      () => rejectFutureIncarnations(forged, nowMs),
      (error) => hasCode(error, 'BAD_CONTEXT') && /years from now/.test(error.message),
    );
  }
});

test('a context that would cover all future logged writes is rejected', () => {
  rejectFutureIncarnations([{ actor: actorOf(0, 1), counter: 5 }], Date.UTC(2027, 0, 1));
  const forged: VersionVector = [{ actor: actorOf(0, 2), counter: 0, isClosed: true }];
  assert.throws(
    () => rejectFutureIncarnations(forged, Date.UTC(2027, 0, 1)),
    (error) => hasCode(error, 'BAD_CONTEXT'),
  );
});
