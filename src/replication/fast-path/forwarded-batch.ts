// A batch of fast-path requests sent in one message to a primary of their keys, which coordinates
// them (forward-responder.ts).
//
// A request without a final outcome continues unbatched, through this node's coordinator, if
// quorum/retry-rules.ts allows it. A batch of reads is hedged like a single read, with batches to
// other primaries, and the first response to each read wins.

import { KvorumError } from '../../base/errors.ts';
import type { Slot } from '../../base/ids.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { PeerResponse } from '../../protocol/cluster-view.ts';
import { BATCH_BYTES_MAX, BatchItems, ItemReader } from '../../protocol/messages/batch-items.ts';
import { decodeOutcomes, readPutItem } from '../../protocol/messages/forwarded-items.ts';
import type { Request } from '../../protocol/messages/messages.ts';
import { noProgress } from '../../protocol/quorum-requirement.ts';
import {
  type Change,
  type Failure,
  FastPathValue,
  type GetOutcome,
  type OrderedBatch,
  type PreparedReplies,
  SMALL_PART_BYTES_MAX,
  type WriteOutcome,
} from '../../protocol/request.ts';
import type { KeySpan } from '../../storage/engine.ts';
import { transferMs } from '../load/admission.ts';
import { type ForwardedReads, GRACE_MS } from '../quorum/forwarder.ts';
import { isFinal, mayHaveRun } from '../quorum/retry-rules.ts';
import type { BatchDependencies } from './batch-dependencies.ts';
import type { Rules } from './replica-sets.ts';

type Outcome = GetOutcome | WriteOutcome | Failure;

/** The part of PreparedReplies that ends a forwarded request. */
export interface OutcomeReceiver extends Pick<PreparedReplies, 'correct' | 'rangesOf'> {
  readonly takeBack?: PreparedReplies['takeBack'] | undefined;
}

/** A client request in a forwarded batch. A read may be in several batches. */
export interface ForwardedRequest {
  /** Replaced when further reads join this read (shared-reads.ts). */
  replies: OutcomeReceiver;
  /** The index of the request's reply among the client's pending replies. */
  readonly reply: number;
  readonly isWrite: boolean;
  /** Length of the value of a put. */
  readonly bytes: number;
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
}

export class ForwardedBatch implements ForwardedReads, OrderedBatch {
  readonly items = BatchItems.take();
  readonly requests: ForwardedRequest[] = [];
  readonly options: ForwardedBatchOptions;
  readonly startMs: number;
  readonly budgetMs: number;
  wasHedged = false;
  /** Whether the member has responded or the request was lost. */
  isFinished = false;
  readonly #dependencies: BatchDependencies;
  readonly #epoch: number;
  #isSent = false;
  /** The start of a read-only batch on the member's clock. */
  #sentMs = 0;

  constructor(dependencies: BatchDependencies, options: ForwardedBatchOptions) {
    this.#dependencies = dependencies;
    this.options = options;
    this.startMs = dependencies.context.clock.monotonicMs();
    this.#epoch = dependencies.context.view.epoch;
    this.budgetMs = dependencies.context.requestMs + GRACE_MS;
  }

  get request(): Request {
    return this.#createRequest(this.#sentMs);
  }

  get hasRoom(): boolean {
    // Requests from different epochs are metered separately: see Admission.countEarlier().
    const isCurrent = this.#epoch === this.#dependencies.context.view.epoch;
    return !this.#isSent && isCurrent && this.items.length < BATCH_BYTES_MAX;
  }

  /** Sends the batch. Must be called only once. */
  send(): void {
    this.#isSent = true;
    if (this.options.isReadOnly) this.#sendReads();
    else void this.#sendWrites();
  }

  #sendReads(): void {
    const { forwarder, leaderClocks } = this.#dependencies.coordinator;
    const { member } = this.options;
    const sentMs = leaderClocks.at(member, this.startMs);
    if (sentMs === undefined) {
      queueMicrotask(() => this.onResponse(member, { kind: 'lost', wasSent: false }));
      return;
    }
    this.#sentMs = sentMs;
    forwarder.sendReads(member, this);
  }

  async #sendWrites(): Promise<void> {
    const { context, coordinator } = this.#dependencies;
    const { member } = this.options;
    let extraMs = 0;
    for (const { bytes } of this.requests) {
      if (bytes > SMALL_PART_BYTES_MAX) extraMs += transferMs(bytes);
    }
    const response = await coordinator.forwarder.sendWrites(member, {
      waitedMs: context.clock.monotonicMs() - this.startMs,
      extraMs,
      createRequest: (sentMs) => this.#createRequest(sentMs),
    });
    this.onResponse(member, response);
  }

  onResponse(member: MemberIndex, reply: PeerResponse): void {
    this.isFinished = true;
    // The member has restarted, or the reads arrived too late.
    if (reply.kind === 'clock') this.#dependencies.coordinator.leaderClocks.forget(member);
    const outcomes = this.#decodeOutcomes(reply);
    if (outcomes === undefined || this.#endAll(outcomes) > 0) {
      if (this.options.isReadOnly) this.#retryReads(outcomes === undefined ? 'elsewhere' : 'alone');
      else this.#retryInOrder(outcomes === undefined && mayHaveRun(reply, 'batch'));
    }
    this.items.release();
  }

  onSlow(): void {
    this.#retryReads('elsewhere');
  }

  hedge(): boolean {
    this.wasHedged = true;
    this.#retryReads('hedge');
    return true;
  }

  #createRequest(sentMs: number): Request {
    const keyspace = this.options.rules.keyspace.number;
    return { kind: 'coordinate-many', keyspace, sentMs, items: this.items.view() };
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
      if (outcome === undefined || !isFinal(outcome)) {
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

  /** Retries the pending requests unbatched, and a client's requests for one slot in sequence. */
  #retryInOrder(mayBeExecuted: boolean): void {
    const lastRetries = new Map<OutcomeReceiver, Map<Slot, Promise<void>>>();
    const reader = this.#createItemReader();
    while (reader.next()) {
      const request = this.requests[reader.index] as ForwardedRequest;
      if (request.state === 'ended') continue;
      if (request.isWrite && mayBeExecuted) {
        this.#end(request, { kind: 'indeterminate', ...this.#noProgress() });
        continue;
      }
      const retry = this.#prepareRetry(request, reader);
      const bySlot = lastRetries.get(request.replies) ?? new Map<Slot, Promise<void>>();
      const { slot } = reader.key;
      bySlot.set(slot, bySlot.get(slot)?.then(retry) ?? retry());
      lastRetries.set(request.replies, bySlot);
    }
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
      if (change === undefined) {
        const ranges = request.replies.rangesOf?.(request.reply);
        return coordinator.get({ ...keyed, ranges }, endMs);
      }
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
}

/** Decodes the change of a put into its own memory. */
function decodeChange({ value }: ItemReader): Change {
  const put = readPutItem(value, new FastPathValue());
  return { kind: 'put', value: Buffer.from(put.view()), expiresAt: put.expiresAt };
}
