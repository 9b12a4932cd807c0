// A batch of fast-path requests sent in one message to a primary of their keys, which coordinates
// them (forward-responder.ts).
//
// A request without a final outcome continues unbatched, through this node's coordinator, if
// quorum/retry-rules.ts allows it.
//
//   filling ──► sent ── a response, a loss or a timeout ──► answered

import { assert } from '../../../base/assert.ts';
import { KvorumError } from '../../../base/errors.ts';
import type { Slot } from '../../../base/ids.ts';
import { transferMs } from '../../admission/admission.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { BATCH_BYTES_MAX, BatchItems, ItemReader } from '../../protocol/messages/batch-items.ts';
import { decodeOutcomes, readPutItem } from '../../protocol/messages/forwarded-items.ts';
import type { PeerResponse } from '../../protocol/peers.ts';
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
import { isFinal, mayHaveRun } from '../quorum/retry-rules.ts';
import type { BatchDependencies } from './batch-dependencies.ts';
import type { Rules } from './replica-sets.ts';

type Outcome = GetOutcome | WriteOutcome | Failure;

/** A client request in a forwarded batch. */
interface ForwardedRequest {
  readonly replies: PreparedReplies;
  /** The index of the request's reply among the client's pending replies. */
  readonly reply: number;
  readonly isWrite: boolean;
  /** Length of the value of a put. */
  readonly bytes: number;
}

type State =
  | 'filling'
  | 'sent'
  /** Each request has its outcome, or continues unbatched. */
  | 'answered';

export class ForwardedBatch implements OrderedBatch {
  readonly items = BatchItems.take();
  readonly #requests: ForwardedRequest[] = [];
  readonly #dependencies: BatchDependencies;
  readonly #rules: Rules;
  readonly #member: MemberIndex;
  readonly #startMs: number;
  readonly #epoch: number;
  #state: State = 'filling';

  constructor(dependencies: BatchDependencies, rules: Rules, member: MemberIndex) {
    this.#dependencies = dependencies;
    this.#rules = rules;
    this.#member = member;
    this.#startMs = dependencies.context.clock.monotonicMs();
    this.#epoch = dependencies.context.view.epoch;
  }

  get hasRoom(): boolean {
    // Requests from different epochs are metered separately: see Admission.countEarlier().
    const isCurrent = this.#epoch === this.#dependencies.context.view.epoch;
    return this.#state === 'filling' && isCurrent && this.items.length < BATCH_BYTES_MAX;
  }

  /** Registers the request whose item was just appended. */
  add(request: ForwardedRequest): void {
    assert(this.#state === 'filling', 'a request joins only an unsent batch');
    this.#requests.push(request);
  }

  async send(): Promise<void> {
    assert(this.#state === 'filling', 'a batch is sent once');
    this.#state = 'sent';
    const { context, coordinator } = this.#dependencies;
    const member = this.#member;
    const keyspace = this.#rules.keyspace.number;
    const items = this.items.view();
    let extraMs = 0;
    for (const { bytes } of this.#requests) {
      if (bytes > SMALL_PART_BYTES_MAX) extraMs += transferMs(bytes);
    }
    const response = await coordinator.forwarder.sendWrites(member, {
      waitedMs: context.clock.monotonicMs() - this.#startMs,
      extraMs,
      createRequest: (sentMs) => ({ kind: 'coordinate-many', keyspace, sentMs, items }),
    });
    // The member has restarted, or the batch arrived too late.
    if (response.kind === 'clock') coordinator.leaderClocks.forget(member);
    this.#answer(response);
  }

  #answer(response: PeerResponse): void {
    assert(this.#state === 'sent', 'a sent batch is answered once');
    this.#state = 'answered';
    const outcomes = this.#decodeOutcomes(response);
    const unfinished = this.#endAll(outcomes ?? []);
    const mayBeExecuted = outcomes === undefined && mayHaveRun(response, 'batch');
    if (unfinished.size > 0) this.#retryInOrder(unfinished, mayBeExecuted);
    this.items.release();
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
      return outcomes.length === this.#requests.length ? outcomes : undefined;
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      return undefined;
    }
  }

  /** Completes the requests that have a final outcome. Returns the indexes of the others. */
  #endAll(outcomes: readonly (GetOutcome | WriteOutcome | undefined)[]): Set<number> {
    const requests = this.#requests;
    const unfinished = new Set<number>();
    // Requests with the usual outcomes are metered together.
    const run = { found: 0, missing: 0, ok: 0, bytes: 0 };
    for (let index = 0; index < requests.length; index++) {
      const request = requests[index] as ForwardedRequest;
      const outcome = outcomes[index];
      if (outcome === undefined || !isFinal(outcome)) {
        unfinished.add(index);
        continue;
      }
      const { kind } = outcome;
      const isUsual = kind === 'found' || kind === 'missing' || kind === 'ok';
      if (!isUsual) {
        this.#end(request, outcome);
        continue;
      }
      run[kind] += 1;
      run.bytes += request.bytes;
      request.replies.correct(request.reply, outcome);
    }
    const { gets, puts } = this.#dependencies.meters;
    gets.end('found', run.found, 0, this.#startMs);
    gets.end('missing', run.missing, 0, this.#startMs);
    puts.end('ok', run.ok, run.bytes, this.#startMs);
    return unfinished;
  }

  #end(request: ForwardedRequest, outcome: Outcome): void {
    const { gets, puts } = this.#dependencies.meters;
    const { reply, replies, bytes } = request;
    const kind = outcome.kind === 'failed' ? 'error' : outcome.kind;
    if (request.isWrite) puts.end(kind as WriteOutcome['kind'], 1, bytes, this.#startMs);
    else gets.end(kind as GetOutcome['kind'], 1, 0, this.#startMs);
    replies.correct(reply, outcome);
  }

  /** Retries the pending requests unbatched, and a client's requests for one slot in sequence. */
  #retryInOrder(unfinished: ReadonlySet<number>, mayBeExecuted: boolean): void {
    const lastRetries = new Map<PreparedReplies, Map<Slot, Promise<void>>>();
    const reader = new ItemReader(this.#rules.keyspace.number, this.items.view());
    while (reader.next()) {
      const request = this.#requests[reader.index] as ForwardedRequest;
      if (!unfinished.has(reader.index)) continue;
      if (request.isWrite && mayBeExecuted) {
        this.#end(request, { kind: 'indeterminate', ...noProgress(this.#rules.w ?? []) });
        continue;
      }
      const retry = this.#prepareRetry(request, reader);
      const bySlot = lastRetries.getOrInsert(request.replies, new Map());
      const { slot } = reader.key;
      bySlot.set(slot, bySlot.get(slot)?.then(retry) ?? retry());
    }
  }

  /**
   * Copies the current item, and returns a function that retries it unbatched and never rejects.
   */
  #prepareRetry(request: ForwardedRequest, item: ItemReader): () => Promise<void> {
    const { context, coordinator, counters } = this.#dependencies;
    const keyed = { keyspace: item.key.keyspace, key: Buffer.from(item.key.view()) };
    const change = request.isWrite ? decodeChange(item) : undefined;
    const endMs = this.#startMs + context.requestMs + transferMs(request.bytes);
    counters.unbatched.forwarding += 1;
    const run = async (): Promise<Outcome> => {
      if (change === undefined) {
        const ranges = request.replies.rangesOf?.(request.reply);
        return coordinator.get({ ...keyed, ranges }, endMs);
      }
      if (context.clock.monotonicMs() >= endMs) {
        return { kind: 'not-applied', ...noProgress(this.#rules.w ?? []) };
      }
      return coordinator.write({ ...keyed, change, issuer: request.replies.issuer }, endMs);
    };
    return async () => {
      this.#end(request, await run().catch((error): Failure => ({ kind: 'failed', error })));
    };
  }
}

/** Decodes the change of a put into its own memory. */
function decodeChange({ value }: ItemReader): Change {
  const put = readPutItem(value, new FastPathValue());
  return { kind: 'put', value: Buffer.from(put.view()), expiresAt: put.expiresAt };
}
