// The rounded times by which expiring-keys.ts counts keys. A time is rounded up by at most 1/512 of
// the key's TTL, so that few times suffice for any number of keys.

import { type HybridTime, millisOf } from '../../../causality/hybrid-clock.ts';
import type { ObjectVersion } from '../../../causality/siblings.ts';
import { deadFrom } from '../../../causality/siblings.ts';

export const BUCKETS_PER_TTL = 512;
/** The bucket of a key that is deleted or has no expiry. */
export const NO_BUCKET = 0;

/** Returns the rounded expiry time in Unix milliseconds, or NO_BUCKET. */
export function expiryBucketOf(object: ObjectVersion): number {
  let written: HybridTime = 0;
  for (const { time } of object.siblings) written = Math.max(written, time);
  return roundToBucket(deadFrom(object), written);
}

/** Takes the result of deadFrom(), and the time of the key's latest write. */
export function roundToBucket(deadFromMs: number, written: HybridTime): number {
  if (deadFromMs === 0 || deadFromMs === Number.POSITIVE_INFINITY) return NO_BUCKET;
  const ttlMs = Math.max(1, deadFromMs - millisOf(written));
  const grainMs = 2 ** Math.max(0, Math.floor(Math.log2(ttlMs / BUCKETS_PER_TTL)));
  return Math.ceil(deadFromMs / grainMs) * grainMs;
}
