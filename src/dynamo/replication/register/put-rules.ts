// The rules that make a put take effect once, without a leader. With read-rules.ts and
// expiry-rules.ts they make one key an atomic register; sim/models/register/ checks all three.
//
// Of two concurrent versions, the one with the later time _outranks_ the other. A put must outrank
// every write that a client saw before the put began. The classic protocol first asks a majority
// for its versions. Here the coordinator guesses a time, and stores the put at once. Each replica
// then gives its _verdict_, which says whether it has a version that outranks the put:
//
//   a replica accepts the put    With the coordinator, that is two of three, and one of them had
//                                each earlier write. The guess was right, and the put is settled.
//   both replicas outrank it     The put is repeated with a later time. The reports were the first
//                                phase of the classic protocol, so there is never a third attempt.
//
// A repetition is harmless only if nobody has seen the first attempt. The other replicas never show
// an attempt that they outrank, so only the coordinator's copy is _tentative_. Its readers wait for
// the put (replica/tentative-puts.ts). A value that is not tentative is on a majority, so no later
// read goes back behind it.
//
// A first reading can stop here. In a keyspace that returns all siblings, these rules apply only to
// exclusive puts (causality/siblings.ts). Such a put is written again as an ordinary sibling if it
// reaches W only with fallbacks, and ceases to be exclusive if it ends without W.
//
// Source: Attiya, Bar-Noy, Dolev: "Sharing Memory Robustly in Message-Passing Systems" (JACM 1995).

import { assert } from '../../../base/assert.ts';
import { baseOriginOf, isContributionCounted, newestOriginIn } from '../../causality/counter.ts';
import { type Dot, isSameDot } from '../../causality/dot.ts';
import type { HybridTime } from '../../causality/hybrid-clock.ts';
import { compareOrigins, originOf } from '../../causality/origin.ts';
import { isLive, latestOf, type ObjectVersion } from '../../causality/siblings.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import { outlasts } from '../../causality/successor.ts';
import type { VersionVector } from '../../causality/version-vector.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import {
  type Clause,
  intersects,
  isMet,
  type QuorumRequirement,
} from '../../protocol/quorum-requirement.ts';

/**
 * A replica's verdict on a put: ACCEPTED, or the time that a repetition must exceed. It is
 * undefined if a later time would not replace the writes that the put has missed.
 */
export type Verdict = HybridTime | undefined;

export const ACCEPTED = 0;

/** The verdicts on the first attempt of a put that has its W copies. */
export interface PutProgress {
  /** See isSettledByOnePeer(). */
  readonly isSettledByOnePeer: boolean;
  /** Whether a primary other than the coordinator has accepted the put. */
  readonly isAccepted: boolean;
  /** Whether the verdict of a primary is still expected. */
  readonly awaitsVerdict: boolean;
  /** All verdicts so far; see combineVerdicts(). */
  readonly verdict: Verdict;
}

/**
 * Whether a put without a context is exclusive: any two such puts meet on a primary.
 * `countAlive` returns the number of live primaries of a clause.
 */
export function isExclusivePut(
  keyspace: Keyspace,
  need: QuorumRequirement,
  countAlive: (clause: Clause) => number,
): boolean {
  if (keyspace.conflictRule !== 'siblings' || !intersects(need, need, keyspace)) return false;
  return need.every((clause) => isMet(clause, countAlive));
}

/**
 * Whether a primary that coordinates a put forms a majority and a quorum with any one peer. The
 * other side of a migration serves no reads (replica/primary-switch.ts), so its clauses, which come
 * last, do not matter.
 */
export function isSettledByOnePeer(
  { conflictRule, n }: Pick<Keyspace, 'conflictRule' | 'n'>,
  need: QuorumRequirement,
  isExclusive = false,
): boolean {
  if ((conflictRule !== 'latest' && !isExclusive) || n > 3) return false;
  const own = need.filter(({ among }) => among === need[0]?.among);
  return own.every(({ dataCenter, needed }) => needed === 2 && dataCenter === undefined);
}

/**
 * Returns the verdict of a replica under the rule `latest`, or on an exclusive put. `copy` is what
 * it has after storing `put`, or what an intent is about to write. A write that was derived from
 * the put has the put's origin, and so does not outrank it.
 */
export function judgePut(put: ObjectVersion, copy: StoredObject): Verdict {
  const [written] = put.siblings;
  const latest = latestOf(copy);
  if (written === undefined || latest === undefined) return ACCEPTED;
  // No time hides a sibling that is not exclusive.
  if (written.isExclusive && copy.siblings.some(({ isExclusive }) => !isExclusive))
    return undefined;
  // Increments of early releases have no origin, and count until a write has seen them.
  for (const contribution of latest.counter?.contributions ?? []) {
    if (
      contribution.origin === undefined &&
      isContributionCounted(contribution, baseOriginOf(latest))
    )
      return undefined;
  }
  return compareOrigins(newestOriginIn(latest), originOf(written)) > 0 ? latest.time : ACCEPTED;
}

export function combineVerdicts(one: Verdict, other: Verdict): Verdict {
  return one === undefined || other === undefined ? undefined : Math.max(one, other);
}

/**
 * Decides what follows the verdicts so far. `isSettledByOnePeer` means that two copies are a
 * majority, as with N = 3. The verdict is undefined if no later time would outrank a replica's
 * copy. The coordinator then fetches the writes that it has missed; see planRepeat().
 */
export function decidePut(progress: PutProgress): 'settled' | 'wait' | 'repeat' | 'read-missed' {
  const { awaitsVerdict, isAccepted, isSettledByOnePeer, verdict } = progress;
  if (verdict === ACCEPTED) return 'settled';
  // Clients may have read the put on a replica that has accepted it.
  if (isSettledByOnePeer && isAccepted) return 'settled';
  if (verdict === undefined) return 'read-missed';
  return isSettledByOnePeer && awaitsVerdict ? 'wait' : 'repeat';
}

export type Repeat =
  | { readonly kind: 'none' }
  /** The put is already the newest value, so removing these siblings is sufficient. */
  | { readonly kind: 'discard'; readonly dots: readonly Dot[] }
  | { readonly kind: 'write-again' };

/**
 * Plans how a put replaces the `missed` writes for which there is no verdict, as in a keyspace that
 * keeps siblings. `object` covers the put and these writes.
 */
export function planRepeat(
  { conflictRule }: Keyspace,
  object: StoredObject,
  { dot, version }: { readonly dot: Dot; readonly version: ObjectVersion },
  missed: VersionVector,
  nowMs: number,
): Repeat {
  const put = version.siblings.find((sibling) => isSameDot(sibling.dot, dot));
  assert(put !== undefined, 'the object written by a put must contain the put as a sibling');
  const origin = originOf(put);
  const obsolete = object.siblings.filter((sibling) => outlasts(sibling, missed, origin));
  if (obsolete.length === 0) return { kind: 'none' };
  // If two puts miss each other, only the later put may discard a live sibling, because otherwise
  // both values would be lost. A deleted or expired sibling does not hide the put, even if it is
  // later.
  const isNewest = obsolete.every((sibling) => {
    return !isLive(sibling, nowMs) || compareOrigins(originOf(sibling), origin) < 0;
  });
  if (conflictRule === 'latest' || !isNewest) return { kind: 'write-again' };
  return { kind: 'discard', dots: obsolete.map((sibling) => sibling.dot) };
}
