// Chooses the primary that coordinates a forwarded plain request. All slots share one ranking of
// the members, so the requests of a tick go to as few nodes as possible, in as few frames. The
// ranking begins with the member after this node, which spreads the load of different nodes.

import type { Slot } from '../../base/ids.ts';
import type { ReplicationContext } from '../context.ts';
import type { MemberIndex } from '../protocol/cluster-view.ts';
import type { Hedger } from '../read/hedger.ts';
import type { BatchDependencies } from './batch-dependencies.ts';
import type { Rules } from './replica-sets.ts';

/** Penalties, in multiples of the number of members. A lower rank is better. */
const REMOTE = 1;
const IMPAIRED = 2;
const UNUSABLE = Number.POSITIVE_INFINITY;

/** What is known about a member in one tick. */
interface Standing {
  tick: number;
  readRank: number;
  writeRank: number;
  isRemote: boolean;
  isLate: boolean;
}

export class ForwardRoutes {
  readonly #dependencies: BatchDependencies;
  readonly #context: ReplicationContext;
  readonly #hedger: Hedger;
  /** By member. */
  readonly #standings: Standing[] = [];
  /** A late member that the last call of choose() passed over; undefined if there was none. */
  avoided: MemberIndex | undefined;

  constructor(dependencies: BatchDependencies) {
    this.#dependencies = dependencies;
    this.#context = dependencies.context;
    this.#hedger = dependencies.coordinator.forwardHedger;
  }

  /** The best primary of the slot apart from `excluded`; undefined if none takes a batch. */
  choose(
    rules: Rules,
    slot: Slot,
    isWrite: boolean,
    excluded?: MemberIndex,
  ): MemberIndex | undefined {
    const { view } = this.#context;
    let best: MemberIndex | undefined;
    let bestRank = UNUSABLE;
    this.avoided = undefined;
    for (const member of view.primaries(view.keyspace(rules.keyspace.number, slot), slot)) {
      const standing = this.#standingOf(member);
      // `local-quorum` means the data center of the node that the client asked.
      if (member === excluded || (standing.isRemote && rules.dependsOnHome)) continue;
      if (standing.isLate && !standing.isRemote) this.avoided = member;
      const rank = isWrite ? standing.writeRank : standing.readRank;
      if (rank >= bestRank) continue;
      best = member;
      bestRank = rank;
    }
    if (this.avoided === best) this.avoided = undefined;
    return best;
  }

  /** Whether the member is still a primary of the slot that takes batches. */
  isUsable({ keyspace }: Rules, slot: Slot, member: MemberIndex): boolean {
    const { view } = this.#context;
    if (!view.primaries(view.keyspace(keyspace.number, slot), slot).includes(member)) return false;
    return this.#standingOf(member).writeRank !== UNUSABLE;
  }

  #standingOf(member: MemberIndex): Standing {
    const { scheduler } = this.#dependencies;
    const known = this.#standings[member];
    if (known?.tick === scheduler.tick) return known;
    scheduler.awaitTickEnd();
    const standing = this.#assess(member, scheduler.tick);
    this.#standings[member] = standing;
    return standing;
  }

  #assess(member: MemberIndex, tick: number): Standing {
    const { clock, peers, view } = this.#context;
    const { memberCount, self } = view;
    const isRemote = view.dataCenterOf(member) !== view.dataCenterOf(self);
    const nowMs = clock.monotonicMs();
    const isUsable =
      member !== self &&
      view.isAlive(member) &&
      peers.supports(member, 'forwarded-batches') === true &&
      this.#dependencies.coordinator.leaderClocks.at(member, nowMs) !== undefined;
    if (!isUsable)
      return { tick, readRank: UNUSABLE, writeRank: UNUSABLE, isRemote, isLate: false };
    const isLate = this.#hedger.isLate(member, nowMs);
    const rank =
      ((member - self + memberCount) % memberCount) + (isRemote ? REMOTE * memberCount : 0);
    const isRebuilding = view.isRebuilding(member);
    const isUnfit = isRebuilding || view.isSlow(member) || view.isDiskFull(member);
    const readRank = rank + (isLate || isRebuilding ? IMPAIRED * memberCount : 0);
    const writeRank = rank + (isUnfit ? IMPAIRED * memberCount : 0);
    return { tick, readRank, writeRank, isRemote, isLate };
  }
}
