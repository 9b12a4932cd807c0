// The rules by which one primary of a replica group, the _leaseholder_, answers reads alone. The
// two other primaries, the _grantors_, promise for a short time that no client learns of a write
// which the leaseholder lacks. replication/leases/ keeps the state; sim/models/ checks the rules.
//
//   a put of a grantor    n2 ──► leaseholder ──► n2 ──► n3   It is tentative until it returns.
//   an entry of the log   It commits only when the leaseholder has logged it and marked its keys.
//   any other change      The grantor revokes the lease, and shows no copy until that is done.
//   earlier writes        The leaseholder confirms a slot's reads until a comparison ends equal.
//
// It would not be enough for a put to wait for the leaseholder. If both grantors had it first, they
// would confirm a read of it, and the leaseholder could return the older value afterwards.
//
// The leaseholder is never ahead of a majority either. A copy from a grantor is on two primaries,
// and its own put is tentative until a grantor has it. Any other change ends the lease.
//
// The pause of a virtual machine stops both clocks of the leaseholder. So a grantor revokes a lease
// before it expires, and the leaseholder reads its sockets before each command
// (flow/held-input.ts).
//
// Sources: Gray, Cheriton: "Leases" (SOSP 1989). Moraru, Andersen, Kaminsky: "Paxos Quorum Leases"
// (SoCC 2014). Baker et al.: "Megastore" (CIDR 2011), for the slots that a replica has completely.

import { lengthenByDrift } from '../../../base/host/clock-drift.ts';
import { EXPIRY_MARK_MS } from '../../objects/expiry-rules.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import { defaultRequirement } from '../../protocol/quorum-requirement.ts';
import { isSettledByOnePeer } from './put-rules.ts';

/** How long a leaseholder uses a lease, from the time of its request. */
export const LEASE_MS = 175;
/** How long a grantor honors it, from the arrival of the request. */
export const HONORED_MS = lengthenByDrift(LEASE_MS);
/**
 * A grant lasts at least this long after its revocation, unless the leaseholder confirms the end.
 */
export const NOTICE_MS = HONORED_MS - LEASE_MS;
/** A grantor renews no lease for which a write has waited this long, so none waits for 0.3 s. */
export const PATIENCE_MS = 70;

/** Whether a keyspace has N = 3, R = W = 2, a sloppy quorum and the conflict rule `latest`. */
export function allowsLeases(keyspace: Keyspace, dataCenter: string): boolean {
  const { isDropped, isLinearizable, isSloppy, merge, n } = keyspace;
  if (n !== 3 || !isSloppy || isLinearizable || isDropped || merge !== undefined) return false;
  return (['R', 'W'] as const).every((level) => {
    const need = defaultRequirement(keyspace, level, dataCenter);
    return need !== undefined && isSettledByOnePeer(keyspace, need);
  });
}

/** A reading of both clocks of a node. */
export interface ClockReading {
  readonly monotonicMs: number;
  readonly wallMs: number;
}

/**
 * Whether a lease that was requested at `asked` still lasts. The monotonic clock of a suspended
 * machine may stand still, so the wall clock must agree. Read both after the read has arrived.
 */
export function isLeaseRunning(asked: ClockReading, now: ClockReading): boolean {
  return now.monotonicMs - asked.monotonicMs < LEASE_MS && now.wallMs - asked.wallMs < LEASE_MS;
}

/** What a leaseholder knows about a copy for which it may vouch (read-rules.ts). */
export interface HeldCopy {
  /** Whether both grantors have granted the lease without a gap, and it is still running. */
  readonly isLeased: boolean;
  /** Whether the slot has been equal on all three primaries since the lease began. */
  readonly isComplete: boolean;
  /** Whether a put of the leaseholder itself may still be repeated, or is on no other primary. */
  readonly isTentative: boolean;
  readonly isDurable: boolean;
  /** See isNearExpiry(). */
  readonly isNearExpiry: boolean;
}

export function mayAnswerAlone(copy: HeldCopy): boolean {
  const { isComplete, isDurable, isLeased, isNearExpiry, isTentative } = copy;
  return isLeased && isComplete && isDurable && !isTentative && !isNearExpiry;
}

/** Whether a value has expired or expires soon. Only a majority decides that (expiry-rules.ts). */
export function isNearExpiry(expiresAt: number, nowMs: number): boolean {
  return expiresAt !== 0 && expiresAt <= nowMs + EXPIRY_MARK_MS;
}

/**
 * Returns the primaries to which a coordinator may send a write at once. The other primaries and
 * the fallbacks get it when `leaseholder` has stored it, or when the grant has ended.
 */
export function chooseFirstReceivers(
  others: readonly MemberIndex[],
  leaseholder: MemberIndex | undefined,
): readonly MemberIndex[] {
  return leaseholder === undefined ? others : [leaseholder];
}

/** The requests that a primary gets for a group in a second. */
export interface Demand {
  readonly reads: number;
  readonly puts: number;
}

/**
 * Whether a member with `reads` a second gains more from a lease than the grantor's clients lose.
 * A renewal needs a smaller lead, so that a lease near the threshold stays.
 */
export function deservesLease(reads: number, grantor: Demand, isRenewal: boolean): boolean {
  const lead = isRenewal ? 1.2 : 1.5;
  return reads >= lead * Math.max(grantor.reads, grantor.puts / 2);
}
