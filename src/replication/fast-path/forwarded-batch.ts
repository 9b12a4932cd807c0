// A batch of fast-path requests sent in one message to a primary of their keys, which coordinates
// them (forward-responder.ts).
//
// A request that was certainly not executed is retried unbatched, through this node's coordinator.
// A put that may have arrived is never retried, because a second coordinator would give it a second
// dot; its outcome is indeterminate. A batch of reads is hedged like a single read, with batches to
// other primaries, and the first response to each read wins.

import { KvorumError } from '../../base/errors.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { BATCH_BYTES_MAX, BatchItems, ItemReader } from '../../protocol/batch-items.ts';
import type { PeerCall, PeerResponse } from '../../protocol/cluster-view.ts';
import { decodeOutcomes, readPutItem } from '../../protocol/forwarded-items.ts';
import type { Request } from '../../protocol/messages.ts';
import { noProgress } from '../../protocol/quorum-requirement.ts';
import {
  type Change,
  type Failure,
  FastPathValue,
  type GetOutcome,
  type PreparedReplies,
  SMALL_PART_BYTES_MAX,
  type WriteOutcome,
} from '../../protocol/request.ts';
import type { KeySpan } from '../../storage/engine.ts';
import { transferMs } from '../load/admission.ts';
import { GRACE_MS } from '../quorum/forwarder.ts';
import type { PendingRead } from '../quorum/hedger.ts';
import type { BatchDependencies } from './batch-dependencies.ts';
import type { Rules } from './replica-sets.ts';

type Outcome = GetOutcome | WriteOutcome | Failure;

/** A client request in a forwarded batch. A read may be in several batches. */
export interface ForwardedRequest {
  readonly replies: PreparedReplies;
  /** The index of the request's reply among the client's pending replies. */
  readonly reply: number;
  readonly isWrite: boolean;
  /** Length of the value of a put. */
  readonly bytes: number;
  /** Identifies the client and the slot, if the request must stay in order (plain-forwarder.ts). */
  readonly queueId: number | undefined;
  /** The monotonic time at which the request's first batch was created. */
  readonly startMs: number;
  /**
   * `hedged`: the request is also in a second batch. `alone`: this node's coordinator is retrying
   * it unbatched.
   */
  state: 'batched' | 'hedged' | 'alone' | 'ended';
}

export interface ForwardedBatchOptions {
  readonly rules: Rules;
  readonly member: MemberIndex;
  /** Whether the batch contains only reads that need not be ordered after a write. */
  readonly isReadOnly: boolean;
  /**
   * Adds a read to a batch for a primary other than `member`. Returns false if there is no such
   * primary.
   */
  reroute(batch: ForwardedBatch, request: ForwardedRequest, key: KeySpan): boolean;
  /** Called when all requests of a batch that is not read-only have finished. */
  onFinished(batch: ForwardedBatch): void;
}

export class ForwardedBatch implements PeerCall, PendingRead {
  readonly items = BatchItems.take();
  readonly requests: ForwardedRequest[] = [];
  readonly options: ForwardedBatchOptions;
  readonly startMs: number;
  request: Request;
  budgetMs = 0;
  slowAfterMs: number | undefined;
  lateAtMs = 0;
  /**
   * The batch that must follow this batch. It is sent when all requests of this batch have
   * finished.
   */
  successor: ForwardedBatch | undefined;
  isSent = false;
  /** Whether the member has responded or the request was lost. */
  isFinished = false;
  readonly #dependencies: BatchDependencies;
  readonly #epoch: number;
  #sentMs = 0;
  #wasHedged = false;

  constructor(dependencies: BatchDependencies, options: ForwardedBatchOptions) {
    this.#dependencies = dependencies;
    this.options = options;
    this.startMs = dependencies.context.clock.monotonicMs();
    this.#epoch = dependencies.context.view.epoch;
    this.request = this.#createRequest(0);
  }

  get hasRoom(): boolean {
    // Requests from different epochs are metered separately: see Admission.countEarlier().
    const isCurrent = this.#epoch === this.#dependencies.context.view.epoch;
    return !this.isSent && isCurrent && this.items.length < BATCH_BYTES_MAX;
  }

  /** Sends the batch. Must be called only once. */
  send(): void {
    const { context, coordinator } = this.#dependencies;
    const { isReadOnly, member } = this.options;
    const nowMs = context.clock.monotonicMs();
    const sentMs = coordinator.leaderClocks.at(member, this.startMs);
    this.isSent = true;
    this.#sentMs = nowMs;
    if (sentMs === undefined || nowMs - this.startMs >= context.requestMs) {
      queueMicrotask(() => this.onResponse(member, { kind: 'lost', wasSent: false }));
      return;
    }
    this.request = this.#createRequest(sentMs);
    this.budgetMs = this.startMs + context.requestMs + GRACE_MS - nowMs;
    for (const { bytes } of this.requests) {
      if (bytes > SMALL_PART_BYTES_MAX) this.budgetMs += transferMs(bytes);
    }
    if (isReadOnly) {
      const hedger = coordinator.forwardHedger;
      this.slowAfterMs = hedger.slowAfterMs(member);
      this.lateAtMs = nowMs + hedger.times.hedgeAfterMs(member);
      hedger.times.recordRequest(member, nowMs);
      hedger.watch(member, this);
    }
    context.peers.sendRequest([member], this);
  }

  onResponse(member: MemberIndex, reply: PeerResponse): void {
    const { coordinator } = this.#dependencies;
    this.isFinished = true;
    // The member has restarted, or the batch arrived too late.
    if (reply.kind === 'clock') coordinator.leaderClocks.forget(member);
    if (this.options.isReadOnly) this.#recordResponseTime(reply);
    const outcomes = this.#decodeOutcomes(reply);
    const unfinished = outcomes === undefined ? this.requests.length : this.#endAll(outcomes);
    if (unfinished === 0) this.#finish();
    else if (this.options.isReadOnly) {
      this.#retryReads(outcomes === undefined ? 'elsewhere' : 'alone');
      this.#finish();
    } else this.#retryInOrder(outcomes === undefined && mayBeExecuted(reply));
  }

  onSlow(): void {
    if (!this.isFinished) this.#retryReads('elsewhere');
  }

  hedge(): boolean {
    this.#wasHedged = true;
    this.#retryReads('hedge');
    return true;
  }

  #createRequest(sentMs: number): Request {
    const keyspace = this.options.rules.keyspace.number;
    return { kind: 'coordinate-many', keyspace, sentMs, items: this.items.view() };
  }

  #recordResponseTime(reply: PeerResponse): void {
    const { context, coordinator } = this.#dependencies;
    const { times } = coordinator.forwardHedger;
    const { member } = this.options;
    if (reply.kind === 'lost') times.recordLoss(member);
    else times.recordResponse(member, context.clock.monotonicMs() - this.#sentMs, this.#wasHedged);
  }

  /**
   * Decodes the outcomes. Returns undefined unless the response has one entry (possibly empty) per
   * request.
   */
  #decodeOutcomes(
    reply: PeerResponse,
  ): readonly (GetOutcome | WriteOutcome | undefined)[] | undefined {
    if (reply.kind !== 'coordinated-many') return undefined;
    try {
      const outcomes = decodeOutcomes(reply);
      return outcomes.length === this.requests.length ? outcomes : undefined;
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      return undefined;
    }
  }

  /**
   * Completes the requests that have a final outcome. Returns the number of unfinished requests.
   */
  #endAll(outcomes: readonly (GetOutcome | WriteOutcome | undefined)[]): number {
    const { requests } = this;
    let unfinished = 0;
    // Requests with the usual outcomes are metered together.
    const run = { found: 0, missing: 0, ok: 0, bytes: 0 };
    for (let index = 0; index < requests.length; index++) {
      const request = requests[index] as ForwardedRequest;
      const outcome = outcomes[index];
      if (request.state === 'ended') continue;
      if (outcome === undefined || outcome.kind === 'no-answer' || outcome.kind === 'not-applied') {
        unfinished += 1;
        continue;
      }
      const { kind } = outcome;
      const isUsual = kind === 'found' || kind === 'missing' || kind === 'ok';
      if (!isUsual || request.startMs !== this.startMs) {
        this.#end(request, outcome);
        continue;
      }
      run[kind] += 1;
      run.bytes += request.bytes;
      request.state = 'ended';
      request.replies.correct(request.reply, outcome);
    }
    const { gets, puts } = this.#dependencies.meters;
    gets.end('found', run.found, 0, this.startMs);
    gets.end('missing', run.missing, 0, this.startMs);
    puts.end('ok', run.ok, run.bytes, this.startMs);
    return unfinished;
  }

  #end(request: ForwardedRequest, outcome: Outcome): void {
    if (request.state === 'ended') return;
    const { gets, puts } = this.#dependencies.meters;
    const { reply, replies, bytes, startMs } = request;
    const kind = outcome.kind === 'failed' ? 'error' : outcome.kind;
    request.state = 'ended';
    if (request.isWrite) puts.end(kind as WriteOutcome['kind'], 1, bytes, startMs);
    else gets.end(kind as GetOutcome['kind'], 1, 0, startMs);
    replies.correct(reply, outcome);
  }

  /**
   * Retries the pending reads. `elsewhere`: in a batch to another primary, or unbatched if the read
   * has already been in two batches. `hedge`: like `elsewhere`, but a read that has been in two
   * batches keeps waiting.
   */
  #retryReads(mode: 'hedge' | 'elsewhere' | 'alone'): void {
    const reader = this.#createItemReader();
    while (reader.next()) {
      const request = this.requests[reader.index] as ForwardedRequest;
      const { state } = request;
      if (state === 'ended' || state === 'alone') continue;
      const mayReroute = state === 'batched' && mode !== 'alone';
      if (mayReroute && this.options.reroute(this, request, reader.key)) request.state = 'hedged';
      else if (mode === 'alone' && request.replies.takeBack !== undefined) this.#giveBack(request);
      else if (mode !== 'hedge') this.#prepareRetry(request, reader)();
    }
  }

  /** Leaves a read to its client, because its value may have been too large for the response. */
  #giveBack(request: ForwardedRequest): void {
    const { counters, meters } = this.#dependencies;
    request.state = 'ended';
    counters.unbatched.forwarding += 1;
    meters.gets.end('forwarded', 1, 0, request.startMs);
    request.replies.takeBack?.(request.reply);
  }

  /** Retries the pending requests unbatched, sequentially within each per-client queue. */
  async #retryInOrder(mayBeExecuted: boolean): Promise<void> {
    const queues = new Map<number | undefined, Promise<void>>();
    const reader = this.#createItemReader();
    while (reader.next()) {
      const request = this.requests[reader.index] as ForwardedRequest;
      if (request.state === 'ended') continue;
      if (request.isWrite && mayBeExecuted) {
        this.#end(request, { kind: 'indeterminate', ...this.#noProgress() });
        continue;
      }
      const retry = this.#prepareRetry(request, reader);
      queues.set(request.queueId, queues.get(request.queueId)?.then(retry) ?? retry());
    }
    await Promise.all(queues.values());
    this.#finish();
  }

  /**
   * Copies the current item, and returns a function that retries it unbatched and never rejects.
   */
  #prepareRetry(request: ForwardedRequest, item: ItemReader): () => Promise<void> {
    const { context, coordinator, counters } = this.#dependencies;
    const keyed = { keyspace: item.key.keyspace, key: Buffer.from(item.key.view()) };
    const change = request.isWrite ? decodeChange(item) : undefined;
    const endMs = request.startMs + context.requestMs + transferMs(request.bytes);
    request.state = 'alone';
    counters.unbatched.forwarding += 1;
    const run = async (): Promise<Outcome> => {
      if (change === undefined) return coordinator.get(keyed, endMs);
      if (context.clock.monotonicMs() >= endMs) {
        return { kind: 'not-applied', ...this.#noProgress() };
      }
      return coordinator.write({ ...keyed, change }, endMs);
    };
    return async () => {
      this.#end(request, await run().catch((error): Failure => ({ kind: 'failed', error })));
    };
  }

  #noProgress() {
    return noProgress(this.options.rules.w ?? []);
  }

  #createItemReader(): ItemReader {
    return new ItemReader(this.options.rules.keyspace.number, this.items.view());
  }

  #finish(): void {
    this.items.release();
    if (!this.options.isReadOnly) this.options.onFinished(this);
  }
}

/** Decodes the change of a put into its own memory. */
function decodeChange({ value }: ItemReader): Change {
  const put = readPutItem(value, new FastPathValue());
  return { kind: 'put', value: Buffer.from(put.view()), expiresAt: put.expiresAt };
}

/** Whether the member may have executed the requests of a batch that returned no outcomes. */
function mayBeExecuted(reply: PeerResponse): boolean {
  if (reply.kind === 'lost') return reply.wasSent;
  // These rejections occur before the first request is executed.
  if (reply.kind === 'refused') return !['NOT_ENOUGH_REPLICAS', 'OVERLOADED'].includes(reply.code);
  return reply.kind !== 'clock';
}
