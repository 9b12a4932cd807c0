// Opens a data directory: locks it, checks its identity, reads its manifest, replays the log
// entries that are not yet in tables, and only then durably records that the directory is in use.
// Until that last step the directory still records how the previous run shut down, so a failed
// start does not affect the next start.

import type { Host } from '../../base/host/host.ts';
import { PLAN_DEFAULTS } from './compaction/compaction-plan.ts';
import type { CompactorOptions } from './compaction/compactor.ts';
import type { Engine } from './engine.ts';
import { ADDRESS_NAME } from './files/address-file.ts';
import { BALLAST_NAME, Ballast } from './files/ballast.ts';
import { CLUSTER_NAME } from './files/cluster-file.ts';
import {
  checkOwner,
  IDENTITY_NAME,
  maybeRenewIdentity,
  type OpenIdentity,
  type Owner,
  readIdentity,
  renewIdentity,
  type StoredIdentity,
} from './files/identity-file.ts';
import { LIMIT_NAME, SETTINGS_NAME } from './files/settings-file.ts';
import { temporaryNameOf } from './files/whole-file.ts';
import { type FlushedLog, Flusher, type FlusherDependencies } from './flusher.ts';
import { PROBE_NAME } from './health/disk-probe.ts';
import { segmentNumberOf } from './log/log-format.ts';
import { type LogExpectation, type RecoveredLog, recoverLog } from './log/log-recovery.ts';
import { UNFINISHED_NAME } from './log/log-segment.ts';
import {
  type EngineHost,
  type EngineLimits,
  LogStructuredEngine,
} from './log-structured-engine.ts';
import { MEMTABLES_SHARE, MemoryBudget } from './memory-budget.ts';
import { MemtableStack } from './memtable/memtable-stack.ts';
import { readScrubProgress, SCRUB_NAME } from './scrub/scrub-job.ts';
import { Summary } from './slot-summary.ts';
import { type DiskReserve, SpaceWatch, sizeLimitsOn } from './space-watch.ts';
import { BlockCache } from './sstable/block-cache.ts';
import { corruption } from './storage-errors.ts';
import { MANIFEST_NAME } from './tables/manifest.ts';
import {
  cleanUpTables,
  expectationOf,
  fileNumberOf,
  recoverTables,
} from './tables/table-recovery.ts';
import type { TableStoreOptions } from './tables/table-store.ts';

export {
  ADDRESS_NAME,
  type AddressRecord,
  encodeAddressRecord,
  readAddressRecord,
  writeAddressRecord,
} from './files/address-file.ts';
export { BALLAST_BYTES } from './files/ballast.ts';
export { type ClusterRecord, readClusterRecord, writeClusterRecord } from './files/cluster-file.ts';
export { readIdentity, writeIdentity } from './files/identity-file.ts';
export { OPEN_FILES_MAX } from './files/open-files.ts';
/** Exported for callers that need a directory's owner or topology before they open it. */
export {
  LIMIT_NAME,
  readSettingsFile,
  SETTINGS_NAME,
  writeSettingsFile,
} from './files/settings-file.ts';
export { appendInSteps, temporaryNameOf } from './files/whole-file.ts';

const MIB = 1024 * 1024;

const DEFAULTS = {
  segmentBytesMax: 64 * MIB,
  batchBytesTarget: MIB,
  memoryBytes: 384 * MIB,
  heapBytes: 0,
  sealedMax: 3,
  scrubPeriodMs: 7 * 86_400_000,
  releasedWaitMs: 5_000,
  tableBytesTarget: PLAN_DEFAULTS.tableBytesTarget,
  largeValueBytes: 16 * 1024,
};

export interface EngineOptions extends TableStoreOptions {
  /** Size at which a log segment is closed and a new segment is started. Defaults to 64 MiB. */
  readonly segmentBytesMax?: number;
  /**
   * Maximum number of bytes that one sync makes durable, unless a single write is larger. Defaults
   * to 1 MiB.
   */
  readonly batchBytesTarget?: number;
  /**
   * Memory for memtables and the block cache. Defaults to 384 MiB. Two thirds go to the active and
   * sealed memtables, because larger memtables mean fewer tables and less compaction. Usually only
   * one memtable awaits a flush, so half of the memtable memory is a reserve for bursts.
   */
  readonly memoryBytes?: number;
  /** Memory of the thread that runs the jobs, which counts against `memoryBytes`. Defaults to 0. */
  readonly jobThreadBytes?: number;
  /** Memory that the memtables leave to the heap of the main thread. Defaults to 0. */
  readonly heapBytes?: number;
  /** Size at which a memtable is flushed; derived from `memoryBytes` by default. */
  readonly memtableBytesMax?: number;
  /**
   * Maximum number of full memtables that may await a flush. At this limit, writes are rejected
   * once the active memtable is also full. Defaults to 3.
   */
  readonly sealedMax?: number;
  /** Size of the block cache; derived from `memoryBytes` by default. */
  readonly blockCacheBytes?: number;
  /** Approximate size of the tables that compaction writes. Defaults to 64 MiB. */
  readonly tableBytesTarget?: number;
  /**
   * Values of this length or more are stored in value files instead of tables. Defaults to 16 KiB,
   * from which size an SSD reads randomly as fast as sequentially.
   */
  readonly largeValueBytes?: number;
  /**
   * Which output files a compaction reads back before its inputs are deleted. Defaults to a sample.
   */
  readonly verifies?: CompactorOptions['verifies'];
  /**
   * Free space below which data writes are rejected. Defaults to 5 % of the disk, at most 2 GiB.
   */
  readonly reserve?: DiskReserve;
  /**
   * Period in which scrubbing reads and checks every file once, in milliseconds. Defaults to 7
   * days.
   */
  readonly scrubPeriodMs?: number;
  /**
   * Minimum time for which the flush that frees released slots waits for further slots to be
   * released. The actual wait is up to twice as long, so that the replicas are not all busy at
   * once. Defaults to 5 s.
   */
  readonly releasedWaitMs?: number;
  /** The largest size of the ballast (files/ballast.ts). There is none by default. */
  readonly ballastBytes?: number;
  /** Returns the removals that are retained until Engine.retainRemovals(); none by default. */
  readonly retentionAtStart?: EngineLimits['retentionAtStart'];
}

/**
 * Opens the data directory for `owner`, and claims it if it is new. Rejects with DIRECTORY_LOCKED,
 * FOREIGN_DIRECTORY, NEWER_FORMAT, OLDER_FORMAT, CORRUPTION, DISK_FULL or IO_ERROR. After a
 * rejection the directory is unlocked and unchanged, with one exception: if the log did not fit
 * into memory, part of it may have been flushed to tables. The manifest lists those tables, and the
 * log still holds their writes.
 */
export async function openEngine(
  host: EngineHost,
  owner: Owner,
  options: EngineOptions = {},
): Promise<Engine> {
  const lock = await host.disk.lock();
  const space = new SpaceWatch(host, options.reserve);
  try {
    const before = await readIdentity(host.disk);
    if (before !== undefined) checkOwner(before, owner);
    // Write the identity before the first log segment, so that a directory with a log always has an
    // identity.
    const claimed = before === undefined ? await claimDirectory(host, owner) : undefined;
    await space.start();
    const limits = limitsOf(options, space.stats.disk?.totalBytes);
    const cache = new BlockCache(limits.blockCacheBytes);
    const recovered = await recoverTables(host, cache, options);
    const tables = recovered.store;
    try {
      const onDiscard = () => host.jobs.releaseSharedMemory?.();
      const below = { summary: Summary.from(recovered.manifest.summary), drops: tables.drops };
      const memtables = new MemtableStack(host.random, { ...limits, onDiscard }, below);
      const expected = expectationOf(before, recovered.hasManifest, recovered.manifest);
      const { largeValueBytes } = limits;
      const log = await replayLog(host, expected, { memtables, tables, largeValueBytes });
      await cleanUpTables(host, recovered);
      const identity = claimed ?? (await nextIncarnation(host, before as StoredIdentity));
      const scrubProgress = await readScrubProgress(host.disk);
      const memory = new MemoryBudget(limits.memoryBytes, cache);
      memory.setUsage('heap', limits.heapBytes);
      memory.reserveForJobs(options.jobThreadBytes ?? 0);
      const parts = { lock, identity, memtables, log, tables, cache, space, scrubProgress };
      const ballast = new Ballast(host, space, options.ballastBytes ?? 0);
      return new LogStructuredEngine(host, { ...parts, ballast, memory }, limits);
    } catch (error) {
      await tables.close();
      throw error;
    }
  } catch (error) {
    space.stop();
    await lock.release();
    throw error;
  }
}

/** Replays the log into the memtables. Rejects as openEngine() does. */
async function replayLog(
  host: EngineHost,
  expected: LogExpectation,
  parts: Omit<ReplayOverflowDependencies, 'host' | 'firstSegment'>,
): Promise<RecoveredLog> {
  const { firstSegment } = expected;
  const overflow = new ReplayOverflow({ ...parts, host, firstSegment });
  try {
    const log = await recoverLog(host, expected, {
      target: parts.memtables,
      makeRoom: () => overflow.makeRoom(),
    });
    await overflow.settle();
    return log;
  } finally {
    await overflow.stop();
  }
}

/**
 * Derives the engine's limits from the options. `diskBytes` is the size of the disk, or undefined
 * if unknown.
 */
function limitsOf(options: EngineOptions, diskBytes = Number.POSITIVE_INFINITY) {
  const { heapBytes, memoryBytes, sealedMax } = { ...DEFAULTS, ...options };
  const onDisk = sizeLimitsOn(diskBytes);
  const memtableBytes = Math.round((memoryBytes * MEMTABLES_SHARE - heapBytes) / (1 + sealedMax));
  const limits = {
    ...DEFAULTS,
    segmentBytesMax: Math.min(DEFAULTS.segmentBytesMax, onDisk.segmentBytesMax),
    memtableBytesMax: Math.min(memtableBytes, onDisk.memtableBytesMax),
    tableBytesTarget: Math.min(DEFAULTS.tableBytesTarget, onDisk.tableBytesTarget),
    blockCacheBytes: Math.round(memoryBytes * (1 - MEMTABLES_SHARE)),
    ...options,
  };
  const { tableBytesTarget, verifies = 'sample' } = limits;
  return { ...limits, compaction: { ...PLAN_DEFAULTS, tableBytesTarget, verifies } as const };
}

/** Writes the identity of a fresh directory. Rejects with CORRUPTION if the directory has data. */
async function claimDirectory(
  host: Pick<Host, 'disk' | 'clock'>,
  owner: Owner,
): Promise<OpenIdentity> {
  const data = (await host.disk.list()).find(isData);
  if (data !== undefined) throw corruption(IDENTITY_NAME, `missing, though ${data} exists`);
  const { clusterId, nodeId } = owner;
  return renewIdentity(host, { clusterId, nodeId }, 0);
}

function isData(name: string): boolean {
  const isNumbered = segmentNumberOf(name) !== undefined || fileNumberOf(name) !== undefined;
  return isNumbered || name === MANIFEST_NAME;
}

/** Whether a file of this name shows that a node has opened the directory. */
export function isStoredData(name: string): boolean {
  return name === IDENTITY_NAME || isData(name);
}

/** Whether a node writes a file of this name into its data directory. */
export function isNodeFile(name: string): boolean {
  const isOwn = [ADDRESS_NAME, CLUSTER_NAME, LIMIT_NAME, SETTINGS_NAME].some(
    (own) => name === own || name === temporaryNameOf(own),
  );
  return isEngineFile(name) || isOwn;
}

/** Whether the storage engine writes a file of this name. */
export function isEngineFile(name: string): boolean {
  const isWhole = WHOLE_FILES.some((each) => name === each || name === temporaryNameOf(each));
  return isWhole || name === UNFINISHED_NAME || name === PROBE_NAME || isData(name);
}

const WHOLE_FILES = [BALLAST_NAME, IDENTITY_NAME, MANIFEST_NAME, SCRUB_NAME];

/**
 * Durably starts a new incarnation, which also clears the clean-shutdown flag. On a full disk the
 * incarnation is provisional.
 */
async function nextIncarnation(
  host: Pick<Host, 'disk' | 'clock'>,
  before: StoredIdentity,
): Promise<OpenIdentity> {
  const identity = await maybeRenewIdentity(host, before, before.incarnation);
  return { ...identity, hasCrashed: before.incarnation > 0 && before.closedAt === undefined };
}

export interface ReplayOverflowDependencies
  extends Omit<FlusherDependencies, 'log' | 'onFlushed' | 'leastPace' | 'horizonMs'> {
  /** The first log segment that the manifest still needs. */
  readonly firstSegment: number;
}

/**
 * Flushes memtables during log replay, so that a log of any length can be replayed within the
 * engine's memory. A log can be larger than the memtables if the node previously ran with more
 * memory, or if a full disk prevented flushes. One memtable is flushed while the following
 * memtables fill.
 *
 * Only writes that are durable in the log go into tables, and the log is not truncated before it
 * has been read to the end. A start that fails on a corrupt log therefore fails the same way next
 * time, and a start that was killed resumes where it stopped.
 */
class ReplayOverflow {
  readonly #dependencies: ReplayOverflowDependencies;
  readonly #flusher: Flusher;
  /** The latest flush, running or finished but not awaited yet; undefined if there is none. */
  #flush: Promise<unknown> | undefined;

  constructor(parts: ReplayOverflowDependencies) {
    this.#dependencies = parts;
    // What has been replayed is durable, and the log is never truncated.
    const log: FlushedLog = {
      lastSequence: 0,
      whenDurable: async () => {},
      firstSegmentAfter: () => parts.firstSegment,
      dropBefore: async () => {},
    };
    this.#flusher = new Flusher({
      ...parts,
      log,
      leastPace: () => Number.POSITIVE_INFINITY,
      horizonMs: () => 0,
      onFlushed: () => undefined,
    });
  }

  /**
   * Flushes memtables if they are full. All writes replayed so far must be durable. Await the
   * promise, if there is one, before replaying more; it rejects with DISK_FULL or IO_ERROR.
   */
  makeRoom(): Promise<void> | undefined {
    return this.#dependencies.memtables.isFull ? this.#flushOldest() : undefined;
  }

  /** Waits for the running flush; rejects as makeRoom() does. */
  async settle(): Promise<void> {
    await this.#flush;
    this.#flush = undefined;
  }

  /** Cancels the running flush and waits for it to finish. */
  async stop(): Promise<void> {
    await Promise.allSettled([this.#flusher.stop(), this.#flush]);
  }

  async #flushOldest(): Promise<void> {
    while (this.#dependencies.memtables.isFull) {
      if (this.#flush === undefined) this.#start();
      await this.settle();
    }
    this.#start();
  }

  #start(): void {
    this.#flush = this.#flusher.flushOldest();
    // settle() reports a failure; until then it must not count as an unhandled rejection.
    this.#flush.catch(() => undefined);
  }
}

/**
 * Maps the name of each background job of the storage engine to the URL of a module that exports
 * `runJob`. The composition root passes this map to the thread that runs background jobs.
 */
export const STORAGE_JOBS: Readonly<Record<string, string>> = {
  flush: new URL('./flush-job.ts', import.meta.url).href,
  scrub: new URL('./scrub/scrub-job.ts', import.meta.url).href,
  compaction: new URL('./compaction/compaction-job.ts', import.meta.url).href,
};
