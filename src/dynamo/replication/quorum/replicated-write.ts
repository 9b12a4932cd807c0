// Sends a write to the replicas, and keeps it available while primaries are down. A fallback stores
// the copy of an unreachable primary, and counts toward W in its place (a sloppy quorum). It also
// stores a hint that names the primary, and delivers the copy when the primary is back (hinted
// handoff, repair/hint-delivery.ts):
//
//   n1, coordinator ── store-copy ─────────► n2   stored
//                   ── store-copy ─────────► n3   down
//                   ── store-hint for n3 ──► n4   stored ··· later ···► n3
//
// If there is no fallback, or the keyspace has strict quorums, the coordinator stores the hint
// itself, which does not count. If no primary can be reached, the coordinator is itself a fallback:
// it counts in place of one primary and stores hints for all of them.
//
// Reads go to primaries only. As long as the remaining primaries can provide W copies, the write
// therefore waits for them, even if a fallback responded sooner.
//
// Source: DeCandia et al.: "Dynamo" (SOSP 2007), section 4.6.

import { KvorumError } from '../../../base/errors.ts';
import type { Clock, Timer } from '../../../base/host/host.ts';
import { decodeObject } from '../../causality/object-format.ts';
import { hasEarlierIncarnations } from '../../causality/pruning.ts';
import { type Rank, rankOf } from '../../causality/rank.ts';
import { descends } from '../../causality/version-vector.ts';
import type { KeyAt, MemberIndex } from '../../protocol/addressing.ts';
import {
  areLocal,
  availableFallbacks,
  byDataCenter,
  type ClusterView,
  fallbackDataCenter,
  type PeerResponse,
  type RelayableCall,
} from '../../protocol/cluster-view.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { StoreReport, StoreRequest } from '../../protocol/messages/messages.ts';
import type { QuorumRequirement } from '../../protocol/quorum-requirement.ts';
import type { WriteOk, WriteOutcome } from '../../protocol/request.ts';
import { decidePut } from '../register/put-rules.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { LocallyAppliedWrite } from '../replica/replica.ts';
import type { DeadlineSweep, PendingWrite } from './deadline-sweep.ts';
import { GrowingReceipt } from './growing-receipt.ts';
import { takeFallback } from './located-key.ts';
import type { PutVerdicts } from './put-verdicts.ts';
import type { StoreBatches } from './store-batches.ts';
import { WriteQuorum } from './write-quorum.ts';

export interface ReplicatedWriteOptions {
  readonly keyspace: Keyspace;
  readonly at: KeyAt;
  /**
   * The members that must receive the write: the primaries, both old and new during a slot
   * migration.
   */
  readonly holders: readonly MemberIndex[];
  /** This node, or the primary that it replaces if it is a fallback. */
  readonly own: MemberIndex;
  readonly need: QuorumRequirement;
  readonly deadlineMs: number;
  /**
   * Enforces deadlines for the local disk. Peers enforces the deadlines of requests to other
   * members.
   */
  readonly ownDisk: DeadlineSweep;
  readonly batches: StoreBatches;
  /** Undefined for a write that is never repeated. It is `ok` as soon as it has W copies. */
  readonly firstAttempt?: FirstAttempt | undefined;
  /** See isExclusivePut() in register/put-rules.ts. */
  readonly isExclusive?: boolean;
}

/** The first attempt of a put (register/put-rules.ts). */
export interface FirstAttempt {
  readonly verdicts: PutVerdicts;
  /** Makes the put replace the writes that it has missed. */
  repeat(written: WriteOk, localWrite: LocallyAppliedWrite): Promise<WriteOutcome>;
  /** Writes an exclusive put again as an ordinary sibling. Undefined for any other put. */
  readonly repeatAsSibling?: () => Promise<WriteOutcome>;
}

/** How long a write that has reached W only with fallback copies keeps waiting for primaries. */
const PRIMARIES_WAIT_MS = 250;

/** One object is both the request and the receiver of its responses, which saves allocations. */
export class ReplicatedWrite implements RelayableCall, PendingWrite {
  readonly request: StoreRequest;
  readonly budgetMs: number;
  readonly deadlineMs: number;
  readonly #context: ReplicationContext;
  readonly #localWrite: LocallyAppliedWrite;
  readonly #options: ReplicatedWriteOptions;
  readonly #others: readonly MemberIndex[];
  readonly #isFallbackCoordinator: boolean;
  readonly #quorum: WriteQuorum;
  readonly #receipt: GrowingReceipt;
  /**
   * The fallbacks that have been contacted. Allocated on first use, because few writes need
   * fallbacks.
   */
  #contactedFallbacks: MemberIndex[] | undefined;
  /** The timer that ends the wait for primaries. */
  #primariesTimer: Timer | undefined;
  /** Whether all responses so far confirm exactly this object, and its context could be pruned. */
  #isUnanimous: boolean;
  /** Whether the write has its W copies, and waits only for a verdict. */
  #isStored = false;
  /** Resolves the outcome. Undefined once the outcome is known, or left to a repetition. */
  #resolve: ((outcome: WriteOutcome | Promise<WriteOutcome>) => void) | undefined;

  constructor(
    context: ReplicationContext,
    localWrite: LocallyAppliedWrite,
    options: ReplicatedWriteOptions,
  ) {
    const { keyspace, slot, key } = options.at;
    this.request = { kind: 'store-copy', keyspace, slot, key, object: localWrite.object };
    this.budgetMs = options.deadlineMs - context.clock.monotonicMs();
    this.deadlineMs = options.deadlineMs;
    this.#context = context;
    this.#localWrite = localWrite;
    this.#options = options;
    this.#isFallbackCoordinator = options.own !== context.view.self;
    this.#others = options.holders.filter((member) => member !== options.own);
    this.#quorum = new WriteQuorum(
      options.need,
      options.holders,
      context.view,
      !this.#isFallbackCoordinator,
    );
    this.#receipt = new GrowingReceipt(this.#quorum, options.keyspace.durability, context.view);
    this.#isUnanimous =
      hasEarlierIncarnations(localWrite.context) && !isMoving(context.view, options);
  }

  /** Sends the object to all other primaries. Resolves when W copies are durable. */
  run(): Promise<WriteOutcome> {
    const others = this.#others;
    const isUsual = !this.#isFallbackCoordinator && !isMoving(this.#context.view, this.#options);
    if (others.length === 0) this.#options.ownDisk.add(this);
    else if (isUsual && areLocal(this.#context.view, others))
      this.#options.batches.sendRequest(others, this);
    else this.#sendToOthers(this);
    return this.resume();
  }

  /**
   * Like run(), for an object that was already sent. The caller passes the responses to
   * onResponse().
   */
  resume(): Promise<WriteOutcome> {
    return new Promise((resolve) => {
      this.#resolve = resolve;
      this.#localWrite.durable.then(
        () => this.#countLocalCopy(true),
        () => this.#countLocalCopy(false),
      );
    });
  }

  /** Counts a primary's copy, or turns to a fallback if the primary has not stored it. */
  onResponse(member: MemberIndex, response: PeerResponse): void {
    const verdicts = this.#options.firstAttempt?.verdicts;
    if (response.kind !== 'stored') {
      verdicts?.stopAwaiting(member);
      this.#quorum.recordAbsent(member);
      this.#sendToFallbackFor(member);
      const isReached = this.#isStored || this.#primariesTimer !== undefined;
      if (isReached && this.#resolve !== undefined) this.#maybeDecide();
      return;
    }
    // If the replica's copy contains dots of this node that the node itself has forgotten, this
    // write may have reused such a dot, and the replica may have ignored the write.
    const isKept = !this.#context.replica.learnContext(response.context);
    const isKnown = descends(this.#localWrite.context, response.context);
    if (!isKept) verdicts?.stopAwaiting(member);
    verdicts?.add(
      member,
      this.#localWrite.context,
      isKept ? response : { context: response.context },
    );
    this.#isUnanimous &&= isKept && isKnown;
    this.#count(member, isKept);
  }

  /** Sends the write to the next fallback for `primary`, which did not store it. */
  #sendToFallbackFor(primary: MemberIndex): void {
    const { clock, peers, replica, requestMs, view } = this.#context;
    const fallback = this.#nextFallbackFor(primary);
    const leftMs = this.deadlineMs - clock.monotonicMs();
    // Once the outcome is known, no client is waiting, so the fallback gets a full timeout.
    const budgetMs = this.#resolve === undefined ? requestMs : leftMs;
    if (fallback === undefined || budgetMs <= 0) {
      // A fallback coordinator has stored hints for all primaries together with the object.
      if (!this.#isFallbackCoordinator)
        replica.hinted.addHints(view.nodeNumber(primary), [this.request]);
      this.#count(primary, false);
      return;
    }
    const target = view.nodeNumber(primary);
    const request = { ...this.request, kind: 'store-hint', target } as const;
    const onResponse = (_: MemberIndex, response: PeerResponse) => {
      if (response.kind !== 'stored') this.#sendToFallbackFor(primary);
      else this.#countFallback(primary, fallback, response);
    };
    peers.sendRequest([fallback], { request, budgetMs, onResponse });
  }

  /** Returns the next available fallback that has not been contacted yet. */
  #nextFallbackFor(primary: MemberIndex): MemberIndex | undefined {
    const { view } = this.#context;
    const { keyspace } = this.#options;
    const where = fallbackDataCenter(view, keyspace, primary);
    const fallbacks = availableFallbacks(view, keyspace, this.request.slot, where);
    return takeFallback(fallbacks, (this.#contactedFallbacks ??= []));
  }

  #sendToOthers(call: RelayableCall): void {
    const { peers, view } = this.#context;
    if (areLocal(view, this.#others)) peers.sendRequest(this.#others, call);
    else sendAcrossDataCenters(this.#context, this.#others, call);
  }

  /** The outcome is indeterminate, because the replicas that have stored the write keep it. */
  giveUp(): void {
    if (this.#options.isExclusive && this.#resolve !== undefined) void this.#unmarkExclusive();
    this.#decide({ kind: 'indeterminate', ...this.#quorum.progress() });
  }

  /** A put without W must not hide what the other side of a split has acknowledged. */
  async #unmarkExclusive(): Promise<void> {
    const { at, keyspace } = this.#options;
    try {
      await this.#context.replica.unmarkExclusive(keyspace, at, this.#localWrite.dot);
    } catch (error) {
      // A disk that rejects this write also rejects the writes of clients, which report the error.
      if (!(error instanceof KvorumError)) throw error;
    }
  }

  #countFallback(primary: MemberIndex, fallback: MemberIndex, report: StoreReport): void {
    const { context } = report;
    this.#options.firstAttempt?.verdicts.add(fallback, this.#localWrite.context, report);
    if (this.#context.replica.learnContext(context)) this.#quorum.addFailure(primary);
    else this.#quorum.addFallback(primary, fallback);
    this.#conclude();
  }

  #countLocalCopy(isDurable: boolean): void {
    const { view } = this.#context;
    this.#options.ownDisk.delete(this);
    if (isDurable && this.#isFallbackCoordinator)
      this.#quorum.addFallback(this.#options.own, view.self);
    else if (isDurable) this.#quorum.addAck(view.self);
    else this.#quorum.addFailure(this.#options.own);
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
      if (!this.#isStored && quorum.canSucceedWithoutFallbacks()) this.#awaitPrimaries();
      else this.#succeed();
    } else if (state === 'impossible') this.giveUp();
    else if (quorum.waitsOnlyFor(this.#options.own)) this.#options.ownDisk.add(this);
  }

  #awaitPrimaries(): void {
    const { clock } = this.#context;
    this.#primariesTimer ??= awaitPrimaries(clock, this.deadlineMs, () => this.#succeed());
  }

  #succeed(): void {
    if (this.#resolve === undefined) return;
    this.#isStored = true;
    const { dot, context, object, previous } = this.#localWrite;
    const rank = rankOfWritten(this.#context.view, object);
    const receipt = this.#receipt;
    const written = { kind: 'ok', dot, context, previous, receipt, object, rank } as const;
    const { firstAttempt } = this.#options;
    if (firstAttempt?.repeatAsSibling !== undefined && this.#quorum.needsFallbacks) {
      this.#decide(firstAttempt.repeatAsSibling());
      return;
    }
    const decision = firstAttempt && decidePut(firstAttempt.verdicts);
    if (firstAttempt === undefined || decision === 'settled') {
      this.#decide(written);
      return;
    }
    firstAttempt.verdicts.watch(this.#context.clock, () => this.#succeed());
    if (decision !== 'wait') this.#decide(firstAttempt.repeat(written, this.#localWrite));
  }

  #decide(outcome: WriteOutcome | Promise<WriteOutcome>): void {
    this.#primariesTimer?.cancel();
    this.#resolve?.(outcome);
    this.#resolve = undefined;
  }

  /**
   * Prunes earlier node incarnations from the context, which is safe because all primaries have the
   * same object.
   */
  async #closeIncarnations(): Promise<void> {
    const { replica, requestMs, view } = this.#context;
    const others = this.#others;
    const { keyspace } = this.#options;
    const primaries = this.#options.holders.map((member) => view.nodeNumber(member));
    const confirmation = { confirmed: this.#localWrite.context, primaries };
    try {
      const object = await replica.closeIncarnations(keyspace, this.request, confirmation);
      if (object === undefined || others.length === 0) return;
      const request = { ...this.request, object };
      this.#sendToOthers({ request, budgetMs: requestMs, onResponse: () => {} });
    } catch (error) {
      // Ignore disk errors: the same disk also fails client writes, which report the error. The
      // next write retries the pruning.
      if (!(error instanceof KvorumError)) throw error;
    }
  }
}

/**
 * Sends a request directly to local members, and through one delegate to the members of each other
 * data center.
 */
export function sendAcrossDataCenters(
  { peers, view }: ReplicationContext,
  members: readonly MemberIndex[],
  call: RelayableCall,
): void {
  const [near = [], ...far] = byDataCenter(view, members);
  if (near.length > 0) peers.sendRequest(near, call);
  for (const there of far) peers.requestThrough(there, call);
}

/**
 * Calls `succeed` once a write whose quorum depends on fallbacks has waited long enough for
 * primaries.
 */
export function awaitPrimaries(clock: Clock, deadlineMs: number, succeed: () => void): Timer {
  // Leave half of the remaining time for a second attempt (see Coordinator).
  const halfMs = Math.max(0, deadlineMs - clock.monotonicMs()) / 2;
  return clock.after(Math.min(PRIMARIES_WAIT_MS, halfMs), succeed);
}

function isMoving(view: ClusterView, { keyspace, at }: ReplicatedWriteOptions): boolean {
  return view.otherSide(keyspace, at.slot) !== undefined;
}

/** Returns WriteOk.rank for the encoded object that a write has stored. */
export function rankOfWritten(view: ClusterView, object: Buffer): Rank | undefined {
  return view.ranksWrites ? rankOf(decodeObject(object), 'write') : undefined;
}
