// Reads keys of which this node is a replica: it takes the local copy, and adds its version to a
// batch that other replicas confirm (get-batch.ts). The reply to a read of a plain value is
// prepared at once, without an allocation. Any other read keeps its outcome in a ClientRead.
//
// The leaseholder needs no batch for most copies (register/lease-rules.ts).

import { ByteSpan } from '../../../../base/bytes.ts';
import { KvorumError } from '../../../../base/errors.ts';
import { hasExpired } from '../../../../base/expiry.ts';
import {
  countBytes,
  resolveRanges,
  type StringValue,
} from '../../../../parts/datatypes/strings/excerpt.ts';
import type { KeySpan } from '../../../../parts/storage/engine.ts';
import type { Digest } from '../../../../parts/storage/engine-key.ts';
import { lengthOfVersion } from '../../../causality/object-format.ts';
import { PlainObject } from '../../../causality/plain-object.ts';
import { LOG } from '../../../causality/position.ts';
import { BATCH_BYTES_MAX, type ItemReader } from '../../../protocol/messages/batch-items.ts';
import type { PreparedReplies } from '../../../protocol/request.ts';
import { LargeCopies } from '../../hot-keys/large-copies.ts';
import { RepeatedItems } from '../../hot-keys/repeated-items.ts';
import { findWantedRanges, PagedCopy } from '../../strings/paged-copy.ts';
import { foundOutcome, missingOutcome } from '../batched-requests.ts';
import { NO_RECEIPT } from '../forwarded-requests.ts';
import type { ReplicaSet } from '../replica-sets.ts';
import { ClientRead, type Reader } from './client-read.ts';
import { DeferredRead, type DeferredReadDependencies } from './deferred-read.ts';
import { GetBatch, type GetBatchDependencies } from './get-batch.ts';
import { type CopyOutcome, expiryOf, outcomeOf } from './outcomes.ts';
import { ReadTally } from './read-tally.ts';
import { type FoundState, findDigestFor, mayAnswerAloneFor, mayVouchFor } from './vouching.ts';

/** Maximum size of a copy that a batched read decodes, and holds until it is confirmed. */
const HEAD_BYTES_MAX = 16 * 1024;
/**
 * Maximum size of a value that the fast path reads from disk. Larger values take the general path,
 * which limits their memory and costs little beside their transfer.
 */
const DISK_VALUE_BYTES_MAX = 64 * 1024;
/** The general path limits the memory of longer paged strings, unless their keys are hot. */
const PAGED_BYTES_MAX = 1024 * 1024;

/** Scratch objects for the copy of a head. */
const head = new ByteSpan();
const headCopy = new PlainObject();
/** A scratch object that is reused for each read. */
const foundState: FoundState = { sequence: 0, expiresAt: 0, isLeaseChecked: false };

interface OfferedRead {
  readonly set: ReplicaSet;
  readonly key: KeySpan;
  readonly replies: PreparedReplies;
  readonly askedMs: number;
  readonly digest: Digest | undefined;
}

export class LocalReads {
  /** The reads of this tick that have needed no other replica. */
  readonly #finalReads: ReadTally;
  /** The same for the reads whose replies could not be prepared. */
  #finalOutcomes: ClientRead[] = [];
  readonly #dependencies: GetBatchDependencies & DeferredReadDependencies;
  readonly #largeCopies: LargeCopies;

  constructor(dependencies: DeferredReadDependencies) {
    this.#dependencies = { ...dependencies, repeatedItems: new RepeatedItems() };
    this.#largeCopies = new LargeCopies(dependencies);
    this.#finalReads = new ReadTally(dependencies.meters);
  }

  /** Finishes the reads that have needed no other replica. */
  endTick(): void {
    this.#finalReads.flush();
    if (this.#finalOutcomes.length === 0) return;
    const reads = this.#finalOutcomes;
    this.#finalOutcomes = [];
    for (const read of reads) read.confirm();
  }

  /** Implements FastPathRequests.get(). `deferred` is the read, if it has waited for the disk. */
  get(set: ReplicaSet, key: KeySpan, replies: PreparedReplies, deferred?: DeferredRead): boolean {
    const { context, copies, openPuts, sets } = this.#dependencies;
    if (sets.readableOf(set).length < set.r - 1 || openPuts.isResumed(key)) return false;
    this.#makeRoom(set);
    if (set.lease !== undefined) set.lease.reads.count += 1;
    const peeked = copies.peek(key);
    if (copies.isOnDisk) {
      return (
        deferred === undefined && new DeferredRead(this.#dependencies, key, replies).awaitBlock()
      );
    }
    const { copy, sequence, stored } = copies;
    const isKnown = peeked !== 'absent';
    // The time comes first, so that a value that has expired by then meets its expiry mark.
    const mayExpire = peeked === 'other' || (isKnown && copy.expiresAt !== 0);
    const askedMs = mayExpire ? context.view.wallMs() : 0;
    if (!mayVouchFor(context, key, isKnown ? stored : undefined)) return false;
    const digest = isKnown ? findDigestFor(context, key, stored) : undefined;
    if (peeked === 'other') {
      const paged = deferred === undefined ? PagedCopy.decodeStored(stored) : undefined;
      if (paged !== undefined) return this.#getPaged(paged, { set, key, replies, askedMs, digest });
      const outcome = this.#decodeHead(key, askedMs);
      if (outcome === undefined) return false;
      const read = deferred?.endWait() ?? this.#createRead(replies).begin(false);
      const isFinal =
        outcome.kind === 'found' && this.#answersAlone(set, replies, key, expiryOf(outcome));
      const batch = isFinal ? undefined : this.#batchOf(set);
      read.expected = { ...outcome, receipt: batch?.receipt ?? set.rules.ownReceipt };
      batch?.addVersion(key, stored, lengthOfVersion(stored.view()), sequence, digest);
      batch?.watchExpiry(expiryOf(outcome), askedMs);
      this.#addOutcome(batch, read);
      return true;
    }
    if (isKnown && openPuts.mayHaveLost(key, copy, sequence)) return false;
    const isFound = isKnown && copies.loadValue() && !hasExpired(copy.expiresAt, askedMs);
    if (isFound && (deferred !== undefined || !replies.ignoresValue)) {
      const value = this.#takeValue(key, replies, deferred);
      if (value !== 'taken') return value === 'deferred';
    }
    // The outcome for a kept value that is too large for a prepared reply refers to that value.
    const isLarge = isFound && copies.isValueStable && copy.valueLength > replies.valueBytesMax;
    const read = deferred?.endWait() ?? (isLarge ? this.#createRead(replies).begin() : undefined);
    const isFinal =
      set.r === 1
        ? sequence <= context.engine.durableSequence()
        : this.#answersAlone(
            set,
            replies,
            key,
            isKnown ? copy.expiresAt : 0,
            isKnown ? copy : undefined,
          );
    const batch = isFinal ? undefined : this.#batchOf(set);
    batch?.addVersion(key, stored, isKnown ? copy.versionEnd - copy.from : 0, sequence, digest);
    if (isFound) batch?.watchExpiry(copy.expiresAt, askedMs);
    const receipt = batch?.receipt ?? set.rules.ownReceipt;
    const known = isKnown ? copies.context : context.watermarks.objectAt(key).context;
    if (read === undefined) {
      const number = isFound
        ? replies.expectValue(copies, receipt, isFinal)
        : replies.expectMissing(known, receipt, isFinal);
      this.#addPrepared(batch, replies, number, isFound);
      return true;
    }
    read.expected = isFound ? foundOutcome(copies, receipt) : missingOutcome(known, receipt);
    this.#addOutcome(batch, read);
    return true;
  }

  /** Whether a lease proves the copy that was just found. `copy` is given if it has been parsed. */
  #answersAlone(
    set: ReplicaSet,
    { isForwarded, leaseCheck }: PreparedReplies,
    key: KeySpan,
    expiresAt: number,
    copy?: PlainObject,
  ): boolean {
    const lease = set.lease?.held;
    // The request of another node may be read before a revocation that was sent earlier.
    if (lease === undefined || isForwarded) return false;
    const { context, copies, counters } = this.#dependencies;
    foundState.sequence = copy?.dotActor === LOG ? 0 : copies.sequence;
    foundState.expiresAt = expiresAt;
    foundState.isLeaseChecked = leaseCheck?.running === lease;
    if (!mayAnswerAloneFor(context, lease, key, foundState)) return false;
    if (leaseCheck !== undefined) leaseCheck.running = lease;
    counters.leases.localReads += 1;
    return true;
  }

  /**
   * Has other replicas confirm the version in `item` (messages/compare-items.ts). It counts
   * when the local write `sequence` is durable. The reader must not start a request when called.
   */
  compare(
    { key, value }: ItemReader,
    sequence: number,
    reader: Reader<number>,
    number: number,
  ): void {
    const { sets } = this.#dependencies;
    const set = sets.setOf(sets.rulesOf(key.keyspace), key) as ReplicaSet;
    const batch = this.#batchOf(set);
    batch.r = set.rules.collectionR;
    batch.addVersion(key, value, value.length, sequence);
    batch.addReader(reader, number);
    this.#makeRoom(set);
  }

  /** Reads a paged string from the local pages, and has the version of its head confirmed. */
  #getPaged(paged: PagedCopy, { askedMs, digest, key, replies, set }: OfferedRead): boolean {
    const { context, copies, openPuts } = this.#dependencies;
    const { dot, expiresAt, time } = paged.head;
    if (hasExpired(expiresAt, askedMs) || openPuts.mayBeOpen(key)) return false;
    if (paged.mayBeFlushed(context, key)) return false;
    head.pointAt(paged.stored);
    headCopy.readAnyType(paged.stored, 0, paged.stored.length);
    const bytes = this.#readPaged(paged, key, replies);
    if (bytes === undefined) return false;
    const isFinal = this.#answersAlone(set, replies, key, expiresAt, headCopy);
    const batch = isFinal ? undefined : this.#batchOf(set);
    const receipt = batch?.receipt ?? set.rules.ownReceipt;
    batch?.addVersion(key, head, headCopy.versionEnd, copies.sequence, digest);
    batch?.watchExpiry(expiresAt, askedMs);
    if (bytes.excerpt !== undefined || bytes.value.length > replies.valueBytesMax) {
      const read = this.#createRead(replies).begin(bytes.value.length > 0);
      read.expected = paged.toOutcome(bytes, receipt);
      this.#addOutcome(batch, read);
      return true;
    }
    const value = new ByteSpan();
    const found = { isValueStable: true, value, expiresAt, dot, time, context: new ByteSpan() };
    value.pointAt(bytes.value);
    headCopy.pointAtContext(found.context);
    this.#addPrepared(batch, replies, replies.expectValue(found, receipt, isFinal), true);
    return true;
  }

  #readPaged(paged: PagedCopy, key: KeySpan, replies: PreparedReplies): StringValue | undefined {
    const ranges = findWantedRanges(replies);
    if (ranges === undefined) {
      const value = this.#largeCopies.findString(key, paged, headCopy.versionEnd);
      if (value !== undefined) return { value };
    }
    const length = countBytes(resolveRanges(ranges, paged.string.length));
    if (length > Math.min(replies.valueBytesMax, PAGED_BYTES_MAX)) return undefined;
    return paged.read(this.#dependencies.context.engine, key, ranges);
  }

  /** Reads the copy that was just found. Returns undefined if it has a value that is no head. */
  #decodeHead(key: KeySpan, askedMs: number): CopyOutcome | undefined {
    const { copies, openPuts } = this.#dependencies;
    if (copies.isValueOmitted || copies.stored.length > HEAD_BYTES_MAX) return undefined;
    // A pending put may have lost to this copy, and will then be repeated.
    if (openPuts.mayBeOpen(key)) return undefined;
    head.pointAt(Buffer.from(copies.stored.view()));
    const outcome = outcomeOf(head, NO_RECEIPT, askedMs);
    if (outcome?.kind !== 'found') return outcome;
    return outcome.values.every(({ isCollection }) => isCollection) ? outcome : undefined;
  }

  /** Completes the copy that was just found with its value, from the hot keys or a value file. */
  #takeValue(
    key: KeySpan,
    replies: PreparedReplies,
    deferred: DeferredRead | undefined,
  ): 'taken' | 'deferred' | 'declined' {
    const { context, copies } = this.#dependencies;
    const { copy, isValueOmitted, sequence } = copies;
    const kept = this.#largeCopies.find(key);
    if (kept !== undefined)
      return copies.addValue({ sequence, value: kept }) ? 'taken' : 'declined';
    const bytesMax = deferred === undefined ? replies.valueBytesMax : DISK_VALUE_BYTES_MAX;
    if (copy.valueLength > bytesMax) return 'declined';
    if (!isValueOmitted) return 'taken';
    if (copy.valueLength > DISK_VALUE_BYTES_MAX) return 'declined';
    const at = { keyspace: key.keyspace, slot: key.slot, key: key.view() };
    try {
      const stored = deferred?.large ?? context.engine.get(at);
      if (!(stored instanceof Promise)) return copies.addValue(stored) ? 'taken' : 'declined';
      void (deferred ?? new DeferredRead(this.#dependencies, key, replies)).awaitValue(stored);
      return 'deferred';
    } catch (error) {
      // The coordinator reports the error, unless other replicas can serve the read.
      if (error instanceof KvorumError) return 'declined';
      throw error;
    }
  }

  #createRead(replies: PreparedReplies): ClientRead {
    const { context, meters } = this.#dependencies;
    return new ClientRead(meters, replies, context.clock.monotonicMs());
  }

  /** Takes the permit for a prepared reply, which is final if it has no batch. */
  #addPrepared(
    batch: GetBatch | undefined,
    replies: PreparedReplies,
    number: number,
    isFound: boolean,
  ): void {
    const { context, meters } = this.#dependencies;
    const kind = replies.isForwarded ? 'forwarded' : isFound ? 'found' : 'missing';
    meters.gets.begin(0);
    if (batch !== undefined) batch.addPrepared(replies, number, kind);
    else this.#finalReads.add(kind, this.#finalReads.startMs ?? context.clock.monotonicMs());
  }

  /** Without a batch, the outcome is final. It replaces the reply after the caller has returned. */
  #addOutcome(batch: GetBatch | undefined, read: ClientRead): void {
    if (batch !== undefined) batch.addReader(read, 0);
    else if (this.#finalOutcomes.push(read) === 1) this.#dependencies.scheduler.awaitTickEnd();
  }

  /** Ends the batch of the set if it is large. After an early batch, reads go to another node. */
  #makeRoom(set: ReplicaSet): void {
    const { scheduler, sets } = this.#dependencies;
    if (set.gets === undefined) return;
    if (set.gets.items.length >= BATCH_BYTES_MAX) scheduler.close(set);
    else if (scheduler.maybeSendEarly(set)) sets.refresh(set);
  }

  #batchOf(set: ReplicaSet): GetBatch {
    if (set.gets === undefined) {
      const { context, scheduler } = this.#dependencies;
      const batch = new GetBatch(this.#dependencies, set);
      set.gets = batch;
      scheduler.sendLater(set);
      if (set.lease?.countRoundTrip(batch.startMs)) context.replica.leases.onDemand(set.lease);
    }
    return set.gets as GetBatch;
  }
}
