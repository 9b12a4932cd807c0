// The commit log makes writes durable. It uses group commit without a timer: one batch at a time is
// appended and synced while the next batch fills, so a slower disk produces larger batches (as in
// PostgreSQL and FoundationDB). A batch is submitted to the disk at the end of an event-loop tick,
// so all writes appended during one tick share a sync.
//
// A failed sync is never retried, because the kernel may have dropped the unwritten pages and
// marked them as clean. Instead the log is poisoned and rejects all further writes (Rebello et al.:
// "Can Applications Recover from fsync Failures?", USENIX ATC 2020). It is different if the
// system refuses the write because the disk is full or read-only, or has no descriptor for the
// file. Then the batches stay in memory and are retried at the same offset every second.
// Their writers get an error, unless deleting the ballast (files/ballast.ts) makes room.
//
// Invariant: unless the log is poisoned, every sequence that append() returned is durable or in the
// queue.

import { assert } from '../../../base/assert.ts';
import { ByteWriter } from '../../../base/bytes.ts';
import { hasCode, type KvorumError, messageOf } from '../../../base/errors.ts';
import type { Host, Timer } from '../../../base/host/host.ts';
import { appendTo } from '../../../base/lists/short-lists.ts';
import { prepareLastInTick } from '../../../base/tick-end-queue.ts';
import type { ChangeView } from '../change-view.ts';
import { type DiskFault, faultOf, faultRefusal } from '../disk-fault.ts';
import type { EngineStats, SlotRange, Written } from '../engine.ts';
import { type Change, SUFFIX_BYTES_MIN } from '../engine-key.ts';
import { diskFull, engineClosed, logPoisoned } from '../storage-errors.ts';
import { LogBatch, SEGMENT_HEADER_BYTES, segmentName } from './log-format.ts';
import type { LogSegment } from './log-segment.ts';
import { SegmentPreallocator } from './log-segment.ts';
import { WriteWindow } from './shared-window.ts';

export interface CommitLogOptions {
  /** The log begins a new segment when the current one has reached this size. */
  readonly segmentBytesMax: number;
  /** A batch that has reached this size accepts no more writes. */
  readonly batchBytesTarget: number;
}

export interface CommitLogDependencies {
  readonly host: Pick<Host, 'disk' | 'clock' | 'log'>;
  readonly options: CommitLogOptions;
  /** The end of the log that recovery found. */
  readonly tail: LogTail;
  /** Whether the disk has enough free space to preallocate a segment of `bytes`. */
  readonly hasRoomFor: (bytes: number) => boolean;
  /** Tries to free space for a batch that did not fit. Returns undefined if there is none. */
  readonly makeRoom: () => Promise<unknown> | undefined;
}

/** The end of the log, as recovery found it. */
export interface LogTail {
  readonly segment: LogSegment;
  readonly lastSequence: number;
  /** The segments that precede `segment`, oldest first. */
  readonly closed: readonly ClosedSegment[];
}

/** A segment that accepts no more batches. */
export interface ClosedSegment {
  readonly number: number;
  readonly bytes: number;
  readonly lastSequence: number;
}

type LogStats = Pick<
  EngineStats,
  'logBytes' | 'logSegments' | 'logBytesWritten' | 'syncs' | 'state'
>;

const RETRY_MS = 1000;
/**
 * Preallocation starts only after a segment has reached this size, because a low-traffic log does
 * not benefit from it.
 */
const PREALLOCATE_AFTER_BYTES = 256 * 1024;
/** Above this mean batch size, preallocating with zeros costs more disk time than it saves. */
const SMALL_BATCH_BYTES = 32 * 1024;
/**
 * Each preallocated segment is this many times larger than the previous one: 1 MiB after 256 KiB,
 * then 4 MiB, then 16 MiB. The space left unused by a flush is then small compared with a memtable.
 */
const GROWTH_FACTOR = 4;
const PREALLOCATED_BYTES_MAX = 16 * 1024 * 1024;
/**
 * Initial size of a batch buffer, enough for a lightly loaded node. On a busy node the buffer grows
 * once and is then reused.
 */
const BATCH_BYTES_INITIAL = 64 * 1024;
/**
 * Maximum number of batch buffers kept for reuse. With large values several batches are pending at
 * a time, and discarded buffers would become old-generation garbage.
 */
const SPARE_WRITERS_MAX = 6;
/** A good disk syncs a backlog of this size in a few tens of milliseconds. */
const BACKLOG_BYTES_MAX = 8 * 1024 * 1024;
/**
 * For this many syncs after a large batch, no small batch begins a preallocated segment. A large
 * value often fills its segment, and the change of its expiry that follows could not refer to it.
 */
const SYNCS_AFTER_LARGE_BATCH = 256;
const DONE = Promise.resolve();

export class CommitLog {
  readonly #host: Pick<Host, 'disk' | 'clock' | 'log'>;
  readonly #options: CommitLogOptions;
  /** Batches that are not durable yet, oldest first. The first one may be in flight. */
  #queue: LogBatch[] = [];
  /** The last batch in the queue, while it still accepts writes. */
  #filling: LogBatch | undefined;
  readonly #spareWriters: ByteWriter[] = [];
  readonly #window = new WriteWindow();
  readonly #hasRoomFor: CommitLogDependencies['hasRoomFor'];
  readonly #makeRoom: CommitLogDependencies['makeRoom'];
  readonly #preallocator: SegmentPreallocator;
  #segment: LogSegment;
  /** Resolves when all earlier segments are closed; never rejects. */
  #finishing: Promise<void> = Promise.resolve();
  /**
   * Number of the segment that was current at the last preallocation. Preallocation is attempted
   * only once per segment.
   */
  #preallocatedDuring: number | undefined;
  /** Segments before the current one, oldest first. */
  #closed: ClosedSegment[];
  /** The segments before this number are obsolete, and their files may be gone at any time. */
  #firstNeeded = 0;
  /** Whether the next batch begins a new segment. */
  #nextStartsSegment = false;
  #bytesWritten = 0;
  #lastSequence: number;
  #durableSequence: number;
  #firstReferableSequence: number;
  #syncs = 0;
  #failedWrites = 0;
  #writingBytes = 0;
  #fault: DiskFault | undefined;
  #syncsAtLargeBatch = Number.NEGATIVE_INFINITY;
  #state: EngineStats['state'] = 'open';
  /** The error returned for every write while the log rejects writes. */
  #rejection: KvorumError | undefined;
  /** Whether a batch is being written, or its write is scheduled. */
  #isDraining = false;
  #onDrained: (() => void) | undefined;
  readonly #writeAtTickEnd: () => void;
  #retry: Timer | undefined;

  constructor({ host, options, tail, hasRoomFor, makeRoom }: CommitLogDependencies) {
    this.#host = host;
    this.#options = options;
    this.#hasRoomFor = hasRoomFor;
    this.#makeRoom = makeRoom;
    this.#writeAtTickEnd = prepareLastInTick(host.clock, () => this.#writeNext());
    this.#preallocator = new SegmentPreallocator(host, tail.segment.number + 1);
    this.#segment = tail.segment;
    this.#closed = [...tail.closed];
    this.#lastSequence = tail.lastSequence;
    this.#durableSequence = tail.lastSequence;
    this.#firstReferableSequence = tail.lastSequence + 1;
  }

  /**
   * The first sequence that the next write may refer to, because both are in the same log segment.
   */
  get firstReferableSequence(): number {
    return this.#firstReferableSequence;
  }

  get lastSequence(): number {
    return this.#lastSequence;
  }

  get durableSequence(): number {
    return this.#durableSequence;
  }

  /** See Engine.isSyncBehind. */
  get isBehind(): boolean {
    // One batch is being synced and another is filling, even if the disk keeps up.
    if (this.#queue.length <= 2 || this.#state !== 'open') return false;
    return this.#queue.reduce((sum, { bytes }) => sum + bytes.length, 0) >= BACKLOG_BYTES_MAX;
  }

  get state(): EngineStats['state'] {
    return this.#state;
  }

  /** Why the log rejects writes, unless it does so only because it is closed. */
  get fault(): DiskFault | undefined {
    return this.#fault;
  }

  /** The error for writes while the state is not `open`. */
  get rejection(): KvorumError {
    if (this.#state === 'closed') return engineClosed();
    return this.#rejection ?? engineClosed();
  }

  get writesEnded(): number {
    return this.#syncs + this.#failedWrites;
  }

  get writingBytes(): number {
    return this.#writingBytes;
  }

  get currentSegmentName(): string {
    return segmentName(this.#segment.number);
  }

  stats(): LogStats {
    const logBytes = this.#closed.reduce((sum, { bytes }) => sum + bytes, this.#segment.size);
    const logSegments = this.#closed.length + 1;
    const state = this.#state;
    return {
      logBytes,
      logSegments,
      logBytesWritten: this.#bytesWritten,
      syncs: this.#syncs,
      state,
    };
  }

  /** The needed segments, oldest first, with the number of bytes that are durable. */
  get segments(): readonly Pick<ClosedSegment, 'number' | 'bytes'>[] {
    const { number, size } = this.#segment;
    const needed = this.#closed.filter((each) => each.number >= this.#firstNeeded);
    return [...needed, { number, bytes: size }];
  }

  /** Puts all later writes into a new segment, so that the segments before it can be dropped. */
  startSegment(): void {
    this.#filling = undefined;
    this.#nextStartsSegment = true;
    this.#firstReferableSequence = this.#lastSequence + 1;
    this.#window.clear();
  }

  /**
   * Returns the first segment that contains, or may still receive, a write with a sequence number
   * above `sequence`.
   */
  firstSegmentAfter(sequence: number): number {
    const needed = this.#closed.find(({ lastSequence }) => lastSequence > sequence);
    return needed?.number ?? this.#segment.number;
  }

  /** Removes the segments before `number`. If a removal fails, the next call retries it. */
  async dropBefore(number: number): Promise<void> {
    this.#firstNeeded = Math.max(this.#firstNeeded, number);
    for (const segment of this.#closed.filter((each) => each.number < number)) {
      await this.#host.disk.remove(segmentName(segment.number));
      this.#closed = this.#closed.filter((each) => each !== segment);
    }
  }

  /** Appends a write. Throws LOG_POISONED, DISK_FULL, IO_ERROR or CLOSED, and changes nothing. */
  append(changes: readonly Change[], time: number): Written {
    const batch = this.#openBatch();
    batch.add(changes, time);
    return this.#finishWrite(batch);
  }

  /** Appends a write with one change and returns its sequence. Throws as append() does. */
  appendOne(change: ChangeView, time: number): number {
    const batch = this.#openBatch();
    batch.addOne(change, time);
    return this.#nextSequence(batch);
  }

  /** Appends a drop of a slot range. Throws the same errors as append(). */
  appendDrop(range: SlotRange): Written {
    const batch = this.#openBatch();
    batch.addDrop(range);
    return this.#finishWrite(batch);
  }

  /**
   * Appends a drop of `range` and a write of `changes` to the same batch. Returns the write; the
   * drop has the preceding sequence number. Throws the same errors as append().
   */
  appendReplacement(range: SlotRange, changes: readonly Change[]): Written {
    const batch = this.#openBatch();
    batch.addDrop(range);
    this.#nextSequence(batch);
    batch.add(changes, 0);
    return this.#finishWrite(batch);
  }

  #openBatch(): LogBatch {
    if (this.#state !== 'open') throw this.rejection;
    return this.#filling ?? this.#startBatch();
  }

  #finishWrite(batch: LogBatch): Written {
    return { sequence: this.#nextSequence(batch), durable: batch.durable };
  }

  /** Assigns and returns the sequence number of the write that was just added to the batch. */
  #nextSequence(batch: LogBatch): number {
    if (batch.bytes.length >= this.#options.batchBytesTarget) this.#filling = undefined;
    this.#startDraining();
    this.#lastSequence += 1;
    return this.#lastSequence;
  }

  whenDurable(sequence: number): Promise<void> {
    assert(sequence <= this.#lastSequence, 'the sequence number has been assigned');
    if (sequence <= this.#durableSequence) return DONE;
    for (let index = 0; index < this.#queue.length; index++) {
      const batch = this.#queue[index] as LogBatch;
      if (sequence <= batch.lastSequence) return batch.durable;
    }
    const refused = Promise.reject(this.rejection);
    // As with a batch's promise, this avoids an unhandled rejection if the caller fails before
    // awaiting it.
    refused.catch((reason) => reason);
    return refused;
  }

  /**
   * Always closes the log. Rejects with LOG_POISONED, DISK_FULL or IO_ERROR if some writes did not
   * become durable.
   */
  async close(): Promise<void> {
    const before = this.#state;
    this.#state = 'closed';
    this.#retry?.cancel();
    await this.#whenDrained();
    if (isRetrying(before) && this.#queue.length > 0) {
      this.#startDraining();
      await this.#whenDrained();
    }
    await Promise.all([this.#preallocator.close(), this.#finishing]);
    await this.#segment.close();
    const isLost = this.#queue.length > 0 || hasCode(this.#rejection, 'LOG_POISONED');
    if (isLost) throw this.#rejection;
  }

  #startBatch(): LogBatch {
    const bytes = this.#spareWriters.pop() ?? new ByteWriter(BATCH_BYTES_INITIAL);
    const batch = new LogBatch(
      this.#lastSequence + 1,
      bytes,
      this.#nextStartsSegment,
      this.#window,
    );
    this.#nextStartsSegment = false;
    this.#queue = appendTo(this.#queue, batch);
    this.#filling = batch;
    return batch;
  }

  #startDraining(): void {
    if (this.#isDraining) return;
    this.#isDraining = true;
    this.#writeAtTickEnd();
  }

  #endDraining(): void {
    this.#isDraining = false;
    this.#onDrained?.();
  }

  #whenDrained(): Promise<void> {
    if (!this.#isDraining) return DONE;
    return new Promise((resolve) => {
      this.#onDrained = resolve;
    });
  }

  /**
   * Writes the first batch of the queue. The steps are callbacks that exist once, because async
   * functions would allocate more than the rest of a small write.
   */
  #writeNext(): void {
    const batch = this.#queue[0];
    if (batch === undefined) {
      if (isRetrying(this.#state)) this.#resumeWrites();
      this.#endDraining();
      return;
    }
    if (batch === this.#filling) this.#filling = undefined;
    this.#writingBytes = batch.bytes.length;
    const rotates = this.#isRotationDue(batch) && this.#prepareRotation(batch);
    try {
      const writing = rotates ? this.#rotateAndWrite(batch) : this.#write(batch);
      writing.then(this.#onWritten, this.#onFailed);
    } catch (error) {
      this.#onFailed(error);
    }
  }

  #write(batch: LogBatch): Promise<void> {
    return this.#segment.write(batch.sealedFor(this.#segment.number, this.#segment.size));
  }

  readonly #onWritten = (): void => {
    const batch = this.#queue.shift() as LogBatch;
    this.#segment.noteWritten();
    this.#syncs += 1;
    this.#writingBytes = 0;
    if (batch.bytes.length >= SUFFIX_BYTES_MIN) this.#syncsAtLargeBatch = this.#syncs;
    this.#bytesWritten += batch.bytes.length;
    this.#maybePreallocateNext();
    this.#durableSequence = batch.lastSequence;
    this.#recycleWriter(batch.bytes);
    batch.resolve();
    // Lets the callers that awaited this batch run first, so that their next writes join the next
    // batch. The wait is skipped if the next batch accepts no more writes.
    if (this.#queue[0] === this.#filling) this.#writeAtTickEnd();
    else this.#writeNext();
  };

  readonly #onFailed = (error: unknown): void => {
    this.#failedWrites += 1;
    this.#writingBytes = 0;
    const fault = faultOf(error);
    const freeing = fault === 'full' ? this.#makeRoom() : undefined;
    if (freeing !== undefined) {
      void freeing.then(() => this.#writeNext());
      return;
    }
    if (fault === 'failing') this.#becomePoisoned(error);
    else this.#retryLater(fault, error);
    this.#endDraining();
  };

  #isRotationDue({ bytes, startsSegment }: LogBatch): boolean {
    const { fileBytes, isTorn, size } = this.#segment;
    if (isTorn || size === SEGMENT_HEADER_BYTES) return false;
    if (startsSegment || size >= this.#options.segmentBytesMax) return true;
    const followsLargeBatch = this.#syncs - this.#syncsAtLargeBatch < SYNCS_AFTER_LARGE_BATCH;
    if (followsLargeBatch && bytes.length < SUFFIX_BYTES_MIN) return false;
    return this.#preallocator.isReady && size + bytes.length > fileBytes;
  }

  /**
   * Returns whether a new segment may begin with this batch. References must stay in the segment of
   * their sources, so if the queue has any, the new segment begins after the queue.
   */
  #prepareRotation(batch: LogBatch): boolean {
    if (batch.startsSegment) return true;
    if (this.#queue.some(({ hasReferences }) => hasReferences)) {
      if (!this.#queue.some(({ startsSegment }) => startsSegment)) this.startSegment();
      return false;
    }
    this.#window.clear();
    this.#firstReferableSequence = Math.max(this.#firstReferableSequence, batch.firstSequence);
    return true;
  }

  /** Starts the next segment with this batch. */
  async #rotateAndWrite(batch: LogBatch): Promise<void> {
    const lastSequence = batch.firstSequence - 1;
    const full = this.#segment;
    this.#segment = await this.#preallocator.take();
    this.#closed.push({ number: full.number, bytes: full.size, lastSequence });
    this.#finishing = this.#finishing
      .then(() => full.finish())
      .catch((error) => this.#host.log.warn('segment-not-cut', { why: messageOf(error) }));
    await this.#write(batch);
  }

  /**
   * Preallocates the next segment if the log is busy enough. Each preallocated segment is larger
   * than the last.
   */
  #maybePreallocateNext(): void {
    const { segmentBytesMax } = this.#options;
    const { fileBytes, number, size } = this.#segment;
    if (number === this.#preallocatedDuring || size < fileBytes / 2) return;
    if (size < Math.min(PREALLOCATE_AFTER_BYTES, segmentBytesMax / 4)) return;
    if (this.#segment.batchBytesMean > SMALL_BATCH_BYTES) return;
    const bytes = Math.min(segmentBytesMax, PREALLOCATED_BYTES_MAX, GROWTH_FACTOR * fileBytes);
    if (!this.#hasRoomFor(bytes)) return;
    this.#preallocatedDuring = number;
    this.#preallocator.preallocate(bytes);
  }

  #recycleWriter(writer: ByteWriter): void {
    const isUsual = writer.length <= 2 * this.#options.batchBytesTarget;
    if (isUsual && this.#spareWriters.length < SPARE_WRITERS_MAX) this.#spareWriters.push(writer);
  }

  #retryLater(fault: DiskFault, cause: unknown): void {
    this.#filling = undefined;
    const rejection = fault === 'full' ? diskFull(cause) : faultRefusal(fault);
    this.#rejection = rejection;
    for (const batch of this.#queue) batch.reject(rejection);
    if (this.#state === 'closed') return;
    if (fault !== this.#fault) {
      const { log } = this.#host;
      if (fault === 'full') log.error('disk-full', { segment: this.#segment.number });
      else log.error('disk-fault', { fault, why: messageOf(cause) });
    }
    this.#fault = fault;
    this.#state = fault === 'full' ? 'disk-full' : 'disk-fault';
    this.#retry = this.#host.clock.after(RETRY_MS, () => this.#startDraining());
  }

  #resumeWrites(): void {
    const { log } = this.#host;
    const fault = this.#fault;
    if (fault === 'full') log.info('disk-full-healed', { durableSequence: this.#durableSequence });
    else log.info('disk-fault-ended', { fault });
    this.#state = 'open';
    this.#fault = undefined;
    this.#rejection = undefined;
  }

  #becomePoisoned(cause: unknown): void {
    const rejection = logPoisoned(cause);
    this.#rejection = rejection;
    this.#fault = 'failing';
    if (this.#state !== 'closed') this.#state = 'poisoned';
    this.#filling = undefined;
    this.#host.log.error('log-poisoned', { cause: messageOf(cause) });
    for (const batch of this.#queue.splice(0)) batch.reject(rejection);
  }
}

/** Whether the system has refused a write, which the log retries. */
function isRetrying(state: EngineStats['state']): boolean {
  return state === 'disk-full' || state === 'disk-fault';
}
