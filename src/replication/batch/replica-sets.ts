// Groups the slots of a keyspace by their replicas. There are far fewer replica sets than slots,
// and the plain requests for one set share their batches. What a set knows about the health of its
// members is refreshed once per event-loop tick.

import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../base/ids.ts';
import type { Timer } from '../../host/host.ts';
import type { KeySpan } from '../../storage/engine.ts';
import type { ReplicationContext } from '../context.ts';
import type { Coordinator } from '../coordinator.ts';
import { areLocal, hasFallback, type MemberIndex } from '../protocol/cluster-view.ts';
import type { Keyspace } from '../protocol/keyspace.ts';
import { type QuorumRequirement, usualRequirement } from '../protocol/quorum-requirement.ts';
import type { Receipt } from '../protocol/request.ts';
import { WriteQuorum } from '../write/write-quorum.ts';
import type { BatchScheduler } from './batch-scheduler.ts';
import { type GetBatch, ReadReceipt } from './get-batch.ts';
import type { KeepBatch } from './keep-batch.ts';
import type { PutBatch } from './put-batch.ts';

/** How the plain requests of a keyspace are counted. Undefined: it has none of this kind. */
export interface Rules {
  readonly keyspace: Keyspace;
  readonly r: number | undefined;
  readonly w: QuorumRequirement | undefined;
  /** Of a read that asks no other node. */
  readonly ownReceipt: Receipt;
  /** There are far fewer of them than slots. The first two are none: see `setOfSlot`. */
  readonly sets: (ReplicaSet | undefined)[];
  /** By slot the index of its set: UNKNOWN until it is needed, and NO_SET if it has none. */
  readonly setOfSlot: Uint16Array;
}

/** The primaries of some slots, and the batches for them that are filling. */
export interface ReplicaSet {
  readonly rules: Rules;
  readonly primaries: readonly MemberIndex[];
  /** The primaries besides this node, beginning with each of them once. */
  readonly orders: readonly (readonly MemberIndex[])[];
  /** One of the slots. */
  readonly slot: Slot;
  /** The tick for which the next two fields hold. */
  tick: number;
  /** The others that can be asked to compare versions, in the order in which they are asked. */
  readable: readonly MemberIndex[];
  /** Whether all others take writes, but for those that are away and get hints. */
  isWritable: boolean;
  gets: GetBatch | undefined;
  /** Of a linearizable keyspace all are of the second kind, of others none. */
  puts: PutBatch | KeepBatch | undefined;
  /** Number of requests in batches that were sent and are not over. */
  getsInFlight: number;
  putsInFlight: number;
  /** Whether the log of this node is writing the last batch of puts that was sent. */
  isLogging: boolean;
  /** Sends a batch that was held back for too long. */
  timer: Timer | undefined;
}

const UNKNOWN = 0;
const NO_SET = 1;
const NOBODY: readonly MemberIndex[] = [];

export class ReplicaSets {
  readonly #context: ReplicationContext;
  readonly #coordinator: Coordinator;
  readonly #scheduler: BatchScheduler;
  readonly #rules: (Rules | undefined)[] = [];

  constructor(context: ReplicationContext, coordinator: Coordinator, scheduler: BatchScheduler) {
    this.#context = context;
    this.#coordinator = coordinator;
    this.#scheduler = scheduler;
  }

  /** Sends the waiting batches of all sets and forgets the sets. */
  reset(): void {
    for (const rules of this.#rules) {
      for (const set of rules?.sets ?? []) if (set !== undefined) this.#scheduler.send(set, true);
    }
    this.#rules.length = 0;
  }

  rulesOf(number: KeyspaceNumber): Rules {
    return (this.#rules[number] ??= this.#newRules(number));
  }

  #newRules(number: KeyspaceNumber): Rules {
    const { view } = this.#context;
    const keyspace = view.keyspace(number);
    const home = view.dataCenterOf(view.self);
    const r = usualRequirement(keyspace, 'R', home);
    const w = usualRequirement(keyspace, 'W', home);
    const isMerged = keyspace.merge !== undefined;
    return {
      keyspace,
      r: r?.length === 1 && !isMerged ? r[0]?.needed : undefined,
      w,
      ownReceipt: new ReadReceipt(view, keyspace),
      sets: [undefined, undefined],
      setOfSlot: new Uint16Array(SLOT_COUNT),
    };
  }

  /** Undefined if this node is no primary of the key, or if others are in other data centers. */
  setOf(rules: Rules, key: KeySpan): ReplicaSet | undefined {
    const { view } = this.#context;
    if (view.isOverruled(key.keyspace)) return undefined;
    const { sets, setOfSlot } = rules;
    if (setOfSlot[key.slot] === UNKNOWN) setOfSlot[key.slot] = this.#indexOfSet(rules, key.slot);
    const set = sets[setOfSlot[key.slot] as number];
    if (set !== undefined && set.tick !== this.#scheduler.tick) this.refresh(set);
    return set;
  }

  #indexOfSet(rules: Rules, slot: Slot): number {
    const { view } = this.#context;
    const { keyspace, sets } = rules;
    const primaries = view.primaries(keyspace, slot);
    // To others, or to fewer: then writes need enough copies on both sides.
    const isMoving = view.holders(keyspace, slot) !== primaries;
    const isUsual = view.keyspace(keyspace.number, slot).n === keyspace.n;
    if (isMoving || !isUsual || !primaries.includes(view.self)) return NO_SET;
    if (!areLocal(view, primaries)) return NO_SET;
    // Slots with the same primaries in another order share their batches.
    const known = sets.findIndex((set) => set?.primaries.every((each) => primaries.includes(each)));
    if (known >= 0) return known;
    const others = primaries.filter((member) => member !== view.self);
    const orders = others.map((_, first) => [...others.slice(first), ...others.slice(0, first)]);
    sets.push({
      ...{ rules, primaries, orders, slot, tick: -1, readable: others, isWritable: false },
      ...{ gets: undefined, getsInFlight: 0, timer: undefined },
      ...{ puts: undefined, putsInFlight: 0, isLogging: false },
    });
    return sets.length - 1;
  }

  /** Determines which members can serve requests in the current tick. */
  refresh(set: ReplicaSet): void {
    const { clock, peers, view } = this.#context;
    const { hedger } = this.#coordinator.reader;
    const nowMs = clock.monotonicMs();
    set.tick = this.#scheduler.tick;
    this.#scheduler.awaitTickEnd();
    const { orders } = set;
    const others = orders[this.#coordinator.reader.nextRotation() % orders.length] ?? NOBODY;
    let isLate = false;
    let areThere = true;
    set.isWritable = true;
    for (const member of others) {
      const isAlive = view.isAlive(member);
      const isThere = isAlive && peers.supports(member, 'batches');
      if (!isThere) areThere = false;
      if (isAlive && (!isThere || view.isDiskFull(member))) set.isWritable = false;
      if (hedger.isLate(member, nowMs)) isLate = true;
    }
    set.isWritable &&= areThere || this.#isWritableWithout(set);
    set.readable = others;
    if (areThere && !isLate) return;
    const able = others.filter(
      (member) => view.isAlive(member) && peers.supports(member, 'batches'),
    );
    const late = able.filter((member) => hedger.isLate(member, nowMs));
    set.readable = [...able.filter((member) => !late.includes(member)), ...late];
  }

  /** Whether all that is left to do for the members that are away is to keep hints. */
  #isWritableWithout({ primaries, rules, slot }: ReplicaSet): boolean {
    const { view } = this.#context;
    const { keyspace, w = [] } = rules;
    const quorum = new WriteQuorum(w, primaries, view, true);
    for (const member of primaries) {
      if (view.isAlive(member)) continue;
      if (hasFallback(view, keyspace, slot, member)) return false;
      quorum.addFailure(member);
    }
    return quorum.state() !== 'impossible';
  }
}
