// Replicates one write until W copies are durable. The class is the question to the other
// primaries, the count of their answers and the outcome in one, because every write of a client
// allocates it.
//
// If a primary is down, a fallback stores the object with a hint and counts in its place. If there
// is no fallback, or the keyspace is strict, the coordinator stores the hint itself, which does not
// count. If no primary can be reached, the coordinator is itself a fallback: it counts in place of
// one primary and stores hints for all of them.
//
// Reads ask primaries. So while those that are left can give W copies, the write waits for them,
// even if a fallback was quicker.

import { KvorumError } from '../../base/errors.ts';
import { hasEarlierIncarnations } from '../../causality/pruning.ts';
import {
  descends,
  EMPTY_VECTOR,
  mergeVectors,
  type VersionVector,
} from '../../causality/version-vector.ts';
import type { Clock, Timer } from '../../host/host.ts';
import type { KeyAt, MemberIndex } from '../../protocol/addressing.ts';
import {
  type Answer,
  areLocal,
  availableFallbacks,
  byDataCenter,
  type ClusterView,
  fallbackDataCenter,
  type PassedQuestion,
} from '../../protocol/cluster-view.ts';
import type { Durability, Keyspace } from '../../protocol/keyspace.ts';
import type { StoreRequest } from '../../protocol/messages.ts';
import type { QuorumRequirement } from '../../protocol/quorum-requirement.ts';
import type { WriteOk, WriteOutcome, WriteReceipt } from '../../protocol/request.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { Minted } from '../replica/replica.ts';
import type { StoreBatches } from './store-batches.ts';
import { WriteQuorum } from './write-quorum.ts';

export interface WriteTerms {
  readonly keyspace: Keyspace;
  readonly at: KeyAt;
  /** The members that must get the write: the primaries, on both sides while the slot moves. */
  readonly holders: readonly MemberIndex[];
  /** This node, or the primary in whose place it counts. */
  readonly own: MemberIndex;
  readonly need: QuorumRequirement;
  readonly deadlineMs: number;
  /** Deadlines for the local disk. For other members, Peers enforces the deadline of a question. */
  readonly ownDisk: DeadlineSweep;
  readonly batches: StoreBatches;
  /**
   * Decides the outcome of a write with W durable copies if replicas reported writes that the
   * coordinator did not know. Their merged contexts are `missed`. Without this function, the write
   * is `ok` at once.
   */
  readonly onMissed?: (
    written: WriteOk,
    missed: VersionVector,
    minted: Minted,
  ) => Promise<WriteOutcome>;
}

/** How long a write that has W copies with those on fallbacks waits for primaries. */
const PRIMARIES_MS = 250;

export class ReplicatedWrite implements PassedQuestion, PendingWrite {
  readonly request: StoreRequest;
  readonly budgetMs: number;
  readonly deadlineMs: number;
  readonly #context: ReplicationContext;
  readonly #minted: Minted;
  readonly #terms: WriteTerms;
  readonly #others: readonly MemberIndex[];
  readonly #isFallbackCoordinator: boolean;
  readonly #quorum: WriteQuorum;
  readonly #receipt: GrowingReceipt;
  /** Allocated on first use, because few writes need fallbacks. */
  #askedFallbacks: MemberIndex[] | undefined;
  /** Ends the wait for primaries. */
  #impatience: Timer | undefined;
  /** Whether all answers so far confirm exactly this object, and its context could be shortened. */
  #isUnanimous: boolean;
  /** Merged contexts of the replicas that know writes which this one does not cover. */
  #missed: VersionVector = EMPTY_VECTOR;
  /** Undefined as soon as the outcome is known, or left to `onMissed`. */
  #resolve: ((outcome: WriteOutcome | Promise<WriteOutcome>) => void) | undefined;

  constructor(context: ReplicationContext, minted: Minted, terms: WriteTerms) {
    const { keyspace, slot, key } = terms.at;
    this.request = { kind: 'store-copy', keyspace, slot, key, object: minted.object };
    this.budgetMs = terms.deadlineMs - context.clock.monotonicMs();
    this.deadlineMs = terms.deadlineMs;
    this.#context = context;
    this.#minted = minted;
    this.#terms = terms;
    this.#isFallbackCoordinator = terms.own !== context.view.self;
    this.#others = terms.holders.filter((member) => member !== terms.own);
    this.#quorum = new WriteQuorum(
      terms.need,
      terms.holders,
      context.view,
      !this.#isFallbackCoordinator,
    );
    this.#receipt = new GrowingReceipt(this.#quorum, terms.keyspace.durability, context.view);
    this.#isUnanimous = hasEarlierIncarnations(minted.context) && !isMoving(context.view, terms);
  }

  /** Sends the object to all other primaries. Resolves when W copies are durable. */
  run(): Promise<WriteOutcome> {
    const others = this.#others;
    const isUsual = !this.#isFallbackCoordinator && !isMoving(this.#context.view, this.#terms);
    if (others.length === 0) this.#terms.ownDisk.add(this);
    else if (isUsual && areLocal(this.#context.view, others)) this.#terms.batches.ask(others, this);
    else this.#askOthers(this);
    return this.resume();
  }

  /** The same for an object that was sent already. The caller passes the answers to onAnswer(). */
  resume(): Promise<WriteOutcome> {
    return new Promise((resolve) => {
      this.#resolve = resolve;
      this.#minted.durable.then(
        () => this.#countOwn(true),
        () => this.#countOwn(false),
      );
    });
  }

  onAnswer(member: MemberIndex, answer: Answer): void {
    if (answer.kind !== 'stored') {
      this.#quorum.noteAbsent(member);
      this.#askFallbackFor(member);
      if (this.#impatience !== undefined && this.#resolve !== undefined) this.#maybeDecide();
      return;
    }
    // If the copy knows dots of this node that the node itself does not, this write may reuse one
    // of them, and the replica may have ignored it.
    const isKept = !this.#context.replica.learnContext(answer.context);
    const isKnown = this.#coversAll(answer.context);
    this.#isUnanimous &&= isKept && isKnown;
    this.#count(member, isKept);
  }

  /** Whether this write covers everything that a replica knows. If not, adds that to #missed. */
  #coversAll(context: VersionVector): boolean {
    if (descends(this.#minted.context, context)) return true;
    this.#missed = mergeVectors(this.#missed, context);
    return false;
  }

  #askOthers(question: PassedQuestion): void {
    const { peers, view } = this.#context;
    if (areLocal(view, this.#others)) peers.ask(this.#others, question);
    else askAcrossDataCenters(this.#context, this.#others, question);
  }

  giveUp(): void {
    this.#decide({ kind: 'indeterminate', ...this.#quorum.progress() });
  }

  /** Asks the next fallback to store the write for `primary`, which did not store it. */
  #askFallbackFor(primary: MemberIndex): void {
    const { clock, peers, replica, requestMs, view } = this.#context;
    const fallback = this.#nextFallbackFor(primary);
    const leftMs = this.deadlineMs - clock.monotonicMs();
    // Once the outcome is known, no client waits any more and the fallback has time.
    const budgetMs = this.#resolve === undefined ? requestMs : leftMs;
    if (fallback === undefined || budgetMs <= 0) {
      // A fallback coordinator has stored hints for all primaries together with the object.
      if (!this.#isFallbackCoordinator) replica.addHints(view.nodeNumber(primary), [this.request]);
      this.#count(primary, false);
      return;
    }
    const target = view.nodeNumber(primary);
    const request = { ...this.request, kind: 'store-hint', target } as const;
    const onAnswer = (_: MemberIndex, answer: Answer) => {
      if (answer.kind !== 'stored') this.#askFallbackFor(primary);
      else this.#countFallback(primary, fallback, answer.context);
    };
    peers.ask([fallback], { request, budgetMs, onAnswer });
  }

  /** The next available fallback that has not been asked yet. */
  #nextFallbackFor(primary: MemberIndex): MemberIndex | undefined {
    const { view } = this.#context;
    const { keyspace } = this.#terms;
    const where = fallbackDataCenter(view, keyspace, primary);
    for (const member of availableFallbacks(view, keyspace, this.request.slot, where)) {
      if (this.#askedFallbacks?.includes(member)) continue;
      this.#askedFallbacks ??= [];
      this.#askedFallbacks.push(member);
      return member;
    }
    return undefined;
  }

  #countFallback(primary: MemberIndex, fallback: MemberIndex, context: VersionVector): void {
    this.#coversAll(context);
    if (this.#context.replica.learnContext(context)) this.#quorum.addFailure(primary);
    else this.#quorum.addFallback(primary, fallback);
    this.#conclude();
  }

  #countOwn(isDurable: boolean): void {
    const { view } = this.#context;
    this.#terms.ownDisk.delete(this);
    if (isDurable && this.#isFallbackCoordinator)
      this.#quorum.addFallback(this.#terms.own, view.self);
    else if (isDurable) this.#quorum.addAck(view.self);
    else this.#quorum.addFailure(this.#terms.own);
    this.#conclude();
  }

  #count(member: MemberIndex, isDurable: boolean): void {
    if (isDurable) this.#quorum.addAck(member);
    else this.#quorum.addFailure(member);
    this.#conclude();
  }

  #conclude(): void {
    const quorum = this.#quorum;
    if (this.#resolve !== undefined) this.#maybeDecide();
    if (!quorum.isComplete()) return;
    this.#receipt.settle();
    if (this.#isUnanimous && quorum.isEverywhere()) this.#closeIncarnations();
  }

  #maybeDecide(): void {
    const quorum = this.#quorum;
    const state = quorum.state();
    if (state === 'reached') {
      if (quorum.mayDoWithoutFallbacks()) this.#awaitPrimaries();
      else this.#succeed();
    } else if (state === 'impossible') this.giveUp();
    else if (quorum.waitsOnlyFor(this.#terms.own)) this.#terms.ownDisk.add(this);
  }

  #awaitPrimaries(): void {
    const { clock } = this.#context;
    this.#impatience ??= awaitPrimaries(clock, this.deadlineMs, () => this.#succeed());
  }

  #succeed(): void {
    const { dot, context, previous } = this.#minted;
    const written = { kind: 'ok', dot, context, previous, receipt: this.#receipt } as const;
    const { onMissed } = this.#terms;
    if (this.#missed === EMPTY_VECTOR || onMissed === undefined) this.#decide(written);
    else this.#decide(onMissed(written, this.#missed, this.#minted));
  }

  #decide(outcome: WriteOutcome | Promise<WriteOutcome>): void {
    this.#impatience?.cancel();
    this.#resolve?.(outcome);
    this.#resolve = undefined;
  }

  /** All primaries hold the same object, so its context can drop earlier incarnations of nodes. */
  async #closeIncarnations(): Promise<void> {
    const { replica, requestMs, view } = this.#context;
    const others = this.#others;
    const { keyspace } = this.#terms;
    const primaries = this.#terms.holders.map((member) => view.nodeNumber(member));
    const confirmation = { confirmed: this.#minted.context, primaries };
    try {
      const object = await replica.closeIncarnations(keyspace, this.request, confirmation);
      if (object === undefined || others.length === 0) return;
      const request = { ...this.request, object };
      this.#askOthers({ request, budgetMs: requestMs, onAnswer: () => {} });
    } catch (error) {
      // A disk that refuses this also refuses writes, which report it. The next write tries again.
      if (!(error instanceof KvorumError)) throw error;
    }
  }
}

/** Asks local members directly, and those of each other data center through one of them. */
export function askAcrossDataCenters(
  { peers, view }: ReplicationContext,
  members: readonly MemberIndex[],
  question: PassedQuestion,
): void {
  const [near = [], ...far] = byDataCenter(view, members);
  if (near.length > 0) peers.ask(near, question);
  for (const there of far) peers.askThrough(there, question);
}

/** Calls `succeed` when a write whose quorum needs fallbacks has waited enough for primaries. */
export function awaitPrimaries(clock: Clock, deadlineMs: number, succeed: () => void): Timer {
  // A second attempt (Coordinator.#putOnTop) must have time as well.
  const halfMs = Math.max(0, deadlineMs - clock.monotonicMs()) / 2;
  return clock.after(Math.min(PRIMARIES_MS, halfMs), succeed);
}

function isMoving(view: ClusterView, { keyspace, at }: WriteTerms): boolean {
  return view.otherSide(keyspace, at.slot) !== undefined;
}

/** A receipt whose lists of nodes grow with late answers. */
export class GrowingReceipt implements WriteReceipt {
  readonly durability: Durability;
  readonly epoch: number;
  readonly token: number | undefined;
  readonly #quorum: WriteQuorum;
  readonly #view: ClusterView;
  /** Allocated on first use, because few callers wait for it. */
  #settled: PromiseWithResolvers<void> | undefined;

  constructor(quorum: WriteQuorum, durability: Durability, view: ClusterView, token?: number) {
    this.token = token;
    this.durability = durability;
    this.epoch = view.epoch;
    this.#quorum = quorum;
    this.#view = view;
  }

  get nodes() {
    return this.#quorum.acked.map((member) => this.#view.nodeId(member));
  }

  get fallbacks() {
    return this.#quorum.fallbacks.map((member) => this.#view.nodeId(member));
  }

  get settled(): Promise<void> {
    this.#settled ??= Promise.withResolvers();
    if (this.#quorum.isComplete()) this.#settled.resolve();
    return this.#settled.promise;
  }

  settle(): void {
    this.#settled?.resolve();
  }
}

export interface PendingWrite {
  readonly deadlineMs: number;
  readonly giveUp: () => void;
}

/** Accuracy of the deadlines, which are seconds away. */
const SWEEP_MS = 20;

/**
 * Deadlines of writes that wait only for the local disk, since a disk that hangs neither succeeds
 * nor fails. One timer serves all of them: a timer for each would cost more than the write itself,
 * which usually takes a fraction of a millisecond.
 */
export class DeadlineSweep {
  readonly #clock: Clock;
  readonly #waiting = new Set<PendingWrite>();
  #isSweeping = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Calls `waiting.giveUp` after its deadline, unless the write is deleted before. */
  add(waiting: PendingWrite): void {
    this.#waiting.add(waiting);
    if (!this.#isSweeping) this.#sweepLater();
  }

  delete(waiting: PendingWrite): void {
    this.#waiting.delete(waiting);
  }

  #sweepLater(): void {
    this.#isSweeping = true;
    this.#clock.after(SWEEP_MS, () => {
      this.#sweep();
      this.#isSweeping = false;
      if (this.#waiting.size > 0) this.#sweepLater();
    });
  }

  #sweep(): void {
    const nowMs = this.#clock.monotonicMs();
    for (const waiting of this.#waiting) {
      if (waiting.deadlineMs > nowMs) continue;
      this.#waiting.delete(waiting);
      waiting.giveUp();
    }
  }
}
