// Keeps the connections of a node within its limit of open files. The process, the data directory
// and the peers come first, and the rest is the capacity of the connection budget. The capacity
// follows the limit and the data while the node runs, and so does the number of data files that the
// engine may keep open.

import { readdir } from 'node:fs/promises';
import { messageOf } from '../../base/errors.ts';
import { errnoOf } from '../../base/host/disk/node-disk-file.ts';
import type { Clock, Log, Timer } from '../../base/host/host.ts';
import { ConnectionBudget } from '../../base/host/network/connection-budget.ts';
import {
  DIRECT_READS_LIMIT_MIN,
  RAISE_LIMIT_FIX,
  readOpenFileLimit,
} from '../../base/host/open-file-limit.ts';
import { OPEN_FILES_MAX } from '../../parts/storage/open-engine.ts';
import { DEFAULT_RESP_LIMITS } from '../../redis/sessions/limits.ts';

/** Node.js, the listeners and the log take about 30 files, and up to six threads take 4 each. */
const PROCESS_FILES = 64;
/** The files that the engine has open for its log and its jobs, apart from those for reads. */
const WRITTEN_FILES_MAX = 128;
/** Data files may take this share of the limit, or all that a full connection budget leaves. */
const DATA_SHARE = 1 / 4;
const FULL_BUDGET_FILES = 16_384;
/** Two channels in each direction, and one connection that is being replaced or probed. */
const FILES_PER_MEMBER = 5;
/** The reserve grows in steps, so that `maxclients` does not change with every table. */
const STEP = { min: 16, max: 256, shareOfLimit: 1 / 32 };
/** Extra steps of the reserve, for compactions and files created between two measurements. */
const SPARE_STEPS = 2;
/** The minimum connection budget, so that an operator can connect even if data takes all files. */
const CAPACITY_MIN = 16;
const TICK_MS = 1_000;
/** Ticks between two counts of the files, while at most half of the capacity is in use. */
const TICKS_PER_MEASUREMENT = 10;
const RECENT_MS = 60_000;

export interface FileUse {
  readonly limit: number;
  /** The highest limit that the process has had. The engine's files do not follow a lower limit. */
  readonly limitMax: number;
  /** The entries of the data directory, which the storage engine may keep open. */
  readonly dataFiles: number;
  readonly members: number;
}

function countDescriptorsPerFile(limit: number): number {
  return limit >= DIRECT_READS_LIMIT_MIN ? 2 : 1;
}

/** Returns the number of tables and value files that the engine may keep open for reads. */
export function computeDataFileLimit(limit: number): number {
  const descriptors = Math.max(limit * DATA_SHARE, limit - FULL_BUDGET_FILES);
  return Math.max(OPEN_FILES_MAX, Math.floor(descriptors / countDescriptorsPerFile(limit)));
}

/** Returns the number of files that are left for connections. */
export function computeConnectionLimit({ limit, limitMax, dataFiles, members }: FileUse): number {
  const step = Math.min(Math.max(Math.floor(limit * STEP.shareOfLimit), STEP.min), STEP.max);
  const read = Math.min(dataFiles, computeDataFileLimit(limitMax));
  const written = Math.min(dataFiles - read, WRITTEN_FILES_MAX);
  const stored = read * countDescriptorsPerFile(limitMax) + written;
  const steps = Math.ceil((stored + members * FILES_PER_MEMBER) / step) + SPARE_STEPS;
  const left = limit - PROCESS_FILES - steps * step;
  return Math.min(Math.max(left, CAPACITY_MIN), Number.MAX_SAFE_INTEGER);
}

export interface OpenFilesOptions {
  readonly dataDirectory: string;
  readonly clock: Pick<Clock, 'about' | 'monotonicMs'>;
  readonly log: Log;
  countMembers(): number;
  readLimit?(): number;
}

export class OpenFiles {
  readonly budget = new ConnectionBudget(DEFAULT_RESP_LIMITS.connectionsMax);
  readonly #options: OpenFilesOptions;
  /** The limit of open files; Infinity if there is none. */
  openFilesMax = Number.POSITIVE_INFINITY;
  #limitMax = 0;
  #dataFiles = 0;
  #ticks = 0;
  #refusals = { count: 0, atMs: Number.NEGATIVE_INFINITY };
  #timer: Timer | undefined;
  #measuring: Promise<void> | undefined;
  #isClosed = false;

  constructor(options: OpenFilesOptions) {
    this.#options = options;
  }

  /** The value of `maxclients` for this process. */
  get clientsMax(): number {
    return this.budget.redisClientsMax;
  }

  /** The engine's `openFilesMax`. */
  get dataFilesMax(): number {
    return computeDataFileLimit(this.#limitMax);
  }

  /** Whether a limit of connections has turned clients away in the last minute. */
  get hasRefusedRecently(): boolean {
    return this.#options.clock.monotonicMs() - this.#refusals.atMs < RECENT_MS;
  }

  /** Sizes the budget, and keeps it up to date until close(). */
  async start(): Promise<void> {
    await this.measure();
    this.#tickLater();
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  /** Resizes the budget. If the data files cannot be counted, their last count applies. */
  async measure(): Promise<void> {
    const { countMembers, dataDirectory, log, readLimit = readOpenFileLimit } = this.#options;
    this.openFilesMax = readLimit();
    this.#limitMax = Math.max(this.#limitMax, this.openFilesMax);
    try {
      this.#dataFiles = (await readdir(dataDirectory)).length;
    } catch (error) {
      // A new node has no directory yet.
      if (errnoOf(error) !== 'ENOENT') log.info('files not counted', { why: messageOf(error) });
    }
    const before = this.clientsMax;
    const use = {
      limit: this.openFilesMax,
      limitMax: this.#limitMax,
      dataFiles: this.#dataFiles,
      members: countMembers(),
    };
    this.budget.resize(computeConnectionLimit(use));
    const fields = { maxclients: this.clientsMax, openFilesMax: this.openFilesMax };
    if (this.clientsMax > before) log.info('maxclients raised', fields);
    if (this.clientsMax >= before) return;
    const why = 'the limit of open files must also cover the data files and the other nodes';
    log.warn('maxclients lowered', { ...fields, why, fix: RAISE_LIMIT_FIX });
  }

  #tickLater(): void {
    if (this.#isClosed) return;
    this.#timer = this.#options.clock.about(TICK_MS, () => {
      this.#tickLater();
      this.#noteRefusals();
      this.#ticks += 1;
      const isTight = this.budget.used > this.budget.capacity / 2;
      if (isTight || this.#ticks % TICKS_PER_MEASUREMENT === 0) this.#measureInBackground();
    });
  }

  /** Starts a measurement unless one is running: on a frozen disk, each would block a thread. */
  #measureInBackground(): void {
    this.#measuring ??= this.measure().finally(() => {
      this.#measuring = undefined;
    });
  }

  #noteRefusals(): void {
    const { clock, log } = this.#options;
    const { refusals: count } = this.budget;
    if (count === this.#refusals.count) return;
    if (!this.hasRefusedRecently) {
      log.warn('clients refused', { why: 'too many connections', maxclients: this.clientsMax });
    }
    this.#refusals = { count, atMs: clock.monotonicMs() };
  }
}
