// Merges the batches that are sent together into one request per peer. With more nodes than
// replicas, a peer belongs to many replica sets, and the batch of each set has only a few items. A
// merged request costs the peer only one response and one wait for its log. Each batch gets its
// part of the response.

import { assert } from '../../base/assert.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { BATCH_BYTES_MAX, type BatchItems } from '../../protocol/batch-items.ts';
import type { Answer, Asking, Question } from '../../protocol/cluster-view.ts';
import type { Request } from '../../protocol/messages.ts';

/** An outgoing request that carries a batch of items. */
export interface BatchQuestion extends Question {
  readonly items: BatchItems;
}

type MergedRequest = Extract<Request, { kind: 'store-many' | 'compare-many' }>;

export class MergedRequests {
  readonly #peers: Asking;
  /** Maps each member to its merged request. Undefined outside merge(). */
  #merging: Map<MemberIndex, MergedQuestion> | undefined;

  constructor(peers: Asking) {
    this.#peers = peers;
  }

  /**
   * Merges the requests that `send` makes with ask(). They must all have the same kind and
   * keyspace.
   */
  merge(send: () => void): void {
    const merging = new Map<MemberIndex, MergedQuestion>();
    this.#merging = merging;
    try {
      send();
    } finally {
      this.#merging = undefined;
    }
    for (const [member, merged] of merging) this.#peers.ask([member], merged.seal());
  }

  /** Like Peers.ask(). The items must not change until all responses have arrived. */
  ask(members: readonly MemberIndex[], question: BatchQuestion): void {
    const { request } = question;
    const merging = this.#merging;
    if (
      merging === undefined ||
      (request.kind !== 'store-many' && request.kind !== 'compare-many')
    ) {
      this.#peers.ask(members, question);
      return;
    }
    for (const member of members) {
      const merged = merging.get(member) ?? new MergedQuestion(request);
      merged.add(question, request);
      if (merged.length < BATCH_BYTES_MAX) merging.set(member, merged);
      else {
        merging.delete(member);
        this.#peers.ask([member], merged.seal());
      }
    }
  }
}

class MergedQuestion implements Question {
  request: MergedRequest;
  budgetMs = Number.POSITIVE_INFINITY;
  slowAfterMs = Number.POSITIVE_INFINITY;
  /** Total size of all items in bytes. */
  length = 0;
  readonly #questions: Question[] = [];
  readonly #parts: Buffer[] = [];
  /** For each merged batch, the index that follows its last item. */
  readonly #ends: number[] = [];

  constructor(first: MergedRequest) {
    this.request = first;
  }

  add(question: BatchQuestion, { items, keyspace, kind }: MergedRequest): void {
    assert(kind === this.request.kind && keyspace === this.request.keyspace, 'requests are alike');
    this.#questions.push(question);
    this.#parts.push(items);
    this.#ends.push((this.#ends.at(-1) ?? 0) + question.items.count);
    this.length += items.length;
    this.budgetMs = Math.min(this.budgetMs, question.budgetMs);
    this.slowAfterMs = Math.min(this.slowAfterMs, question.slowAfterMs ?? this.slowAfterMs);
  }

  /** Builds the request. Nothing is added afterwards. */
  seal(): this {
    if (this.#parts.length > 1) {
      this.request = { ...this.request, items: Buffer.concat(this.#parts, this.length) };
    }
    return this;
  }

  onAnswer(member: MemberIndex, answer: Answer): void {
    let from = 0;
    for (const [at, question] of this.#questions.entries()) {
      const end = this.#ends[at] as number;
      question.onAnswer(member, sliceAnswer(answer, from, end));
      from = end;
    }
  }

  onSlow(): void {
    for (const question of this.#questions) question.onSlow?.();
  }
}

/**
 * Returns the part of the response for the items from `from` up to but excluding `end`, renumbered
 * from 0.
 */
function sliceAnswer(answer: Answer, from: number, end: number): Answer {
  if (answer.kind === 'stored-many' && answer.others.length > 0) {
    const own = answer.others.filter(({ index }) => index >= from && index < end);
    return { ...answer, others: own.map((other) => ({ ...other, index: other.index - from })) };
  }
  if (answer.kind === 'compared-many' && answer.differing.length > 0) {
    const own = answer.differing.filter((index) => index >= from && index < end);
    return { ...answer, differing: own.map((index) => index - from) };
  }
  return answer;
}
