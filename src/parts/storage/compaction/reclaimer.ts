// Watches for dead data that write-driven compaction would not free. About once a second the
// reclaimer updates the dead-byte estimates and wakes the compactor if a table is worth rewriting.
// It also flushes the memtable early in three cases:
//
// - Writes have nearly stopped. The log keeps every expired and overwritten value until a flush,
//   and the tables keep what the last writes have superseded.
// - A small memtable supersedes a lot of table data, as deletes of large values do.
// - The memtable is nearly full. Replicas get the same writes, so they would otherwise all flush in
//   the same moment, and every quorum would wait. Each node has thresholds of its own.

import { crc32 } from '../../../base/checksum.ts';
import type { Clock, Timer } from '../../../base/host/host.ts';
import { sumOf } from '../../../base/lists/sums.ts';
import type { MemtableStack } from '../memtable/memtable-stack.ts';
import type { SpaceWatch } from '../space-watch.ts';
import { firstMix } from '../sstable/filter.ts';
import type { TableStore } from '../tables/table-store.ts';
import { type CompactionPlan, type PlanOptions, valueBytesOf } from './compaction-plan.ts';
import { DeadBytesEstimator } from './dead-bytes.ts';
import { DropReclaimer, type DropReclaimerDependencies } from './drop-reclaimer.ts';
import { DEAD_SHARES, FREED_SHARE_MIN, planReclaim } from './reclaim-plan.ts';

export interface ReclaimerDependencies {
  readonly clock: Clock;
  readonly nodeId: string;
  readonly tables: TableStore;
  readonly memtables: MemtableStack;
  readonly space: DropReclaimerDependencies['space'] & Pick<SpaceWatch, 'isCrowdedBy'>;
  readonly options: PlanOptions;
  /** Returns the current size of the commit log and the total bytes written to it. */
  readonly logStats: () => { readonly logBytes: number; readonly logBytesWritten: number };
  /** Returns the time up to which expired values are stripped (see Engine.setExpiryHorizon). */
  readonly horizonMs: () => number;
  /** Flushes the active memtable and frees the log. */
  readonly flush: () => void;
  /** Called when plan() or `drops.plan()` would return a step. */
  readonly onDue: () => void;
}

const PASS_INTERVAL_MS = 1_000;
/**
 * Estimating a table takes 0.1 ms if its sample and the filters are cached, and several
 * milliseconds otherwise. So a slice has as many tables as fit into SLICE_MS, and is followed by a
 * pause in proportion to its duration, which keeps estimation at about 2 % of the time.
 */
const SLICE_MS = 1;
const PAUSE_PER_SLICE_MS = 50;
const SLICE_PAUSE_MS_MAX = 500;
const TABLES_PER_SLICE = 8;
const SLICE_PAUSE_MS = 2;
/** The pause after a slice that had to wait for the disk. */
const DISK_PAUSE_MS = 50;
const PAUSE_MS_PER_TABLE = 10;
/**
 * Length of the window over which the write rate is measured. At most one early flush happens per
 * window.
 */
const WINDOW_MS = 10_000;
/** A node is idle if it writes less than this fraction of a full table per window (100 KB/s). */
const IDLE_SHARE = 1 / 64;
/**
 * An early flush must free at least this fraction of a full table, to avoid creating many tiny
 * tables. Less is enough if writes have nearly stopped and much of a small store is superseded.
 */
const FLUSHED_SHARE_MIN = 1 / 8;
/**
 * Writes count as nearly stopped if they would need this many windows, an hour, to write the log
 * again. So a steady load is flushed at most once an hour. A node's own limit is up to twice this.
 */
const WINDOWS_IN_LOG = 360;
/** Lowest fill ratio at which a memtable is flushed early under steady writes. */
const EARLY_FILL_MIN = 0.8;
/**
 * An early flush requires this many superseded bytes per logged byte. Ordinary overwrites supersede
 * about as much as they log, which the memtable size already bounds.
 */
const REPLACED_PER_LOGGED_BYTE = 2;
/**
 * Superseding less than this fraction of all data is unlikely to make any table worth rewriting.
 */
const REPLACED_SHARE_MIN = 1 / 8;
/**
 * Compaction runs at least fast enough to free the dead bytes in this many seconds, up to PACE_MAX.
 * An idle node uses PACE_MAX, because its remaining work is finite, and a slow merge would keep its
 * inputs and its output on the disk for minutes.
 */
const RECLAIM_SECONDS = 10;
const PACE_MAX = 32 * 1024 * 1024;
/**
 * The overwritten and expired bytes that may stay on a crowded disk, as a share of the files. It
 * exceeds DEAD_SHARES.crowded, because a step also pays for reading the newer tables.
 */
const KEPT_SHARE = 1 / 16;

export class Reclaimer {
  readonly estimator: DeadBytesEstimator;
  readonly drops: DropReclaimer;
  readonly #dependencies: ReclaimerDependencies;
  #timer: Timer;
  #window: { readonly startMs: number; readonly logBytesWritten: number };
  /** The bytes that were logged in the previous window. */
  #written = 0;
  #earlyFlushes = 0;
  /** A number from 0 to 1 that differs between nodes, and changes with each early flush. */
  #spread: number;
  #isIdle = false;
  #deadShare: number = DEAD_SHARES.busy;
  #isStopped = false;
  #leastPace = 0;
  #sliceTables = TABLES_PER_SLICE;

  constructor(parts: ReclaimerDependencies) {
    this.#dependencies = parts;
    this.estimator = new DeadBytesEstimator(parts.tables, parts.memtables);
    this.drops = new DropReclaimer({ ...parts, estimator: this.estimator });
    this.#spread = drawSpread(parts.nodeId, 0);
    // The windows of nodes that start together end at different times.
    const startMs = parts.clock.monotonicMs() + this.#spread * WINDOW_MS;
    this.#window = { startMs, logBytesWritten: 0 };
    this.#timer = parts.clock.about(PASS_INTERVAL_MS, () => this.#beginPass());
  }

  /** Minimum compaction rate in bytes per second, regardless of CPU load. */
  get leastPace(): number {
    return this.#leastPace;
  }

  /** Estimated bytes of tables and value files that no reader of the current data needs. */
  get deadBytes(): number {
    const { set, values } = this.#dependencies.tables;
    const { dead, dropped } = this.estimator.totals();
    const recordsBytes = sumOf(values.readable, ({ bytes }) => bytes);
    const usedBytes = valueBytesOf(set.infos.sound) + valueBytesOf(set.infos.suspects);
    return dead + dropped + Math.max(0, recordsBytes - usedBytes);
  }

  /** The part of `deadBytes` that is freed at the latest when the disk needs the space. */
  get freeableBytes(): number {
    const { deadBytes } = this;
    const otherBytes = Math.max(0, deadBytes - this.drops.droppedBytes);
    return deadBytes - Math.min(otherBytes, KEPT_SHARE * (this.#fileBytes - deadBytes));
  }

  get #fileBytes(): number {
    const { set, values } = this.#dependencies.tables;
    return set.bytes + values.bytes;
  }

  /** Returns the step that is due according to the latest estimates. */
  plan(): CompactionPlan | undefined {
    const { options, tables } = this.#dependencies;
    const { sound, levels } = tables.set.infos;
    return planReclaim(
      { sound, levels, dead: this.estimator.estimates, deadShare: this.#deadShare },
      options,
    );
  }

  /**
   * Returns a step that should precede `merge`, if any. A small store merges all its tables at
   * once, so it holds the inputs and the output at the same time. Removing the dead bytes from the
   * inputs first lowers that peak from three times the live data to about twice.
   */
  planBefore(merge: CompactionPlan | undefined): CompactionPlan | undefined {
    const { options, tables } = this.#dependencies;
    if (merge?.kind !== 'bottom' || tables.set.level0.length >= options.fanOut) return undefined;
    return tables.set.sound.length > TABLES_PER_SLICE ? undefined : this.plan();
  }

  /** Updates the estimates for planBefore(), because a merge becomes due with a flush. */
  async prepare(): Promise<void> {
    const { horizonMs, tables } = this.#dependencies;
    if (tables.set.sound.length > TABLES_PER_SLICE) return;
    await this.estimator.update(this.estimator.outdated(horizonMs()), horizonMs());
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer.cancel();
  }

  #beginPass(): void {
    const outdated = this.estimator.outdated(this.#dependencies.horizonMs());
    this.#continuePass(outdated, Math.max(PASS_INTERVAL_MS, PAUSE_MS_PER_TABLE * outdated.length));
  }

  #continuePass(outdated: number[], pauseMs: number): void {
    const { clock, horizonMs, onDue } = this.#dependencies;
    const slice = outdated.splice(0, this.#sliceTables);
    const startMs = clock.monotonicMs();
    const reading = this.estimator.update(slice, horizonMs());
    const heldMs = clock.monotonicMs() - startMs;
    const fitting = heldMs > 0 ? Math.floor((SLICE_MS * slice.length) / heldMs) : TABLES_PER_SLICE;
    if (slice.length > 0) this.#sliceTables = Math.max(1, Math.min(TABLES_PER_SLICE, fitting));
    const continueAfter = (leastMs: number) => {
      const sliceMs = Math.min(SLICE_PAUSE_MS_MAX, PAUSE_PER_SLICE_MS * heldMs);
      const next = () => this.#continuePass(outdated, pauseMs);
      if (!this.#isStopped) this.#timer = clock.after(Math.max(leastMs, sliceMs), next);
    };
    if (reading instanceof Promise) {
      void reading.then(() => continueAfter(DISK_PAUSE_MS));
      return;
    }
    if (outdated.length > 0) {
      continueAfter(SLICE_PAUSE_MS);
      return;
    }
    this.#timer = clock.about(pauseMs, () => this.#beginPass());
    const { dead, unflushed } = this.estimator.totals();
    if (clock.monotonicMs() - this.#window.startMs >= WINDOW_MS) this.#endWindow(unflushed);
    if (this.#isNearlyFull()) this.#flushEarly();
    this.#chooseDeadShare();
    const isDue = this.plan() !== undefined;
    const pace = isDue ? Math.min(PACE_MAX, dead / RECLAIM_SECONDS) : 0;
    this.#leastPace = this.#isIdle ? PACE_MAX : pace;
    if (isDue || this.drops.isDue) onDue();
  }

  #chooseDeadShare(): void {
    const sizes = { deadBytes: this.deadBytes, dataBytes: this.#fileBytes };
    if (this.#dependencies.space.isCrowdedBy(sizes)) this.#deadShare = DEAD_SHARES.crowded;
    else this.#deadShare = this.#isIdle ? DEAD_SHARES.idle : DEAD_SHARES.busy;
    // A busy node relocates its values together with its merges (relocation.ts).
    this.drops.garbageShare = this.#deadShare === DEAD_SHARES.busy ? undefined : this.#deadShare;
  }

  /**
   * Ends a write-rate window. `replaced` is the number of bytes in tables that memtables make
   * obsolete.
   */
  #endWindow(replaced: number): void {
    const { clock, logStats, memtables, options } = this.#dependencies;
    const { logBytes, logBytesWritten } = logStats();
    const startMs = clock.monotonicMs();
    const windows = (startMs - this.#window.startMs) / WINDOW_MS;
    const written = (logBytesWritten - this.#window.logBytesWritten) / windows;
    this.#window = { startMs, logBytesWritten };
    this.#written = written;
    this.#isIdle = written < IDLE_SHARE * options.tableBytesTarget;
    if (memtables.sealedCount > 0) return;
    const hasStopped = logBytes > WINDOWS_IN_LOG * (1 + this.#spread) * written;
    const isMuchReplaced =
      replaced >= REPLACED_SHARE_MIN * this.#fileBytes &&
      replaced >= FREED_SHARE_MIN * options.tableBytesTarget;
    const isDue =
      logBytes + replaced < FLUSHED_SHARE_MIN * options.tableBytesTarget
        ? hasStopped && isMuchReplaced
        : hasStopped || (isMuchReplaced && replaced >= REPLACED_PER_LOGGED_BYTE * logBytes);
    if (isDue) this.#flushEarly();
  }

  #isNearlyFull(): boolean {
    const { logStats, memtables } = this.#dependencies;
    const fillMax = 1 - (1 - EARLY_FILL_MIN) * this.#spread;
    if (memtables.fill < fillMax || memtables.sealedCount > 0) return false;
    return this.#written > 0 && logStats().logBytesWritten > this.#window.logBytesWritten;
  }

  #flushEarly(): void {
    const { flush, nodeId } = this.#dependencies;
    this.#earlyFlushes += 1;
    this.#spread = drawSpread(nodeId, this.#earlyFlushes);
    flush();
  }
}

function drawSpread(nodeId: string, count: number): number {
  return firstMix(crc32(Buffer.from(nodeId)), count) / 2 ** 32;
}
