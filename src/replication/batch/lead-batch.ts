// A batch of the fast-path requests from one event-loop tick for slots of a linearizable keyspace
// that another node leads. They are sent to the leader in one message, and the leader executes them
// in its own batches. A request that the leader does not accept has had no effect, and is sent
// again individually. A put is never sent again if it may have arrived.
//
//   item  key │ nothing for a get │ f64 expiry, value for a put

import type { KeyspaceNumber } from '../../base/ids.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { EMPTY_VECTOR } from '../../causality/version-vector.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { BatchItems, ItemReader } from '../../protocol/batch-items.ts';
import type { PeerCall, PeerResponse } from '../../protocol/cluster-view.ts';
import type { ItemsRequest, RemoteWriteOutcome, Reply, Request } from '../../protocol/messages.ts';
import type {
  FastPathRequests,
  FastPathValue,
  GetOutcome,
  PreparedReplies,
  WriteOutcome,
} from '../../protocol/request.ts';
import type { KeySpan } from '../../storage/engine.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import { GRACE_MS } from '../quorum/forwarder.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { BatchedRequests } from './batched-requests.ts';
import { nameOf } from './pending-puts.ts';
import { NO_CONTEXT, NO_DOT, NO_RECEIPT } from './plain-forwarder.ts';
import type { BatchMeter } from './put-batch.ts';

/** A read that has no response is sent again after this many milliseconds. */
const READ_RETRY_MS = 1_000;
const EXPIRY_BYTES = 8;
/** The leader omits values that would make its response longer than this limit. */
const RESPONSE_BYTES_MAX = 1024 * 1024;

const SETTLED = Promise.resolve();

export interface LeadDependencies {
  readonly context: ReplicationContext;
  readonly coordinator: Coordinator;
  readonly gets: BatchMeter<GetOutcome['kind']>;
  readonly puts: BatchMeter<WriteOutcome['kind']>;
  /**
   * Keys with a forwarded put that has no outcome yet. No other request may overtake such a put.
   */
  readonly openPuts: Set<string>;
}

export interface LeadOptions {
  readonly keyspace: KeyspaceNumber;
  readonly leader: MemberIndex;
  /** The send time on the leader's clock (see Sent). */
  readonly sentMs: number;
}

type Outcome = Parameters<PreparedReplies['correct']>[1];

interface Forwarded {
  readonly replies: PreparedReplies;
  readonly reply: number;
  /** The key of a put; undefined for a get. */
  readonly put: string | undefined;
  readonly bytes: number;
  isOpen: boolean;
}

export class LeadBatch implements PeerCall {
  readonly items = BatchItems.take();
  readonly slowAfterMs = READ_RETRY_MS;
  /**
   * The batch waits for its full timeout, because an indeterminate write that a client's later read
   * does not find must never take effect.
   */
  readonly waitsForDeadline = true;
  readonly budgetMs: number;
  request: Request;
  readonly #dependencies: LeadDependencies;
  readonly #options: LeadOptions;
  readonly #startMs: number;
  readonly #requests: Forwarded[] = [];

  constructor(dependencies: LeadDependencies, options: LeadOptions) {
    const { clock, requestMs } = dependencies.context;
    this.#dependencies = dependencies;
    this.#options = options;
    this.#startMs = clock.monotonicMs();
    this.budgetMs = requestMs + GRACE_MS;
    this.request = this.#buildRequest();
  }

  addGet(key: KeySpan, replies: PreparedReplies): void {
    const { items } = this;
    const at = items.begin(key, 0);
    items.end(at, at);
    this.#dependencies.gets.begin(0);
    const reply = replies.expectMissing(EMPTY_VECTOR, NO_RECEIPT, false);
    this.#requests.push({ replies, reply, put: undefined, bytes: 0, isOpen: true });
  }

  addPut(key: KeySpan, value: FastPathValue, replies: PreparedReplies): void {
    const { items } = this;
    const { bytes, expiresAt, from, length } = value;
    const at = items.begin(key, EXPIRY_BYTES + length);
    const start = items.buffer.writeDoubleBE(expiresAt, at);
    items.end(at, start + bytes.copy(items.buffer, start, from, from + length));
    this.#dependencies.puts.begin(length);
    const put = nameOf(key);
    this.#dependencies.openPuts.add(put);
    const reply = replies.expectWritten(NO_RECEIPT, NO_DOT, NO_CONTEXT);
    this.#requests.push({ replies, reply, put, bytes: length, isOpen: true });
  }

  /** Sends the batch to the leader. Called once, at the end of the event-loop tick. */
  send(): void {
    this.request = this.#buildRequest();
    this.#dependencies.context.peers.sendRequest([this.#options.leader], this);
  }

  onResponse(member: MemberIndex, reply: PeerResponse): void {
    const outcomes = reply.kind === 'led-many' ? reply.outcomes : [];
    const isUnknown = mayHaveExecuted(reply);
    if (reply.kind === 'refused') this.#dependencies.coordinator.leaderClocks.forget(member);
    const item = this.#read();
    while (item.next()) {
      const request = this.#requests[item.index] as Forwarded;
      const outcome = outcomes[item.index];
      if (!request.isOpen) continue;
      if (outcome !== undefined) this.#end(request, withSettledReceipt(outcome), false);
      else if (isUnknown && request.put !== undefined) {
        this.#end(request, { kind: 'indeterminate', got: 0, needed: 1 }, true);
      } else this.#sendAgain(request, item);
    }
    this.items.release();
  }

  onSlow(): void {
    const item = this.#read();
    while (item.next()) {
      const request = this.#requests[item.index] as Forwarded;
      if (request.isOpen && request.put === undefined) this.#sendAgain(request, item);
    }
  }

  #read(): ItemReader {
    return new ItemReader(this.#options.keyspace, this.items.view());
  }

  #buildRequest(): Request {
    const { keyspace, sentMs } = this.#options;
    return { kind: 'lead-many', keyspace, sentMs, items: this.items.view() };
  }

  /**
   * Sends a request again individually through the coordinator, which finds the current slot
   * leader.
   */
  async #sendAgain(request: Forwarded, item: ItemReader): Promise<void> {
    request.isOpen = false;
    const { keyspace } = this.#options;
    const key = Buffer.from(item.key.view());
    const { coordinator } = this.#dependencies;
    let outcome: Outcome;
    try {
      if (request.put === undefined) outcome = await coordinator.get({ keyspace, key });
      else {
        const { expiresAt, value } = decodePut(item);
        const change = { kind: 'put', value: Buffer.from(value), expiresAt } as const;
        outcome = await coordinator.write({ keyspace, key, change });
      }
    } catch (error) {
      outcome = { kind: 'failed', error };
    }
    this.#end(request, outcome, true);
  }

  /**
   * Completes a request. `isCounted` means that this node counts it in its metrics, because the
   * leader has not.
   */
  #end(request: Forwarded, outcome: Outcome, isCounted: boolean): void {
    const { context, gets, openPuts, puts } = this.#dependencies;
    const { reply, replies, bytes, put } = request;
    request.isOpen = false;
    if (put !== undefined) openPuts.delete(put);
    const kind = outcome.kind === 'failed' ? 'error' : outcome.kind;
    if (!isCounted) {
      const nowMs = context.clock.monotonicMs();
      context.admission.leaveBatch(1, bytes, nowMs - this.#startMs, nowMs);
    } else if (put === undefined) gets.end(kind as GetOutcome['kind'], 1, bytes, this.#startMs);
    else puts.end(kind as WriteOutcome['kind'], 1, bytes, this.#startMs);
    replies.correct(reply, outcome);
  }
}

/** Whether puts without an outcome may have been executed. */
function mayHaveExecuted(reply: PeerResponse): boolean {
  // Other rejections, such as for a response that was too long to send, can occur after the puts
  // were executed.
  if (reply.kind === 'refused') return reply.code !== 'NOT_ENOUGH_REPLICAS';
  return reply.kind === 'lost' && reply.wasSent;
}

/**
 * Marks the receipt as settled, because no further acknowledgements arrive for a write that another
 * node executed.
 */
function withSettledReceipt(outcome: GetOutcome | RemoteWriteOutcome): GetOutcome | WriteOutcome {
  if (outcome.kind !== 'ok') return outcome;
  return { ...outcome, receipt: { ...outcome.receipt, settled: SETTLED } };
}

/** Executes a batch that another node has forwarded to this leader. */
export async function leadMany(
  led: FastPathRequests,
  { items, keyspace }: ItemsRequest,
): Promise<Reply> {
  const batched = new BatchedRequests(led, keyspace, RESPONSE_BYTES_MAX);
  const reader = new ItemReader(keyspace, items);
  const outcomes: MaybePromise<GetOutcome | WriteOutcome | undefined>[] = [];
  while (reader.next()) outcomes.push(executeAsLeader(batched, reader));
  return { kind: 'led-many', outcomes: await Promise.all(outcomes) };
}

/** Executes one forwarded request. Returns undefined if it was not executed. */
function executeAsLeader(
  batched: BatchedRequests,
  reader: ItemReader,
): MaybePromise<GetOutcome | WriteOutcome | undefined> {
  const key = reader.key.view();
  try {
    if (reader.value.length > 0) {
      const { expiresAt, value } = decodePut(reader);
      return batched.put(key, value, expiresAt);
    }
    const read = batched.get(key);
    return read instanceof Promise ? read.catch(() => undefined) : read;
  } catch {
    // The forwarding node sends the request again individually and then receives the error.
    return undefined;
  }
}

/** Decodes a put item into a view of its value and its expiry time. */
function decodePut({ value }: ItemReader): { readonly expiresAt: number; readonly value: Buffer } {
  const bytes = value.view();
  return { expiresAt: bytes.readDoubleBE(0), value: bytes.subarray(EXPIRY_BYTES) };
}
