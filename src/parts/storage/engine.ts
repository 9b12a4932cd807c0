// The interface of the storage engine of one node. It maps (keyspace, slot, key) to bytes and does
// not interpret them: versions, siblings and tombstones are values like any other.
//
// A write is visible when write() returns and durable when its promise resolves. A reader that must
// not see writes that a power cut could lose compares their sequences with durableSequence().
// Methods return their result synchronously if it is in memory, and otherwise return a promise.

import type { KvorumError } from '../../base/errors.ts';
import type { DiskSpace, Random } from '../../base/host/host.ts';
import type { ClusterId, KeyspaceNumber, NodeId, Slot } from '../../base/ids.ts';
import type { ChangeView } from './change-view.ts';
import type { DiskFault } from './disk-fault.ts';
import type {
  Change,
  EngineKey,
  KeySpan,
  ScanRange,
  SlotRange,
  SpaceUse,
  Stored,
} from './engine-key.ts';
import type { MemoryBudget } from './memory-budget.ts';
import type { StoredSpan } from './table-entry.ts';
import type { TableTransfers } from './table-transfer.ts';

export { ChangeView } from './change-view.ts';
export type { DiskFault } from './disk-fault.ts';
export { KeySpan, type ScanRange, type SlotRange } from './engine-key.ts';
export type { MemoryBudget } from './memory-budget.ts';
export { ignoreCorruption, isCorruption } from './storage-errors.ts';
export { REMOVAL, StoredSpan, TABLE_KEY_PREFIX_BYTES, VALUE } from './table-entry.ts';

/**
 * The current digests of all slots of a keyspace. The engine updates them in place; callers only
 * read.
 */
export interface DigestTable {
  /** The digest of slot s is in words 2s and 2s + 1. */
  readonly words: Int32Array;
  /**
   * Element i counts the changes to the digests of slots i × CHANGES_SLOTS to (i + 1) ×
   * CHANGES_SLOTS − 1. It starts at 1, so it is never 0.
   */
  readonly changes: Float64Array;
}

/** Number of consecutive slots that share one change counter. */
export const CHANGES_SLOTS = 64;

/**
 * The result of peek(). `absent`: the key was removed, dropped or never written. `on-disk`: the
 * caller must use load() or get(), which may have to wait for the disk.
 */
export type PeekResult = 'found' | 'absent' | 'on-disk';

export interface Written {
  /** Sequence of the write. All of its changes become durable together. */
  readonly sequence: number;
  /**
   * Resolves when the write is durable. Rejects with LOG_POISONED, DISK_FULL, IO_ERROR or CLOSED,
   * in which case the write may or may not survive a crash.
   */
  readonly durable: Promise<void>;
}

export interface ScanLimits {
  readonly entriesMax: number;
  readonly bytesMax: number;
  /**
   * Whether to skip files that are known to be corrupt instead of rejecting with CORRUPTION. Older
   * entries that such a file had replaced or removed become visible again.
   */
  readonly skipsCorrupt?: boolean;
  /**
   * Whether the entries whose values are in a damaged value file are returned with `isLost`. Any
   * other unreadable value then fails the scan.
   */
  readonly listsLostValues?: boolean;
  /** Whether an entry may have only the prefix of a large value, as in Engine.peekPrefix(). */
  readonly isPrefixEnough?: boolean;
  /**
   * Whether to copy the entries of memtables as the portion needs them, instead of a whole portion
   * at the start. That is faster if most entries are in tables, but the portion sees more later
   * writes.
   */
  readonly copiesLazily?: boolean;
  /**
   * Limits the scan to the entries with a greater sequence, and skips older blocks unread. The
   * portion then also has the removals that still exist (Engine.retainRemovals), with empty values.
   */
  readonly changedSince?: number;
  /**
   * Lets the scan omit the entries that have none of these marks (ExpiryFilter.marksOf), and the
   * bytes around them. The portion may still have such entries.
   */
  readonly marks?: number;
  /**
   * Limits the scan to the keys that begin with these bytes. It reads at most about one further
   * block for each slot and run, and far fewer in tables with a prefix index.
   */
  readonly prefix?: Buffer | undefined;
  /** Whether the scan reads so much that its blocks are not worth a place in the cache. */
  readonly isSinglePass?: boolean;
}

/**
 * Maps a keyspace number to the sequence after which its removals are retained. Other keyspaces
 * retain none.
 */
export type RemovalRetention = Readonly<Record<number, number>>;

export interface SampleRequest {
  readonly keyspace: KeyspaceNumber;
  readonly slot: Slot;
  /** The keys between these two bounds are left out. The bounds must not be stored keys. */
  readonly excluded: { readonly after: Buffer; readonly before: Buffer };
  /** Number of runs of adjacent keys. Each run costs at most one read of a block. */
  readonly runs: number;
  readonly random: Random;
}

export interface SampledKey {
  readonly key: Buffer;
  readonly sequence: number;
}

export interface Entry extends EngineKey, Stored {
  /** See ScanLimits.listsLostValues. The value of such an entry has no meaning. */
  readonly isLost?: true;
}

export interface ScanPortion {
  /**
   * The entries, ordered by slot and then by key bytes. Where many keys were removed or lack the
   * prefix, a portion may be empty even though more portions follow.
   */
  readonly entries: readonly Entry[];
  /** Range of the next portion; undefined at the end of the scan. */
  readonly next: ScanRange | undefined;
}

/**
 * Read access to the engine or a snapshot. Both methods throw or reject with CORRUPTION if stored
 * data cannot be read; they never report such a key as missing.
 */
export interface Reader {
  get(at: EngineKey): Stored | undefined | Promise<Stored | undefined>;
  scan(range: ScanRange, limits: ScanLimits): ScanPortion | Promise<ScanPortion>;
}

/** A consistent view for streaming and backup. It pins memory and files until it is released. */
export interface Snapshot extends Reader {
  release(): void;
}

export interface Engine extends Reader {
  /** Called for each change made by write() or put(). The view is valid only during the call. */
  onChange: ((change: ChangeView) => void) | undefined;
  /**
   * Looks up a key without copying. If the result is 'found', the `found` span points at the value
   * until the next call to the engine. The engine owns those bytes, so callers must not modify
   * them.
   */
  peek(key: KeySpan, found: StoredSpan): PeekResult;
  /**
   * Like peek(), for a caller that needs only the prefix of a value (expiry-filter.ts). Of a value
   * in a value file, `found` then has only that prefix, and `found.omittedBytes` counts the rest.
   */
  peekPrefix(key: KeySpan, found: StoredSpan): PeekResult;
  /** Like peek(), but asks no table. After 'on-disk', all writes of the key are durable. */
  peekMemory(key: KeySpan, found: StoredSpan): PeekResult;
  /**
   * Starts to load the table blocks that peek() needs for the key, but not a large value. Returns
   * false if there is nothing to wait for. Otherwise calls `onLoaded` once, never synchronously,
   * and also if a read fails. If peek() then still returns 'on-disk', the caller must use get().
   */
  load(key: KeySpan, onLoaded: () => void): boolean;
  /** Whether loads only queue for a healthy disk; see Disk.isKeepingUp(). */
  isDiskKeepingUp(limitMs: number): boolean;
  /**
   * Fast path for one put or removal whose key and value are spans of larger buffers; both are
   * copied. `time` is as in write(). Returns the sequence of the write. Returns 0 and changes
   * nothing if the caller must use write() instead, because the engine is low on space, would delay
   * or reject writes, has to seal a memtable, or is not open.
   */
  put(change: ChangeView, time: number): number;
  /**
   * Writes the changes atomically. `time` is a timestamp for newestTime(). Throws LOG_POISONED,
   * DISK_FULL, IO_ERROR, OVERLOADED or CLOSED, in which case nothing has changed.
   */
  write(changes: readonly Change[], time?: number, use?: SpaceUse): Written;
  /** Returns the error that write() would throw because of the disk, if any. */
  refusalFor(use: SpaceUse): KvorumError | undefined;
  /** Whether flushes are so far behind that the last memtable is in use. */
  readonly isBacklogged: boolean;
  /** Whether megabytes of writes wait for the commit log, and take memory until they are synced. */
  readonly isSyncBehind: boolean;
  /** Whether a write was rejected with OVERLOADED and no flush has finished since. */
  readonly isStalled: boolean;
  /** Whether write() would throw OVERLOADED for this many changes of this total size. */
  wouldStall(bytes: number, changeCount: number): boolean;
  /**
   * Removes all keys in these slot ranges, at a cost that does not depend on the number of keys.
   * Throws the same errors as write(), except OVERLOADED. Because a drop frees space, it is
   * accepted even below the reserve, and throws DISK_FULL only when the log itself has no space.
   */
  drop(...ranges: readonly SlotRange[]): Written;
  /**
   * Like drop(), for slots that are released in several tranches. Their disk space is reclaimed
   * later, unless space is low.
   */
  giveUp(...ranges: readonly SlotRange[]): Written;
  /**
   * Says whether further calls of giveUp() will follow. Until they have, no file is rewritten to
   * free dropped slots, unless space is short. A start resets this to false.
   */
  expectReleases(areExpected: boolean): void;
  /**
   * Atomically drops the range and writes the changes, so a crash leaves both or neither. Throws
   * like write() with the SpaceUse `drop`, in which case nothing has changed.
   */
  replace(range: SlotRange, changes: readonly Change[]): Written;
  /**
   * Returns the number of live keys in the slot, which is the sum of the `growth` of all its
   * changes.
   */
  countOf(keyspace: KeyspaceNumber, slot: Slot): number;
  /** Returns the sum of countOf() over a range of slots. */
  countIn(range: SlotRange): number;
  /**
   * Returns the keys of random entries of a slot. An entry is obsolete unless a lookup of its key
   * finds the same sequence. Rejects like scan().
   */
  sample(request: SampleRequest): Promise<SampledKey[]>;
  /**
   * Returns, for each slot, the XOR of the digests of all its changes; a drop resets its slots to
   * 0. Returns undefined if the keyspace has no digests.
   */
  digests(keyspace: KeyspaceNumber): DigestTable | undefined;
  /**
   * Returns the slots that may have lost keys to corrupt files. A slot leaves this set when it is
   * dropped or abandons the files, and a corrupt file is deleted once all of its slots have left.
   */
  damagedSlots(keyspace: KeyspaceNumber): ReadonlySet<Slot>;
  readonly damage: DamageControl;
  readonly transfers: TableTransfers;
  /**
   * Returns the greatest `time` of any write since the directory was created, or 0 if there is
   * none.
   */
  newestTime(): number;
  /** Returns the sequence of the last write, whether or not it is durable. */
  lastSequence(): number;
  /** Returns the sequence up to which all writes survive a power cut. */
  durableSequence(): number;
  /** Resolves when durableSequence() has reached `sequence`; rejects as Written.durable does. */
  whenDurable(sequence: number): Promise<void>;
  snapshot(): Snapshot;
  /**
   * Returns the keys that were written or removed after the sequence `since`, in the order of a
   * scan. Returns undefined unless these writes are recent and follow an earlier call for the
   * keyspace; the caller must then scan with `changedSince`. `isWanted` gets each key with one
   * character for each byte.
   */
  recentKeys(
    range: ScanRange,
    since: number,
    isWanted?: (key: string) => boolean,
  ): Iterable<EngineKey> | undefined;
  /** Sets which removals compactions keep. A drop ends the removals of its slots regardless. */
  retainRemovals(retention: RemovalRetention): void;
  /**
   * Makes flushes and compactions strip values that have expired by `horizonMs()`, in milliseconds
   * since 1970 (expiry-filter.ts). Until this method is called, they strip nothing.
   */
  setExpiryHorizon(horizonMs: () => number): void;
  readonly identity: Identity;
  /**
   * The memory budget set by `--memory`. Indexes outside the engine also report their size to it.
   */
  readonly memory: MemoryBudget;
  /**
   * Durably starts a new incarnation greater than `known`. A node calls it when a peer knows of a
   * later incarnation of this node than the node itself does.
   */
  renewIncarnation(known: number): Promise<Identity>;
  /** Durably records the topology that the node follows; see Identity.topology. */
  followTopology(topology: Buffer): Promise<void>;
  /**
   * Returns the few status fields that are polled constantly. Unlike stats(), this call is almost
   * free.
   */
  condition(): EngineCondition;
  /**
   * The `state` field of condition(). Unlike that call, it is cheap enough to read for each batch.
   */
  readonly state: EngineCondition['state'];
  stats(): EngineStats;
  /** Makes all writes durable and records a clean shutdown. */
  close(): Promise<void>;
}

/** The damaged files at one time. */
export interface KnownDamage {
  /** The numbers of the tables and value files. */
  readonly files: ReadonlySet<number>;
  readonly hasValueFiles: boolean;
  /** No entry of a damaged table is newer than this sequence. 0 if no table is damaged. */
  readonly sequenceMax: number;
  /**
   * Whether slots may have abandoned one of the tables before a restart. The table is then read
   * again, although the counts and digests of these slots exclude it.
   */
  readonly mayBeHalfRepaired: boolean;
  /** The number of drops since the start. */
  readonly dropCount: number;
}

export interface DamageControl {
  /** Rejects if the manifest must be written, and that fails. */
  list(): Promise<KnownDamage>;
  /** Whether no further file has been found damaged, and no slot has been dropped. */
  isCurrent(damage: KnownDamage): boolean;
  /** Whether the disk can spare the space for salvaging the remaining large values. */
  readonly hasRoomForValues: boolean;
  /**
   * Writes the entries that damaged tables hold for the slot again, which changes no read. Resolves
   * with whether they were all readable. Rejects like write(), and with DISK_FULL at a large value
   * unless `hasRoomForValues` is true.
   */
  salvage(at: Omit<EngineKey, 'key'>): Promise<boolean>;
  /**
   * Writes the changes, and makes the slots ignore the files until the next start. Older entries
   * that the files had replaced become visible, unless the caller has replaced or dropped them.
   * Throws like write(), in which case nothing has changed.
   */
  abandon(
    damage: KnownDamage,
    keyspace: KeyspaceNumber,
    slots: readonly Slot[],
    changes?: readonly Change[],
  ): void;
}

export interface EngineCondition extends Pick<EngineStats, 'state' | 'disk' | 'diskReservedBytes'> {
  /**
   * Set while the node cannot store writes, or its disk fails at other work, such as compactions or
   * reads. `state` tells whether writes are rejected. The fault ends when the disk works again,
   * except that the state `poisoned` lasts until a restart.
   */
  readonly diskFault: DiskFault | undefined;
  /** The number of times that damage was found since the start, by whatever work. */
  readonly damageFound: number;
  /** Whether any file is known to be corrupt, in which case `stats().damaged` may be non-empty. */
  readonly isDamaged: boolean;
  /** Size of all tables and value files. */
  readonly dataBytes: number;
}

/**
 * The identity of a data directory, which belongs to one node of one cluster.
 *
 * The incarnation changes at every start, because peers may know dots of this node that are missing
 * from its disk: the write was lost or never synced, or the directory is an old copy. A version
 * vector entry for the new incarnation does not cover those dots.
 */
export interface Identity {
  readonly clusterId: ClusterId;
  readonly nodeId: NodeId;
  readonly incarnation: number;
  /** The previous incarnation recorded in this directory; 0 if the directory is new. */
  readonly incarnationBefore: number;
  /** Whether the previous incarnation has ended without a clean shutdown. Read it at startup. */
  readonly hasCrashed?: boolean;
  /**
   * Whether the disk was too full to record this incarnation, so that the next start may choose the
   * same number. Until the incarnation is recorded, the node writes nothing and creates no dots.
   */
  readonly isProvisional?: boolean;
  /**
   * The encoded topology that the node follows; undefined while the node follows the configured
   * topology.
   */
  readonly topology?: Buffer | undefined;
}

/**
 * Statistics of the storage engine. Counters start at 0 when the engine is opened, unless stated
 * otherwise.
 */
export interface EngineStats {
  /**
   * Number of entries in all memtables and tables, including removals. A key counts once for each
   * memtable or table that has an entry for it.
   */
  readonly entries: number;
  /** Bytes of memory used by the memtables. */
  readonly memoryBytes: number;
  /** Allocated bytes of each part of the memory budget, and the size of the budget. */
  readonly memoryByPart: Readonly<Record<string, number>>;
  readonly memoryBudgetBytes: number;
  readonly memtableEntries: number;
  /** Number of full memtables that are waiting for a flush or being flushed. */
  readonly sealedMemtables: number;
  readonly logBytes: number;
  readonly logSegments: number;
  readonly logBytesWritten: number;
  readonly syncs: number;
  readonly batchesRecovered: number;
  /** Size of the incomplete last batch that recovery truncated from the log. */
  readonly bytesCut: number;
  /** Number of tables by level, from level 0. */
  readonly tablesPerLevel: readonly number[];
  readonly tableBytes: number;
  /** Estimated size of the tables without obsolete entries: the size of the largest level. */
  readonly liveBytes: number;
  /** Bytes of memory that the tables use outside the block cache. */
  readonly tableMemoryBytes: number;
  readonly valueFiles: number;
  /** Size of all value files, and the part of it that tables refer to; the rest is garbage. */
  readonly valueFileBytes: number;
  readonly valueLiveBytes: number;
  readonly flushes: number;
  readonly flushBytesWritten: number;
  /** Number of running compactions: 0 or 1, because they run one at a time. */
  readonly compactionsRunning: number;
  readonly compactions: number;
  readonly compactionBytesRead: number;
  readonly compactionBytesWritten: number;
  /** Bytes of large values that compactions moved out of value files that were mostly garbage. */
  readonly valueBytesMoved: number;
  /** Bytes of expired values that flushes and compactions removed, before compression. */
  readonly expiredBytesStripped: number;
  /**
   * Bytes by which compactions reduced the size of the tables and of the large values that the
   * tables refer to.
   */
  readonly compactionBytesFreed: number;
  /** Estimated bytes of tables and value files that have expired, or were replaced or dropped. */
  readonly deadBytes: number;
  /** The part of `deadBytes` that is in dropped slots. Up to a twentieth of a file may stay. */
  readonly droppedBytes: number;
  /** The part of `deadBytes` that is freed at the latest when the disk needs the space. */
  readonly freeableBytes: number;
  /** Number of failed flush, compaction and scrub attempts. Each failure is retried. */
  readonly backgroundFailures: number;
  /** Number of writes whose acknowledgement was delayed, and of writes rejected with OVERLOADED. */
  readonly writesDelayed: number;
  readonly writesRefused: number;
  readonly blockCacheBytes: number;
  readonly blockCacheHits: number;
  readonly blockCacheMisses: number;
  /** Number of Bloom filter lookups, and how many of them were false positives. */
  readonly filterChecks: number;
  readonly filterFalsePositives: number;
  /** Number of reads that failed with CORRUPTION or because the disk could not read a sector. */
  readonly corruptReads: number;
  readonly scrub: ScrubStats;
  readonly damaged: readonly CorruptRange[];
  /** Number of dropped slot ranges whose old entries have not all been compacted away. */
  readonly liveDrops: number;
  /**
   * The state of the engine. In `disk-full`, so little space is free that only deletes and drops
   * may be accepted. In `disk-fault`, all writes are rejected until the disk works again.
   */
  readonly state: 'open' | 'disk-full' | 'disk-fault' | 'poisoned' | 'closed';
  /**
   * Disk space of the file system that holds the data directory; undefined if it could not be
   * determined.
   */
  readonly disk: DiskSpace | undefined;
  /** Size of the disk reserve. Data writes are rejected when less space than this is free. */
  readonly diskReservedBytes: number;
}

/** Progress of scrubbing, which reads and checks all files in the background. */
export interface ScrubStats {
  readonly filesChecked: number;
  readonly bytesRead: number;
  /** Number of complete scrub passes over all files. */
  readonly passes: number;
  /** See EngineCondition.damageFound: it includes the findings of all other work. */
  readonly damageFound: number;
  /**
   * Start time of the last complete scrub pass, in milliseconds since 1970; 0 if no pass has
   * finished yet. All data that was on disk at that time has been checked since.
   */
  readonly checkedAsOfMs: number;
}

/** A range of slots that may have lost keys to a corrupt file. Both ends are inclusive. */
export interface CorruptRange {
  /** `whole`: the file cannot be opened. `part`: its readable blocks are still served. */
  readonly extent: 'whole' | 'part';
  readonly file: string;
  readonly fromKeyspace: number;
  readonly fromSlot: number;
  readonly toKeyspace: number;
  readonly toSlot: number;
}
