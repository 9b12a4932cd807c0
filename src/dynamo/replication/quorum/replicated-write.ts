// Replicates one object with a sloppy quorum (sloppy-quorum-write.ts). The replicas' reports decide
// whether a put with W copies is settled or must be repeated (register/put-rules.ts).

import { KvorumError } from '../../../base/errors.ts';
import { decodeObject, TABLE_FORMAT } from '../../causality/object-format.ts';
import { hasEarlierIncarnations } from '../../causality/pruning.ts';
import { type Rank, rankOf } from '../../causality/rank.ts';
import { descends } from '../../causality/version-vector.ts';
import type { KeyAt, MemberIndex } from '../../protocol/addressing.ts';
import type { ClusterView } from '../../protocol/cluster-view.ts';
import type { StoreReport, StoreRequest } from '../../protocol/messages/messages.ts';
import type { WriteOk, WriteOutcome } from '../../protocol/request.ts';
import { decidePut } from '../register/put-rules.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { LocallyAppliedWrite } from '../replica/write-builder.ts';
import type { PutVerdicts } from './put-verdicts.ts';
import {
  type SloppyQuorumOptions,
  SloppyQuorumWrite,
  sendAcrossDataCenters,
} from './sloppy-quorum-write.ts';
import type { StoreBatches } from './store-batches.ts';

export interface ReplicatedWriteOptions extends SloppyQuorumOptions {
  readonly at: KeyAt;
  readonly deadlineMs: number;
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

export class ReplicatedWrite extends SloppyQuorumWrite<StoreReport> {
  readonly request: StoreRequest;
  readonly budgetMs: number;
  readonly deadlineMs: number;
  readonly #localWrite: LocallyAppliedWrite;
  readonly #options: ReplicatedWriteOptions;
  readonly #others: readonly MemberIndex[];
  /** Whether all responses so far confirm exactly this object, and its context could be pruned. */
  #isUnanimous: boolean;
  /** Resolves the outcome. Undefined once the outcome is known, or left to a repetition. */
  #resolve: ((outcome: WriteOutcome | Promise<WriteOutcome>) => void) | undefined;

  constructor(
    context: ReplicationContext,
    localWrite: LocallyAppliedWrite,
    options: ReplicatedWriteOptions,
  ) {
    super(context, options);
    const { keyspace, slot, key } = options.at;
    this.request = { kind: 'store-copy', keyspace, slot, key, object: localWrite.object };
    this.budgetMs = options.deadlineMs - context.clock.monotonicMs();
    this.deadlineMs = options.deadlineMs;
    this.#localWrite = localWrite;
    this.#options = options;
    this.#others = options.replicas.filter((member) => member !== options.own);
    this.#isUnanimous =
      hasEarlierIncarnations(localWrite.context) &&
      localWrite.object[0] !== TABLE_FORMAT &&
      !isMoving(context.view, options);
  }

  /** Sends the object to all other primaries. Resolves when W copies are durable. */
  run(): Promise<WriteOutcome> {
    const { peers, view } = this.context;
    const isUsual = this.#options.own === view.self && !isMoving(view, this.#options);
    this.sendToPrimaries(this.#others, isUsual ? this.#options.batches : peers);
    return this.resume();
  }

  /**
   * Like run(), for an object that was already sent. The caller passes the responses to
   * onResponse().
   */
  resume(): Promise<WriteOutcome> {
    return new Promise((resolve) => {
      this.#resolve = resolve;
      this.awaitLocalCopy(this.#localWrite.durable);
    });
  }

  protected isDecided(): boolean {
    return this.#resolve === undefined;
  }

  protected listKeys(): readonly KeyAt[] {
    return [this.request];
  }

  protected readPrimaryReport(primary: MemberIndex, report: StoreReport): boolean {
    const verdicts = this.#options.firstAttempt?.verdicts;
    const { context } = report;
    // If the replica's copy contains dots of this node that the node itself has forgotten, this
    // write may have reused such a dot, and the replica may have ignored the write.
    const isKept = !this.context.replica.learnContext(context);
    if (!isKept) verdicts?.stopAwaiting(primary);
    verdicts?.add(primary, this.#localWrite.context, isKept ? report : { context });
    this.#isUnanimous &&= isKept && descends(this.#localWrite.context, context);
    return isKept;
  }

  protected readFallbackReport(fallback: MemberIndex, report: StoreReport): boolean {
    this.#options.firstAttempt?.verdicts.add(fallback, this.#localWrite.context, report);
    return !this.context.replica.learnContext(report.context);
  }

  protected onAbsent(primary: MemberIndex): void {
    this.#options.firstAttempt?.verdicts.stopAwaiting(primary);
    this.sendToFallbackFor(primary);
  }

  protected onImpossible(): void {
    this.giveUp();
  }

  /** The outcome is indeterminate, because the replicas that have stored the write keep it. */
  giveUp(): void {
    if (this.#options.isExclusive && !this.isDecided()) void this.#unmarkExclusive();
    this.#decide({ kind: 'indeterminate', ...this.quorum.progress() });
  }

  /** A put without W must not hide what the other side of a split has acknowledged. */
  async #unmarkExclusive(): Promise<void> {
    const { at, keyspace } = this.#options;
    try {
      await this.context.replica.unmarkExclusive(keyspace, at, this.#localWrite.dot);
    } catch (error) {
      // A disk that rejects this write also rejects the writes of clients, which report the error.
      if (!(error instanceof KvorumError)) throw error;
    }
  }

  protected onReached(): void {
    if (this.isDecided()) return;
    const { dot, context, object, previous } = this.#localWrite;
    const rank = rankOfWritten(this.context.view, object);
    const { receipt } = this;
    const written = { kind: 'ok', dot, context, previous, receipt, object, rank } as const;
    const { firstAttempt } = this.#options;
    if (firstAttempt?.repeatAsSibling !== undefined && this.quorum.needsFallbacks) {
      this.#decide(firstAttempt.repeatAsSibling());
      return;
    }
    const decision = firstAttempt && decidePut(firstAttempt.verdicts);
    if (firstAttempt === undefined || decision === 'settled') {
      this.#decide(written);
      return;
    }
    firstAttempt.verdicts.watch(this.context.clock, () => this.onReached());
    if (decision !== 'wait') this.#decide(firstAttempt.repeat(written, this.#localWrite));
  }

  #decide(outcome: WriteOutcome | Promise<WriteOutcome>): void {
    this.#resolve?.(outcome);
    this.#resolve = undefined;
  }

  protected onComplete(): void {
    if (this.#isUnanimous && this.quorum.isEverywhere()) this.#closeIncarnations();
  }

  /**
   * Prunes earlier node incarnations from the context, which is safe because all primaries have the
   * same object.
   */
  async #closeIncarnations(): Promise<void> {
    const { replica, requestMs, view } = this.context;
    const others = this.#others;
    const primaries = this.#options.replicas.map((member) => view.nodeNumber(member));
    const confirmation = { confirmed: this.#localWrite.context, primaries };
    try {
      const object = await replica.closeIncarnations(this.request, confirmation);
      if (object === undefined || others.length === 0) return;
      const request = { ...this.request, object };
      const priority = 'deferred';
      const call = { request, budgetMs: requestMs, priority, onResponse: () => {} } as const;
      sendAcrossDataCenters(this.context, others, call);
    } catch (error) {
      // Ignore disk errors: the same disk also fails client writes, which report the error. The
      // next write retries the pruning.
      if (!(error instanceof KvorumError)) throw error;
    }
  }
}

function isMoving(view: ClusterView, { keyspace, at }: ReplicatedWriteOptions): boolean {
  return view.otherSide(keyspace, at.slot) !== undefined;
}

/** Returns WriteOk.rank for the encoded object that a write has stored. */
export function rankOfWritten(view: ClusterView, object: Buffer): Rank | undefined {
  return view.ranksWrites ? rankOf(decodeObject(object), 'write') : undefined;
}
