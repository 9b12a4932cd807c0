// Batches the objects of all writes in one event-loop tick for the other primaries. Writes with the
// same primaries share one request and one response, which is split among the writes.
//
// These objects come from individual writes and from repair, and each has its own deadline. The
// fast path does not batch here, because that would cost a buffer and a call object for each put.
// It encodes its puts directly into their request (fast-path/put-batch.ts).

import { KeySpan } from '../../../parts/storage/engine.ts';
import { EMPTY_VECTOR } from '../../causality/version-vector.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { BATCH_BYTES_MAX, BatchItems } from '../../protocol/messages/batch-items.ts';
import type {
  CopiesRequest,
  OtherCopy,
  Reply,
  StoreRequest,
} from '../../protocol/messages/messages.ts';
import type {
  OutgoingRequest,
  PeerResponse,
  Priority,
  RelayableCall,
} from '../../protocol/peers.ts';
import type { ReplicationContext } from '../replica/context.ts';

/** A store request whose object may be batched with other objects. */
interface BatchableStore extends OutgoingRequest {
  readonly request: StoreRequest;
}

interface StoreSender {
  /** Whether it takes members of other data centers too, and relays the batches to them. */
  readonly crossesLinks?: boolean;
  sendRequest(members: readonly MemberIndex[], call: RelayableCall): void;
}

/**
 * Maximum size of a batched object. Larger objects are sent alone, because they fill a frame
 * anyway.
 */
const OBJECT_BYTES_MAX = 16 * 1024;

export class StoreBatches {
  readonly #context: ReplicationContext;
  readonly #sender: StoreSender;
  readonly #key = new KeySpan();
  /** The batches of this tick, by their keyspace and receivers. */
  readonly #batches = new Map<string, StoreBatch>();

  constructor(context: ReplicationContext, sender: StoreSender = context.peers) {
    this.#context = context;
    this.#sender = sender;
  }

  get crossesLinks(): boolean {
    return this.#sender.crossesLinks === true;
  }

  /** Like Peers.sendRequest(), but sends the request in a batch at the end of the tick. */
  sendRequest(members: readonly MemberIndex[], call: BatchableStore): void {
    const { clock, requestMs } = this.#context;
    const { keyspace, key, object } = call.request;
    const canBatch =
      Math.max(key.length, object.length) <= OBJECT_BYTES_MAX &&
      // A write that is close to its deadline must not shorten the timeout of the whole batch.
      call.budgetMs > requestMs / 2;
    if (!canBatch) {
      this.#sender.sendRequest(members, call);
      return;
    }
    const name = `${keyspace}:${members}:${this.crossesLinks ? call.priority : ''}`;
    let batch = this.#batches.get(name);
    if (batch === undefined || batch.items.length >= BATCH_BYTES_MAX) {
      batch?.send();
      if (this.#batches.size === 0) clock.atTickEnd(() => this.sendAll());
      batch = new StoreBatch(this.#sender, members, keyspace);
      this.#batches.set(name, batch);
    }
    batch.add(this.#key.of(call.request), call);
  }

  /**
   * Sends all pending batches. Must be called before the topology changes, because their member
   * indexes refer to the current topology.
   */
  sendAll(): void {
    const batches = [...this.#batches.values()];
    this.#batches.clear();
    for (const batch of batches) batch.send();
  }
}

class StoreBatch implements RelayableCall {
  readonly items = BatchItems.take();
  budgetMs = Number.POSITIVE_INFINITY;
  readonly #sender: StoreSender;
  readonly #members: readonly MemberIndex[];
  readonly #keyspace: StoreRequest['keyspace'];
  /** The batched requests, by item index. */
  readonly #pendingRequests: BatchableStore[] = [];
  #responseCount = 0;
  onOverdue?: () => void;

  constructor(
    sender: StoreSender,
    members: readonly MemberIndex[],
    keyspace: StoreRequest['keyspace'],
  ) {
    this.#sender = sender;
    this.#members = members;
    this.#keyspace = keyspace;
    if (!sender.crossesLinks) return;
    this.onOverdue = () => {
      for (const call of this.#pendingRequests) call.onOverdue?.();
    };
  }

  get request(): CopiesRequest {
    return { kind: 'store-many', keyspace: this.#keyspace, items: this.items.view() };
  }

  get priority(): Priority | undefined {
    return this.#sender.crossesLinks ? this.#pendingRequests[0]?.priority : undefined;
  }

  add(key: KeySpan, call: BatchableStore): void {
    const { object } = call.request;
    const at = this.items.begin(key, object.length);
    object.copy(this.items.buffer, at);
    this.items.end(at, at + object.length);
    this.budgetMs = Math.min(this.budgetMs, call.budgetMs);
    this.#pendingRequests.push(call);
  }

  send(): void {
    this.#sender.sendRequest(this.#members, this);
  }

  onResponse(member: MemberIndex, response: PeerResponse): void {
    this.#responseCount += 1;
    if (this.#responseCount === this.#members.length) this.items.release();
    if (response.kind !== 'stored-many') {
      for (const call of this.#pendingRequests) call.onResponse(member, response);
      return;
    }
    const replyTo = splitStoreReplies(response.others);
    for (const [index, call] of this.#pendingRequests.entries())
      call.onResponse(member, replyTo(index));
  }
}

/** Returns a function that gives the reply to one item of a batch of copies. */
export function splitStoreReplies(others: readonly OtherCopy[]): (index: number) => Reply {
  const reports = new Map(others.map((other) => [other.index, other]));
  return (index) => {
    // For an item that is not listed, the member has no writes beyond those it was sent.
    const report = reports.get(index);
    return { kind: 'stored', context: report?.context ?? EMPTY_VECTOR, verdict: report?.verdict };
  };
}
