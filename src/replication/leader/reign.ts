// The time in which one node leads a slot of a linearizable keyspace, under one term. See
// reigns.ts.

import type { Slot } from '../../base/ids.ts';
import type { HybridTime } from '../../causality/hybrid-clock.ts';
import type { SiblingFacts, StoredObject } from '../../causality/stored-object.ts';
import type { MemberIndex, SlotAt } from '../../protocol/addressing.ts';
import type { ClusterView } from '../../protocol/cluster-view.ts';
import { majority } from '../../protocol/consistency-level.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import { fromAny, type QuorumRequirement } from '../../protocol/quorum-requirement.ts';
import type { KeySpan } from '../../storage/engine.ts';
import { termIn, timeIn, WRITES_PER_TERM } from '../replica/term-store.ts';
import type { JointWrite } from './joint-write.ts';

/** Who has to do with a slot, as long as it does not move on. */
export interface Placement {
  readonly keyspace: Keyspace;
  readonly slot: Slot;
  /** They must get its writes. */
  readonly holders: readonly MemberIndex[];
  /**
   * Those that are no primaries. They have no more of the slot than its leader has on its disk: a
   * write that only they have could appear after reads that have not shown it.
   */
  readonly later: readonly MemberIndex[];
  /** The primaries; of a slot that moves, also those of the other side. */
  readonly sides: readonly (readonly MemberIndex[])[];
  /** More than half of each side must have a write. */
  readonly need: QuorumRequirement;
  /** More than half of each of these lists must promise a term. */
  readonly voters: readonly (readonly MemberIndex[])[];
  readonly isFilling: boolean;
}

/**
 * While a slot is filling, its present primaries alone decide who leads it: nobody can without most
 * of them. Once the next ones answer reads, both sides must agree, because for a while some nodes
 * still ask the old one.
 */
export function placementOf(view: ClusterView, number: SlotAt['keyspace'], slot: Slot): Placement {
  const keyspace = view.keyspace(number, slot);
  const primaries = view.primaries(keyspace, slot);
  const others = view.otherSide(keyspace, slot)?.primaries;
  const holders = view.holders(keyspace, slot);
  const isFilling = view.isFilling(slot);
  const sides = others === undefined ? [primaries] : [primaries, others];
  const need =
    others === undefined
      ? fromAny(majority(primaries.length))
      : sides.map((among) => ({ among, needed: majority(among.length) }));
  const voters = isFilling ? [primaries] : sides;
  const later = holders.filter((member) => !primaries.includes(member));
  return { keyspace, slot, holders, later, sides, need, voters, isFilling };
}

/** What leadersOf() needs of the cluster. */
export type Ranking = Pick<ClusterView, 'fallbacks' | 'memberCount' | 'primaries'>;

/**
 * The primaries in the order in which they lead the slot: the first one that seems alive does.
 * Where every node has every key, one node leads all slots of a keyspace. So the requests of all
 * clients share messages and syncs, which costs a third of what it would if each node led some.
 * Each keyspace begins with another node. In larger clusters the ring spreads the leaders.
 */
export function leadersOf(view: Ranking, keyspace: Keyspace, slot: Slot): readonly MemberIndex[] {
  const primaries = view.primaries(keyspace, slot);
  if (view.fallbacks(keyspace, slot).length > 0) return primaries;
  const rankOf = (member: MemberIndex) => (member + keyspace.number) % view.memberCount;
  return [...primaries].sort((one, other) => rankOf(one) - rankOf(other));
}

export function isSamePlacement(one: Placement, other: Placement): boolean {
  return (
    one.isFilling === other.isFilling &&
    one.voters.length === other.voters.length &&
    one.voters.every((list, place) => areSame(list, other.voters[place] as typeof list)) &&
    areSame(one.holders, other.holders)
  );
}

function areSame(one: readonly MemberIndex[], other: readonly MemberIndex[]): boolean {
  return one.length === other.length && one.every((member, place) => member === other[place]);
}

/** Counts the nodes that agree to something. */
export class Votes {
  readonly #lists: Placement['voters'];
  readonly #members: MemberIndex[] = [];

  constructor({ voters }: Placement, self: MemberIndex) {
    this.#lists = voters;
    this.#members.push(self);
  }

  add(member: MemberIndex): void {
    this.#members.push(member);
  }

  isEnough(): boolean {
    return this.#lists.every((list) => this.#countIn(list) >= majority(list.length));
  }

  areAll(): boolean {
    return this.#lists.every((list) => this.#countIn(list) === list.length);
  }

  #countIn(list: readonly MemberIndex[]): number {
    let count = 0;
    for (const member of list) if (this.#members.includes(member)) count += 1;
    return count;
  }
}

/** A write that has no outcome yet. */
export interface OpenWrite {
  /** Whether enough holders have it. If not, nobody knows what will become of it. */
  readonly done: Promise<boolean>;
}

/** A write on its way. */
export interface Commit extends OpenWrite {
  /** The copies after it, by key as a latin1 string. */
  readonly objects: ReadonlyMap<string, StoredObject>;
  readonly write: JointWrite;
}

export class Reign {
  readonly term: number;
  readonly placement: Placement;
  readonly at: SlotAt;
  /** The epoch for which the placement was last found to hold. */
  epoch: number;
  /**
   * Whether all who vote had the same copy of the slot since this reign began. So this node has all
   * that was written before, and nobody has anything else. Otherwise each key is written anew
   * before it is read for the first time.
   */
  isSettled = false;
  /** Whether that is about to be found out. */
  isSettling = false;
  /** A later term was promised, or the outcome of a write is unknown. */
  isOver = false;
  /** By key as a latin1 string its last write, as long as that is open. */
  readonly openWrites = new Map<string, OpenWrite>();
  /** The last write of several keys, while it is open. Until then an intent must tell of it. */
  lastJoint: Commit | undefined;
  #writes = 0;

  constructor(term: number, placement: Placement, epoch: number) {
    this.term = term;
    this.placement = placement;
    this.at = { keyspace: placement.keyspace.number, slot: placement.slot };
    this.epoch = epoch;
  }

  /** The time of the next write. */
  nextTime(): HybridTime {
    this.#writes += 1;
    if (this.#writes === WRITES_PER_TERM - 1) this.isOver = true;
    return timeIn(this.term, this.#writes);
  }

  /**
   * Whether the copy of the leader says what a key is, if this is the latest write that it has of
   * it. What has expired by the clock of this node must have expired for every later leader too, so
   * it is deleted before anybody hears of it.
   */
  isCurrent(latest: Omit<SiblingFacts, 'dot'> | undefined, nowMs: number): boolean {
    if (latest === undefined) return this.isSettled;
    const { expiresAt, isTombstone, time } = latest;
    const hasExpired = !isTombstone && expiresAt !== 0 && expiresAt <= nowMs;
    const term = termIn(time);
    return !hasExpired && (term === this.term || (this.isSettled && term < this.term));
  }

  /** Whether a write of the key has no outcome yet. */
  isOpen(key: KeySpan): boolean {
    return this.openWrites.size > 0 && this.openWrites.has(key.view().toString('latin1'));
  }

  begin(commit: Commit): void {
    for (const key of commit.objects.keys()) this.openWrites.set(key, commit);
    commit.done.then((isDone) => {
      for (const key of commit.objects.keys()) this.end(key, commit, isDone);
    });
  }

  /** The same for several keys that an intent tells of. */
  beginJoint(commit: Commit): void {
    this.lastJoint = commit;
    commit.done.then(() => {
      if (this.lastJoint === commit) this.lastJoint = undefined;
    });
  }

  /** The write has its outcome. */
  end(key: string, write: OpenWrite, isDone: boolean): void {
    if (!isDone) this.isOver = true;
    if (this.openWrites.get(key) === write) this.openWrites.delete(key);
  }
}
