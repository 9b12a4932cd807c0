// Merges the batches that are sent together into one request per peer. With more nodes than
// replicas, a peer belongs to many replica sets, and the batch of each set has only a few items. A
// merged request costs the peer only one response and one wait for its log. Each batch gets its
// part of the response.

import { assert } from '../../../base/assert.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { BATCH_BYTES_MAX, type BatchItems } from '../../protocol/messages/batch-items.ts';
import type { Request } from '../../protocol/messages/messages.ts';
import type { OutgoingRequest, PeerResponse, RequestSender } from '../../protocol/peers.ts';

/** An outgoing request that carries a batch of items. */
export interface BatchCall extends OutgoingRequest {
  readonly items: BatchItems;
}

type MergedRequest = Extract<Request, { kind: 'store-many' | 'compare-many' }>;

export class MergedRequests {
  readonly #peers: RequestSender;
  /** Maps each member to its merged request. Undefined outside merge(). */
  #merging: Map<MemberIndex, MergedCall> | undefined;

  constructor(peers: RequestSender) {
    this.#peers = peers;
  }

  /**
   * Merges the requests that `send` makes with sendRequest(). They must all have the same kind and
   * keyspace.
   */
  merge(send: () => void): void {
    const merging = new Map<MemberIndex, MergedCall>();
    this.#merging = merging;
    try {
      send();
    } finally {
      this.#merging = undefined;
    }
    for (const [member, merged] of merging) this.#peers.sendRequest([member], merged.seal());
  }

  /** Like Peers.sendRequest(). The items must not change until all responses have arrived. */
  sendRequest(members: readonly MemberIndex[], call: BatchCall): void {
    const { request } = call;
    const merging = this.#merging;
    if (
      merging === undefined ||
      (request.kind !== 'store-many' && request.kind !== 'compare-many')
    ) {
      this.#peers.sendRequest(members, call);
      return;
    }
    for (const member of members) {
      const merged = merging.get(member) ?? new MergedCall(request);
      merged.add(call, request);
      if (merged.length < BATCH_BYTES_MAX) merging.set(member, merged);
      else {
        merging.delete(member);
        this.#peers.sendRequest([member], merged.seal());
      }
    }
  }
}

class MergedCall implements OutgoingRequest {
  request: MergedRequest;
  /** The longest timeout of the batches, since all of them wait for the transfer of the largest. */
  budgetMs = 0;
  slowAfterMs = Number.POSITIVE_INFINITY;
  /** Total size of all items in bytes. */
  length = 0;
  readonly #pendingRequests: OutgoingRequest[] = [];
  readonly #parts: Buffer[] = [];
  /** For each merged batch, the index that follows its last item. */
  readonly #ends: number[] = [];

  constructor(first: MergedRequest) {
    this.request = first;
  }

  add(call: BatchCall, { items, keyspace, kind }: MergedRequest): void {
    assert(
      kind === this.request.kind && keyspace === this.request.keyspace,
      'merged requests must have the same kind and keyspace',
    );
    this.#pendingRequests.push(call);
    this.#parts.push(items);
    this.#ends.push((this.#ends.at(-1) ?? 0) + call.items.count);
    this.length += items.length;
    this.budgetMs = Math.max(this.budgetMs, call.budgetMs);
    this.slowAfterMs = Math.min(this.slowAfterMs, call.slowAfterMs ?? this.slowAfterMs);
  }

  /** Builds the merged request. No batch may be added afterwards. */
  seal(): this {
    if (this.#parts.length > 1) {
      this.request = { ...this.request, items: Buffer.concat(this.#parts, this.length) };
    }
    return this;
  }

  onResponse(member: MemberIndex, response: PeerResponse): void {
    let from = 0;
    for (const [at, call] of this.#pendingRequests.entries()) {
      const end = this.#ends[at] as number;
      call.onResponse(member, sliceResponse(response, from, end));
      from = end;
    }
  }

  onSlow(): void {
    for (const call of this.#pendingRequests) call.onSlow?.();
  }
}

/**
 * Returns the part of the response for the items from `from` up to but excluding `end`, renumbered
 * from 0.
 */
function sliceResponse(response: PeerResponse, from: number, end: number): PeerResponse {
  if (response.kind === 'stored-many' && response.others.length > 0) {
    const own = response.others.filter(({ index }) => index >= from && index < end);
    return { ...response, others: own.map((other) => ({ ...other, index: other.index - from })) };
  }
  if (response.kind === 'compared-many' && response.differing.length > 0) {
    const own = response.differing.filter((index) => index >= from && index < end);
    return { ...response, differing: own.map((index) => index - from) };
  }
  return response;
}
