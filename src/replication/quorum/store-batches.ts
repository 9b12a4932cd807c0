// Carries the objects of all writes of one turn of the event loop to the other primaries: one
// question for those with the same primaries, and one answer, of which each write gets its part.

import { EMPTY_VECTOR } from '../../causality/version-vector.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { BatchItems } from '../../protocol/batch-items.ts';
import type { Answer, Peers, Question } from '../../protocol/cluster-view.ts';
import type { Request, StoreRequest } from '../../protocol/messages.ts';
import { KeySpan } from '../../storage/engine.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { FillingBatches } from './filling-batches.ts';

/** A question whose object may travel with others. */
interface StoreQuestion extends Question {
  readonly request: StoreRequest;
}

/** Larger objects are better off alone: they fill a frame. */
const OBJECT_BYTES_MAX = 16 * 1024;

export class StoreBatches {
  readonly #context: ReplicationContext;
  readonly #key = new KeySpan();
  readonly #batches: FillingBatches<StoreBatch>;

  constructor(context: ReplicationContext) {
    this.#context = context;
    this.#batches = new FillingBatches(context.clock);
  }

  /** As Peers.ask(), at the end of the turn. */
  ask(members: readonly MemberIndex[], question: StoreQuestion): void {
    const { peers, requestMs } = this.#context;
    const { keyspace, key, object, slot } = question.request;
    const isUsual =
      Math.max(key.length, object.length) <= OBJECT_BYTES_MAX &&
      // A write that is almost too late must not make others hurry.
      question.budgetMs > requestMs / 2 &&
      members.every((member) => peers.supports(member, 'batches'));
    if (!isUsual) {
      peers.ask(members, question);
      return;
    }
    const span = this.#key;
    span.keyspace = keyspace;
    span.slot = slot;
    span.pointAt(key);
    const make = () => new StoreBatch(peers, members, keyspace);
    this.#batches.next(`${keyspace}:${members}`, make).add(span, question);
  }

  /** To be called before the topology changes: these members count for the present one. */
  sendAll(): void {
    this.#batches.sendAll();
  }
}

class StoreBatch implements Question {
  readonly items = BatchItems.take();
  budgetMs = Number.POSITIVE_INFINITY;
  readonly #peers: Peers;
  readonly #members: readonly MemberIndex[];
  readonly #keyspace: StoreRequest['keyspace'];
  /** By index of the item. */
  readonly #questions: StoreQuestion[] = [];
  #answered = 0;

  constructor(peers: Peers, members: readonly MemberIndex[], keyspace: StoreRequest['keyspace']) {
    this.#peers = peers;
    this.#members = members;
    this.#keyspace = keyspace;
  }

  get request(): Request {
    return { kind: 'store-many', keyspace: this.#keyspace, items: this.items.view() };
  }

  add(key: KeySpan, question: StoreQuestion): void {
    const { object } = question.request;
    const at = this.items.begin(key, object.length);
    object.copy(this.items.buffer, at);
    this.items.end(at, at + object.length);
    this.budgetMs = Math.min(this.budgetMs, question.budgetMs);
    this.#questions.push(question);
  }

  send(): void {
    this.#peers.ask(this.#members, this);
  }

  onAnswer(member: MemberIndex, answer: Answer): void {
    this.#answered += 1;
    if (this.#answered === this.#members.length) this.items.release();
    if (answer.kind !== 'stored-many') {
      for (const question of this.#questions) question.onAnswer(member, answer);
      return;
    }
    // Of all but these, the member knows nothing more than it was sent.
    const contexts = new Map(answer.others.map(({ index, context }) => [index, context]));
    for (const [index, question] of this.#questions.entries()) {
      const context = contexts.get(index) ?? EMPTY_VECTOR;
      question.onAnswer(member, { kind: 'stored', context });
    }
  }
}
