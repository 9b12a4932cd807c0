// Flushes sealed memtables to tables, oldest first, and then deletes the log segments that held
// their writes. Sorting and writing run as a background job on another thread, which shares the
// memory of the memtable. The steps are ordered so that a crash between any two of them is
// harmless:
//
//   1 the log is durable up to the memtable's last write: no table is ahead of the log
//   2 the table is written and synced, and so is its name in the directory
//   3 the manifest names the table and the first log segment that is still needed
//   4 readers see the table instead of the memtable
//   5 older log segments are deleted
//
// Once step 3 has been attempted, the manifest may list the table, so the flusher never deletes the
// table's file. Instead it retries step 3 until it succeeds.

import { hasCode, messageOf } from '../../base/errors.ts';
import type { Host, Job } from '../../base/host/host.ts';
import { sumBytes } from '../../base/lists/sums.ts';
import { BackgroundLoop } from './background-loop.ts';
import type { FlushJob, FlushResult } from './flush-job.ts';
import type { Memtable } from './memtable/memtable.ts';
import type { MemtableStack, SealedMemtable } from './memtable/memtable-stack.ts';
import { type JobHost, startPacedJob } from './paced-job.ts';
import { engineClosed } from './storage-errors.ts';
import { restoreTableInfo, type TableInfo } from './table-entry.ts';
import type { FlushedState, TableStore } from './tables/table-store.ts';

/** The subset of the commit log's interface that a flush needs. */
export interface FlushedLog {
  readonly lastSequence: number;
  /**
   * Resolves when the log is durable up to `sequence`. Rejects with LOG_POISONED or CLOSED, or with
   * DISK_FULL or IO_ERROR while the log retries a write that the system has refused.
   */
  whenDurable(sequence: number): Promise<void>;
  firstSegmentAfter(sequence: number): number;
  dropBefore(number: number): Promise<void>;
}

export interface FlusherDependencies {
  readonly host: Pick<Host, 'clock' | 'log'> & JobHost;
  readonly memtables: MemtableStack;
  readonly log: FlushedLog;
  readonly tables: TableStore;
  /** Values of this length or more go into a value file. */
  readonly largeValueBytes: number;
  /** Returns the time up to which expired values are stripped (see Engine.setExpiryHorizon). */
  readonly horizonMs: () => number;
  /** Returns the minimum rate at which the flush job must run (see startPacedJob). */
  readonly leastPace: () => number;
  /** Called in the same event-loop tick in which a table replaces a memtable. */
  readonly onFlushed: () => void;
}

const LOG_RETRY_MS = 1_000;

export class Flusher {
  readonly #dependencies: FlusherDependencies;
  readonly loop: BackgroundLoop;
  /**
   * The table written for the oldest sealed memtable, which is durable but not yet installed. Empty
   * if all entries were dropped.
   */
  #written: readonly TableInfo[] | undefined;
  #current: Job | undefined;
  readonly counts = { flushes: 0, flushBytesWritten: 0, expiredBytesStripped: 0 };

  constructor(parts: FlusherDependencies) {
    this.#dependencies = parts;
    this.loop = new BackgroundLoop(parts.host, 'flush', () => this.flushOldest());
  }

  /** Cancels the running flush and resolves when it has finished. */
  async stop(): Promise<void> {
    const stopped = this.loop.stop();
    this.#current?.cancel();
    await stopped;
  }

  /**
   * Flushes the oldest sealed memtable. Resolves with false if there is none. Rejects with CLOSED
   * or a retryable error.
   */
  async flushOldest(): Promise<boolean> {
    const { log, memtables } = this.#dependencies;
    const sealed = memtables.oldestSealed;
    if (sealed === undefined) return false;
    const { memtable } = sealed;
    const flushedSequence = memtable.lastSequence;
    await this.#waitUntilDurable(flushedSequence);
    this.#written ??= await this.#write(memtable);
    // The log starts a new segment with the next batch. Once that batch is durable, the previous
    // segments can be deleted.
    const settled = () => undefined;
    await log.whenDurable(log.lastSequence).then(settled, settled);
    const firstSegment = log.firstSegmentAfter(flushedSequence);
    const flushedState = () => ({ flushedSequence, firstSegment, summary: sealed.summary });
    await this.#install(sealed, this.#written, flushedState);
    await this.#dropLog(firstSegment);
    return true;
  }

  /**
   * Waits until the log is durable up to `sequence`, retrying as long as the log does. Rejects with
   * LOG_POISONED or CLOSED.
   */
  async #waitUntilDurable(sequence: number): Promise<void> {
    for (;;) {
      this.loop.throwIfStopped();
      try {
        await this.#dependencies.log.whenDurable(sequence);
        return;
      } catch (error) {
        if (!hasCode(error, 'DISK_FULL') && !hasCode(error, 'IO_ERROR')) throw error;
      }
      await this.loop.sleep(LOG_RETRY_MS);
    }
  }

  async #write(memtable: Memtable): Promise<readonly TableInfo[]> {
    const { host, largeValueBytes, tables } = this.#dependencies;
    const startMs = host.clock.monotonicMs();
    const [info] = await this.#run({
      image: memtable.image,
      number: tables.takeNumbers(1),
      valuesNumber: tables.takeNumbers(1),
      largeValueBytes,
      drops: tables.drops.upTo(memtable.lastSequence).drops(),
      droppedUpTo: memtable.lastSequence,
      horizonMs: this.#dependencies.horizonMs(),
    });
    if (info === undefined) return [];
    const bytes = info.bytes + sumBytes(info.values);
    this.counts.flushBytesWritten += bytes;
    const ms = Math.round(host.clock.monotonicMs() - startMs);
    host.log.info('flushed', { table: info.number, entries: info.entries, bytes, ms });
    return [info];
  }

  /**
   * Runs the flush job. Rejects as the job does, with JOB_FAILED if the job's thread died, or with
   * CLOSED.
   */
  async #run(job: FlushJob): Promise<readonly TableInfo[]> {
    const { host, leastPace } = this.#dependencies;
    this.#current = startPacedJob(host, { name: 'flush', kind: 'flush', order: job, leastPace });
    try {
      const result = (await this.#current.done) as FlushResult;
      if (result.kind === 'cancelled') throw engineClosed();
      this.counts.expiredBytesStripped += result.bytesStripped;
      return result.tables.map(restoreTableInfo);
    } catch (error) {
      const { number, valuesNumber } = job;
      if (hasCode(error, 'JOB_FAILED')) {
        await this.#dependencies.tables.removeUnfinished(number, valuesNumber + 1);
      }
      throw error;
    } finally {
      this.#current = undefined;
    }
  }

  async #install(
    sealed: SealedMemtable,
    added: readonly TableInfo[],
    flushedState: () => FlushedState,
  ): Promise<void> {
    const { memtables, onFlushed, tables } = this.#dependencies;
    try {
      await tables.install({ added, removed: [], flushedState }, () => {
        memtables.noteFlushed(sealed);
        this.#written = undefined;
        this.counts.flushes += 1;
        onFlushed();
      });
    } catch (error) {
      // The bytes read back differ from the bytes written. The next attempt rewrites the table
      // under a new file number.
      if (hasCode(error, 'CORRUPTION')) this.#written = undefined;
      throw error;
    }
  }

  async #dropLog(firstSegment: number): Promise<void> {
    try {
      await this.#dependencies.log.dropBefore(firstSegment);
    } catch (error) {
      // The next flush or the next startup retries the removal.
      this.#dependencies.host.log.warn('segment-not-removed', { why: messageOf(error) });
    }
  }
}
