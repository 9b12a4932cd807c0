// Watches for dead data that no write would make the engine free. About once a second it updates
// the estimates of dead bytes, wakes the compactor if a table is worth rewriting, and has the
// memtable flushed early in two cases:
//
// - Writes have nearly stopped. The log keeps every expired and overwritten value until a flush.
// - A small memtable replaces much data in tables, as deletes of large values do.

import type { Clock, Timer } from '../../host/host.ts';
import type { MemtableStack } from '../memtable/memtable-stack.ts';
import type { TableStore } from '../tables/table-store.ts';
import type { CompactionPlan, PlanOptions } from './compaction-plan.ts';
import { DeadBytesEstimator } from './dead-bytes.ts';
import { planReclaim } from './reclaim-plan.ts';

export interface ReclaimerParts {
  readonly clock: Clock;
  readonly tables: TableStore;
  readonly memtables: MemtableStack;
  readonly options: PlanOptions;
  /** The current size of the log, and all that it has written. */
  readonly logStats: () => { readonly logBytes: number; readonly logBytesWritten: number };
  /** See Engine.setExpiryHorizon. */
  readonly horizonMs: () => number;
  /** Flushes the active memtable and frees the log. */
  readonly flush: () => void;
  /** Called when plan() has a step. */
  readonly onDue: () => void;
}

const PASS_MS = 1_000;
/** A table takes about 0.1 ms. These bound a stall to 1 ms, and the passes to 1 % of the time. */
const TABLES_PER_SLICE = 8;
const SLICE_PAUSE_MS = 2;
const PAUSE_MS_PER_TABLE = 10;
/** The rate of writes is measured over this time, which also limits the rate of early flushes. */
const WINDOW_MS = 10_000;
/** A node is idle if it writes less than this share of a full table in a window: 100 KB/s. */
const IDLE_SHARE = 1 / 64;
/** An early flush must free this share of a full table, or it would make many tiny tables. */
const FLUSHED_SHARE_MIN = 1 / 8;
/** Writes have nearly stopped if the log is so many times as large as those of a window. */
const WINDOWS_IN_LOG = 8;
/** Overwrites replace about as much as they log, and the size of a memtable bounds that. */
const REPLACED_PER_LOGGED_BYTE = 2;
/** Less than this share of all data would hardly make a table worth rewriting. */
const REPLACED_SHARE_MIN = 1 / 8;
/** Compaction is at least fast enough to free the dead bytes in this time, up to PACE_MAX. */
const RECLAIM_SECONDS = 10;
const PACE_MAX = 32 * 1024 * 1024;

export class Reclaimer {
  readonly estimator: DeadBytesEstimator;
  readonly #parts: ReclaimerParts;
  #timer: Timer;
  #window: { readonly startMs: number; readonly logBytesWritten: number };
  #isIdle = false;
  #leastPace = 0;

  constructor(parts: ReclaimerParts) {
    this.#parts = parts;
    this.estimator = new DeadBytesEstimator(parts.tables, parts.memtables);
    this.#window = { startMs: parts.clock.monotonicMs(), logBytesWritten: 0 };
    this.#timer = parts.clock.about(PASS_MS, () => this.#beginPass());
  }

  /** Bytes a second that compaction must not fall below, however busy the processors are. */
  get leastPace(): number {
    return this.#leastPace;
  }

  /** The step that is due according to the last estimates. */
  plan(): CompactionPlan | undefined {
    const { options, tables } = this.#parts;
    const sound = tables.set.sound.map(({ info }) => info);
    return planReclaim({ sound, dead: this.estimator.estimates, isIdle: this.#isIdle }, options);
  }

  stop(): void {
    this.#timer.cancel();
  }

  #beginPass(): void {
    const outdated = this.estimator.outdated(this.#parts.horizonMs());
    this.#continuePass(outdated, Math.max(PASS_MS, PAUSE_MS_PER_TABLE * outdated.length));
  }

  #continuePass(outdated: number[], pauseMs: number): void {
    const { clock, horizonMs, onDue } = this.#parts;
    const slice = outdated.splice(0, TABLES_PER_SLICE);
    if (slice.length > 0) this.estimator.update(slice, horizonMs());
    if (outdated.length > 0) {
      this.#timer = clock.after(SLICE_PAUSE_MS, () => this.#continuePass(outdated, pauseMs));
      return;
    }
    this.#timer = clock.about(pauseMs, () => this.#beginPass());
    const { dead, unflushed } = this.estimator.totals();
    if (clock.monotonicMs() - this.#window.startMs >= WINDOW_MS) this.#endWindow(unflushed);
    const isDue = this.plan() !== undefined;
    this.#leastPace = isDue ? Math.min(PACE_MAX, dead / RECLAIM_SECONDS) : 0;
    if (isDue) onDue();
  }

  /** `replaced` is the number of bytes in tables that memtables make obsolete. */
  #endWindow(replaced: number): void {
    const { clock, flush, logStats, memtables, options, tables } = this.#parts;
    const { logBytes, logBytesWritten } = logStats();
    const startMs = clock.monotonicMs();
    const windows = (startMs - this.#window.startMs) / WINDOW_MS;
    const written = (logBytesWritten - this.#window.logBytesWritten) / windows;
    this.#window = { startMs, logBytesWritten };
    this.#isIdle = written < IDLE_SHARE * options.tableBytesTarget;
    if (memtables.sealedCount > 0) return;
    if (logBytes + replaced < FLUSHED_SHARE_MIN * options.tableBytesTarget) return;
    const dataBytes = tables.set.bytes + tables.values.bytes;
    const replacedMin = Math.max(
      REPLACED_PER_LOGGED_BYTE * logBytes,
      REPLACED_SHARE_MIN * dataBytes,
    );
    if (logBytes > WINDOWS_IN_LOG * written || replaced >= replacedMin) flush();
  }
}
