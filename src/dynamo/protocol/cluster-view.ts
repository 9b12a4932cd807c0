// The cluster as replication sees it: which nodes own a slot, which seem alive, and in which data
// center they are. The node implements ClusterView with the ring and its member table
// (node/cluster-map.ts).

import type { KeyspaceNumber, NodeId, Slot } from '../../base/ids.ts';
import type { SlotSet, SlotSpan } from '../../base/slot-set.ts';
import type { MemberIndex, SlotAt } from './addressing.ts';
import { type Keyspace, keyspaceAt } from './keyspace.ts';

export interface ClusterView {
  readonly self: MemberIndex;
  readonly epoch: number;
  /**
   * The latest epoch that has changed more than users, function libraries or search indexes.
   * Clients may change these often, which must not interrupt the work on slots.
   */
  readonly structureEpoch: number;
  /**
   * Whether all nodes with slots route by this epoch and have finished their requests from earlier
   * epochs.
   */
  readonly isSettled: boolean;
  /** Whether another node has reported a later topology, which this node is about to fetch. */
  readonly isBehind: boolean;
  /** Whether some nodes may be routing by an earlier or a later epoch. */
  readonly isChanging: boolean;
  /**
   * Whether all members, including members that are down, understand the formats of this release
   * (base/release.ts). Other nodes may learn that earlier or later than this node.
   */
  hasRelease(release: number): boolean;
  /** Whether the outcomes of writes get their rank, which only keyspace events need. */
  readonly ranksWrites?: boolean;
  /**
   * Number of members, including members that have left or are lost, because a member index is
   * never reused.
   */
  readonly memberCount: number;
  /** Whether a slot migration is in progress. */
  readonly isMigrating: boolean;
  /** All slots, in spans whose slots have the same primaries. */
  readonly spans: readonly SlotSpan[];
  /** All keyspaces, dropped keyspaces included. A later topology may have more, but never fewer. */
  readonly keyspaces: readonly Keyspace[];
  /**
   * The keyspace with N, R and W capped to what the topology can serve. Throws NO_SUCH_KEYSPACE.
   * During a migration, N, R and W may differ between slots.
   */
  keyspace(number: KeyspaceNumber, slot?: Slot): Keyspace;
  /**
   * Whether the keyspace is linearizable on another node but not on this node. This node then
   * serves none of its requests, because it would break the guarantee that the other nodes give.
   */
  isOverruled(number: KeyspaceNumber): boolean;
  /** Throws NOT_ENOUGH_REPLICAS if the keyspace is overruled. */
  refuseOverruled(number: KeyspaceNumber): void;
  /**
   * The first N members of the preference list, on distinct hosts, whether they are alive or not.
   */
  primaries(keyspace: Keyspace, slot: Slot): readonly MemberIndex[];
  /**
   * Returns the members that must receive the writes of the slot, usually its primaries. During a
   * migration these are both the old and the new replicas, and the primaries that serve reads come
   * first.
   */
  replicas(keyspace: Keyspace, slot: Slot): readonly MemberIndex[];
  /** Returns the first keyspace that has the same replicas as this keyspace in every slot. */
  twinOf(number: KeyspaceNumber): KeyspaceNumber;
  /** Returns the slots of which the member is a natural or pending replica. */
  heldBy(keyspace: Keyspace, member: MemberIndex): SlotSet;
  /**
   * Returns the slots that satisfy `predicate`. It is evaluated for only a few slots, each of which
   * represents its neighbours, so it may depend only on a slot's old and new replicas and on its
   * migration stage.
   */
  slotsWhere(predicate: (slot: Slot) => boolean): SlotSet;
  /**
   * Returns the primaries on the other side of a slot's migration, or undefined if the slot is not
   * migrating.
   */
  otherSide(keyspace: Keyspace, slot: Slot): OtherSide | undefined;
  /** Whether the slot is in the filling stage, in which its next primaries are receiving copies. */
  isFilling(keyspace: Keyspace, slot: Slot): boolean;
  /**
   * Whether the keyspace is unpartitioned: all its slots have the same replicas, though in
   * different orders, and all have the migration stage of slot 0.
   */
  movesAsOne(number: KeyspaceNumber): boolean;
  /** Whether the keyspace is being gathered for clients that are slow until that has finished. */
  isGatheringForClients(number: KeyspaceNumber): boolean;
  /**
   * Returns the epoch since which a migrating slot has had its current set of primaries, or 0 if it
   * had them before the migration.
   */
  ledSince(keyspace: Keyspace, slot: Slot): number;
  /**
   * Whether the member is still part of the cluster: it has neither left permanently nor been
   * declared lost.
   */
  isPresent(member: MemberIndex): boolean;
  /** Whether the member is down, and the slots that it does not hold up migrate without it. */
  isUnreachable(member: MemberIndex): boolean;
  /** Whether the slot has an unreachable replica, and cannot migrate without it. */
  isHeldUp(keyspace: Keyspace, slot: Slot): boolean;
  /**
   * Returns the members that replace unreachable primaries, in order of preference, each on a
   * distinct host.
   */
  fallbacks(keyspace: Keyspace, slot: Slot): readonly MemberIndex[];
  isAlive(member: MemberIndex): boolean;
  /**
   * Whether the member has responded to nothing for a while, although a request waited for it (see
   * OutgoingRequest.endsOnSilence). That is known sooner than that it is down, but is less certain.
   */
  isSilent(member: MemberIndex): boolean;
  /** Whether the member seems down only because this node has just started. */
  isUnknown(member: MemberIndex): boolean;
  /** Whether no member started before this node, allowing for the time that startup takes. */
  startedTogether(): boolean;
  /** Whether any live member is serving client requests, according to its latest heartbeat. */
  hasClients(): boolean;
  /** Whether a live member responds too slowly to be tried first. */
  isSlow(member: MemberIndex): boolean;
  /** The delay that the member's event loop or network adds to a request, by its own report. */
  delayMsOf(member: MemberIndex): number;
  /** Identifies the run of the member's process. */
  generationOf(member: MemberIndex): number;
  /** Whether the member has announced that it accepts no writes. Writes prefer other members. */
  rejectsWrites(member: MemberIndex): boolean;
  /** Whether the member has announced that it is fetching slots. Batches prefer other members. */
  isRebuilding(member: MemberIndex): boolean;
  /** The first primary that seems alive; undefined if none does. */
  firstLivePrimary(keyspace: Keyspace, slot: Slot): MemberIndex | undefined;
  nodeId(member: MemberIndex): NodeId;
  /** Returns the name under which operators know the member. */
  nameOf(member: MemberIndex): string;
  dataCenterOf(member: MemberIndex): string;
  /** The number of the member's node in dots and hints. */
  nodeNumber(member: MemberIndex): number;
  /** Returns the member with this node number, or undefined if there is none. */
  memberNumbered(number: number): MemberIndex | undefined;
  /** Returns the cluster time in milliseconds since 1970, which decides what has expired. */
  wallMs(): number;
  /** Returns a cluster time that is no older than the last frame, without reading a clock. */
  recentMs(): number;
  /**
   * Returns the time before which expired values may be erased, or 0 while this node does not
   * know cluster time yet.
   */
  erasableMs(): number;
}

/**
 * The primaries on the other side of a migration, which also need the slot's writes, and the
 * keyspace with N, R and W capped for them.
 */
export interface OtherSide {
  readonly keyspace: Keyspace;
  readonly primaries: readonly MemberIndex[];
}

/** Returns the members reordered so that those in this node's data center come first. */
export function localFirst(
  view: ClusterView,
  members: readonly MemberIndex[],
): readonly MemberIndex[] {
  return areLocal(view, members) ? members : byDataCenter(view, members).flat();
}

/** Whether all members are in this node's data center. */
export function areLocal(view: ClusterView, members: readonly MemberIndex[]): boolean {
  const home = view.dataCenterOf(view.self);
  return members.every((member) => view.dataCenterOf(member) === home);
}

/** Whether any present member is in another data center. */
export function hasOtherDataCenters(view: ClusterView): boolean {
  for (let member = 0; member < view.memberCount; member++) {
    if (view.isPresent(member) && !areLocal(view, [member])) return true;
  }
  return false;
}

/**
 * The members grouped by data center. The first group is this node's data center and may be empty.
 */
export function byDataCenter(
  view: ClusterView,
  members: readonly MemberIndex[],
): readonly (readonly MemberIndex[])[] {
  const groups = new Map<string, MemberIndex[]>([[view.dataCenterOf(view.self), []]]);
  for (const member of members) {
    const name = view.dataCenterOf(member);
    const group = groups.get(name) ?? [];
    group.push(member);
    groups.set(name, group);
  }
  return [...groups.values()];
}

/** Returns the other candidates in the member's data center that can store a copy at once. */
export function listNeighbours(
  view: ClusterView,
  member: MemberIndex,
  candidates: readonly MemberIndex[],
): MemberIndex[] {
  const dataCenter = view.dataCenterOf(member);
  return candidates.filter((each) => {
    if (each === member || view.dataCenterOf(each) !== dataCenter) return false;
    return view.isAlive(each) && !view.rejectsWrites(each) && !view.isRebuilding(each);
  });
}

/** Like `view.keyspace()`, but returns undefined for a number that the topology does not have. */
export function findKeyspaceOf(
  view: ClusterView,
  { keyspace, slot }: SlotAt,
): Keyspace | undefined {
  return keyspaceAt(view.keyspaces, keyspace) && view.keyspace(keyspace, slot);
}
