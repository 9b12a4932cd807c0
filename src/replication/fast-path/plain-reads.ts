// Handles fast-path reads of keys of which this node is a replica. The reply is prepared from the
// local copy, and a batch checks whether other replicas have the same version (get-batch.ts). A
// read whose copy has to come from the device is accepted too, and continues when the copy has
// arrived (deferred-read.ts).

import type { ByteSpan } from '../../base/bytes.ts';
import { KvorumError } from '../../base/errors.ts';
import { decodeObject } from '../../causality/object-format.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import { BATCH_BYTES_MAX, BatchItems } from '../../protocol/messages/batch-items.ts';
import type { PreparedReplies, Receipt } from '../../protocol/request.ts';
import type { KeySpan } from '../../storage/engine.ts';
import { LargeCopies } from '../hot-keys/large-copies.ts';
import { RepeatedItems } from '../hot-keys/repeated-items.ts';
import { lengthOfVersion } from '../reads/read-responder.ts';
import { visibleSiblings } from '../replica/expiry/expiring-head.ts';
import { hasPagedString } from '../strings/string-assembly.ts';
import type { BatchDependencies } from './batch-dependencies.ts';
import { foundOutcome } from './batched-requests.ts';
import { DeferredRead, DISK_VALUE_BYTES_MAX, type LocalRead } from './deferred-read.ts';
import { GetBatch, type GetBatchDependencies, type VersionListener } from './get-batch.ts';
import { LocalReads } from './local-reads.ts';
import type { ReplicaSet } from './replica-sets.ts';

/** Maximum size of a copy that a batched read decodes, and holds until it is confirmed. */
const HEAD_BYTES_MAX = 16 * 1024;

/** A key with the version of its local copy, which is empty if there is no copy. */
export interface VersionItem {
  readonly key: KeySpan;
  readonly value: ByteSpan;
}

export class PlainReads {
  readonly #dependencies: BatchDependencies;
  readonly #batchDependencies: GetBatchDependencies;
  readonly #localReads: LocalReads;
  readonly #largeCopies: LargeCopies;
  readonly #readAgain: LocalRead;

  /** `readAgain` starts a deferred read again when its copy has arrived. */
  constructor(dependencies: BatchDependencies, readAgain: LocalRead) {
    const { context, coordinator, counters, meters, openPuts } = dependencies;
    this.#dependencies = dependencies;
    this.#readAgain = readAgain;
    this.#batchDependencies = {
      context,
      coordinator,
      counters,
      openPuts,
      meter: meters.gets,
      repeatedItems: new RepeatedItems(),
    };
    this.#largeCopies = new LargeCopies(dependencies);
    this.#localReads = new LocalReads(context.clock, meters.gets);
  }

  /** Implements FastPathRequests.get() on a replica of the key. */
  get(set: ReplicaSet, key: KeySpan, replies: PreparedReplies): boolean {
    const { context, copies, openPuts, scheduler, sets } = this.#dependencies;
    const { r } = set;
    if (sets.readableOf(set).length < r - 1 || openPuts.isResumed(key)) return false;
    if (context.replica.marks.isMarked(key)) return false;
    this.#maybeSendEarly(set);
    const peeked = copies.peek(key);
    if (peeked === 'other') {
      if (copies.isOnDisk) return this.#defer(key, replies).awaitBlock();
      return this.#getCollection(set, key, replies);
    }
    const isKnown = peeked === 'found';
    if (isKnown && openPuts.mayHaveLost(key, copies.copy, copies.sequence)) return false;
    const isFound = isKnown && copies.loadValue();
    const needsValue = isFound && !replies.ignoresValue;
    const kept = needsValue ? this.#largeCopies.find(key) : undefined;
    if (kept !== undefined && !copies.addValue({ sequence: copies.sequence, value: kept })) {
      return false;
    }
    if (isKnown && copies.copy.valueLength > replies.valueBytesMax) {
      return kept !== undefined && this.#getWithoutCopying(set, key, replies);
    }
    if (needsValue && copies.isValueOmitted && kept === undefined) {
      const large = this.#readLargeValue(key, replies);
      if (large !== 'read') return large === 'deferred';
    }
    if (r === 1 && copies.sequence <= context.engine.durableSequence()) {
      this.#expect(key, isKnown, isFound, replies, set.rules.ownReceipt, true);
      this.#localReads.add(replies.isForwarded ? 'forwarded' : isFound ? 'found' : 'missing');
      return true;
    }
    const batch = this.#addVersion(
      set,
      key,
      isKnown ? copies.copy.versionEnd - copies.copy.from : 0,
    );
    const number = this.#expect(key, isKnown, isFound, replies, batch.receipt, false);
    batch.add(copies.sequence, replies, number, !isFound);
    if (batch.items.length >= BATCH_BYTES_MAX) scheduler.close(set);
    return true;
  }

  /** Reads a kept value that is too large for a prepared reply. Its outcome refers to the value. */
  #getWithoutCopying(set: ReplicaSet, key: KeySpan, replies: PreparedReplies): true {
    const { copies, scheduler } = this.#dependencies;
    const batch = this.#addVersion(set, key, copies.copy.versionEnd - copies.copy.from);
    const number = replies.expectMissing(copies.context, batch.receipt, false, true);
    batch.correctNext(foundOutcome(copies, batch.receipt));
    batch.add(copies.sequence, replies, number, false);
    if (batch.items.length >= BATCH_BYTES_MAX) scheduler.close(set);
    return true;
  }

  /** Reads a copy that has to be decoded. Declines unless it is the head of a collection. */
  #getCollection(set: ReplicaSet, key: KeySpan, replies: PreparedReplies): boolean {
    const { context, copies, openPuts, scheduler } = this.#dependencies;
    if (copies.isValueOmitted || copies.stored.length > HEAD_BYTES_MAX) return false;
    // A pending put may have lost to this copy, and will then be repeated.
    if (openPuts.mayBeOpen(key)) return false;
    const bytes = Buffer.from(copies.stored.view());
    const object = decodeHead(bytes);
    if (object === undefined || hasPagedString(object)) return false;
    const values = visibleSiblings(object, context.view.wallMs());
    const batch = this.#addVersion(set, key, lengthOfVersion(bytes));
    const { receipt } = batch;
    const number = replies.expectMissing(object.context, receipt, false);
    if (values.length > 0) {
      batch.correctNext({ kind: 'found', values, context: object.context, receipt });
    }
    batch.add(copies.sequence, replies, number, values.length === 0);
    if (batch.items.length >= BATCH_BYTES_MAX) scheduler.close(set);
    return true;
  }

  /** Appends the first `length` bytes of the copy that was just found to the set's batch. */
  #addVersion(set: ReplicaSet, key: KeySpan, length: number): GetBatch {
    const { copies, meters } = this.#dependencies;
    const batch = set.gets ?? this.#beginBatch(set, set.r - 1);
    meters.gets.begin(0);
    const { items } = batch;
    const at = items.begin(key, length);
    const { buffer } = items;
    const { bytes, from } = copies.stored;
    for (let i = 0; i < length; i++) buffer[at + i] = bytes[from + i] as number;
    items.end(at, at + length);
    return batch;
  }

  /** Implements MajorityReads.compare(). */
  compare(set: ReplicaSet, item: VersionItem, listener: VersionListener, number: number): void {
    const batch = set.gets ?? this.#beginBatch(set, set.r - 1);
    const { items } = batch;
    const at = items.begin(item.key, item.value.length);
    items.end(at, item.value.copyTo(items.buffer, at));
    batch.addComparison(listener, number);
    if (items.length >= BATCH_BYTES_MAX) this.#dependencies.scheduler.close(set);
    else this.#maybeSendEarly(set);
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

/** Decodes an object. Returns undefined unless its only sibling is a collection. */
function decodeHead(bytes: Buffer): StoredObject | undefined {
  try {
    const object = decodeObject(bytes);
    return object.siblings.length === 1 && object.siblings[0]?.isCollection ? object : undefined;
  } catch (error) {
    // The coordinator reports the damage, unless other replicas can serve the read.
    if (error instanceof KvorumError) return undefined;
    throw error;
  }
}
