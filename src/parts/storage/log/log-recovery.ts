// Recovers the commit log after any kind of shutdown. Recovery must distinguish a torn tail, which
// is normal after a crash, from corruption of acknowledged data.
//
//   finding                                                meaning and action
//   zeros after the last batch of a segment                preallocated and not used
//   bad batch, followed only by zeros, also in
//     preallocated segments after it                       torn, never acknowledged: cut off
//   the same, after a clean shutdown                       corrupt (all was durable): refused
//   last write differs from that of the clean shutdown     loss: refused
//   bad batch, followed by a good one or by a later
//     segment that was in use                              corrupt: refused
//   last segment shorter than its header, or with a bad
//     header and nothing after it                          torn during its creation: removed
//   segments without batches after the last segment
//     that has any                                         preallocated or just begun: removed
//   any other bad header, gap in segments or sequences     corrupt or lost: refused
//   segment before the first one that is needed            obsolete: removed
//   gap in sequences that are all in tables                lost, but not needed
//   log.new                                                unfinished: removed
//
// The manifest records the first required segment and the last sequence number that is in tables.
// Replay skips writes up to that sequence number. The manifest names a segment only after the
// segment is durable, so the first required segment cannot have been torn during its creation.
//
// If recovery fails, the log is left unchanged: recovery never truncates acknowledged data. The one
// exception is corruption of the very last batch, which is indistinguishable from a torn tail, so
// this replica loses that batch. Truncating the tail also renews the incarnation
// (identity-file.ts), so peers are not misled, and repair restores the data.
//
// After a killed process or a failed sync, the bytes that were read may exist only in the page
// cache. So unless the shutdown was clean, the last segment is made durable before its contents are
// used.
//
// Replay may flush memtables to tables as it proceeds (see open-engine.ts), but it never flushes
// the last batch.
//
// After recovery, the log appends to the last segment that has a batch instead of starting a new
// segment. This is safe because a batch's checksum depends on its position, so stale bytes cannot
// be mistaken for a batch. It also prevents a node that restarts often from accumulating many small
// files.

import { hasCode } from '../../../base/errors.ts';
import type { Disk, Log } from '../../../base/host/host.ts';
import { corruption } from '../storage-errors.ts';
import type { ClosedSegment } from './commit-log.ts';
import {
  type ChangeTarget,
  checkSegmentHeader,
  isSegmentHeaderWhole,
  replayBatch,
  SEGMENT_HEADER_BYTES,
  segmentName,
  segmentNumberOf,
} from './log-format.ts';
import { LogSegment, removeUnfinishedSegment } from './log-segment.ts';
import { SegmentReader } from './segment-reader.ts';
import { ReplayWindow } from './shared-window.ts';

export interface RecoveredLog extends LogFindings {
  /** The last segment, open for appending. */
  readonly segment: LogSegment;
}

export interface LogFindings {
  readonly lastSequence: number;
  /** The segments before the last one. */
  readonly closed: readonly ClosedSegment[];
  readonly batches: number;
  readonly bytesCut: number;
}

/**
 * The state of the log according to the identity file and the manifest, known before the log is
 * read.
 */
export interface LogExpectation {
  /** The last sequence number at a clean shutdown; undefined after an unclean shutdown. */
  readonly closedAt: number | undefined;
  readonly firstSegment: number;
  /** All writes up to this sequence are in tables. */
  readonly flushedSequence: number;
  /** Whether the manifest names `firstSegment`, so that it must exist. */
  readonly isNamed: boolean;
}

/** Receives the replayed log. */
export interface ReplayTarget {
  readonly target: ChangeTarget;
  /**
   * Called between two batches. The next batch proves that all writes replayed so far are durable.
   * If the callback returns a promise, replay waits for it.
   */
  readonly makeRoom?: () => Promise<void> | undefined;
}

/**
 * Replays the required segments in order. Rejects with CORRUPTION, NEWER_FORMAT, OLDER_FORMAT or a
 * disk error.
 */
export async function recoverLog(
  host: { readonly disk: Disk; readonly log: Log },
  expectation: LogExpectation,
  into: ReplayTarget,
): Promise<RecoveredLog> {
  const recovery = new LogRecovery(host.disk, host.log, expectation, into);
  return recovery.run();
}

/** Reports what recoverLog() would find, and rejects with the same errors, but changes nothing. */
export function inspectLog(
  host: { readonly disk: Disk; readonly log: Log },
  expectation: LogExpectation,
  target: ChangeTarget,
): Promise<LogFindings> {
  return new LogRecovery(host.disk, host.log, expectation, { target }).replay();
}

interface Tear {
  readonly file: string;
  readonly offset: number;
  readonly bytes: number;
}

class LogRecovery {
  readonly #disk: Disk;
  readonly #log: Log;
  readonly #expected: LogExpectation;
  readonly #into: ReplayTarget;
  /** The last sequence replayed so far; undefined before the first batch. */
  #lastSequence: number | undefined;
  #batches = 0;
  #window = new ReplayWindow();
  /** The torn tail, if one was found. */
  #torn: Tear | undefined;

  constructor(disk: Disk, log: Log, expected: LogExpectation, into: ReplayTarget) {
    this.#disk = disk;
    this.#log = log;
    this.#expected = expected;
    this.#into = into;
  }

  async run(): Promise<RecoveredLog> {
    const { tail, size, ...findings } = await this.replay();
    if (this.#torn !== undefined) this.#log.warn('log-tail-cut', { ...this.#torn });
    for (const number of await this.#segmentNumbers()) {
      const isNeeded = number >= this.#expected.firstSegment && number <= tail;
      if (!isNeeded) await this.#disk.remove(segmentName(number));
    }
    await removeUnfinishedSegment(this.#disk);
    return { ...findings, segment: await this.#openTail(tail, size) };
  }

  /**
   * Reads and verifies the log without changing it. `tail` is the last segment that has a batch,
   * and `size` is the length of its valid prefix.
   */
  async replay(): Promise<LogFindings & { readonly tail: number; readonly size: number }> {
    const { firstSegment, closedAt, isNamed, flushedSequence } = this.#expected;
    const all = await this.#segmentNumbers();
    const numbers = checkGaps(
      all.filter((number) => number >= firstSegment),
      firstSegment,
    );
    if (numbers.length === 0 && (closedAt !== undefined || isNamed)) {
      const why = isNamed ? 'the manifest names it' : 'the node was closed cleanly';
      throw corruption(segmentName(firstSegment), `missing, though ${why}`);
    }
    const segments: ClosedSegment[] = [];
    let tail = firstSegment;
    for (const number of numbers) {
      const before = this.#batches;
      const bytes = await this.#replaySegment(number, number === numbers.at(-1));
      if (this.#batches > before) tail = number;
      segments.push({ number, bytes, lastSequence: this.#lastSequence ?? flushedSequence });
    }
    const size = segments.find(({ number }) => number === tail)?.bytes ?? 0;
    const lastSequence = Math.max(this.#lastSequence ?? 0, flushedSequence);
    this.#checkEnd(tail, lastSequence);
    const closed = segments.filter(({ number }) => number < tail);
    const bytesCut = this.#torn?.bytes ?? 0;
    return { tail, size, lastSequence, closed, batches: this.#batches, bytesCut };
  }

  /** The numbers of all segments in the directory, ascending. */
  async #segmentNumbers(): Promise<number[]> {
    const numbers = (await this.#disk.list()).map(segmentNumberOf);
    return numbers.filter((number) => number !== undefined).sort((a, b) => a - b);
  }

  /**
   * Replays a segment and resolves to the size of its valid prefix, or to 0 if the segment was torn
   * during its creation.
   */
  async #replaySegment(number: number, isLast: boolean): Promise<number> {
    const file = await this.#disk.open(segmentName(number));
    try {
      const reader = new SegmentReader(file, number);
      const header = await reader.header();
      const isHeaderTorn = !isSegmentHeaderWhole(header) && reader.size <= SEGMENT_HEADER_BYTES;
      if (isLast && isHeaderTorn && this.#mayBeTornAtCreation(number)) {
        this.#recordTear(reader, 0, reader.size);
        return 0;
      }
      checkSegmentHeader(header, number);
      const end = await this.#replayBatches(reader);
      await this.#checkRemainder(reader, end);
      return end;
    } finally {
      await file.close();
    }
  }

  #mayBeTornAtCreation(number: number): boolean {
    const { closedAt, isNamed, firstSegment } = this.#expected;
    return closedAt === undefined && !(isNamed && number === firstSegment);
  }

  /** Makes the last segment durable and opens it for appending. */
  async #openTail(number: number, size: number): Promise<LogSegment> {
    if (size > 0) {
      const isDurable = this.#expected.closedAt !== undefined;
      const open = isDurable ? LogSegment.open : LogSegment.secure;
      return open(this.#disk, number, size);
    }
    if ((await this.#disk.list()).includes(segmentName(number))) {
      await this.#disk.remove(segmentName(number));
    }
    return LogSegment.create(this.#disk, number);
  }

  /**
   * Replays the batches of a segment. Resolves to the offset of the first invalid batch, or to the
   * file size.
   */
  async #replayBatches(reader: SegmentReader): Promise<number> {
    this.#window = new ReplayWindow();
    let offset = SEGMENT_HEADER_BYTES;
    for (;;) {
      const payload = reader.batchInMemory(offset) ?? (await reader.batchAt(offset));
      if (payload === undefined) return offset;
      const waiting = this.#into.makeRoom?.();
      if (waiting !== undefined) await waiting;
      this.#replayPayload(reader, offset, payload);
      offset = reader.endOfBatch(payload, offset);
    }
  }

  #replayPayload(reader: SegmentReader, offset: number, payload: Buffer): void {
    if (this.#torn !== undefined) throw corruptionBeforeSegment(this.#torn, reader.name);
    const location = `the batch at offset ${offset}`;
    const { flushedSequence } = this.#expected;
    try {
      const { target } = this.#into;
      const { first, last } = replayBatch(payload, flushedSequence, target, this.#window);
      this.#checkOrder(reader.name, location, first);
      this.#lastSequence = last;
      this.#batches += 1;
    } catch (error) {
      if (!hasCode(error, 'BAD_BYTES')) throw error;
      throw corruption(reader.name, `${location} cannot be read`, error);
    }
  }

  /** Throws CORRUPTION unless every write before `first` was replayed or is in a table. */
  #checkOrder(file: string, location: string, first: number): void {
    const before = this.#lastSequence ?? 0;
    const expected = Math.max(before, this.#expected.flushedSequence) + 1;
    const isFirst = this.#lastSequence === undefined;
    if (isFirst ? first <= expected : first > before && first <= expected) return;
    throw corruption(file, `${location} begins with write ${first} instead of ${expected}`);
  }

  /** Throws CORRUPTION if the bytes after `end` may have been acknowledged. */
  async #checkRemainder(reader: SegmentReader, end: number): Promise<void> {
    const zerosFrom = await reader.startOfZeros(end);
    const isUnused = end === SEGMENT_HEADER_BYTES && end === zerosFrom && reader.size > end;
    // A segment is used only when the segment before it is completely durable.
    if (this.#torn !== undefined && !isUnused)
      throw corruptionBeforeSegment(this.#torn, reader.name);
    if (zerosFrom === end) return;
    const next = await reader.nextBatchAfter(end);
    if (next === undefined) this.#recordTear(reader, end, zerosFrom);
    else {
      const what = `bytes ${end} to ${next - 1} are damaged`;
      throw corruption(reader.name, `${what}, and a whole batch follows at offset ${next}`);
    }
  }

  #recordTear({ name: file }: SegmentReader, offset: number, to: number): void {
    if (this.#torn !== undefined) throw corruptionBeforeSegment(this.#torn, file);
    this.#torn = { file, offset, bytes: to - offset };
  }

  /** Throws CORRUPTION if the log does not end where a clean shutdown left it. */
  #checkEnd(tail: number, lastSequence: number): void {
    const { closedAt } = this.#expected;
    if (closedAt === undefined) return;
    const torn = this.#torn;
    if (torn !== undefined) {
      throw corruption(torn.file, `${describeTear(torn)}, though it was closed cleanly`);
    }
    if (lastSequence === closedAt) return;
    const what = `the log ends with write ${lastSequence}, but was closed at write ${closedAt}`;
    throw corruption(segmentName(tail), what);
  }
}

function corruptionBeforeSegment(torn: Tear, later: string): Error {
  return corruption(torn.file, `${describeTear(torn)}, and ${later} was begun after it`);
}

function describeTear({ offset, bytes }: Tear): string {
  return `bytes ${offset} to ${offset + bytes - 1} are damaged`;
}

function checkGaps(numbers: number[], firstSegment: number): number[] {
  for (const [index, number] of numbers.entries()) {
    const expected = firstSegment + index;
    if (number === expected) continue;
    const range = number - 1 > expected ? ` to ${segmentName(number - 1)}` : '';
    throw corruption(
      segmentName(expected),
      `missing${range}, though ${segmentName(number)} exists`,
    );
  }
  return numbers;
}
