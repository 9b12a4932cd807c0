// Decides whether a current copy is enough to answer a read, or whether the reply also depends on
// the clock or the memory of the leader. All functions are pure.

import { COLLECTION_TRAITS } from '../../base/data-types.ts';
import { millisOf } from '../../causality/hybrid-clock.ts';
import type { Head } from '../../datatypes/head.ts';
import type { LiveValue } from '../../protocol/request.ts';

/** This is far more than the cluster times of two nodes differ. */
const EXPIRY_MARGIN_MS = 500;
/**
 * For this long after a write, the leader may keep a key reserved for its blocked clients. Within a
 * group, the entry of the write serves them, or else the next entries do.
 */
const RESERVED_MS = { withinGroup: 100, acrossGroups: 1_000 };

/**
 * Only the leader can tell that a key has expired, however long ago: a slow transaction that has
 * found the key alive may still extend its life, and marks the key only when it is logged.
 */
export function mayHaveExpired(expiresAt: number, nowMs: number): boolean {
  return expiresAt !== 0 && expiresAt - nowMs < EXPIRY_MARGIN_MS;
}

/** Fields expire through the log (maintenance/expire-fields.ts). */
export function hasDueFields({ expiries }: Head, nowMs: number): boolean {
  return expiries !== undefined && expiries.nextMs <= nowMs;
}

/** Whether a read might see an element that a blocked client is about to take. */
export function mayBeReserved(
  { type }: Head,
  { time }: LiveValue,
  { nowMs, isSpread }: { readonly nowMs: number; readonly isSpread: boolean },
): boolean {
  if (!COLLECTION_TRAITS[type].hasBlockingReads) return false;
  return nowMs - millisOf(time) < (isSpread ? RESERVED_MS.acrossGroups : RESERVED_MS.withinGroup);
}
