// The cluster as replication sees it: which nodes own a slot, which seem alive, and how to send
// them requests. The node implements ClusterView with the ring and its member table
// (node/cluster-map.ts), and Peers over the network (node/transport/remote-peers.ts).

import type { KeyspaceNumber, NodeId, Slot } from '../../base/ids.ts';
import type { SlotSet, SlotSpan } from '../../base/slot-set.ts';
import type { MemberIndex } from './addressing.ts';
import type { Keyspace } from './keyspace.ts';
import type { RelayableRequest, Reply, Request } from './messages/messages.ts';

export interface ClusterView {
  readonly self: MemberIndex;
  readonly epoch: number;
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
  holders(keyspace: Keyspace, slot: Slot): readonly MemberIndex[];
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
   * PeerCall.endsOnSilence). That is known sooner than that it is down, but is less certain.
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

/**
 * Yields the currently available fallbacks in order of preference, or none if the keyspace is
 * strict. Members with a full disk come last, because they may have room again. With `dataCenter`,
 * yields only members of that data center. Each member is checked when the generator reaches it.
 */
export function* availableFallbacks(
  view: ClusterView,
  keyspace: Keyspace,
  slot: Slot,
  dataCenter?: string,
): Generator<MemberIndex, undefined> {
  if (!keyspace.isSloppy) return;
  const full: MemberIndex[] = [];
  const holders = view.holders(keyspace, slot);
  for (const member of view.fallbacks(keyspace, slot)) {
    const isInDataCenter = dataCenter === undefined || view.dataCenterOf(member) === dataCenter;
    if (!isInDataCenter || member === view.self || !view.isAlive(member)) continue;
    if (holders.includes(member)) continue;
    if (view.rejectsWrites(member)) full.push(member);
    else yield member;
  }
  yield* full;
}

/** Whether another member could currently store a write in place of `primary`. */
export function hasFallback(
  view: ClusterView,
  keyspace: Keyspace,
  slot: Slot,
  primary: MemberIndex,
): boolean {
  const where = fallbackDataCenter(view, keyspace, primary);
  return availableFallbacks(view, keyspace, slot, where).next().done !== true;
}

/**
 * Returns the members that coordinate if no primary seems alive, or none if the keyspace is strict.
 * There are at most N, because each of them may create dots for writes of the slot.
 */
export function fallbackCoordinators(
  view: ClusterView,
  keyspace: Keyspace,
  slot: Slot,
): readonly MemberIndex[] {
  return keyspace.isSloppy ? view.fallbacks(keyspace, slot).slice(0, keyspace.n) : [];
}

/** Returns the members that may currently coordinate requests for the slot. */
export function coordinators(
  view: ClusterView,
  keyspace: Keyspace,
  slot: Slot,
): readonly MemberIndex[] {
  const isOrphaned = view.firstLivePrimary(keyspace, slot) === undefined;
  const others = isOrphaned ? fallbackCoordinators(view, keyspace, slot) : [];
  return others.length > 0 ? others : view.primaries(keyspace, slot);
}

/**
 * Returns the data center from which a fallback for `primary` must come, or undefined if any is
 * allowed.
 */
export function fallbackDataCenter(
  view: ClusterView,
  { copies }: Keyspace,
  primary: MemberIndex,
): string | undefined {
  return copies === undefined ? undefined : view.dataCenterOf(primary);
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

export type PeerResponse = Reply | Lost;

/**
 * Means that no response will arrive. If `wasSent` is false, the request certainly never reached
 * the member.
 */
export interface Lost {
  readonly kind: 'lost';
  readonly wasSent: boolean;
}

/**
 * A request to one or more members, with its timeout and callbacks. Each member either responds or
 * counts as lost.
 */
export interface PeerCall {
  readonly request: Request;
  /**
   * Timeout in milliseconds, after which members that have not responded count as lost. With
   * Infinity, the request costs nothing while it waits, and the caller must watch the members.
   */
  readonly budgetMs: number;
  /** Called synchronously with a function that makes the members count as lost at once. */
  readonly onOpen?: (giveUp: () => void) => void;
  /**
   * Whether the request's only member counts as lost as soon as it is down or silent. A member
   * that is late is probed meanwhile, so it may take the whole budget if it responds to the probes.
   */
  readonly endsOnSilence?: boolean;
  /** With `endsOnSilence`, called repeatedly while the member does not even answer a probe. */
  readonly onUnanswered?: (() => void) | undefined;
  /**
   * Called once for each member that the request was sent to, and never synchronously within
   * sendRequest().
   */
  readonly onResponse: (member: MemberIndex, response: PeerResponse) => void;
  /**
   * If a member has not responded after this many milliseconds, onSlow is called once, shortly
   * afterwards.
   */
  readonly slowAfterMs?: number;
  readonly onSlow?: () => void;
  /**
   * Whether the request is sent before the end of the event-loop tick, along with everything queued
   * for the same member.
   */
  readonly leavesAtOnce?: boolean;
}

/** A call that another member may relay, because its request is idempotent. */
export interface RelayableCall extends PeerCall {
  readonly request: RelayableRequest;
}

export interface RequestSender {
  sendRequest(members: readonly MemberIndex[], call: PeerCall): void;
}

export interface Peers extends RequestSender {
  /**
   * Returns the clock value that this node reports to peers: monotonic milliseconds from an origin
   * that differs after each start.
   */
  clockMs(): number;
  /**
   * Like sendRequest(), for members behind a link that the request should cross only once. One
   * member receives the request and relays it to the other members, and each responds directly. If
   * a member does not respond in the usual time, or its relay is lost, the request is sent to it
   * directly.
   */
  requestThrough(members: readonly MemberIndex[], call: RelayableCall): void;
}

export type CallOptions = Pick<PeerCall, 'endsOnSilence' | 'onOpen' | 'onUnanswered'>;

/** Sends a request to one member and resolves with its response. Never rejects. */
export function callPeer(
  peers: RequestSender,
  member: MemberIndex,
  request: Request,
  budgetMs: number,
  options?: CallOptions,
): Promise<PeerResponse> {
  return new Promise((resolve) => {
    const onResponse = (_: MemberIndex, response: PeerResponse) => resolve(response);
    peers.sendRequest([member], { request, budgetMs, onResponse, ...options });
  });
}
