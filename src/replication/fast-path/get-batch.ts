// A batch of the fast-path reads from one event-loop tick whose keys have the same primaries. This
// node has read its local copies, and asks R − 1 other primaries which of their versions differ.
// Usually none differs, and the prepared replies are confirmed. The coordinator reads a key again
// individually if its versions differ, and reads all keys again if too few members respond.
//
// Reads that have found the same version of a key share one item, and one such further read.

import { uniteRanges } from '../../datatypes/strings/excerpt.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { ClusterView, PeerCall, PeerResponse } from '../../protocol/cluster-view.ts';
import type { FastPathCounters } from '../../protocol/fast-path-counters.ts';
import type { Durability, Keyspace } from '../../protocol/keyspace.ts';
import { type BatchItems, ItemReader } from '../../protocol/messages/batch-items.ts';
import type { Request } from '../../protocol/messages/messages.ts';
import type { Failure, GetOutcome, PreparedReplies, Receipt } from '../../protocol/request.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import type { RepeatedItems } from '../hot-keys/repeated-items.ts';
import type { PendingWrite } from '../quorum/deadline-sweep.ts';
import { DISK_SLOW_MS, type PendingRead } from '../quorum/hedger.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { MergedRequests } from './merged-requests.ts';
import type { PendingPuts } from './pending-puts.ts';
import type { BatchMeter } from './put-batch.ts';

export interface GetBatchDependencies {
  readonly context: ReplicationContext;
  readonly coordinator: Coordinator;
  readonly meter: BatchMeter<GetOutcome['kind']>;
  readonly counters: FastPathCounters;
  readonly openPuts: PendingPuts;
  readonly repeatedItems: RepeatedItems;
}

export interface GetBatchOptions {
  readonly keyspace: Keyspace;
  /** The other primaries, in the order in which they are contacted. */
  readonly others: readonly MemberIndex[];
  /** Number of other primaries that must respond. */
  readonly needed: number;
}

/** Asks only whether the replicas agree on a version (majority-reads.ts). It takes no permit. */
export interface VersionListener {
  /** The local write that must be durable before the version counts. */
  readonly sequence: number;
  /** Called once. It must not start a request. */
  onCompared(number: number, isConfirmed: boolean): void;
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

export class GetBatch implements PeerCall, PendingRead, PendingWrite {
  readonly items: BatchItems;
  readonly receipt: ReadReceipt;
  request: Request;
  budgetMs: number;
  slowAfterMs = 0;
  lateAtMs = 0;
  leavesAtOnce = false;
  deadlineMs: number;
  readonly #dependencies: GetBatchDependencies;
  readonly #options: GetBatchOptions;
  readonly #startMs: number;
  readonly #batchNumber: number;
  /** For each read, the client's pending replies and the number of its reply among them. */
  readonly #responses: (PreparedReplies | VersionListener)[] = [];
  readonly #numbers: number[] = [];
  /** The index of each read's item. Undefined while every read has an item of its own. */
  #itemIndexes: number[] | undefined;
  /** The outcomes that replace prepared replies even if the replicas agree, by read index. */
  #corrections: GetOutcome[] | undefined;
  #missing = 0;
  /**
   * Sequence number of the latest copy that was read. That copy must be durable before clients see
   * it.
   */
  #sequence = 0;
  #isLocalDurable = true;
  #sentCount = 0;
  #responseCount = 0;
  #hedge: MemberIndex | undefined;
  /** Indexes of the reads that the coordinator reads again individually. */
  #unbatched: Set<number> | undefined;
  #isFinished = false;

  readonly #onFinished: () => void;

  /** `onFinished` is called once, when the batch has nothing left to wait for. */
  constructor(
    dependencies: GetBatchDependencies,
    options: GetBatchOptions,
    items: BatchItems,
    onFinished: () => void,
  ) {
    const { clock, requestMs, view } = dependencies.context;
    this.#dependencies = dependencies;
    this.#options = options;
    this.items = items;
    this.#batchNumber = dependencies.repeatedItems.beginBatch();
    this.receipt = new ReadReceipt(view, options.keyspace);
    this.#onFinished = onFinished;
    this.#startMs = clock.monotonicMs();
    this.budgetMs = requestMs;
    this.deadlineMs = this.#startMs + DISK_SLOW_MS;
    const { keyspace } = options;
    this.request = { kind: 'compare-many', keyspace: keyspace.number, items: items.view() };
  }

  get isFinished(): boolean {
    return this.#isFinished;
  }

  /** Number of reads in the batch. */
  get count(): number {
    return this.#numbers.length;
  }

  /** Sequence number of the latest copy that was read. */
  get lastSequence(): number {
    return this.#sequence;
  }

  /**
   * Registers the item that was just appended. `sequence` is the sequence number of the copy, or 0
   * if there is no copy.
   */
  add(sequence: number, replies: PreparedReplies, number: number, isMissing: boolean): void {
    if (isMissing && !replies.isForwarded) this.#missing += 1;
    this.#register(sequence, replies, number);
  }

  /** Like add(), for an item that is not read again if the replicas differ. */
  addComparison(listener: VersionListener, number: number): void {
    this.#register(listener.sequence, listener, number);
  }

  #register(sequence: number, replies: PreparedReplies | VersionListener, number: number): void {
    const item = this.#dependencies.repeatedItems.deduplicateLast(this.#batchNumber, this.items);
    if (item !== this.count) this.#itemIndexes ??= this.#numbers.map((_, index) => index);
    this.#itemIndexes?.push(item);
    if (sequence > this.#sequence) this.#sequence = sequence;
    this.#responses.push(replies);
    this.#numbers.push(number);
  }

  /** Sets the outcome of the item that add() registers next, whose reply is a placeholder. */
  correctNext(outcome: GetOutcome): void {
    (this.#corrections ??= [])[this.count] = outcome;
  }

  /** Sends the batch to other primaries. Called once. */
  send(via: MergedRequests): void {
    const { keyspace, needed } = this.#options;
    const { replica } = this.#dependencies.context;
    this.request = { kind: 'compare-many', keyspace: keyspace.number, items: this.items.view() };
    const kept = replica.whenKept(keyspace, { sequence: this.#sequence });
    if (kept !== undefined) this.#awaitLocalDurability(kept);
    for (let i = 0; i < needed; i++) this.#sendToNext(via);
    this.#conclude();
  }

  onResponse(member: MemberIndex, reply: PeerResponse): void {
    const { context, coordinator } = this.#dependencies;
    const { hedger } = coordinator.reader;
    if (reply.kind === 'lost') hedger.times.recordLoss(member);
    if (reply.kind !== 'compared-many') {
      if (!this.#isFinished && !this.#sendToNext()) this.#unbatchAll();
      return;
    }
    const tookMs = context.clock.monotonicMs() - this.#startMs;
    if (member !== this.#hedge)
      hedger.times.recordResponse(member, tookMs, this.#hedge !== undefined);
    if (this.#isFinished) return;
    this.#responseCount += 1;
    this.receipt.members.push(member);
    if (reply.differing.length > 0) this.#unbatch(reply.differing);
    this.#conclude();
    if (this.#isFinished && member === this.#hedge) hedger.counters.hedgeWins += 1;
  }

  onSlow(): void {
    if (!this.#isFinished) this.#sendToNext();
  }

  hedge(): boolean {
    const next = this.#sentCount;
    if (!this.#sendToNext()) return false;
    this.#hedge = this.#options.others[next];
    return true;
  }

  /**
   * Retries all reads individually because the local disk is slow. Other replicas may have durable
   * copies.
   */
  giveUp(): void {
    if (!this.#isFinished) this.#unbatchAll();
  }

  #awaitLocalDurability(durable: Promise<void>): void {
    const { coordinator } = this.#dependencies;
    this.#isLocalDurable = false;
    coordinator.ownDisk.add(this);
    const end = () => coordinator.ownDisk.delete(this);
    durable.then(
      () => {
        end();
        this.#isLocalDurable = true;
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
  #sendToNext(via?: MergedRequests): boolean {
    const { context, coordinator } = this.#dependencies;
    const { hedger } = coordinator.reader;
    const member = this.#options.others[this.#sentCount];
    if (member === undefined) return false;
    const nowMs = context.clock.monotonicMs();
    this.#sentCount += 1;
    this.budgetMs = this.#startMs + context.requestMs - nowMs;
    this.slowAfterMs = hedger.slowAfterMs(member);
    hedger.times.recordRequest(member, nowMs);
    if (this.#sentCount <= this.#options.needed) {
      this.lateAtMs = nowMs + hedger.times.hedgeAfterMs(member);
      hedger.watch(member, this);
    }
    (via ?? context.peers).sendRequest([member], this);
    return true;
  }

  #conclude(): void {
    if (this.#isFinished || !this.#isLocalDurable || this.#responseCount < this.#options.needed)
      return;
    this.#isFinished = true;
    this.#onFinished();
    const unbatched = this.#unbatched;
    const count = this.#numbers.length;
    let forwarded = 0;
    let comparisons = 0;
    for (let index = 0; index < count; index++) {
      if (unbatched?.has(index)) continue;
      const replies = this.#responses[index]!;
      const number = this.#numbers[index] as number;
      if ('onCompared' in replies) {
        comparisons += 1;
        replies.onCompared(number, true);
        continue;
      }
      if (replies.isForwarded) forwarded += 1;
      const correction = this.#corrections?.[index];
      if (correction === undefined) replies.confirm(number);
      else replies.correct(number, correction);
    }
    const confirmedCount = count - (unbatched?.size ?? 0) - forwarded - comparisons;
    // Usually few items differ, so counting exactly how many of them were missing keys is not
    // worthwhile.
    const missing = Math.min(this.#missing, confirmedCount);
    this.items.release();
    this.#dependencies.meter.end('missing', missing, 0, this.#startMs);
    this.#dependencies.meter.end('found', confirmedCount - missing, 0, this.#startMs);
    this.#dependencies.meter.end('forwarded', forwarded, 0, this.#startMs);
  }

  #unbatchAll(): void {
    this.#isFinished = true;
    this.#onFinished();
    this.#unbatch(this.#numbers.keys());
    this.items.release();
  }

  /** Has the coordinator read these items again individually, unless it is already doing so. */
  #unbatch(itemIndexes: Iterable<number>): void {
    const unbatched = (this.#unbatched ??= new Set<number>());
    const wanted = new Set(itemIndexes);
    const itemOf = (read: number) => this.#itemIndexes?.[read] ?? read;
    const isLeaving = (read: number) => wanted.has(itemOf(read)) && !unbatched.has(read);
    const readsByItem = Map.groupBy(this.#numbers.keys().filter(isLeaving), itemOf);
    const reader = new ItemReader(this.#options.keyspace.number, this.items.view());
    while (reader.next()) {
      const reads = readsByItem.get(reader.index);
      if (reads === undefined) continue;
      const plainReads: number[] = [];
      for (const read of reads) {
        const replies = this.#responses[read]!;
        unbatched.add(read);
        if ('onCompared' in replies) replies.onCompared(this.#numbers[read] as number, false);
        else plainReads.push(read);
      }
      if (plainReads.length > 0) this.#readAgain(reader, plainReads);
    }
  }

  async #readAgain({ key: span }: ItemReader, reads: readonly number[]): Promise<void> {
    const key = Buffer.from(span.view());
    const { coordinator, counters, meter, openPuts } = this.#dependencies;
    counters.unbatched.replies += reads.length;
    const rangesOf = (read: number) => {
      return (this.#responses[read] as PreparedReplies).rangesOf?.(this.#numbers[read] as number);
    };
    const ranges = uniteRanges(reads.map(rangesOf));
    let outcome: GetOutcome | Failure;
    try {
      await openPuts.whenFinal(this.#sequence, span);
      outcome = await coordinator.get({ keyspace: this.#options.keyspace.number, key, ranges });
    } catch (error) {
      outcome = { kind: 'failed', error };
    }
    const kind = outcome.kind === 'failed' ? 'error' : outcome.kind;
    for (const read of reads) {
      const replies = this.#responses[read] as PreparedReplies;
      meter.end(replies.isForwarded ? 'forwarded' : kind, 1, 0, this.#startMs);
      replies.correct(this.#numbers[read] as number, outcome);
    }
  }
}
