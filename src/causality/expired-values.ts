// Removes the values of expired siblings, which a node may do on its own. What remains of such a
// sibling is a stub: the same dot, time and origin, an empty value, and an expiry so early that it
// has expired on every clock.
//
//   context a2 b1: a2 "a long value" until 12:00   ──►   context a2 b1: a2 "" until 1970
//
// The context stays, so digests do not change and an older copy never comes back. A stub is not a
// tombstone, so counts of keys do not change either, and it is a valid sibling for every release.
//
// A stub and the whole sibling with the same dot are the same expired write. A merge keeps the form
// that its result has already, so neither causes a write or a repair, and stripping commutes with
// merging. Whichever form a node has, it answers that the value is gone, provided that the horizon
// lags behind all clocks that nodes go by (node/expiry/expiry-horizon.ts).
//
// Three kinds of values stay until their key is purged. Integers and objects with a counter may be
// the base of increments that another replica has made. Values that are written with the expiry of
// a stub are intents of transactions, which are read although they have expired.

import { hasCounter, integerIn } from './counter.ts';
import type { PlainObject } from './plain-object.ts';
import type { Sibling, StoredObject } from './stored-object.ts';
import { STUB_EXPIRY } from './stub.ts';

const NO_VALUE = Buffer.alloc(0);

/** The earliest time at which stripExpired() changes the object; Infinity if there is none. */
export function firstStrippableMs(object: StoredObject): number {
  if (hasCounter(object)) return Number.POSITIVE_INFINITY;
  return Math.min(...object.siblings.filter(isStrippable).map(({ expiresAt }) => expiresAt));
}

/** Replaces the siblings that have expired by `horizonMs` with stubs. */
export function stripExpired(object: StoredObject, horizonMs: number): StoredObject {
  if (hasCounter(object)) return object;
  const siblings = object.siblings.map((sibling) => {
    const isDead = isStrippable(sibling) && sibling.expiresAt <= horizonMs;
    return isDead ? { ...sibling, expiresAt: STUB_EXPIRY, value: NO_VALUE } : sibling;
  });
  return { context: object.context, siblings };
}

/**
 * The same as stripExpired() on bytes, for an object without origins and counter whose only sibling
 * is strippable. Its version ends with the expiry, which is followed by the length of the value.
 */
export function encodePlainStub({ bytes, from, versionEnd, expiresAt }: PlainObject): Buffer {
  let length = versionEnd - from;
  for (let rest = expiresAt; rest > 0; rest = Math.floor(rest / 0x80)) length -= 1;
  const stub = Buffer.allocUnsafe(length + 2);
  for (let i = 0; i < length; i++) stub[i] = bytes[from + i] as number;
  stub[length] = STUB_EXPIRY;
  stub[length + 1] = 0;
  return stub;
}

function isStrippable({ expiresAt, value }: Sibling): boolean {
  return expiresAt > STUB_EXPIRY && value.length > 0 && integerIn(value) === undefined;
}
