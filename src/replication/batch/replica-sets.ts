// Groups the slots of a keyspace by their replicas. There are far fewer replica sets than slots,
// and the plain requests for one set share their batches. What a set knows about the health of its
// members is refreshed once per event-loop tick.
//
// Slots share a set if a write goes to the same nodes and needs the same answers. So a slot that
// moves has a set with the primaries of both sides, and while a replica is absent its sets are
// divided by the fallback that replaces it.

import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../base/ids.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import {
  type Answer,
  areLocal,
  availableFallbacks,
  fallbackDataCenter,
  localFirst,
} from '../../protocol/cluster-view.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import {
  amongOnly,
  counts,
  type QuorumRequirement,
  usualRequirement,
} from '../../protocol/quorum-requirement.ts';
import type { Receipt } from '../../protocol/request.ts';
import type { KeySpan } from '../../storage/engine.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import { availableFor } from '../quorum/located-key.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { BatchQueue, BatchScheduler, SendWindow } from './batch-scheduler.ts';
import { ReadReceipt } from './get-batch.ts';
import type { PutTerms } from './put-batch.ts';

/** How the plain requests of a keyspace are served. */
export interface Rules {
  readonly keyspace: Keyspace;
  /** Whether its reads can travel in batches. */
  readonly hasReads: boolean;
  /** Number of answers that such a read needs, unless N of its slot is changing. */
  readonly r: number;
  /** The write requirement; undefined if this node cannot serve the level of the keyspace. */
  readonly w: QuorumRequirement | undefined;
  /** Whether a level depends on the data center of the node that the client asked. */
  readonly dependsOnHome: boolean;
  /** Of a read that asks no other node. */
  readonly ownReceipt: Receipt;
  readonly window: SendWindow;
  /** The first two elements are undefined: see `setOfSlot`. */
  readonly sets: (ReplicaSet | undefined)[];
  /** By slot the index of its set: UNKNOWN until it is needed, and NO_SET if it has none. */
  readonly setOfSlot: Uint16Array;
  /** The index of each set, by what its slots have in common. */
  readonly setNamed: Map<string, number>;
}

/** The replicas of some slots, of which this node is a primary, and their filling batches. */
export interface ReplicaSet extends PutTerms, BatchQueue {
  readonly rules: Rules;
  /** They answer reads. Unless the slots move, these are the holders. */
  readonly primaries: readonly MemberIndex[];
  /** Number of answers that a read needs, with that of this node. */
  readonly r: number;
  /** The other primaries that count for reads, near ones first, in each rotation of those. */
  readonly orders: readonly (readonly MemberIndex[])[];
  /** The tick for which the next three fields hold. */
  tick: number;
  /** The others that can be asked to compare versions, in the order in which they are asked. */
  readable: readonly MemberIndex[];
  /** Whether enough holders and fallbacks take batches of writes. */
  isWritable: boolean;
  /** Whether a holder seems down only because this node has just started. */
  hasUnknownHolder: boolean;
}

const UNKNOWN = 0;
const NO_SET = 1;
const NOBODY: readonly MemberIndex[] = [];
const NO_BYTES = Buffer.alloc(0);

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

  /** Undefined if this node is no primary of the key. */
  setOf(rules: Rules, key: KeySpan): ReplicaSet | undefined {
    const { sets, setOfSlot } = rules;
    if (setOfSlot[key.slot] === UNKNOWN) setOfSlot[key.slot] = this.#indexOfSet(rules, key.slot);
    const set = sets[setOfSlot[key.slot] as number];
    if (set !== undefined && set.tick !== this.#scheduler.tick) this.refresh(set);
    return set;
  }

  /** Determines which members can serve requests in the current tick. */
  refresh(set: ReplicaSet): void {
    const { peers, view } = this.#context;
    const { absent, holders, primaries } = set;
    // An earlier release refuses a batch for a slot that it is about to get.
    const capability = holders === primaries ? 'batches' : 'forwarded-batches';
    let hasAbsent = false;
    set.tick = this.#scheduler.tick;
    this.#scheduler.awaitTickEnd();
    set.isWritable = true;
    set.hasUnknownHolder = false;
    for (const member of holders) {
      const isAbsent = this.#isAbsent(member);
      if (isAbsent !== absent.includes(member)) this.#resetLater();
      if (isAbsent) hasAbsent = true;
      if (!view.isAlive(member)) set.hasUnknownHolder ||= view.isUnknown(member);
      else if (!peers.supports(member, capability)) set.isWritable = false;
    }
    set.isWritable &&= !hasAbsent || this.#isWritableWithoutAbsent(set);
    set.readable = this.#chooseReadable(set);
  }

  #createRules(number: KeyspaceNumber): Rules {
    const { view } = this.#context;
    const keyspace = view.keyspace(number);
    const home = view.dataCenterOf(view.self);
    const r = usualRequirement(keyspace, 'R', home);
    return {
      keyspace,
      hasReads: r?.length === 1 && keyspace.merge === undefined,
      r: r?.[0]?.needed ?? 0,
      w: usualRequirement(keyspace, 'W', home),
      dependsOnHome: keyspace.r === 'local-quorum' || keyspace.w === 'local-quorum',
      ownReceipt: new ReadReceipt(view, keyspace),
      window: this.#scheduler.windowOf(number),
      sets: [undefined, undefined],
      setOfSlot: new Uint16Array(SLOT_COUNT),
      setNamed: new Map(),
    };
  }

  #indexOfSet(rules: Rules, slot: Slot): number {
    const { view } = this.#context;
    const keyspace = view.keyspace(rules.keyspace.number, slot);
    const primaries = view.primaries(keyspace, slot);
    if (!primaries.includes(view.self)) return NO_SET;
    const holders = view.holders(keyspace, slot);
    const isMoving = holders !== primaries;
    if (keyspace.isLinearizable) {
      const isUsual = !isMoving && keyspace.n === rules.keyspace.n;
      if (!isUsual || !areLocal(view, primaries)) return NO_SET;
    }
    const absent = holders.filter((member) => this.#isAbsent(member));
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
    return index;
  }

  #createSet(rules: Rules, slot: Slot, absent: readonly MemberIndex[]): ReplicaSet {
    const { view } = this.#context;
    const home = view.dataCenterOf(view.self);
    const keyspace = view.keyspace(rules.keyspace.number, slot);
    const [primaries, holders] = [view.primaries(keyspace, slot), view.holders(keyspace, slot)];
    const [share = { needed: Number.POSITIVE_INFINITY }] =
      usualRequirement(keyspace, 'R', home) ?? [];
    const others = primaries.filter(
      (member) => member !== view.self && counts(share, view, member),
    );
    const orders = others.map((_, first) => {
      return localFirst(view, [...others.slice(first), ...others.slice(0, first)]);
    });
    let need = usualRequirement(keyspace, 'W', home) ?? [];
    const other = holders === primaries ? undefined : view.otherSide(keyspace, slot);
    if (other !== undefined) {
      const needThere = usualRequirement(other.keyspace, 'W', home) ?? [];
      need = [...amongOnly(need, primaries), ...amongOnly(needThere, other.primaries)];
    }
    return {
      ...{ rules, keyspace, slot, primaries, holders, absent, need, r: share.needed, orders },
      ...{ tick: -1, readable: others, isWritable: false, hasUnknownHolder: false },
      ...{ gets: undefined, puts: undefined, window: rules.window },
    };
  }

  /** Whether the member is known to take no writes. */
  #isAbsent(member: MemberIndex): boolean {
    const { view } = this.#context;
    return member !== view.self && (!view.isAlive(member) || view.isDiskFull(member));
  }

  #fallbacksFor(keyspace: Keyspace, slot: Slot, member: MemberIndex) {
    const { view } = this.#context;
    return availableFallbacks(view, keyspace, slot, fallbackDataCenter(view, keyspace, member));
  }

  /** Whether the quorum can be reached, and the fallback of each absent holder takes batches. */
  #isWritableWithoutAbsent({ holders, keyspace, need, primaries, slot }: ReplicaSet): boolean {
    const { peers, view } = this.#context;
    for (const member of holders) {
      if (!this.#isAbsent(member)) continue;
      if (keyspace.isLinearizable && view.isAlive(member)) return false;
      const fallback = this.#fallbacksFor(keyspace, slot, member).next().value;
      if (fallback !== undefined && !peers.supports(fallback, 'forwarded-batches')) return false;
    }
    const at = { keyspace: keyspace.number, slot, key: NO_BYTES };
    const located = { keyspace, at, primaries, holders };
    return need.every((share) => availableFor(view, located, share).got >= share.needed);
  }

  /** The live readers in the next rotation. Those that are late or being rebuilt come last. */
  #chooseReadable({ keyspace, orders }: ReplicaSet): readonly MemberIndex[] {
    const { clock, peers, view } = this.#context;
    const { reader } = this.#coordinator;
    const nowMs = clock.monotonicMs();
    const others = orders[reader.nextRotation() % orders.length] ?? NOBODY;
    const isAble = (member: MemberIndex) =>
      view.isAlive(member) && peers.supports(member, 'batches');
    const isImpaired = (member: MemberIndex) => {
      return reader.hedger.isLate(member, nowMs) || view.isRebuilding(member);
    };
    if (others.every((member) => isAble(member) && !isImpaired(member))) return others;
    const able = others.filter(isAble);
    const impaired = able.filter(isImpaired);
    for (const member of impaired) {
      if (reader.hedger.maybeProbe(member, nowMs)) this.#probe(keyspace, member, nowMs);
    }
    return [...able.filter((member) => !impaired.includes(member)), ...impaired];
  }

  /** Measures a member that reads avoid with an empty batch, to notice when it has recovered. */
  #probe({ number: keyspace }: Keyspace, member: MemberIndex, nowMs: number): void {
    const { clock, peers, requestMs } = this.#context;
    const { times } = this.#coordinator.reader.hedger;
    const onAnswer = (_: MemberIndex, answer: Answer) => {
      if (answer.kind === 'lost') times.lost(member);
      else times.answered(member, clock.monotonicMs() - nowMs, false);
    };
    times.asked(member, nowMs);
    const request = { kind: 'compare-many', keyspace, items: NO_BYTES } as const;
    peers.ask([member], { request, budgetMs: requestMs, onAnswer });
  }

  /** Regroups the slots after this tick, because a holder has gone or returned. */
  #resetLater(): void {
    if (this.#isResetDue) return;
    this.#isResetDue = true;
    this.#context.clock.atTurnEnd(() => this.reset());
  }
}
