// Groups the slots of a keyspace by their replicas. There are far fewer replica sets than slots,
// and the fast-path requests for one set share their batches. The health of a set's members is
// refreshed once per event-loop tick.
//
// Slots share a set if a write goes to the same nodes and needs the same acknowledgements. A
// migrating slot therefore has a set with both the old and the new primaries, and while a replica
// is down, its sets are split by the fallback that replaces it.

import { NO_BYTES } from '../../../base/bytes.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import type { KeySpan } from '../../../parts/storage/engine.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { type ClusterView, localFirst } from '../../protocol/cluster-view.ts';
import { majority } from '../../protocol/consistency-level.ts';
import { availableFallbacks, fallbackDataCenter } from '../../protocol/fallbacks.ts';
import { type Durability, haveSameLevels, type Keyspace } from '../../protocol/keyspace.ts';
import type { PeerResponse } from '../../protocol/peers.ts';
import {
  countsTowardClause,
  defaultRequirement,
  type QuorumRequirement,
  restrictToMembers,
} from '../../protocol/quorum-requirement.ts';
import type { Receipt } from '../../protocol/request.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import type { Hedger } from '../quorum/hedger.ts';
import { availableFor, lacksRoom, listAttainable } from '../quorum/located-key.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { GroupLease } from '../replica/leases/group-lease.ts';
import type { BatchQueue, BatchScheduler, SendWindow } from './batch-scheduler.ts';
import type { PutBatchOptions } from './put-batch.ts';

/** Describes how the fast-path requests of a keyspace are served. */
export interface Rules {
  readonly keyspace: Keyspace;
  /** Whether the keyspace's reads can be batched. */
  readonly hasReads: boolean;
  /** Number of responses that a batched read needs, unless N is changing for its slot. */
  readonly r: number;
  /** The same for a read of a collection, which must find every logged write. */
  readonly collectionR: number;
  /**
   * The write requirement, or undefined if this node cannot serve the keyspace's consistency level.
   */
  readonly w: QuorumRequirement | undefined;
  /**
   * Whether a consistency level depends on the data center of the node that the client contacted.
   */
  readonly dependsOnHome: boolean;
  /** The receipt of a read that contacts no other node. */
  readonly ownReceipt: Receipt;
  readonly window: SendWindow;
  /** The replica sets. The first two elements are undefined: see `setOfSlot`. */
  readonly sets: (ReplicaSet | undefined)[];
  /** Maps a slot to the index of its set: UNKNOWN until it is needed, and NO_SET if it has none. */
  readonly setOfSlot: Uint16Array;
  /** Maps a signature of what a set's slots have in common to the index of the set. */
  readonly setNamed: Map<string, number>;
  /** The same by the array of primaries, which many slots share, while no other member matters. */
  readonly setOfPrimaries: Map<readonly MemberIndex[], number>;
}

/**
 * The replicas of a group of slots of which this node is a primary, and the batches being filled
 * for them.
 */
export interface ReplicaSet extends PutBatchOptions, BatchQueue {
  readonly rules: Rules;
  /** The replicas that serve reads. They equal `replicas` unless the slots are migrating. */
  readonly primaries: readonly MemberIndex[];
  /** Number of responses that a read needs, including this node's. */
  readonly r: number;
  /** Whether a quorum read can replace a late primary by primaries of other data centers. */
  readonly hasSubstitutes: boolean;
  /**
   * Every rotation of the other primaries that count for reads, with the local data center first.
   */
  readonly orders: readonly (readonly MemberIndex[])[];
  /** Undefined if the group of the primaries can have no lease. */
  readonly lease: GroupLease | undefined;
  /** The event-loop tick for which the next three fields are valid. */
  tick: number;
  /** The result of ReplicaSets.readableOf(). Undefined until a read needs it. */
  readable: readonly MemberIndex[] | undefined;
  /** Whether enough replicas and fallbacks accept write batches. */
  isWritable: boolean;
  /** Whether a replica seems down only because this node has just started. */
  hasUnknownReplica: boolean;
}

/** A receipt that names this node and the members that have confirmed its local copies. */
export class ReadReceipt implements Receipt {
  readonly fallbacks = [];
  readonly durability: Durability;
  readonly epoch: number;
  readonly members: MemberIndex[];
  readonly #view: ClusterView;

  constructor(view: ClusterView, { durability }: Keyspace) {
    this.durability = durability;
    this.epoch = view.epoch;
    this.members = [view.self];
    this.#view = view;
  }

  get nodes() {
    return this.members.map((member) => this.#view.nodeId(member));
  }
}

const UNKNOWN = 0;
const NO_SET = 1;
const NO_MEMBERS: readonly MemberIndex[] = [];

export class ReplicaSets {
  readonly #context: ReplicationContext;
  readonly #coordinator: Coordinator;
  readonly #scheduler: BatchScheduler;
  readonly #rules: (Rules | undefined)[] = [];
  #isResetDue = false;

  constructor(context: ReplicationContext, coordinator: Coordinator, scheduler: BatchScheduler) {
    this.#context = context;
    this.#coordinator = coordinator;
    this.#scheduler = scheduler;
  }

  /** Sends all waiting batches and forgets the sets. */
  reset(): void {
    this.#isResetDue = false;
    this.#scheduler.sendAll();
    this.#rules.length = 0;
  }

  rulesOf(number: KeyspaceNumber): Rules {
    return (this.#rules[number] ??= this.#createRules(number));
  }

  /** Returns the key's replica set, or undefined if this node is not a primary of the key. */
  setOf(rules: Rules, key: KeySpan): ReplicaSet | undefined {
    const { sets, setOfSlot } = rules;
    if (setOfSlot[key.slot] === UNKNOWN) setOfSlot[key.slot] = this.#indexOfSet(rules, key.slot);
    const set = sets[setOfSlot[key.slot] as number];
    if (set !== undefined && set.tick !== this.#scheduler.tick) this.refresh(set);
    return set;
  }

  /** Determines which members can serve requests in the current tick. */
  refresh(set: ReplicaSet): void {
    const { view } = this.#context;
    const { absent, replicas } = set;
    let hasAbsent = false;
    set.tick = this.#scheduler.tick;
    this.#scheduler.awaitTickEnd();
    set.hasUnknownReplica = false;
    for (const member of replicas) {
      const isAbsent = this.#isAbsent(member);
      if (isAbsent !== absent.includes(member)) this.#resetLater();
      if (isAbsent) hasAbsent = true;
      if (!view.isAlive(member)) set.hasUnknownReplica ||= view.isUnknown(member);
    }
    set.isWritable = !hasAbsent || this.#isWritableWithoutAbsent(set);
    set.readable = undefined;
  }

  /** Returns the other primaries that can compare versions, in order of preference. */
  readableOf(set: ReplicaSet): readonly MemberIndex[] {
    return (set.readable ??= this.#chooseReadable(set));
  }

  #createRules(number: KeyspaceNumber): Rules {
    const { view } = this.#context;
    const keyspace = view.keyspace(number);
    const home = view.dataCenterOf(view.self);
    const isBatched = !keyspace.isDropped && !changesNamedLevel(view, keyspace);
    const r = isBatched ? defaultRequirement(keyspace, 'R', home) : undefined;
    return {
      keyspace,
      hasReads: r?.length === 1 && keyspace.merge === undefined,
      r: r?.[0]?.needed ?? 0,
      collectionR: Math.max(r?.[0]?.needed ?? 0, majority(keyspace.n)),
      w: isBatched ? defaultRequirement(keyspace, 'W', home) : undefined,
      dependsOnHome: keyspace.r === 'local-quorum' || keyspace.w === 'local-quorum',
      ownReceipt: new ReadReceipt(view, keyspace),
      window: this.#scheduler.windowOf(number),
      sets: [undefined, undefined],
      setOfSlot: new Uint16Array(SLOT_COUNT),
      setNamed: new Map(),
      setOfPrimaries: new Map(),
    };
  }

  #indexOfSet(rules: Rules, slot: Slot): number {
    const { view } = this.#context;
    const keyspace = view.keyspace(rules.keyspace.number, slot);
    const primaries = view.primaries(keyspace, slot);
    if (!primaries.includes(view.self)) return NO_SET;
    const replicas = view.replicas(keyspace, slot);
    const isMoving = replicas !== primaries;
    const absent = replicas.filter((member) => this.#isAbsent(member));
    const hasOnlyPrimaries = !isMoving && absent.length === 0;
    const known = hasOnlyPrimaries ? rules.setOfPrimaries.get(primaries) : undefined;
    if (known !== undefined) return known;
    const fallbacks = absent.map(
      (member) => this.#fallbacksFor(keyspace, slot, member).next().value,
    );
    const other = isMoving ? view.otherSide(keyspace, slot)?.primaries : undefined;
    // Slots with the same members in another order share their batches.
    const name = [primaries, other, absent, fallbacks].map((each) => each?.toSorted()).join('|');
    let index = rules.setNamed.get(name);
    if (index === undefined) {
      index = rules.sets.push(this.#createSet(rules, slot, absent)) - 1;
      rules.setNamed.set(name, index);
    }
    if (hasOnlyPrimaries) rules.setOfPrimaries.set(primaries, index);
    return index;
  }

  #createSet(rules: Rules, slot: Slot, absent: readonly MemberIndex[]): ReplicaSet {
    const { view } = this.#context;
    const home = view.dataCenterOf(view.self);
    const keyspace = view.keyspace(rules.keyspace.number, slot);
    const primaries = view.primaries(keyspace, slot);
    const replicas = view.replicas(keyspace, slot);
    const [clause = { needed: Number.POSITIVE_INFINITY }] =
      defaultRequirement(keyspace, 'R', home) ?? [];
    const others = primaries
      .filter((member) => member !== view.self && countsTowardClause(clause, view, member))
      .sort((one, other) => rankOf(view, one) - rankOf(view, other));
    const orders = others.map((_, first) => {
      return localFirst(view, [...others.slice(first), ...others.slice(0, first)]);
    });
    let need = defaultRequirement(keyspace, 'W', home) ?? [];
    const other = replicas === primaries ? undefined : view.otherSide(keyspace, slot);
    if (other !== undefined) {
      const needThere = defaultRequirement(other.keyspace, 'W', home) ?? [];
      need = [
        ...restrictToMembers(need, primaries),
        ...restrictToMembers(needThere, other.primaries),
      ];
    }
    return {
      rules,
      keyspace,
      slot,
      primaries,
      replicas,
      absent,
      own: view.self,
      ownDisk: this.#coordinator.ownDisk,
      need,
      isExclusive: this.#coordinator.isExclusivePut({ replicas, keyspace }, need),
      r: clause.needed,
      hasSubstitutes: clause.orMajority !== undefined,
      orders,
      lease: this.#context.replica.leases.groupOf(keyspace.number, primaries),
      tick: -1,
      readable: undefined,
      isWritable: false,
      hasUnknownReplica: false,
      gets: undefined,
      puts: undefined,
      window: rules.window,
    };
  }

  /** Whether the member is known to accept no writes. */
  #isAbsent(member: MemberIndex): boolean {
    const { view } = this.#context;
    return member !== view.self && (!view.isAlive(member) || view.rejectsWrites(member));
  }

  #fallbacksFor(keyspace: Keyspace, slot: Slot, member: MemberIndex) {
    const { view } = this.#context;
    return availableFallbacks(view, keyspace, slot, fallbackDataCenter(view, keyspace, member));
  }

  /** Whether the quorum is reachable without the absent replicas. */
  #isWritableWithoutAbsent({ replicas, keyspace, need, primaries, slot }: ReplicaSet): boolean {
    const { view } = this.#context;
    const at = { keyspace: keyspace.number, slot, key: NO_BYTES };
    const located = { keyspace, at, primaries, replicas };
    return listAttainable(view, located, need).every((clause) => {
      const isReachable = availableFor(view, located, clause).got >= clause.needed;
      return isReachable && !lacksRoom(view, located, clause);
    });
  }

  /**
   * Returns the live readers. Readers that are late or rebuilding come last. The readers of a
   * single set take turns. Several sets spread the load anyway, and share few readers.
   */
  #chooseReadable({ keyspace, orders, rules }: ReplicaSet): readonly MemberIndex[] {
    const { clock, view } = this.#context;
    const { reader } = this.#coordinator;
    const nowMs = clock.monotonicMs();
    const rotation = rules.setNamed.size > 1 ? 0 : reader.nextRotation();
    const others = orders[rotation % orders.length] ?? NO_MEMBERS;
    const isAvailable = (member: MemberIndex) => view.isAlive(member);
    const isImpaired = (member: MemberIndex) => {
      return reader.hedger.isLate(member, nowMs) || view.isRebuilding(member);
    };
    if (others.every((member) => isAvailable(member) && !isImpaired(member))) return others;
    const available = others.filter(isAvailable);
    const impaired = available.filter(isImpaired);
    for (const member of impaired) this.maybeProbe(reader.hedger, keyspace, member);
    return [...available.filter((member) => !impaired.includes(member)), ...impaired];
  }

  /** Sends an occasional empty batch to a member that reads avoid, to detect its recovery. */
  maybeProbe(hedger: Hedger, { number: keyspace }: Keyspace, member: MemberIndex): void {
    const { clock, peers, requestMs } = this.#context;
    const { times } = hedger;
    const nowMs = clock.monotonicMs();
    if (!hedger.maybeProbe(member, nowMs)) return;
    const onResponse = (_: MemberIndex, response: PeerResponse) => {
      if (response.kind === 'lost') times.recordLoss(member);
      else times.recordResponse(member, clock.monotonicMs() - nowMs, false);
    };
    times.recordRequest(member, nowMs);
    const request = { kind: 'compare-many', keyspace, items: NO_BYTES } as const;
    peers.sendRequest([member], { request, budgetMs: requestMs, onResponse });
  }

  /** Regroups the slots after this tick, because a replica has gone down or come back. */
  #resetLater(): void {
    if (this.#isResetDue) return;
    this.#isResetDue = true;
    this.#context.clock.atTickEnd(() => this.reset());
  }
}

/** Returns the rank of a healthy member in this node's order of preference, from 0. */
export function rankOf({ memberCount, self }: ClusterView, member: MemberIndex): number {
  return (member - self + memberCount) % memberCount;
}

/** Whether some slots already have another level than `keyspace`, and either level is a name. */
function changesNamedLevel(view: ClusterView, keyspace: Keyspace): boolean {
  if (!view.isMigrating) return false;
  const changed = view.slotsWhere((slot) => {
    const own = view.keyspace(keyspace.number, slot);
    const levels = [own.r, own.w, keyspace.r, keyspace.w];
    return !haveSameLevels(own, keyspace) && levels.some((level) => typeof level === 'string');
  });
  return changed.size > 0;
}
