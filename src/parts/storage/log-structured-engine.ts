// The storage engine turns writes of random keys into sequential writes of files. A write is
// appended to the commit log, which makes it durable, and put into the memtable, which makes it
// readable from memory. A full memtable is sealed against further writes, and flushed to an
// immutable sorted file, an SSTable. Compaction merges these tables, and discards overwritten
// values.
//
//   write ──► commit log ──► memtable ──full──► sealed ──flush──► table of level 0
//                                                                     │ compaction
//   read  ──► memtable ──► sealed memtables ──► tables, newest first ◄┘
//
// After "put k 1", a flush and "put k 2", a table has k = 1 and the memtable has k = 2. A read
// stops at the first value that it finds (layered-view.ts). After a crash, the log restores the
// memtable.
//
// Source: O'Neil et al.: "The Log-Structured Merge-Tree" (Acta Informatica 1996).
//
// Invariants: memtables and tables together hold exactly the writes that the log accepted. A write
// that is in no table is in the log. The engine holds the lock of the data directory.

import { assert } from '../../base/assert.ts';
import { crc32 } from '../../base/checksum.ts';
import { hasCode, type KvorumError } from '../../base/errors.ts';
import { type DiskLock, type Host, sleep, type Timer } from '../../base/host/host.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../base/ids.ts';
import { ChangeTail } from './change-tail.ts';
import { ChangeView } from './change-view.ts';
import { valueBytesOf } from './compaction/compaction-plan.ts';
import { Compactor, type CompactorOptions } from './compaction/compactor.ts';
import { Reclaimer } from './compaction/reclaimer.ts';
import type {
  DigestTable,
  DiskFault,
  Engine,
  EngineCondition,
  EngineStats,
  Identity,
  PeekResult,
  RemovalRetention,
  SampledKey,
  SampleRequest,
  ScanLimits,
  ScanPortion,
  ScanRange,
  SlotRange,
  Snapshot,
  StoredSpan,
  Written,
} from './engine.ts';
import type { Change, EngineKey, KeySpan, SpaceUse, Stored } from './engine-key.ts';
import type { Ballast } from './files/ballast.ts';
import { type OpenIdentity, OwnIdentity } from './files/identity-file.ts';
import { Flusher } from './flusher.ts';
import { DiskMonitor } from './health/disk-monitor.ts';
import { LayeredView } from './layered-view.ts';
import { CommitLog, type CommitLogOptions } from './log/commit-log.ts';
import type { RecoveredLog } from './log/log-recovery.ts';
import type { MemoryBudget } from './memory-budget.ts';
import { bytesOfAll, type MemtableStack } from './memtable/memtable-stack.ts';
import { type JobHost, paceOfWrites } from './paced-job.ts';
import { DamagedFiles } from './scrub/damaged-files.ts';
import type { ScrubProgress } from './scrub/scrub-job.ts';
import { Scrubber } from './scrub/scrubber.ts';
import type { SpaceWatch } from './space-watch.ts';
import type { BlockCache } from './sstable/block-cache.ts';
import { diskFull, fileOf, isCorruption, overloaded } from './storage-errors.ts';
import { metadataBytesOf, tableMemoryOf, tableStats } from './tables/table-stats.ts';
import type { TableStore } from './tables/table-store.ts';
import { EngineTransfers } from './transfer/engine-transfers.ts';
import { type Pressure, pressureOf } from './write-pressure.ts';

export type EngineHost = Pick<Host, 'disk' | 'clock' | 'log' | 'random'> & JobHost;

/** The components that openEngine() recovered from the directory. */
export interface RecoveredState {
  readonly lock: DiskLock;
  readonly identity: OpenIdentity;
  readonly memtables: MemtableStack;
  readonly log: RecoveredLog;
  readonly tables: TableStore;
  readonly cache: BlockCache;
  readonly memory: MemoryBudget;
  readonly space: SpaceWatch;
  readonly ballast: Ballast;
  readonly scrubProgress: ScrubProgress | undefined;
}

export interface EngineLimits extends CommitLogOptions {
  readonly sealedMax: number;
  readonly largeValueBytes: number;
  readonly compaction: CompactorOptions;
  readonly scrubPeriodMs: number;
  readonly releasedWaitMs: number;
  readonly retentionAtStart?: (identity: Identity) => RemovalRetention;
}

/**
 * Number of level-0 tables at which compaction is behind and runs unthrottled: twice the number
 * that triggers a compaction. Each additional table is one more that every read must check.
 */
const LEVEL0_TABLES_BEHIND = 8;
/**
 * Delay before a flush that frees space. Drops within this period share one flush, as do deletes
 * while space is low.
 */
const FREEING_FLUSH_MS = 2_000;

export class LogStructuredEngine implements Engine {
  onChange: Engine['onChange'];
  isStalled = false;
  readonly damage: DamagedFiles;
  readonly transfers: EngineTransfers;
  readonly #host: EngineHost;
  readonly #recovered: RecoveredState;
  readonly #limits: EngineLimits;
  readonly #memtables: MemtableStack;
  readonly #tables: TableStore;
  readonly #log: CommitLog;
  readonly #flusher: Flusher;
  readonly #compactor: Compactor;
  readonly #reclaimer: Reclaimer;
  readonly #scrubber: Scrubber;
  readonly #monitor: DiskMonitor;
  readonly #identity: OwnIdentity;
  readonly #change = new ChangeView();
  readonly #tail = new ChangeTail();
  /**
   * Errors for rejected writes. They are created once because, when thousands of writes are
   * rejected, creating an error for each costs more than a write.
   */
  readonly #rejections: Readonly<Record<'diskFull' | 'overloaded', KvorumError>>;
  #view: LayeredView;
  /**
   * Flushed memtables up to this sequence are not read. They may repeat an abandoned table, or hide
   * a received table with removals that compaction has discarded.
   */
  #ignoredUpTo = 0;
  #horizonMs = () => 0;
  #retention: RemovalRetention;
  #closing: Promise<void> | undefined;
  /** The timer that starts the flush of drops, and of deletes while space is low. */
  #pendingFlush: { readonly timer: Timer; readonly isLate: boolean } | undefined;
  /** The delayed acknowledgement of the latest batch, shared by all of its writes. */
  #delay: { readonly durable: Promise<void>; readonly later: Promise<void> } | undefined;
  #counts = { writesDelayed: 0, writesRefused: 0, corruptReads: 0 };

  constructor(host: EngineHost, recovered: RecoveredState, limits: EngineLimits) {
    this.#host = host;
    this.#recovered = recovered;
    this.#limits = limits;
    this.#rejections = { diskFull: diskFull(), overloaded: overloaded(limits.sealedMax) };
    this.#identity = new OwnIdentity(host, recovered.identity);
    this.#retention = limits.retentionAtStart?.(this.identity) ?? {};
    this.#memtables = recovered.memtables;
    this.#tables = recovered.tables;
    this.#log = new CommitLog({
      host,
      options: limits,
      tail: recovered.log,
      hasRoomFor: (bytes) => recovered.space.hasRoomFor(bytes),
      makeRoom: () => recovered.ballast.makeRoom(),
    });
    this.#monitor = new DiskMonitor({ host, log: this.#log, onRepaired: () => this.#retryWork() });
    this.#view = this.#currentView();
    this.#renewView();
    const writePace = paceOfWrites(host.clock, () => this.#log.stats().logBytesWritten);
    const leastPaceUnless = (isBehind: () => boolean) => () => {
      return isBehind() || recovered.space.isLow ? Number.POSITIVE_INFINITY : writePace();
    };
    const horizonMs = () => this.#horizonMs();
    const isFlushBehind = () => this.#memtables.sealedCount + this.#memtables.fill >= 1.5;
    const flushPace = leastPaceUnless(isFlushBehind);
    this.#flusher = new Flusher({
      host,
      memtables: this.#memtables,
      tables: this.#tables,
      log: this.#log,
      largeValueBytes: limits.largeValueBytes,
      horizonMs,
      leastPace: () => Math.max(flushPace(), this.transfers.flushPace),
      onFlushed: () => {
        this.isStalled = false;
        this.#renewView();
        this.#compactor.poke();
      },
    });
    this.#reclaimer = new Reclaimer({
      clock: host.clock,
      nodeId: this.identity.nodeId,
      tables: this.#tables,
      memtables: this.#memtables,
      space: recovered.space,
      options: limits.compaction,
      logStats: () => this.#log.stats(),
      horizonMs,
      flush: () => this.#freeLog(),
      onDue: () => this.#compactor.poke(),
    });
    const compactionPace = leastPaceUnless(
      () => this.#tables.set.level0.length >= LEVEL0_TABLES_BEHIND,
    );
    this.#compactor = new Compactor({
      host,
      tables: this.#tables,
      options: limits.compaction,
      reclaimer: this.#reclaimer,
      largeValueBytes: limits.largeValueBytes,
      horizonMs,
      retention: () => this.#retention,
      bytesMax: () => recovered.space.compactionBytesMax,
      freeingBytesMax: () => recovered.space.freeingBytesMax,
      isSpaceLow: () => recovered.space.isLow,
      leastPace: compactionPace,
      onCompacted: () => this.#renewView(),
    });
    this.#scrubber = new Scrubber({
      host,
      tables: this.#tables,
      segments: () => this.#log.segments,
      onSuspects: () => this.#renewView(),
      onLogCorrupt: () => this.#flushAll(),
      periodMs: limits.scrubPeriodMs,
      progress: recovered.scrubProgress,
    });
    this.damage = new DamagedFiles({
      clock: host.clock,
      tables: this.#tables,
      view: () => this.#view,
      lastSequence: () => this.#log.lastSequence,
      write: (changes, use) => this.#write(changes, 0, use, undefined),
      bytesMax: () => recovered.space.compactionBytesMax,
      isSyncBehind: () => this.#log.isBehind,
      isClosing: () => this.#closing !== undefined,
      onTables: () => this.#renewView(),
      onAbandoned: () => this.#followAbandoned(),
    });
    this.transfers = new EngineTransfers({
      ...recovered,
      host,
      log: this.#log,
      compactor: this.#compactor,
      options: limits.compaction,
      largeValueBytes: limits.largeValueBytes,
      horizonMs,
      estimator: this.#reclaimer.estimator,
      writeNothing: () => this.write([]),
      seal: () => this.#sealEvenIfEmpty(),
      onReadError: this.#reportError,
      onInstalled: (keyspace) => this.#followReceivedTable(keyspace),
    });
    this.#tables.onDamage = (file, why) => this.#scrubber.suspect(file, why);
    if (this.#memtables.sealedCount > 0) this.#flusher.loop.poke();
    recovered.space.onLow = () => this.#freeSpace();
    recovered.memory.onMemtablesLimit = () => this.#renewView();
    this.#flushDrops();
    this.#compactor.poke();
  }

  #freeSpace(): void {
    this.#compactor.poke();
    if (this.#pendingFlush?.isLate) this.#flushSoon();
  }

  /** The changes are readable at once, and durable when the log has synced their batch. */
  write(changes: readonly Change[], time = 0, use: SpaceUse = 'data'): Written {
    return this.#write(changes, time, use, this.onChange);
  }

  #write(
    changes: readonly Change[],
    time: number,
    use: SpaceUse,
    onChange: Engine['onChange'],
  ): Written {
    const delayMs = this.#admit(changes, use);
    const written = this.#log.append(changes, time);
    this.#memtables.noteTime(time);
    // An iterator would be allocated, because the callers pass several kinds of arrays.
    for (let index = 0; index < changes.length; index++) {
      const change = changes[index] as Change;
      this.#memtables.apply(this.#change.of(change), written.sequence);
      this.#tail.note(this.#change.key, written.sequence);
      onChange?.(this.#change);
    }
    if (use !== 'data' && this.#recovered.space.isLow) this.#flushSoon();
    return delayMs === 0 ? written : this.#delayAcknowledgement(written, delayMs);
  }

  /** Returns a promise only if the key must be read from the disk. */
  get(at: EngineKey): Stored | undefined | Promise<Stored | undefined> {
    return this.#view.get(at);
  }

  get identity(): Identity {
    return this.#identity.current;
  }

  get memory(): MemoryBudget {
    return this.#recovered.memory;
  }

  get isSyncBehind(): boolean {
    return this.#log.isBehind;
  }

  get isBacklogged(): boolean {
    return this.#memtables.sealedCount >= this.#limits.sealedMax;
  }

  refusalFor(use: SpaceUse): KvorumError | undefined {
    if (this.#log.state !== 'open') return this.#log.rejection;
    const { refusal } = this.#monitor;
    if (refusal !== undefined) return refusal;
    const { space } = this.#recovered;
    if (this.#identity.isProvisional) return this.#rejections.diskFull;
    if (space.refuses(use)) return space.refusal(use);
    // Upkeep and drops free space, so they are accepted as long as the log has room for them.
    return use === 'data' && this.#isDiskFull ? this.#rejections.diskFull : undefined;
  }

  wouldStall(bytes: number, changeCount: number): boolean {
    return this.isBacklogged && !this.#memtables.hasRoomFor(bytes, changeCount);
  }

  /**
   * Returns the write's sequence number in the commit log, which is synced later. Returns 0 and
   * changes nothing if the caller must use the slower write().
   */
  put(change: ChangeView, time: number): number {
    if (change.suffix !== undefined) return 0;
    if (!this.#canAcceptImmediately(this.#memtables.active.bytesFor(change))) return 0;
    const sequence = this.#log.appendOne(change, time);
    this.#memtables.noteTime(time);
    this.#memtables.apply(change, sequence);
    this.#tail.note(change.key, sequence);
    this.onChange?.(change);
    return sequence;
  }

  drop(...ranges: readonly SlotRange[]): Written {
    return this.#drop(ranges, 0);
  }

  giveUp(...ranges: readonly SlotRange[]): Written {
    // Stagger the flush by node id. Nodes release slots at the same time, and if they also flushed
    // together, every quorum would wait.
    const spread = crc32(Buffer.from(this.identity.nodeId)) / 2 ** 32;
    const isUrgent = this.#recovered.space.isNearlyLowAfter(0);
    const waitMs = isUrgent ? 0 : this.#limits.releasedWaitMs * (1 + spread);
    const written = this.#drop(ranges, waitMs);
    this.#reclaimer.drops.releasedUpTo = written.sequence;
    return written;
  }

  expectReleases(areExpected: boolean): void {
    this.#reclaimer.drops.expectsReleases = areExpected;
  }

  #drop(ranges: readonly SlotRange[], waitMs: number): Written {
    assert(ranges.length > 0, 'a drop has at least one range');
    const refusal = this.refusalFor('drop');
    if (refusal !== undefined) throw refusal;
    this.damage.noteDrop();
    const dropped = ranges.map((range) => {
      const { fromSlot, toSlot } = range;
      assert(
        fromSlot <= toSlot && toSlot < SLOT_COUNT,
        'a slot range is ascending and within 0 … 16383',
      );
      const written = this.#log.appendDrop(range);
      this.#memtables.drop(range, written.sequence);
      this.transfers.noteDrop(range);
      return written;
    });
    this.#renewView();
    this.#flushDrops(waitMs);
    return dropped.at(-1) as Written;
  }

  replace(range: SlotRange, changes: readonly Change[]): Written {
    const delayMs = this.#admit(changes, 'drop');
    const written = this.#log.appendReplacement(range, changes);
    this.damage.noteDrop();
    this.#memtables.drop(range, written.sequence - 1);
    this.transfers.noteDrop(range);
    for (const change of changes) {
      this.#memtables.apply(this.#change.of(change), written.sequence);
      this.#tail.note(this.#change.key, written.sequence);
    }
    this.#renewView();
    this.#flushDrops();
    return delayMs === 0 ? written : this.#delayAcknowledgement(written, delayMs);
  }

  peek(key: KeySpan, found: StoredSpan): PeekResult {
    return this.#view.peek(key, found);
  }

  peekPrefix(key: KeySpan, found: StoredSpan): PeekResult {
    return this.#view.peek(key, found, true);
  }

  peekMemory(key: KeySpan, found: StoredSpan): PeekResult {
    return this.#view.peekMemory(key, found);
  }

  load(key: KeySpan, onLoaded: () => void): boolean {
    return this.#view.load(key, onLoaded);
  }

  isDiskKeepingUp(limitMs: number): boolean {
    return this.#host.disk.isKeepingUp?.(limitMs) ?? false;
  }

  scan(range: ScanRange, limits: ScanLimits): ScanPortion | Promise<ScanPortion> {
    return this.#view.scan(range, limits);
  }

  sample(request: SampleRequest): Promise<SampledKey[]> {
    return this.#view.sample(request);
  }

  countOf(keyspace: KeyspaceNumber, slot: Slot): number {
    return this.#memtables.summary.counts.of(keyspace, slot);
  }

  countIn(range: SlotRange): number {
    return this.#memtables.summary.counts.sumOf(range);
  }

  digests(keyspace: KeyspaceNumber): DigestTable | undefined {
    return this.#memtables.summary.digests.of(keyspace);
  }

  damagedSlots(keyspace: KeyspaceNumber): ReadonlySet<Slot> {
    return this.#tables.damagedSlots(keyspace);
  }

  newestTime(): number {
    return this.#memtables.summary.newestTime;
  }

  snapshot(): Snapshot {
    if (!this.#memtables.active.isEmpty) this.#seal();
    const [, ...sealed] = this.#memtables.newestFirst();
    const { abandoned, set, drops } = this.#tables;
    const layers = { memtables: sealed, tables: set, drops: drops.visible, abandoned };
    return new PinnedSnapshot(new LayeredView(layers, this.#reportError));
  }

  recentKeys(range: ScanRange, since: number, isWanted?: (key: string) => boolean) {
    this.#tail.record(range.keyspace, this.#log.lastSequence);
    return this.#tail.list(range, since, isWanted);
  }

  retainRemovals(retention: RemovalRetention): void {
    const mayRelease = Object.keys(this.#retention).length > 0;
    this.#retention = retention;
    if (mayRelease) this.#compactor.poke();
  }

  setExpiryHorizon(horizonMs: () => number): void {
    this.#horizonMs = horizonMs;
  }

  lastSequence(): number {
    return this.#log.lastSequence;
  }

  durableSequence(): number {
    return this.#log.durableSequence;
  }

  whenDurable(sequence: number): Promise<void> {
    return this.#log.whenDurable(sequence);
  }

  followTopology(topology: Buffer): Promise<void> {
    return this.#identity.followTopology(topology);
  }

  renewIncarnation(known: number): Promise<Identity> {
    return this.#identity.renew(known);
  }

  get state(): EngineCondition['state'] {
    const { state } = this.#log;
    if (state !== 'open') return state;
    if (this.#monitor.refusal !== undefined) return 'disk-fault';
    return this.#isDiskFull || this.#recovered.space.isLow ? 'disk-full' : 'open';
  }

  condition(): EngineCondition {
    return {
      state: this.state,
      disk: this.#recovered.space.stats.disk,
      diskReservedBytes: this.#recovered.space.stats.reservedBytes,
      diskFault: this.#diskFault,
      damageFound: this.#tables.findings.count,
      isDamaged: this.#tables.isDamaged,
      dataBytes: this.#tables.set.bytes + this.#tables.values.bytes,
    };
  }

  stats(): EngineStats {
    const { log: recovered, space } = this.#recovered;
    const cache = this.#recovered.cache.stats();
    const memtables = this.#memtables;
    const tables = this.#tables;
    const flusher = this.#flusher;
    const compactor = this.#compactor;
    const { filterCounts, set } = tables;
    const tableEntries = set.all.reduce((sum, { info }) => sum + info.entries, 0);
    return {
      entries: memtables.entries + tableEntries,
      memtableEntries: memtables.entries,
      memoryBytes: memtables.memoryBytes,
      memoryByPart: this.memory.usage(),
      memoryBudgetBytes: this.memory.totalBytes,
      sealedMemtables: memtables.sealedCount,
      ...this.#log.stats(),
      state: this.state,
      disk: space.stats.disk,
      diskReservedBytes: space.stats.reservedBytes,
      batchesRecovered: recovered.batches,
      bytesCut: recovered.bytesCut,
      ...tableStats(set),
      valueFiles: tables.values.count,
      valueFileBytes: tables.values.bytes,
      valueLiveBytes: valueBytesOf(set.infos.sound) + valueBytesOf(set.infos.suspects),
      ...flusher.counts,
      ...compactor.counts,
      expiredBytesStripped:
        flusher.counts.expiredBytesStripped + compactor.counts.expiredBytesStripped,
      deadBytes: this.#reclaimer.deadBytes,
      droppedBytes: this.#reclaimer.drops.droppedBytes,
      freeableBytes: this.#reclaimer.freeableBytes,
      backgroundFailures: flusher.loop.failures + compactor.loop.failures + this.#scrubber.failures,
      ...this.#counts,
      blockCacheBytes: cache.bytes,
      blockCacheHits: cache.hits,
      blockCacheMisses: cache.misses,
      filterChecks: filterCounts.filterChecks,
      filterFalsePositives: filterCounts.filterFalsePositives,
      scrub: this.#scrubber.stats,
      damaged: tables.damaged,
      liveDrops: tables.drops.upTo(Number.POSITIVE_INFINITY).drops().length,
    };
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  /** The current disk fault, if any. A fault that rejects writes takes precedence. */
  get #diskFault(): DiskFault | undefined {
    if (this.#log.fault !== undefined) return this.#log.fault;
    if (this.state === 'disk-full') return 'full';
    return this.#monitor.fault ?? this.#flusher.loop.fault ?? this.#compactor.loop.fault;
  }

  #retryWork(): void {
    this.#flusher.loop.retryNow();
    this.#compactor.loop.retryNow();
  }

  get #isDiskFull(): boolean {
    return (
      this.#identity.isProvisional ||
      this.#flusher.loop.isDiskFull ||
      this.#compactor.loop.isDiskFull
    );
  }

  /** Whether one data change can be accepted without a delay and without sealing a memtable. */
  #canAcceptImmediately(bytes: number): boolean {
    if (this.refusalFor('data') !== undefined) return false;
    if (!this.#memtables.hasRoomFor(bytes, 1)) return false;
    if (this.#memtables.sealedCount === 0) return true;
    return this.#pressureAt(this.#memtables.fill).kind === 'none';
  }

  #pressureAt(activeFill: number): Pressure {
    const { sealedCount: sealed } = this.#memtables;
    return pressureOf({ sealed, sealedMax: this.#limits.sealedMax, activeFill });
  }

  /**
   * Schedules a flush, because drops and deletes free space only once they are flushed and
   * compacted, and on their own they would take a long time to fill a memtable. `waitMs` postpones
   * the flush, unless a later call requests a flush without a wait.
   */
  #flushSoon(waitMs = 0): void {
    const isLate = waitMs > 0;
    if (this.#pendingFlush !== undefined && (isLate || !this.#pendingFlush.isLate)) return;
    this.#pendingFlush?.timer.cancel();
    const timer = this.#host.clock.after(FREEING_FLUSH_MS + waitMs, () => {
      this.#pendingFlush = undefined;
      if (this.#closing !== undefined) return;
      // Writes made after the memtable that is being flushed was sealed need a separate flush.
      if (this.#memtables.sealedCount > 0) this.#flushSoon();
      else if (this.#tables.drops.areSettled) this.#flushAll();
      else this.#seal();
    });
    this.#pendingFlush = { timer, isLate };
  }

  /**
   * Makes room for a write. Returns the delay of its acknowledgement in milliseconds, or throws to
   * reject the write.
   */
  #admit(changes: readonly Change[], use: SpaceUse): number {
    const refusal = this.refusalFor(use);
    if (refusal !== undefined) throw refusal;
    const savedBytes = this.#memtables.findSuffixes(changes, this.#log.firstReferableSequence);
    const hasRoom = this.#memtables.hasRoomFor(bytesOfAll(changes) - savedBytes, changes.length);
    if (hasRoom && this.#memtables.sealedCount === 0) return 0;
    const pressure = this.#pressureAt(hasRoom ? this.#memtables.fill : 1);
    if (pressure.kind === 'refuse') {
      this.#counts.writesRefused += 1;
      this.isStalled = true;
      throw this.#rejections.overloaded;
    }
    if (!hasRoom) {
      this.#seal();
      // The new memtable and segment have none of the suffixes.
      this.#memtables.findSuffixes(changes, this.#log.firstReferableSequence);
    }
    return pressure.kind === 'slow' ? pressure.delayMs : 0;
  }

  /** Seals the active memtable for a flush and starts a new log segment. */
  #seal(): void {
    this.#memtables.seal();
    this.#log.startSegment();
    this.#recovered.space.noteLogged(this.#log.stats().logBytesWritten);
    this.#renewView();
    this.#flusher.loop.poke();
  }

  /**
   * Seals the active memtable, so that the log's current contents are obsolete once it is flushed.
   */
  #flushAll(): void {
    if (!this.#memtables.active.isEmpty) this.#seal();
  }

  #sealEvenIfEmpty(): void {
    this.#memtables.active.noteDrop(this.#log.lastSequence);
    this.#seal();
  }

  /** Flushes all writes and releases the current log segment, even if no further write follows. */
  #freeLog(): void {
    if (this.#log.state !== 'open' || this.#identity.isProvisional) return;
    // Do not bring forward a flush that is waiting for further drops.
    if (this.#log.lastSequence === 0 || this.#pendingFlush !== undefined) return;
    // Only a flush removes segments.
    this.#sealEvenIfEmpty();
    // Append an empty batch, because the log starts the next segment only with its next batch.
    this.#log.append([], 0);
  }

  /**
   * Schedules a flush if drops are unsettled. A drop is settled once the writes before it are
   * flushed, so one flush settles many drops.
   */
  #flushDrops(waitMs = 0): void {
    if (!this.#tables.drops.areSettled) this.#flushSoon(waitMs);
  }

  /** Shows readers the abandoned slots, and schedules the flush that lets their files go. */
  #followAbandoned(): void {
    this.#ignoredUpTo = this.#tables.manifest.flushedSequence;
    this.#renewView();
    this.#memtables.active.noteDrop(this.#log.lastSequence);
    this.#flushSoon();
  }

  #followReceivedTable(keyspace: KeyspaceNumber): void {
    this.#ignoredUpTo = this.#tables.manifest.flushedSequence;
    this.#renewView();
    this.#tail.noteGap(keyspace, this.#log.lastSequence);
    this.damage.noteDrop();
  }

  /**
   * Delays a write's acknowledgement. Writes that become durable together share one timer and are
   * acknowledged together.
   */
  #delayAcknowledgement({ sequence, durable }: Written, delayMs: number): Written {
    this.#counts.writesDelayed += 1;
    if (this.#delay?.durable !== durable) {
      const later = durable.then(() => sleep(this.#host.clock, delayMs));
      // Callers need not await the promise, so prevent an unhandled rejection from ending the
      // process.
      later.catch((reason) => reason);
      this.#delay = { durable, later };
    }
    return { sequence, durable: this.#delay.later };
  }

  #currentView(): LayeredView {
    const { abandoned, set, drops } = this.#tables;
    const flushed = this.#memtables.flushed.filter((each) => each.lastSequence > this.#ignoredUpTo);
    const memtables = this.#memtables.newestFirst();
    const layers = { memtables, flushed, tables: set, drops: drops.visible, abandoned };
    return new LayeredView(layers, this.#reportError);
  }

  #renewView(): void {
    this.memory.setMetadataNeed(metadataBytesOf(this.#tables.set));
    this.#memtables.limitTo(this.memory.memtablesBytesMax);
    this.#view = this.#currentView();
    this.#reportMemory();
  }

  #reportMemory(): void {
    this.memory.setUsage('tables', tableMemoryOf(this.#tables.set));
    this.memory.setUsage('memtables', this.#memtables.reservedBytes);
    this.memory.warnIfExceeded(this.#host.log);
  }

  readonly #reportError = (error: unknown): void => {
    if (hasCode(error, 'IO_ERROR')) this.#monitor.noteFailedRead();
    if (!isCorruption(error)) return;
    this.#counts.corruptReads += 1;
    this.#host.log.error('corrupt-read', { why: error.message });
    this.#scrubber.suspect(fileOf(error));
  };

  async #close(): Promise<void> {
    try {
      this.#pendingFlush?.timer.cancel();
      this.#reclaimer.stop();
      const logClosed = this.#log.close();
      this.#recovered.space.stop();
      const stopped = [this.#flusher.stop(), this.#compactor.stop(), this.#scrubber.stop()];
      await Promise.allSettled([
        logClosed,
        this.#recovered.ballast.stop(),
        this.#identity.stop(),
        this.#monitor.stop(),
        this.transfers.stop(),
        ...stopped,
      ]);
      await this.#tables.close();
      await logClosed;
      await this.#identity.recordCleanShutdown(this.#log.durableSequence);
    } finally {
      await this.#recovered.lock.release();
    }
  }
}

class PinnedSnapshot implements Snapshot {
  readonly #view: LayeredView;
  #isReleased = false;

  constructor(view: LayeredView) {
    this.#view = view;
    view.pin();
  }

  get(at: EngineKey): Stored | undefined | Promise<Stored | undefined> {
    assert(!this.#isReleased, 'a snapshot is not read after its release');
    return this.#view.get(at);
  }

  scan(range: ScanRange, limits: ScanLimits): ScanPortion | Promise<ScanPortion> {
    assert(!this.#isReleased, 'a snapshot is not read after its release');
    return this.#view.scan(range, limits);
  }

  release(): void {
    if (this.#isReleased) return;
    this.#isReleased = true;
    this.#view.unpin();
  }
}
