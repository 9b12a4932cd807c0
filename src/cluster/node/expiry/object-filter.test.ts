import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { ByteSpan } from '../../../base/bytes.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import { actorOf } from '../../../dynamo/causality/dot.ts';
import { firstStrippableMs, stripExpired } from '../../../dynamo/causality/expired-values.ts';
import { encodeObject } from '../../../dynamo/causality/object-format.ts';
import { EMPTY_OBJECT, writeSibling } from '../../../dynamo/causality/siblings.ts';
import { DYING_MARK, EXPIRING_FIELDS_MARK } from '../../../dynamo/local-data/entry-marks.ts';
import { HINTS_KEYSPACE } from '../../../dynamo/protocol/keyspace.ts';
import { encodeValue } from '../../../parts/datatypes/envelope.ts';
import { NEVER } from '../../../parts/storage/expiry-filter.ts';
import { OBJECT_FILTER } from './object-filter.ts';

const KEYSPACE = 0 as KeyspaceNumber;
const times = fc.constantFrom(0, 1, 2, 127, 128, 1_800_000_000_000, Number.MAX_SAFE_INTEGER);
const siblings = fc.record({
  expiresAt: times,
  text: fc.constantFrom('', '42', 'short', '7'.repeat(40), 'long'.repeat(50)),
  hasOrigin: fc.boolean(),
});
const objects = fc.array(siblings, { maxLength: 2 }).map((all) => {
  return all.reduce((known, { expiresAt, text, hasOrigin }, index) => {
    const dot = { actor: actorOf(index + 1, 1), counter: 300 };
    const sibling = { dot, time: 9, expiresAt, isTombstone: false, value: Buffer.from(text) };
    const origin = hasOrigin ? { time: 5, node: 1 } : undefined;
    return writeSibling(known, [], { ...sibling, origin });
  }, EMPTY_OBJECT);
});

/** Returns a span in the middle of a larger buffer, as a value lies in its block. */
function spanOf(bytes: Buffer): ByteSpan {
  const span = new ByteSpan();
  span.pointAt(
    Buffer.concat([Buffer.alloc(3, 0xff), bytes, Buffer.alloc(3, 0xff)]),
    3,
    bytes.length,
  );
  return span;
}

test('the filter on encoded bytes matches stripExpired() on objects', async () => {
  const property = fc.property(objects, times, (object, horizonMs) => {
    const bytes = encodeObject(object);
    equal(OBJECT_FILTER.expiryOf(KEYSPACE, spanOf(bytes)), firstStrippableMs(object));
    const stripped = encodeObject(stripExpired(object, horizonMs));
    deepEqual(OBJECT_FILTER.strip(KEYSPACE, bytes, horizonMs), stripped);
    equal(OBJECT_FILTER.expiryOf(HINTS_KEYSPACE, spanOf(bytes)), NEVER);
  });
  await fc.assert(property, { numRuns: 400 });
});

test('a collection is marked by its own expiry and by those of its fields', () => {
  const marksOf = (id: number, expiresAt: number, fieldMs: number) => {
    const expiries =
      fieldMs > 0 ? { nextMs: fieldMs, lastMs: fieldMs, expiredCount: 0 } : undefined;
    const kind = { format: 2, type: 'hash', encoding: 'listpack' } as const;
    const head = { ...kind, expiries, nextPage: 3, metadata: Buffer.alloc(0), roots: [] };
    const dot = { actor: actorOf(1, 1), counter: 3 };
    const facts = { dot, time: 9, expiresAt, isTombstone: false, isCollection: true } as const;
    const object = writeSibling(EMPTY_OBJECT, [], { ...facts, value: encodeValue({ id, head }) });
    return OBJECT_FILTER.marksOf(Buffer.alloc(4), spanOf(encodeObject(object)), false);
  };
  // The id 3 equals the format of a head with expiries, and the last id takes several bytes.
  for (const id of [0, 3, 2 ** 40]) {
    deepEqual(
      [marksOf(id, 0, 0), marksOf(id, 5, 0), marksOf(id, 0, 5), marksOf(id, 5, 5)],
      [0, DYING_MARK, EXPIRING_FIELDS_MARK, DYING_MARK | EXPIRING_FIELDS_MARK],
    );
  }
});

test('a corrupt object never makes the filter throw or grow a value', async () => {
  const property = fc.property(objects, fc.nat(40), fc.nat(255), (object, at, byte) => {
    const bytes = encodeObject(object);
    bytes[at % bytes.length] = byte;
    const { length } = OBJECT_FILTER.strip(KEYSPACE, bytes, Number.MAX_SAFE_INTEGER);
    equal(length <= bytes.length, true);
  });
  await fc.assert(property, { numRuns: 400 });
});
