// Orders a new write after the versions that its coordinator has: assigns the write's origin
// (origin.ts) and carries over the counter table (counter.ts).
//
// If all siblings are dead, a derived write follows the latest of them, because a lower origin
// could leave the key empty. Suppose that SET a and a later SET b miss each other, and that DEL and
// SET c NX follow b. The coordinator of b discards a as older. If c were ordered before a, the
// coordinator of a would discard c at the same time.

import { hasExpired } from '../../base/expiry.ts';
import type { Effect } from '../../base/write-effect.ts';
import {
  baseOriginOf,
  counterAfter,
  hasCounter,
  isContributionCounted,
  isIncrement,
  newestOriginIn,
} from './counter.ts';
import { NODE_NUMBER_MAX } from './dot.ts';
import { fromMillis, type HybridTime } from './hybrid-clock.ts';
import {
  compareOrigins,
  derivedOrigin,
  laterOrigin,
  NO_ORIGIN,
  type Origin,
  originAfter,
} from './origin.ts';
import { latestOf, newestLive } from './siblings.ts';
import type { Sibling, StoredObject, UnfinishedSibling } from './stored-object.ts';
import { covers, type VersionVector } from './version-vector.ts';

/**
 * Where a write is placed in the order of writes. `derived`: directly after the version that was
 * read. `blind`: at the time of the write. `blind-delete`: a blind tombstone that records the
 * origin of the value it deleted. `repeated`: after every other write with the same time, because a
 * lost leader may have made the same write, and when that leader returns, its write must not
 * replace writes derived from the repeated write.
 */
export type WriteOrder = 'derived' | 'blind' | 'blind-delete' | 'repeated';

export interface SuccessorOptions {
  readonly order: WriteOrder;
  /** The effect of the write on the old value. Defaults to 'replace'. */
  readonly effect?: Effect | undefined;
  /** Whether the conflict rule is `latest`, the only rule with counters. */
  readonly keepsLatest: boolean;
  /** Whether an increment may turn an ordinary value into a counter. */
  readonly mayCount: boolean;
  /** Upper bound on the time of every write that the context of an absent key covers. */
  readonly purgedTime: HybridTime;
  /** The cluster time in milliseconds. */
  readonly nowMs: number;
}

/**
 * Completes and returns `write`, which already has its dot, time and value. It gets the origin and
 * the counter table that make it the successor of `known`.
 */
export function successorOf(
  known: StoredObject,
  write: UnfinishedSibling,
  options: SuccessorOptions,
): Sibling {
  const { order, effect = 'replace', keepsLatest, mayCount, purgedTime, nowMs } = options;
  const isCounted = keepsLatest && (hasCounter(known) || (mayCount && isIncrement(effect)));
  if (order === 'blind' && !isCounted) return write;
  // A dead sibling hides no value, so the write follows the live sibling that it has read.
  const before = (keepsLatest ? undefined : newestLive(known, nowMs)) ?? latestOf(known);
  const inherited = before === undefined ? originAfter(purgedTime) : newestOriginIn(before);
  const time = Math.max(write.time, inherited.time, (before ? newestTimeIn(before) : 0) + 1);
  // An expiry change carries the old value with it, so it must not win over any later SET.
  const derived = effect === 'expire' ? inherited : derivedOrigin(inherited, time, nowMs);
  const repeated = order === 'repeated' ? { time: write.time, node: NODE_NUMBER_MAX } : undefined;
  write.time = time;
  write.origin = order === 'derived' ? derived : repeated && laterOrigin(derived, repeated);
  write.deleted = order === 'blind-delete' && before ? baseOriginOf(before) : undefined;
  if (!isCounted) return write;
  const previousExpiryMs = before?.expiresAt ?? 0;
  const expired = hasExpired(previousExpiryMs, nowMs) ? fromMillis(previousExpiryMs) : undefined;
  write.counter = counterAfter(before, write, effect, expired);
  if (write.origin !== undefined && effect !== 'replace') {
    // The counter's base is unchanged, so keep the sibling's metadata about the base too.
    write.origin = before === undefined ? NO_ORIGIN : baseOriginOf(before);
    write.deleted = before?.deleted;
  }
  return write;
}

function newestTimeIn({ counter, time }: Sibling): HybridTime {
  return counter === undefined ? time : Math.max(time, counter.baseTime, counter.expiryTime);
}

/**
 * Whether `sibling` may contain an effect of the writes in `missed` that the blind write with the
 * origin `put` should have overwritten. Writes derived from that blind write are ordered after it
 * and may stay.
 */
export function outlasts(sibling: Sibling, missed: VersionVector, put: Origin): boolean {
  const isPut = (origin: Origin | undefined) => origin && compareOrigins(origin, put) === 0;
  const base = baseOriginOf(sibling);
  if (!isPut(base) && !isPut(sibling.deleted) && covers(missed, sibling.dot)) return true;
  // A write that was derived from a missed write after the report has a dot outside `missed`, but
  // wins by its inherited origin. An origin has no dot, so any later origin may be a missed write.
  if (sibling.origin !== undefined && compareOrigins(sibling.origin, put) > 0) return true;
  // Increments from other nodes remain in the counter's value if the put had not seen them.
  return (sibling.counter?.contributions ?? []).some((contribution) => {
    const first = {
      actor: contribution.actor,
      counter: Math.max(contribution.from, contribution.seen + 1),
    };
    return (
      isContributionCounted(contribution, base) &&
      !isPut(contribution.origin) &&
      covers(missed, first)
    );
  });
}
