// Handles fast-path reads of keys of which this node is a replica. The reply is prepared from the
// local copy, and a batch checks whether other replicas have the same version (get-batch.ts). A
// read whose copy has to come from the device is accepted too, and continues when the copy has
// arrived (deferred-read.ts).

import { KvorumError } from '../../base/errors.ts';
import { BATCH_BYTES_MAX, BatchItems } from '../../protocol/batch-items.ts';
import type { PreparedReplies, Receipt } from '../../protocol/request.ts';
import type { KeySpan } from '../../storage/engine.ts';
import type { BatchDependencies } from './batch-dependencies.ts';
import { DeferredRead, DISK_VALUE_BYTES_MAX, type LocalRead } from './deferred-read.ts';
import { GetBatch, type GetBatchDependencies } from './get-batch.ts';
import { LocalReads } from './local-reads.ts';
import type { ReplicaSet } from './replica-sets.ts';

export class PlainReads {
  readonly #dependencies: BatchDependencies;
  readonly #batchDependencies: GetBatchDependencies;
  readonly #localReads: LocalReads;
  readonly #readAgain: LocalRead;

  /** `readAgain` starts a deferred read again when its copy has arrived. */
  constructor(dependencies: BatchDependencies, readAgain: LocalRead) {
    const { context, coordinator, counters, meters, openPuts } = dependencies;
    this.#dependencies = dependencies;
    this.#readAgain = readAgain;
    this.#batchDependencies = { context, coordinator, counters, openPuts, meter: meters.gets };
    this.#localReads = new LocalReads(context.clock, meters.gets);
  }

  /** Implements FastPathRequests.get() on a replica of the key. */
  get(set: ReplicaSet, key: KeySpan, replies: PreparedReplies): boolean {
    const { context, copies, meters, openPuts, scheduler, sets } = this.#dependencies;
    const { r } = set;
    if (sets.readableOf(set).length < r - 1 || openPuts.isResumed(key)) return false;
    if (context.replica.marks.isMarked(key)) return false;
    this.#maybeSendEarly(set);
    const peeked = copies.peek(key);
    if (peeked === 'other') return copies.isOnDisk && this.#defer(key, replies).awaitBlock();
    const isKnown = peeked === 'found';
    if (isKnown) {
      if (openPuts.mayHaveLost(copies.copy)) return false;
      if (copies.copy.valueLength > replies.valueBytesMax) return false;
    }
    const isFound = isKnown && copies.loadValue();
    if (isFound && copies.isValueOmitted) {
      const large = this.#readLargeValue(key, replies);
      if (large !== 'read') return large === 'deferred';
    }
    if (r === 1 && copies.sequence <= context.engine.durableSequence()) {
      this.#expect(key, isKnown, isFound, replies, set.rules.ownReceipt, true);
      this.#localReads.add(replies.isForwarded ? 'forwarded' : isFound ? 'found' : 'missing');
      return true;
    }
    const batch = set.gets ?? this.#beginBatch(set, r - 1);
    meters.gets.begin(0);
    const { items } = batch;
    const length = isKnown ? copies.copy.versionEnd - copies.copy.from : 0;
    const at = items.begin(key, length);
    const { buffer } = items;
    const { bytes, from } = copies.copy;
    for (let i = 0; i < length; i++) buffer[at + i] = bytes[from + i] as number;
    items.end(at, at + length);
    const number = this.#expect(key, isKnown, isFound, replies, batch.receipt, false);
    batch.add(copies.sequence, replies, number, !isFound);
    if (items.length >= BATCH_BYTES_MAX) scheduler.close(set);
    return true;
  }

  endTick(): void {
    this.#localReads.endTick();
  }

  /** Completes the copy that was just found with its value from a value file. */
  #readLargeValue(key: KeySpan, replies: PreparedReplies): 'read' | 'deferred' | 'declined' {
    const { context, copies } = this.#dependencies;
    if (copies.copy.valueLength > DISK_VALUE_BYTES_MAX) return 'declined';
    const at = { keyspace: key.keyspace, slot: key.slot, key: key.view() };
    const earlier = replies instanceof DeferredRead ? replies.large : undefined;
    try {
      const stored = earlier ?? context.engine.get(at);
      if (!(stored instanceof Promise)) return copies.addValue(stored) ? 'read' : 'declined';
      this.#defer(key, replies).awaitValue(stored);
      return 'deferred';
    } catch (error) {
      // The coordinator reports the error, unless other replicas can serve the read.
      if (error instanceof KvorumError) return 'declined';
      throw error;
    }
  }

  #defer(key: KeySpan, replies: PreparedReplies): DeferredRead {
    if (replies instanceof DeferredRead) return replies;
    return new DeferredRead(this.#dependencies, this.#readAgain, key, replies);
  }

  /**
   * Sends the queued reads of the set early if there are many. The next reads go to another node.
   */
  #maybeSendEarly(set: ReplicaSet): void {
    const { scheduler, sets } = this.#dependencies;
    if (scheduler.maybeSendEarly(set)) sets.refresh(set);
  }

  /** Begins the next batch of reads of the set, which `needed` other replicas must confirm. */
  #beginBatch(set: ReplicaSet, needed: number): GetBatch {
    const { scheduler, sets } = this.#dependencies;
    const { keyspace } = set.rules;
    const options = { keyspace, others: sets.readableOf(set), needed } as const;
    const batch = new GetBatch(this.#batchDependencies, options, BatchItems.take(), () => {
      scheduler.endGets(set, batch.count);
    });
    set.gets = batch;
    scheduler.sendLater(set);
    return batch;
  }

  /**
   * Prepares the reply from the local copy. `isKnown` means that a copy exists, and `isFound` that
   * it has a live value.
   */
  #expect(
    key: KeySpan,
    isKnown: boolean,
    isFound: boolean,
    replies: PreparedReplies,
    receipt: Receipt,
    isFinal: boolean,
  ): number {
    const {
      context: { watermarks },
      copies,
    } = this.#dependencies;
    if (isFound) return replies.expectValue(copies, receipt, isFinal);
    const context = isKnown ? copies.context : watermarks.objectAt(key).context;
    return replies.expectMissing(context, receipt, isFinal);
  }
}
