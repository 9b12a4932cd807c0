// Chooses the primary that coordinates a forwarded fast-path request, and the primaries that serve
// a direct read. All slots share one ranking of the members, so the requests of a tick go to as few
// nodes as possible. The ranking starts at the member after this node, which spreads the load from
// different nodes.

import type { Slot } from '../../base/ids.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { Hedger } from '../quorum/hedger.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { BatchDependencies } from './batch-dependencies.ts';
import type { Readers } from './direct-reads.ts';
import { type Rules, rankOf } from './replica-sets.ts';

/**
 * Ranking penalties, in multiples of the number of members. A member with a lower rank is
 * preferred.
 */
const REMOTE_PENALTY = 1;
const IMPAIRED_PENALTY = 2;
const UNUSABLE = Number.POSITIVE_INFINITY;

/** A member's ranks and status, cached for one tick. */
interface MemberStatus {
  tick: number;
  readRank: number;
  writeRank: number;
  isRemote: boolean;
  isLate: boolean;
  /** Whether its clock is known, which a forwarded request needs. */
  hasClock: boolean;
}

/**
 * The primaries that may serve a direct read. `near` and `far`: those that could also coordinate
 * it, in this data center or in all. `live`: all that are alive.
 */
type Candidates = 'near' | 'far' | 'live';

export class ForwardRoutes {
  readonly #dependencies: BatchDependencies;
  readonly #context: ReplicationContext;
  readonly #hedger: Hedger;
  /** The cached status of each member, by member index. */
  readonly #statuses: MemberStatus[] = [];
  /**
   * Caches reader sets per Rules object, which lasts for one epoch. The inner key encodes the
   * members as the digits of a number.
   */
  readonly #readers = new WeakMap<Rules, Map<number, Readers>>();
  readonly #chosen: MemberIndex[] = [];
  /** A late member that the most recent choice skipped; undefined if none was skipped. */
  avoided: MemberIndex | undefined;

  constructor(dependencies: BatchDependencies) {
    this.#dependencies = dependencies;
    this.#context = dependencies.context;
    this.#hedger = dependencies.coordinator.forwarder.hedger;
  }

  /**
   * Returns the best primary of the slot other than `excluded`, or undefined if no primary accepts
   * batches.
   */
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
      const status = this.#statusOf(member);
      if (!status.hasClock) continue;
      // `local-quorum` refers to the data center of the node that received the client's request.
      if (member === excluded || (status.isRemote && rules.dependsOnHome)) continue;
      if (status.isLate && !status.isRemote) this.avoided = member;
      const rank = isWrite ? status.writeRank : status.readRank;
      if (rank >= bestRank) continue;
      best = member;
      bestRank = rank;
    }
    if (this.avoided === best) this.avoided = undefined;
    return best;
  }

  /**
   * Returns the best R primaries other than `excluded`, or undefined if there are fewer than R.
   */
  chooseReaders(
    rules: Rules,
    slot: Slot,
    candidates: Candidates,
    excluded?: MemberIndex,
  ): Readers | undefined {
    const { view } = this.#context;
    const keyspace = view.keyspace(rules.keyspace.number, slot);
    if (keyspace.n !== rules.keyspace.n || keyspace.r !== rules.keyspace.r) return undefined;
    const primaries = view.primaries(keyspace, slot);
    const chosen = this.#chosen;
    let cacheKey = 0;
    let lastRank = -1;
    this.avoided = undefined;
    // Selection sort is fastest here because the lists are very short. Ranks are distinct.
    for (let count = 0; count < rules.r; count++) {
      let bestRank = UNUSABLE;
      for (const member of primaries) {
        const { hasClock, isLate, isRemote, readRank } = this.#statusOf(member);
        if (member === excluded || readRank <= lastRank) continue;
        if ((isRemote && candidates === 'near') || (!hasClock && candidates !== 'live')) continue;
        if (isLate) this.avoided = member;
        if (readRank >= bestRank) continue;
        chosen[count] = member;
        bestRank = readRank;
      }
      if (bestRank === UNUSABLE) return undefined;
      if (this.avoided === chosen[count]) this.avoided = undefined;
      lastRank = bestRank;
      cacheKey = cacheKey * view.memberCount + (chosen[count] as number);
    }
    return Number.isSafeInteger(cacheKey) ? this.#cachedReaders(rules, cacheKey) : undefined;
  }

  /** Returns the members in `#chosen`, with the receipt that their reads share. */
  #cachedReaders(rules: Rules, cacheKey: number): Readers {
    const { view } = this.#context;
    const known = this.#readers.get(rules) ?? new Map<number, Readers>();
    const cached = known.get(cacheKey);
    if (cached !== undefined) return cached;
    const members = this.#chosen.slice(0, rules.r);
    const nodes = members.map((member) => view.nodeId(member));
    const { durability } = rules.keyspace;
    const readers = { members, receipt: { nodes, fallbacks: [], durability, epoch: view.epoch } };
    this.#readers.set(rules, known.set(cacheKey, readers));
    return readers;
  }

  #statusOf(member: MemberIndex): MemberStatus {
    const { scheduler } = this.#dependencies;
    const known = this.#statuses[member];
    if (known?.tick === scheduler.tick) return known;
    scheduler.awaitTickEnd();
    const status = this.#assess(member, scheduler.tick);
    this.#statuses[member] = status;
    return status;
  }

  #assess(member: MemberIndex, tick: number): MemberStatus {
    const { clock, view } = this.#context;
    const { memberCount, self } = view;
    const isRemote = view.dataCenterOf(member) !== view.dataCenterOf(self);
    const nowMs = clock.monotonicMs();
    const isUsable = member !== self && view.isAlive(member);
    const hasClock =
      isUsable && this.#dependencies.coordinator.leaderClocks.at(member, nowMs) !== undefined;
    if (!isUsable)
      return { tick, readRank: UNUSABLE, writeRank: UNUSABLE, isRemote, isLate: false, hasClock };
    const isLate = this.#hedger.isLate(member, nowMs);
    const rank = rankOf(view, member) + (isRemote ? REMOTE_PENALTY * memberCount : 0);
    const isRebuilding = view.isRebuilding(member);
    const isUnfit = isRebuilding || view.isSlow(member) || view.isDiskFull(member);
    const readRank = rank + (isLate || isRebuilding ? IMPAIRED_PENALTY * memberCount : 0);
    const writeRank = rank + (isUnfit ? IMPAIRED_PENALTY * memberCount : 0);
    return { tick, readRank, writeRank, isRemote, isLate, hasClock };
  }
}
