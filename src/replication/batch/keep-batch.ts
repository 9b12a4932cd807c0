// The plain puts of one turn of the event loop in slots of a linearizable keyspace that this node
// leads. They are already in the log and the memtable of this node, and travel to the other
// primaries in one question. Each of them is done when more than half have it durably.
//
// Unlike a put of another keyspace (put-batch.ts) none is ever repeated: if too few others keep it,
// its outcome is unknown, and the reign under which it was written ends.

import type { NodeId } from '../../base/ids.ts';
import type { PlainPut } from '../../causality/plain-object.ts';
import type { Timer } from '../../host/host.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { BatchItems } from '../../protocol/batch-items.ts';
import type { Answer, Question } from '../../protocol/cluster-view.ts';
import { majority } from '../../protocol/consistency-level.ts';
import type { Durability, Keyspace } from '../../protocol/keyspace.ts';
import type { Request } from '../../protocol/messages.ts';
import type { ExpectedAnswers, WriteOutcome, WriteReceipt } from '../../protocol/request.ts';
import type { KeySpan } from '../../storage/engine.ts';
import type { OpenWrite, Reign } from '../leader/reign.ts';
import { bitCount } from '../quorum/write-quorum.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { type BatchMeter, keysIn, type PutListener, type WrittenCopy } from './put-batch.ts';

export interface KeepBatchParts {
  readonly context: ReplicationContext;
  readonly meter: BatchMeter<WriteOutcome['kind']>;
}

export interface KeepTerms {
  readonly keyspace: Keyspace;
  readonly primaries: readonly MemberIndex[];
}

/** Where a put comes from. */
export interface PutOrigin {
  readonly key: KeySpan;
  /** Under which it is written. */
  readonly reign: Reign;
  readonly answers: ExpectedAnswers;
}

/** One put, which is its own receipt. Bits stand for the primaries, in their order. */
class LedPut implements WriteReceipt, OpenWrite {
  readonly fallbacks: readonly NodeId[] = [];
  readonly token: number;
  readonly valueLength: number;
  /** The answer to the client, and its number there. */
  readonly answers: ExpectedAnswers;
  answer = 0;
  /** Who has the put durably, and who will not have it in time. */
  kept = 0;
  failed = 0;
  isOpen = true;
  readonly reign: Reign;
  /** The key as a latin1 string. */
  readonly name: string;
  readonly #batch: KeepBatch;

  constructor(batch: KeepBatch, { answers, key, reign }: PutOrigin, written: PlainPut) {
    this.#batch = batch;
    this.answers = answers;
    this.reign = reign;
    this.name = key.view().toString('latin1');
    this.token = written.time;
    this.valueLength = written.valueLength;
  }

  get done(): Promise<boolean> {
    return this.#batch.done;
  }

  get nodes(): readonly NodeId[] {
    return this.#batch.nodesOf(this.kept);
  }

  get durability(): Durability {
    return this.#batch.keyspace.durability;
  }

  get epoch(): number {
    return this.#batch.epoch;
  }

  get settled(): Promise<void> {
    return this.#batch.settled;
  }
}

export class KeepBatch implements Question {
  /** No read of such a keyspace has seen a put that waits to be sent. */
  readonly firstSequence = Number.POSITIVE_INFINITY;
  readonly items: BatchItems;
  readonly keyspace: Keyspace;
  readonly epoch: number;
  readonly budgetMs: number;
  request: Request;
  readonly #parts: KeepBatchParts;
  readonly #primaries: readonly MemberIndex[];
  readonly #listener: PutListener;
  readonly #startMs: number;
  /** By index of the item. */
  readonly #puts: LedPut[] = [];
  readonly #done = Promise.withResolvers<boolean>();
  readonly #settled = Promise.withResolvers<void>();
  #sequence = 0;
  #open = 0;
  #areDone = true;
  /** The primaries that have not answered. */
  #waiting: number;
  #timer: Timer | undefined;

  constructor(parts: KeepBatchParts, terms: KeepTerms, items: BatchItems, listener: PutListener) {
    const { clock, requestMs, view } = parts.context;
    this.#parts = parts;
    this.#primaries = terms.primaries;
    this.#waiting = terms.primaries.length;
    this.#listener = listener;
    this.#startMs = clock.monotonicMs();
    this.keyspace = terms.keyspace;
    this.epoch = view.epoch;
    this.budgetMs = requestMs;
    this.items = items;
    this.request = { kind: 'keep-many', keyspace: terms.keyspace.number, items: items.view() };
  }

  /** Number of requests. */
  get count(): number {
    return this.#puts.length;
  }

  /** Resolves when each put has its outcome, with whether enough primaries have all of them. */
  get done(): Promise<boolean> {
    return this.#done.promise;
  }

  /** Resolves when every primary has answered. */
  get settled(): Promise<void> {
    return this.#settled.promise;
  }

  nodesOf(bits: number): readonly NodeId[] {
    const { view } = this.#parts.context;
    const members = this.#primaries.filter((_, place) => (bits & (1 << place)) !== 0);
    return members.map((member) => view.nodeId(member));
  }

  /** Adds the last item, which the engine has taken with this sequence, written in this reign. */
  add(sequence: number, { written, context }: WrittenCopy, origin: PutOrigin): void {
    const put = new LedPut(this, origin, written);
    this.#sequence = sequence;
    this.#open += 1;
    this.#puts.push(put);
    put.reign.openWrites.set(put.name, put);
    put.answer = put.answers.expectWritten(put, written, context);
  }

  /** Asks the other primaries. Called once, at the end of the turn. */
  send(): void {
    const { clock, engine, peers, view } = this.#parts.context;
    const others = this.#primaries.filter((member) => member !== view.self);
    this.request = { kind: 'keep-many', keyspace: this.keyspace.number, items: this.items.view() };
    // The disk of this node may hang.
    this.#timer = clock.after(this.budgetMs, () => this.#giveUp());
    if (others.length > 0) peers.ask(others, this);
    const countOwn = (isDurable: boolean) => {
      this.#listener.onLogged();
      this.#count(view.self, isDurable);
    };
    engine.whenDurable(this.#sequence).then(
      () => countOwn(true),
      () => countOwn(false),
    );
  }

  onAnswer(member: MemberIndex, answer: Answer): void {
    const { replica, view } = this.#parts.context;
    if (answer.kind !== 'kept-many') {
      replica.addHints(view.nodeNumber(member), keysIn(this.keyspace, this.items));
      this.#count(member, false);
      return;
    }
    const refused = new Set(answer.refused);
    if (refused.size > 0) {
      const missing = keysIn(this.keyspace, this.items, (index) => refused.has(index));
      replica.addHints(view.nodeNumber(member), missing);
    }
    // A copy that knows later dots of this node than the node itself may have ignored the write.
    for (const other of answer.others) {
      if (replica.learnContext(other.context)) refused.add(other.index);
    }
    this.#count(member, true, refused);
  }

  #count(member: MemberIndex, isKept: boolean, refused?: ReadonlySet<number>): void {
    const bit = 1 << this.#primaries.indexOf(member);
    for (const [index, put] of this.#puts.entries()) {
      if (isKept && !refused?.has(index)) put.kept |= bit;
      else put.failed |= bit;
    }
    this.#waiting -= 1;
    this.#conclude();
    if (this.#waiting > 0) return;
    this.#timer?.cancel();
    this.#settled.resolve();
    this.items.release();
  }

  /** Ends the puts that enough primaries have, and those that too many will not have. */
  #conclude(): void {
    if (this.#open === 0) return;
    const needed = majority(this.#primaries.length);
    const spare = this.#primaries.length - needed;
    const kept = this.#end((put) => bitCount(put.kept) >= needed, true);
    const lost = this.#end((put) => bitCount(put.failed) > spare, false);
    if (this.#open === 0) {
      this.#done.resolve(this.#areDone);
      this.#listener.onOver();
    }
    for (const { answer, answers } of kept) answers.confirm(answer);
    for (const { answer, answers, kept: bits } of lost) {
      answers.correct(answer, { kind: 'indeterminate', got: bitCount(bits), needed });
    }
  }

  /** Ends the open puts that `isOver` selects, and returns them. */
  #end(isOver: (put: LedPut) => boolean, isDone: boolean): readonly LedPut[] {
    const ended = this.#puts.filter((put) => put.isOpen && isOver(put));
    let bytes = 0;
    for (const put of ended) {
      put.isOpen = false;
      put.reign.end(put.name, put, isDone);
      bytes += put.valueLength;
    }
    this.#open -= ended.length;
    if (ended.length > 0) this.#areDone &&= isDone;
    const kind = isDone ? 'ok' : 'indeterminate';
    this.#parts.meter.end(kind, ended.length, bytes, this.#startMs);
    return ended;
  }

  #giveUp(): void {
    for (const put of this.#puts) put.failed = -1;
    this.#conclude();
  }
}
