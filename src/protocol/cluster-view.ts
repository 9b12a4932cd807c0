// The cluster as replication sees it: which nodes own a slot, which seem alive, and how to ask the
// others. The node implements ClusterView with the ring and its member table (node/cluster-map.ts),
// and Peers over the network (node/transport/remote-peers.ts).

import type { KeyspaceNumber, NodeId, Slot } from '../base/ids.ts';
import type { SlotSet } from '../base/slot-set.ts';
import type { MemberIndex } from './addressing.ts';
import type { Capability } from './capabilities.ts';
import type { Keyspace } from './keyspace.ts';
import type { PassedRequest, Reply, Request } from './messages.ts';

export interface ClusterView {
  readonly self: MemberIndex;
  readonly epoch: number;
  /** Whether all nodes with slots route by this epoch, and have ended what they began before. */
  readonly isSettled: boolean;
  /** Whether some nodes may route by another epoch, an earlier or a later one. */
  readonly isChanging: boolean;
  /** Members that have left or are lost count too: an index never changes its meaning. */
  readonly memberCount: number;
  /**
   * The keyspace with N, R and W capped to what the topology can serve. Throws NO_SUCH_KEYSPACE.
   * While the number of nodes changes, N may differ between slots.
   */
  keyspace(number: KeyspaceNumber, slot?: Slot): Keyspace;
  /**
   * Whether the keyspace is linearizable on another node, and not on this one. Then this one serves
   * none of its requests: it would break what the others promise.
   */
  isOverruled(number: KeyspaceNumber): boolean;
  /** Throws NOT_ENOUGH_REPLICAS if the keyspace is overruled. */
  refuseOverruled(number: KeyspaceNumber): void;
  /**
   * The first N members of the preference list, on distinct hosts, whether they are alive or not.
   */
  primaries(keyspace: Keyspace, slot: Slot): readonly MemberIndex[];
  /**
   * The members that must get the writes of the slot: its primaries. While the slot moves, those
   * before and after the move; the primaries, which answer reads, come first.
   */
  holders(keyspace: Keyspace, slot: Slot): readonly MemberIndex[];
  /** The first keyspace whose copies have the same holders in every slot. */
  twinOf(number: KeyspaceNumber): KeyspaceNumber;
  /** The slots among whose holders the member is. */
  heldBy(keyspace: Keyspace, member: MemberIndex): SlotSet;
  /**
   * `isMeant` is asked for few slots, each of which stands for its neighbours. So it may depend
   * only on their members on both sides of a move, and on how far they have moved.
   */
  slotsWhere(isMeant: (slot: Slot) => boolean): SlotSet;
  /** The other primaries of a slot that moves; undefined if it does not. */
  otherSide(keyspace: Keyspace, slot: Slot): OtherSide | undefined;
  /** Whether the other side of the slot is to have it next, and takes copies for that. */
  isFilling(slot: Slot): boolean;
  /** The epoch since which a slot that moves has had its primaries; 0 if it had them before. */
  ledSince(slot: Slot): number;
  /** Whether the member takes part: it has neither left for good nor been declared lost. */
  isPresent(member: MemberIndex): boolean;
  /** Whether slots move on without waiting for the member, which is down; not those it holds. */
  isAway(member: MemberIndex): boolean;
  /** Members that replace absent primaries, in order of preference, each on a host of its own. */
  fallbacks(keyspace: Keyspace, slot: Slot): readonly MemberIndex[];
  isAlive(member: MemberIndex): boolean;
  /** Whether the member does not seem alive only because this node has just started. */
  isUnknown(member: MemberIndex): boolean;
  /** Whether no member started before this node did, apart from the time that a start takes. */
  startedTogether(): boolean;
  /** Whether any live member serves requests, by its latest heartbeat. */
  hasClients(): boolean;
  /** Whether a live member answers too slowly to be asked first. */
  isSlow(member: MemberIndex): boolean;
  /** Whether the member has announced that it takes no writes. Writes prefer other members. */
  isDiskFull(member: MemberIndex): boolean;
  /** Whether the member has announced that it is fetching slots. Batches prefer other members. */
  isRebuilding(member: MemberIndex): boolean;
  /** The first primary that seems alive; undefined if none does. */
  leader(keyspace: Keyspace, slot: Slot): MemberIndex | undefined;
  nodeId(member: MemberIndex): NodeId;
  dataCenterOf(member: MemberIndex): string;
  /** The number of the member's node in dots and hints. */
  nodeNumber(member: MemberIndex): number;
  /** Undefined if no member of this cluster has that number. */
  memberNumbered(number: number): MemberIndex | undefined;
  /** Milliseconds since 1970 by the common clock of the cluster, which decides what has expired. */
  wallMs(): number;
  /** Values that expired before this time may be erased; 0 while too few clocks are known. */
  erasableMs(): number;
}

/** Primaries that need the writes of a slot too, and the keyspace as limited for them. */
export interface OtherSide {
  readonly keyspace: Keyspace;
  readonly primaries: readonly MemberIndex[];
}

/**
 * The fallbacks that are available at the moment, in order of preference; none if the keyspace is
 * strict. Members with a full disk come last, since they may have room again. With `dataCenter`,
 * only members of that data center. Each member is checked when the generator reaches it.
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
    const isThere = dataCenter === undefined || view.dataCenterOf(member) === dataCenter;
    if (!isThere || member === view.self || !view.isAlive(member)) continue;
    if (holders.includes(member)) continue;
    if (view.isDiskFull(member)) full.push(member);
    else yield member;
  }
  yield* full;
}

/** Whether another member could keep a write in place of `primary` at the moment. */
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
 * The members that coordinate if no primary seems alive; none if the keyspace is strict. There are
 * at most N, because each of them may create dots for writes of the slot.
 */
export function fallbackCoordinators(
  view: ClusterView,
  keyspace: Keyspace,
  slot: Slot,
): readonly MemberIndex[] {
  return keyspace.isSloppy ? view.fallbacks(keyspace, slot).slice(0, keyspace.n) : [];
}

/** The members that may coordinate requests of the slot at the moment. */
export function coordinators(
  view: ClusterView,
  keyspace: Keyspace,
  slot: Slot,
): readonly MemberIndex[] {
  const isOrphaned = view.leader(keyspace, slot) === undefined;
  const others = isOrphaned ? fallbackCoordinators(view, keyspace, slot) : [];
  return others.length > 0 ? others : view.primaries(keyspace, slot);
}

/** The data center from which a fallback for `primary` must come; undefined if any will do. */
export function fallbackDataCenter(
  view: ClusterView,
  { copies }: Keyspace,
  primary: MemberIndex,
): string | undefined {
  return copies === undefined ? undefined : view.dataCenterOf(primary);
}

/** The same members, with those of this node's data center first. */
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

export type Answer = Reply | Lost;

/** No reply will arrive. If `wasSent` is false, the request certainly never reached the member. */
export interface Lost {
  readonly kind: 'lost';
  readonly wasSent: boolean;
}

/** Sent to some of the members. Each of them yields an answer, or counts as lost. */
export interface Question {
  readonly request: Request;
  /** Time in milliseconds after which members that have not answered count as lost. */
  readonly budgetMs: number;
  /** Called once for each member that was asked, and never within ask() itself. */
  readonly onAnswer: (member: MemberIndex, answer: Answer) => void;
  /**
   * If a member has not answered after this many milliseconds, onSlow is called once, soon after.
   */
  readonly slowAfterMs?: number;
  readonly onSlow?: () => void;
  /**
   * Whether to wait even if the connection breaks, which calls onSlow. A member that lives may
   * still carry out what it was asked for, and its answer comes on a connection of its own.
   */
  readonly isPatient?: boolean;
  /** Whether it is sent before the end of the turn, with all that waits for the same member. */
  readonly leavesAtOnce?: boolean;
}

/** A question that another member may pass on, because its request is idempotent. */
export interface PassedQuestion extends Question {
  readonly request: PassedRequest;
}

export interface Asking {
  ask(members: readonly MemberIndex[], question: Question): void;
}

export interface Peers extends Asking {
  /**
   * What others hear when they ask this node for its clock: the milliseconds of its monotonic one,
   * since a time that is another one after each start.
   */
  clockMs(): number;
  /**
   * Whether the member supports the capability, according to its latest frame. That answer stays
   * while the member is down. Undefined if no frame of it has arrived since this node started.
   */
  supports(member: MemberIndex, capability: Capability): boolean | undefined;
  /**
   * Whether all members support the capability, including those that are down: false if one is
   * known to lack it, otherwise undefined if one has not been heard.
   */
  allSupport(capability: Capability): boolean | undefined;
  /**
   * Like ask(), for members behind a link that the request should cross only once: one of them is
   * asked and passes the request on to the others, and each answers for itself. A member that does
   * not answer in the usual time, or whose relay is lost, is asked directly.
   */
  askThrough(members: readonly MemberIndex[], question: PassedQuestion): void;
}

/** Asks one member. Never rejects. */
export function answerOf(
  peers: Asking,
  member: MemberIndex,
  request: Request,
  budgetMs: number,
  isPatient = false,
): Promise<Answer> {
  return new Promise((resolve) => {
    const onAnswer = (_: MemberIndex, answer: Answer) => resolve(answer);
    peers.ask([member], { request, budgetMs, isPatient, onAnswer });
  });
}
