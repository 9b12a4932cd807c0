import { deepEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { ByteSpan } from '../../../base/bytes.ts';
import { actorOf } from '../../../dynamo/causality/dot.ts';
import { decodeObject, encodeObject } from '../../../dynamo/causality/object-format.ts';
import type { Sibling, StoredObject } from '../../../dynamo/causality/stored-object.ts';
import { DEFAULT_KEYSPACE, SIBLINGS_KEYSPACE } from '../../../dynamo/protocol/keyspace.ts';
import { classifyObject, readLiveString, selectRestoredValues } from './restore-counts.ts';

const NOW_MS = 1_800_000_000_000;
const DOT = { actor: actorOf(5, 1), counter: 300 };
const OTHER_DOT = { actor: actorOf(6, 1), counter: 2 };
const STRING: Sibling = {
  dot: DOT,
  time: 1_000,
  expiresAt: 0,
  isTombstone: false,
  value: Buffer.from('12'),
};
const COUNTER = {
  baseTime: 0,
  hasBase: false,
  expiryTime: 0,
  contributions: [{ actor: DOT.actor, from: 300, last: 300, sum: 12, seen: 0, seenSum: 0 }],
};
const LIVE_STRINGS: readonly Partial<Sibling>[] = [
  {},
  { value: Buffer.alloc(0) },
  { value: Buffer.alloc(300, 7) },
  { expiresAt: NOW_MS + 1 },
  { isExclusive: true },
  { origin: { time: 5, node: 300 }, expiresAt: NOW_MS + 1 },
];

function createObject(facts: Partial<Sibling>, ...others: Sibling[]): StoredObject {
  return { context: [DOT, OTHER_DOT], siblings: [{ ...STRING, ...facts }, ...others] };
}

/** Reads the object from the middle of a buffer, as it lies in a batch. */
function readFromBatch(object: StoredObject) {
  const encoded = encodeObject(object);
  const span = new ByteSpan();
  span.pointAt(Buffer.concat([Buffer.of(9), encoded, Buffer.of(9)]), 1, encoded.length);
  return readLiveString(span, NOW_MS);
}

function restoreDecoded(object: StoredObject, keyspace = DEFAULT_KEYSPACE) {
  const saved = decodeObject(encodeObject(object));
  if (classifyObject(saved, NOW_MS) !== 'live') return [];
  const values = selectRestoredValues(keyspace, saved, NOW_MS);
  return values.map(({ value, expiresAt }) => ({ value, expiresAt }));
}

test('a single live string is restored alike with and without decoding', () => {
  for (const facts of LIVE_STRINGS) {
    const object = createObject(facts);
    for (const keyspace of [DEFAULT_KEYSPACE, SIBLINGS_KEYSPACE]) {
      deepEqual([readFromBatch(object)], restoreDecoded(object, keyspace));
    }
  }
});

test('both paths let a string expire in the same millisecond', () => {
  for (const expiresAt of [NOW_MS - 1, NOW_MS, NOW_MS + 1]) {
    const object = createObject({ expiresAt });
    deepEqual(readFromBatch(object), restoreDecoded(object)[0]);
  }
});

test('tombstones, counters, collections and siblings are left to the general path', () => {
  const objects = [
    createObject({ isTombstone: true, value: Buffer.alloc(0) }),
    createObject({ counter: COUNTER }),
    createObject({ isCollection: true }),
    createObject({}, { ...STRING, dot: OTHER_DOT }),
  ];
  for (const [index, object] of objects.entries()) {
    ok(readFromBatch(object) === undefined, `object ${index} is left`);
  }
});
