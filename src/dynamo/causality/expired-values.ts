// Removes the values of expired siblings, which a node may do without coordination. What remains of
// such a sibling is a stub: the same dot, time and origin, an empty value, and an expiry so early
// that it has expired on every clock.
//
//   context a2 b1: a2 "a long value" until 12:00   ──►   context a2 b1: a2 "" until 1970
//
// The context is kept, so digests do not change and an older copy is never resurrected. A stub is
// not a tombstone, so key counts do not change either.
//
// A stub and the full sibling with the same dot represent the same expired write. A merge keeps
// whichever form its result already has, so neither form causes a write or a repair, and stripping
// commutes with merging, also with a counter (counter.ts). With either form a node reports the
// value as expired, provided that the horizon lags behind every clock that the nodes use
// (node/expiry/expiry-horizon.ts).
//
// Some values are kept until their key is purged. Integers and objects with a counter may be the
// base of increments made on another replica. A concurrent write may extend the life of an object
// with a table (crdt/). Values written with the expiry of a stub are transaction intents, which are
// read even though they have expired.

import { NO_BYTES, varintBytes } from '../../base/bytes.ts';
import { parseIntegerValue } from './counter.ts';
import type { PlainObject } from './plain-object.ts';
import { isMerged, type Sibling, type StoredObject } from './stored-object.ts';
import { STUB_EXPIRY } from './stub.ts';

/**
 * Returns the earliest horizon at which stripExpired() would change the object, or Infinity if it
 * never would.
 */
export function firstStrippableMs(object: StoredObject): number {
  if (isMerged(object)) return Number.POSITIVE_INFINITY;
  return Math.min(...object.siblings.filter(isStrippable).map(({ expiresAt }) => expiresAt));
}

/** Replaces the siblings that have expired by `horizonMs` with stubs. */
export function stripExpired(object: StoredObject, horizonMs: number): StoredObject {
  if (isMerged(object)) return object;
  const siblings = object.siblings.map((sibling) => {
    const isDead = isStrippable(sibling) && sibling.expiresAt <= horizonMs;
    return isDead ? { ...sibling, expiresAt: STUB_EXPIRY, value: NO_BYTES } : sibling;
  });
  return { context: object.context, siblings };
}

/**
 * Byte-level equivalent of stripExpired() for an object that has no origins, no counter and a
 * single strippable sibling. The encoded version ends with the expiry, which is followed by the
 * value length.
 */
export function encodePlainStub({ bytes, from, versionEnd, expiresAt }: PlainObject): Buffer {
  const length = versionEnd - from - varintBytes(expiresAt);
  const stub = Buffer.allocUnsafe(length + 2);
  for (let i = 0; i < length; i++) stub[i] = bytes[from + i] as number;
  stub[length] = STUB_EXPIRY;
  stub[length + 1] = 0;
  return stub;
}

/** Whether a value without a table is a stub, or may become a stub on some node. */
export function mayBeStub({ expiresAt, value }: Pick<Sibling, 'expiresAt' | 'value'>): boolean {
  return expiresAt !== 0 && parseIntegerValue(value) === undefined;
}

function isStrippable({ expiresAt, value }: Sibling): boolean {
  return expiresAt > STUB_EXPIRY && value.length > 0 && parseIntegerValue(value) === undefined;
}
