// A batch of the fast-path reads from one event-loop tick whose keys have the same primaries. This
// node has read its local copies, and asks R − 1 other primaries which of their versions differ.
// Usually none differs, and the prepared replies are confirmed. The coordinator reads a key again
// individually if its versions differ, and reads all keys again if too few members respond.

import type { MemberIndex } from '../../protocol/addressing.ts';
import { type BatchItems, ItemReader } from '../../protocol/batch-items.ts';
import type { Answer, ClusterView, Question } from '../../protocol/cluster-view.ts';
import type { FastPathCounters } from '../../protocol/fast-path-counters.ts';
import type { Durability, Keyspace } from '../../protocol/keyspace.ts';
import type { Request } from '../../protocol/messages.ts';
import type { ExpectedAnswers, GetOutcome, Receipt } from '../../protocol/request.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import type { Reign } from '../leader/reign.ts';
import { DISK_SLOW_MS, type PendingRead } from '../quorum/hedger.ts';
import type { PendingWrite } from '../quorum/replicated-write.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { MergedRequests } from './merged-requests.ts';
import { nameOf, type OpenPuts } from './open-puts.ts';
import type { BatchMeter } from './put-batch.ts';

export interface GetBatchParts {
  readonly context: ReplicationContext;
  readonly coordinator: Coordinator;
  readonly meter: BatchMeter<GetOutcome['kind']>;
  readonly counters: FastPathCounters;
  readonly openPuts: OpenPuts;
}

export interface GetTerms {
  readonly keyspace: Keyspace;
  /** The other primaries, in the order in which they are contacted. */
  readonly others: readonly MemberIndex[];
  /** Number of other primaries that must respond. */
  readonly needed: number;
  /**
   * The request kind: whether the primaries have the same versions, or whether this node is still
   * the leader.
   */
  readonly question: 'compare-many' | 'confirm-many';
}

/** A receipt that names this node and the members that have confirmed its local copies. */
export class ReadReceipt implements Receipt {
  readonly fallbacks = [];
  readonly durability: Durability;
  readonly epoch: number;
  readonly members: MemberIndex[];
  readonly #view: ClusterView;

  constructor(view: ClusterView, { durability }: Keyspace) {
    this.durability = durability;
    this.epoch = view.epoch;
    this.members = [view.self];
    this.#view = view;
  }

  get nodes() {
    return this.members.map((member) => this.#view.nodeId(member));
  }
}

export class GetBatch implements Question, PendingRead, PendingWrite {
  readonly items: BatchItems;
  readonly receipt: ReadReceipt;
  request: Request;
  budgetMs: number;
  slowAfterMs = 0;
  lateAtMs = 0;
  leavesAtOnce = false;
  deadlineMs: number;
  readonly #parts: GetBatchParts;
  readonly #terms: GetTerms;
  readonly #startMs: number;
  /**
   * For each item index, the client's pending replies and the number of the item's reply among
   * them.
   */
  readonly #answers: ExpectedAnswers[] = [];
  readonly #numbers: number[] = [];
  /**
   * For each item index, the leadership under which the item was read, if this node responds as the
   * slot leader.
   */
  readonly #reigns: Reign[] = [];
  #missing = 0;
  /**
   * Sequence number of the latest copy that was read. That copy must be durable before clients see
   * it.
   */
  #sequence = 0;
  #isOwnDurable = true;
  #asked = 0;
  #answered = 0;
  #hedge: MemberIndex | undefined;
  /** Indexes of the items that the coordinator reads again individually. */
  #strays: Set<number> | undefined;
  #isOver = false;

  readonly #onOver: () => void;

  /** `onOver` is called once, when the batch waits for nothing more. */
  constructor(parts: GetBatchParts, terms: GetTerms, items: BatchItems, onOver: () => void) {
    const { clock, requestMs, view } = parts.context;
    this.#parts = parts;
    this.#terms = terms;
    this.items = items;
    this.receipt = new ReadReceipt(view, terms.keyspace);
    this.#onOver = onOver;
    this.#startMs = clock.monotonicMs();
    this.budgetMs = requestMs;
    this.deadlineMs = this.#startMs + DISK_SLOW_MS;
    const { keyspace, question: kind } = terms;
    this.request = { kind, keyspace: keyspace.number, items: items.view() };
  }

  get isOver(): boolean {
    return this.#isOver;
  }

  /** Number of requests. */
  get count(): number {
    return this.#numbers.length;
  }

  /** Sequence of the latest copy that was read. */
  get lastSequence(): number {
    return this.#sequence;
  }

  /**
   * Registers the item that was just appended. `sequence` is the sequence number of the copy, or 0
   * if there is no copy.
   */
  add(sequence: number, answers: ExpectedAnswers, number: number, isMissing: boolean): void {
    if (sequence > this.#sequence) this.#sequence = sequence;
    if (isMissing && !answers.isForwarded) this.#missing += 1;
    this.#answers.push(answers);
    this.#numbers.push(number);
  }

  /**
   * Registers an item that this node has read as the slot leader. Enough other replicas already
   * store its copy durably.
   */
  addLed(reign: Reign, answers: ExpectedAnswers, number: number, isMissing: boolean): void {
    this.#reigns.push(reign);
    this.add(0, answers, number, isMissing);
  }

  /** Sends the batch to other primaries. Called once. */
  send(via: MergedRequests): void {
    const { keyspace, needed, question: kind } = this.#terms;
    const { replica } = this.#parts.context;
    this.request = { kind, keyspace: keyspace.number, items: this.items.view() };
    const kept = replica.whenKept(keyspace, { sequence: this.#sequence });
    if (kept !== undefined) this.#awaitOwn(kept);
    for (let i = 0; i < needed; i++) this.#askNext(via);
    this.#conclude();
  }

  onAnswer(member: MemberIndex, answer: Answer): void {
    const { context, coordinator } = this.#parts;
    const { hedger } = coordinator.reader;
    if (answer.kind === 'lost') hedger.times.lost(member);
    if (answer.kind !== 'compared-many') {
      if (!this.#isOver && !this.#askNext()) this.#strayAll();
      return;
    }
    const tookMs = context.clock.monotonicMs() - this.#startMs;
    if (member !== this.#hedge) hedger.times.answered(member, tookMs, this.#hedge !== undefined);
    if (this.#isOver) return;
    this.#answered += 1;
    this.receipt.members.push(member);
    if (answer.differing.length > 0) this.#stray(answer.differing);
    this.#conclude();
    if (this.#isOver && member === this.#hedge) hedger.counters.hedgeWins += 1;
  }

  onSlow(): void {
    if (!this.#isOver) this.#askNext();
  }

  hedge(): boolean {
    const next = this.#asked;
    if (!this.#askNext()) return false;
    this.#hedge = this.#terms.others[next];
    return true;
  }

  /**
   * Retries all reads individually because the local disk is slow. Other replicas may have durable
   * copies.
   */
  giveUp(): void {
    if (!this.#isOver) this.#strayAll();
  }

  #awaitOwn(kept: Promise<void>): void {
    const { coordinator } = this.#parts;
    this.#isOwnDurable = false;
    coordinator.ownDisk.add(this);
    const end = () => coordinator.ownDisk.delete(this);
    kept.then(
      () => {
        end();
        this.#isOwnDurable = true;
        this.#conclude();
      },
      () => {
        end();
        this.giveUp();
      },
    );
  }

  /**
   * Sends the batch to the next member that has not been contacted. Returns false if none is left.
   */
  #askNext(via?: MergedRequests): boolean {
    const { context, coordinator } = this.#parts;
    const { hedger } = coordinator.reader;
    const member = this.#terms.others[this.#asked];
    if (member === undefined) return false;
    const nowMs = context.clock.monotonicMs();
    this.#asked += 1;
    this.budgetMs = this.#startMs + context.requestMs - nowMs;
    this.slowAfterMs = hedger.slowAfterMs(member);
    hedger.times.asked(member, nowMs);
    if (this.#asked <= this.#terms.needed) {
      this.lateAtMs = nowMs + hedger.times.hedgeAfterMs(member);
      hedger.watch(member, this);
    }
    (via ?? context.peers).ask([member], this);
    return true;
  }

  #conclude(): void {
    if (this.#isOver || !this.#isOwnDurable || this.#answered < this.#terms.needed) return;
    this.#isOver = true;
    this.#onOver();
    this.#strayEnded();
    const strays = this.#strays;
    const count = this.#numbers.length;
    let forwarded = 0;
    for (let index = 0; index < count; index++) {
      if (strays?.has(index)) continue;
      const answers = this.#answers[index] as ExpectedAnswers;
      if (answers.isForwarded) forwarded += 1;
      answers.confirm(this.#numbers[index] as number);
    }
    const own = count - (strays?.size ?? 0) - forwarded;
    // Usually few items differ, so counting exactly how many of them were missing keys is not
    // worthwhile.
    const missing = Math.min(this.#missing, own);
    this.items.release();
    this.#parts.meter.end('missing', missing, 0, this.#startMs);
    this.#parts.meter.end('found', own - missing, 0, this.#startMs);
    this.#parts.meter.end('forwarded', forwarded, 0, this.#startMs);
  }

  /** Retries the reads that were made under a leadership that has since ended. */
  #strayEnded(): void {
    const { reigns } = this.#parts.coordinator;
    const ended: number[] = [];
    for (const [index, reign] of this.#reigns.entries()) {
      if (!reigns.holds(reign)) ended.push(index);
    }
    if (ended.length > 0) this.#stray(ended);
  }

  #strayAll(): void {
    this.#isOver = true;
    this.#onOver();
    this.#stray(this.#numbers.keys());
    this.items.release();
  }

  /** Has the coordinator read these items again individually, unless it is already doing so. */
  #stray(indexes: Iterable<number>): void {
    const strays = this.#strays ?? new Set<number>();
    const wanted = new Set(indexes);
    for (const index of strays) wanted.delete(index);
    this.#strays = strays;
    const reader = new ItemReader(this.#terms.keyspace.number, this.items.view());
    while (reader.next()) {
      if (!wanted.has(reader.index)) continue;
      strays.add(reader.index);
      const { key } = reader;
      this.#readAgain(reader.index, Buffer.from(key.view()), nameOf(key));
    }
  }

  async #readAgain(index: number, key: Buffer, name: string): Promise<void> {
    const { coordinator, counters, meter, openPuts } = this.#parts;
    const answers = this.#answers[index] as ExpectedAnswers;
    const number = this.#numbers[index] as number;
    counters.unbatched.replies += 1;
    try {
      await openPuts.whenFinal(this.#sequence, name);
      const outcome = await coordinator.get({ keyspace: this.#terms.keyspace.number, key });
      meter.end(answers.isForwarded ? 'forwarded' : outcome.kind, 1, 0, this.#startMs);
      answers.correct(number, outcome);
    } catch (error) {
      meter.end(answers.isForwarded ? 'forwarded' : 'error', 1, 0, this.#startMs);
      answers.correct(number, { kind: 'failed', error });
    }
  }
}
