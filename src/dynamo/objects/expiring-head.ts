// Finds the head of a hash with expiring fields in an object. Every read and write of the leader
// passes here, so other objects are recognized without decoding or allocating anything.

import { fieldExpiriesOf, hasOnlyExpiredFields } from '../../parts/datatypes/envelope.ts';
import { liveSiblings } from '../causality/siblings.ts';
import type { StoredObject } from '../causality/stored-object.ts';

export function hasExpiringHead({ siblings }: StoredObject): boolean {
  return siblings.some(fieldExpiriesOf);
}

/** Returns the value of a key, if that is a hash with expiring fields. */
export function expiringHeadOf(object: StoredObject, nowMs: number) {
  if (!hasExpiringHead(object)) return undefined;
  const [sibling] = liveSiblings(object, nowMs);
  const expiries = sibling && fieldExpiriesOf(sibling);
  return expiries && { sibling, expiries };
}

/** Returns the live siblings, or none if the newest is a hash whose last field has expired. */
export function visibleSiblings(object: StoredObject, nowMs: number) {
  const values = liveSiblings(object, nowMs);
  return values[0] !== undefined && hasOnlyExpiredFields(values[0], nowMs) ? [] : values;
}

/**
 * Returns the object with an expired key in place of a hash whose last field has expired. Its
 * siblings differ from those that other replicas have, so they must not be stored.
 */
export function withEndedHashExpired(object: StoredObject, nowMs: number): StoredObject {
  const head = expiringHeadOf(object, nowMs);
  if (head === undefined || !hasOnlyExpiredFields(head.sibling, nowMs)) return object;
  const expiresAt = head.expiries.lastMs;
  return { ...object, siblings: object.siblings.map((each) => ({ ...each, expiresAt })) };
}
