// Chooses the primary that coordinates a forwarded fast-path request, and the primaries that serve
// a remote read. All slots share one ranking of the members, so the requests of a tick go to as few
// nodes as possible. The ranking starts at the member after this node, which spreads the load from
// different nodes.

import type { Slot } from '../../../base/ids.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { Receipt } from '../../protocol/request.ts';
import type { BatchDependencies } from './batch-dependencies.ts';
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
}

/** The R primaries that a remote read asks first, and the receipt if these agree. */
export interface ChosenPrimaries {
  readonly rules: Rules;
  readonly members: readonly MemberIndex[];
  readonly receipt: Receipt;
}

export class ForwardRoutes {
  readonly #dependencies: BatchDependencies;
  /** The cached status of each member, by member index. */
  readonly #statuses: MemberStatus[] = [];
  /**
   * Caches the choices per Rules object, which lasts for one epoch. The inner key encodes the
   * members as the digits of a number.
   */
  readonly #choices = new WeakMap<Rules, Map<number, ChosenPrimaries>>();
  readonly #chosen: MemberIndex[] = [];

  constructor(dependencies: BatchDependencies) {
    this.#dependencies = dependencies;
  }

  /** Returns the best primary for a put, or undefined if no primary accepts batches. */
  chooseCoordinator(rules: Rules, slot: Slot): MemberIndex | undefined {
    let best: MemberIndex | undefined;
    let bestRank = UNUSABLE;
    for (const member of this.#primariesOf(rules, slot)) {
      const { isRemote, writeRank } = this.#statusOf(rules, member);
      // `local-quorum` refers to the data center of the node that received the client's request.
      if (writeRank >= bestRank || (isRemote && rules.dependsOnHome)) continue;
      best = member;
      bestRank = writeRank;
    }
    return best;
  }

  /** Returns the best `r` primaries for a read, or undefined if there are fewer. */
  choosePrimaries(rules: Rules, slot: Slot, r: number): ChosenPrimaries | undefined {
    const { view } = this.#dependencies.context;
    const keyspace = view.keyspace(rules.keyspace.number, slot);
    const isChanging = keyspace.n !== rules.keyspace.n || keyspace.r !== rules.keyspace.r;
    const count = isChanging ? keyspace.r : r;
    if (typeof count !== 'number') return undefined;
    const primaries = view.primaries(keyspace, slot);
    let cacheKey = 1;
    let lastRank = -1;
    // Selection sort is fastest here because the lists are very short. Ranks are distinct.
    for (let index = 0; index < count; index++) {
      const member = this.#nextReader(rules, primaries, lastRank);
      if (member === undefined) return undefined;
      this.#chosen[index] = member;
      lastRank = this.#statusOf(rules, member).readRank;
      cacheKey = cacheKey * view.memberCount + member;
    }
    return Number.isSafeInteger(cacheKey) ? this.#cachedChoice(rules, cacheKey, count) : undefined;
  }

  /** Returns the best primary that a read has not asked. A quorum must not mix two topologies. */
  chooseAnother({ receipt, rules }: ChosenPrimaries, slot: Slot, asked: readonly MemberIndex[]) {
    if (receipt.epoch !== this.#dependencies.context.view.epoch) return undefined;
    const others = this.#primariesOf(rules, slot).filter((member) => !asked.includes(member));
    return this.#nextReader(rules, others, -1);
  }

  #nextReader(rules: Rules, members: readonly MemberIndex[], lastRank: number) {
    let best: MemberIndex | undefined;
    let bestRank = UNUSABLE;
    for (const member of members) {
      const { isRemote, readRank } = this.#statusOf(rules, member);
      if (isRemote && rules.keyspace.r === 'local-quorum') continue;
      if (readRank <= lastRank || readRank >= bestRank) continue;
      best = member;
      bestRank = readRank;
    }
    return best;
  }

  #primariesOf({ keyspace }: Rules, slot: Slot): readonly MemberIndex[] {
    const { view } = this.#dependencies.context;
    return view.primaries(view.keyspace(keyspace.number, slot), slot);
  }

  /** Returns the first `count` members in `#chosen`, with the receipt that their reads share. */
  #cachedChoice(rules: Rules, cacheKey: number, count: number): ChosenPrimaries {
    const { view } = this.#dependencies.context;
    const known = this.#choices.get(rules) ?? new Map<number, ChosenPrimaries>();
    const cached = known.get(cacheKey);
    if (cached !== undefined) return cached;
    const members = this.#chosen.slice(0, count);
    const nodes = members.map((member) => view.nodeId(member));
    const { durability } = rules.keyspace;
    const receipt = { nodes, fallbacks: [], durability, epoch: view.epoch };
    const choice = { rules, members, receipt };
    this.#choices.set(rules, known.set(cacheKey, choice));
    return choice;
  }

  #statusOf(rules: Rules, member: MemberIndex): MemberStatus {
    const { scheduler } = this.#dependencies;
    const known = this.#statuses[member];
    if (known?.tick === scheduler.tick) return known;
    scheduler.awaitTickEnd();
    const status = this.#assess(rules, member, scheduler.tick);
    this.#statuses[member] = status;
    return status;
  }

  #assess({ keyspace }: Rules, member: MemberIndex, tick: number): MemberStatus {
    const { context, coordinator, sets } = this.#dependencies;
    const { clock, view } = context;
    const { memberCount, self } = view;
    const isRemote = view.dataCenterOf(member) !== view.dataCenterOf(self);
    if (member === self || !view.isAlive(member)) {
      return { tick, readRank: UNUSABLE, writeRank: UNUSABLE, isRemote };
    }
    const nowMs = clock.monotonicMs();
    const { hedger } = coordinator.forwarder;
    const isLate = hedger.isLate(member, nowMs);
    if (isLate) sets.maybeProbe(hedger, keyspace, member);
    const rank = rankOf(view, member) + (isRemote ? REMOTE_PENALTY * memberCount : 0);
    const isRebuilding = view.isRebuilding(member);
    const isUnfit = isRebuilding || view.isSlow(member) || view.rejectsWrites(member);
    const readRank = rank + (isLate || isRebuilding ? IMPAIRED_PENALTY * memberCount : 0);
    const writeRank = rank + (isUnfit ? IMPAIRED_PENALTY * memberCount : 0);
    // A forwarded put is dated by the clock of its coordinator.
    const hasClock = coordinator.leaderClocks.prepare(member);
    return { tick, readRank, writeRank: hasClock ? writeRank : UNUSABLE, isRemote };
  }
}
