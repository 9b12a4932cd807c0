// Where a change of a local copy comes from. Every change names its source (replica/replica.ts),
// because that decides whether the leaseholder is certain to have it (lease-rules.ts).

import type { MemberIndex } from '../../protocol/addressing.ts';

/** Whether a lease survives a change from each source. */
const KEEPS_LEASE = {
  /** A put or an eviction of this node, which is tentative until a peer has it. */
  put: true,
  /** A committed entry of the replicated log. */
  log: true,
  /** A change that no client can see, such as the purge of a tombstone. */
  upkeep: true,
  /** The drop of slots that have moved to other nodes. */
  release: true,
  /** A flush, or the drop of a keyspace. All members have ended their leases before it. */
  flush: true,
  /** A write of this node that is not tentative. */
  'direct-write': false,
  /** A copy that other nodes have had, which may be fallbacks or have a tentative put. */
  'other-nodes': false,
  /** A copy that this node keeps for an unreachable replica. */
  hint: false,
  /** A table with the slots that this node gains. */
  transfer: false,
  /** A table with the keys of an import or a restore. */
  load: false,
  /** A table with the pages of a load, to which no key refers yet. */
  'loaded-pages': false,
  /** The removal of what a damaged file has made unreliable. */
  damage: false,
};

/** A member index stands for a copy of that member which is not tentative. */
export type ChangeSource = keyof typeof KEEPS_LEASE | MemberIndex;

/** Whether a lease of the group with these members survives a change on any one of them. */
export function keepsLease(source: ChangeSource, members: readonly MemberIndex[]): boolean {
  return typeof source === 'number' ? members.includes(source) : KEEPS_LEASE[source];
}
