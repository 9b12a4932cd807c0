// A leadership is the period in which one node leads a slot of a linearizable keyspace under one
// term. See leaderships.ts.

import { hasExpired } from '../../base/expiry.ts';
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
import type { MultiKeyWrite } from './multi-key-write.ts';

/** The replicas and voters of a slot in its current migration stage. */
export interface Placement {
  readonly keyspace: Keyspace;
  readonly slot: Slot;
  /** The replicas that must receive the slot's writes. */
  readonly holders: readonly MemberIndex[];
  /**
   * The replicas that are not primaries. They receive a write only after it is durable on the
   * leader, because a write that only they had could appear after reads that did not show it.
   */
  readonly later: readonly MemberIndex[];
  /**
   * The list of primaries and, during a slot migration, the list of primaries on the other side of
   * the migration.
   */
  readonly sides: readonly (readonly MemberIndex[])[];
  /** The write quorum: a majority of each list in `sides`. */
  readonly need: QuorumRequirement;
  /** A majority of each of these lists must promise a term. */
  readonly voters: readonly (readonly MemberIndex[])[];
  readonly isFilling: boolean;
}

/**
 * Returns the placement of a slot. While the slot is filling, its current primaries alone elect the
 * leader, because no node can lead without a majority of them. Once the new primaries serve reads,
 * both sides must agree, because some nodes still contact the old leader for a while.
 */
export function placementOf(view: ClusterView, number: SlotAt['keyspace'], slot: Slot): Placement {
  const keyspace = view.keyspace(number, slot);
  const primaries = view.primaries(keyspace, slot);
  const others = view.otherSide(keyspace, slot)?.primaries;
  const holders = view.holders(keyspace, slot);
  const isFilling = view.isFilling(keyspace, slot);
  const sides = others === undefined ? [primaries] : [primaries, others];
  const need =
    others === undefined
      ? fromAny(majority(primaries.length))
      : sides.map((among) => ({ among, needed: majority(among.length) }));
  const voters = isFilling ? [primaries] : sides;
  const later = holders.filter((member) => !primaries.includes(member));
  return { keyspace, slot, holders, later, sides, need, voters, isFilling };
}

/** The part of the cluster view that leadersOf() needs. */
export type Ranking = Pick<ClusterView, 'fallbacks' | 'memberCount' | 'primaries'>;

/**
 * Returns the primaries in leader preference order: the first live primary leads the slot. If every
 * node stores every key, one node leads all slots of a keyspace. The requests of all clients then
 * share messages and syncs, which costs a third as much as spreading the leaders. Each keyspace
 * prefers a different node. In larger clusters the ring spreads the leaders.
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
    one.voters.every((list, index) => areSame(list, other.voters[index] as typeof list)) &&
    areSame(one.holders, other.holders)
  );
}

function areSame(one: readonly MemberIndex[], other: readonly MemberIndex[]): boolean {
  return one.length === other.length && one.every((member, index) => member === other[index]);
}

/** Counts votes toward a majority of each of a slot's voter lists. */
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

  isUnanimous(): boolean {
    return this.#lists.every((list) => this.#countIn(list) === list.length);
  }

  #countIn(list: readonly MemberIndex[]): number {
    let count = 0;
    for (const member of list) if (this.#members.includes(member)) count += 1;
    return count;
  }
}

/** A write that has no outcome yet. */
export interface PendingWrite {
  /**
   * Resolves with whether enough replicas have stored the write. If false, the outcome is unknown.
   */
  readonly done: Promise<boolean>;
}

/** An in-flight write. */
export interface Commit extends PendingWrite {
  /** Maps each key, as a latin1 string, to its copy after the write. */
  readonly objects: ReadonlyMap<string, StoredObject>;
  readonly write: MultiKeyWrite;
}

export class Leadership {
  readonly term: number;
  readonly placement: Placement;
  readonly at: SlotAt;
  /** The latest epoch in which the placement was verified. */
  epoch: number;
  /**
   * Whether all voters had identical copies of the slot at some point during this leadership. If
   * so, this node has all earlier writes, and no other node has additional writes. Otherwise each
   * key is rewritten before its first read.
   */
  isSettled = false;
  /** Whether the check that sets `isSettled` is in progress. */
  isSettling = false;
  /**
   * Whether the leadership has ended, because a later term was promised or the outcome of a write
   * is unknown.
   */
  isFinished = false;
  /** Maps a key, as a latin1 string, to its latest write while that write is in flight. */
  readonly pendingWrites = new Map<string, PendingWrite>();
  /**
   * The latest multi-key write while it is in flight. An intent must describe the write until it
   * completes.
   */
  lastMultiKeyWrite: Commit | undefined;
  #writes = 0;

  constructor(term: number, placement: Placement, epoch: number) {
    this.term = term;
    this.placement = placement;
    this.at = { keyspace: placement.keyspace.number, slot: placement.slot };
    this.epoch = epoch;
  }

  /** Returns the timestamp for the next write. */
  nextTime(): HybridTime {
    this.#writes += 1;
    if (this.#writes === WRITES_PER_TERM - 1) this.isFinished = true;
    return timeIn(this.term, this.#writes);
  }

  /**
   * Whether the leader's copy of a key is authoritative, given the latest write in that copy. A
   * value that has expired by this node's clock must also be expired for every later leader, so it
   * is deleted before any client observes the expiry.
   */
  isCurrent(latest: Omit<SiblingFacts, 'dot'> | undefined, nowMs: number): boolean {
    if (latest === undefined) return this.isSettled;
    const { expiresAt, isTombstone, time } = latest;
    const isExpired = !isTombstone && hasExpired(expiresAt, nowMs);
    const term = termIn(time);
    return !isExpired && (term === this.term || (this.isSettled && term < this.term));
  }

  /** Whether the key has a write in flight. */
  hasPendingWrite(key: KeySpan): boolean {
    return this.pendingWrites.size > 0 && this.pendingWrites.has(key.view().toString('latin1'));
  }

  begin(commit: Commit): void {
    for (const key of commit.objects.keys()) this.pendingWrites.set(key, commit);
    commit.done.then((isDone) => {
      for (const key of commit.objects.keys()) this.end(key, commit, isDone);
    });
  }

  /** Registers an in-flight multi-key write that an intent describes. */
  beginMultiKeyWrite(commit: Commit): void {
    this.lastMultiKeyWrite = commit;
    commit.done.then(() => {
      if (this.lastMultiKeyWrite === commit) this.lastMultiKeyWrite = undefined;
    });
  }

  /** Records the outcome of a write. */
  end(key: string, write: PendingWrite, isDone: boolean): void {
    if (!isDone) this.isFinished = true;
    if (this.pendingWrites.get(key) === write) this.pendingWrites.delete(key);
  }
}
