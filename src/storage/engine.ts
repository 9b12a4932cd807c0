// The interface of the storage engine of one node. It maps (keyspace, slot, key) to bytes and does
// not interpret them: versions, siblings and tombstones are values like any other.
//
// A write is visible when write() returns and durable when its promise resolves. A reader that must
// not see what a power cut could take back compares sequences with durableSequence(). Methods that
// can answer from memory return the answer itself; otherwise they return a promise.

import type { ClusterId, KeyspaceNumber, NodeId, Slot } from '../base/ids.ts';
import type { DiskSpace } from '../host/host.ts';
import type { Change, EngineKey, KeySpan, SpaceUse, Stored } from './engine-key.ts';
import type { MemoryBudget } from './memory-budget.ts';
import type { ChangeView } from './memtable/change-view.ts';
import type { StoredSpan } from './table-entry.ts';

export { KeySpan } from './engine-key.ts';
export type { MemoryBudget } from './memory-budget.ts';
export { ChangeView } from './memtable/change-view.ts';
export { isDamage } from './storage-errors.ts';
export { REMOVAL, StoredSpan, VALUE } from './table-entry.ts';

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
 * `absent`: the key was removed, dropped or never written. `on-disk`: only get() can tell, which
 * may have to wait for the disk.
 */
export type Peeked = 'found' | 'absent' | 'on-disk';

export interface Written {
  /** Sequence of the write. All of its changes become durable together. */
  readonly sequence: number;
  /**
   * Rejects with LOG_POISONED, DISK_FULL or CLOSED; the write may or may not survive a crash then.
   */
  readonly durable: Promise<void>;
}

export interface SlotRange {
  readonly keyspace: KeyspaceNumber;
  readonly fromSlot: Slot;
  /** Inclusive. */
  readonly toSlot: Slot;
}

export interface ScanRange extends SlotRange {
  /** The scan of `fromSlot` starts after this key. */
  readonly after?: Buffer;
}

export interface ScanLimits {
  readonly entriesMax: number;
  readonly bytesMax: number;
  /**
   * Skips files that are known to be damaged instead of rejecting with CORRUPTION. Older entries
   * that such a file had replaced or removed become visible again.
   */
  readonly isSoundOnly?: boolean;
}

export interface Entry extends EngineKey, Stored {}

export interface ScanPage {
  /**
   * Ordered by slot, then by the bytes of the key. A page may be empty although more follow, where
   * many keys were removed.
   */
  readonly entries: readonly Entry[];
  /** Range of the next page; undefined at the end of the scan. */
  readonly next: ScanRange | undefined;
}

/**
 * Both methods throw or reject with CORRUPTION where stored data cannot be read; they never report
 * such a key as missing.
 */
export interface Reader {
  get(at: EngineKey): Stored | undefined | Promise<Stored | undefined>;
  scan(range: ScanRange, limits: ScanLimits): ScanPage | Promise<ScanPage>;
}

/** A consistent view for streaming and backup. It keeps memory and files until it is released. */
export interface Snapshot extends Reader {
  release(): void;
}

export interface Engine extends Reader {
  /** Is told of each change of write() and put(). The view is valid during the call. */
  onChange: ((change: ChangeView) => void) | undefined;
  /**
   * Looks a key up without copying. If the answer is `found`, then `found` tells where the value
   * lies, until the next call of the engine. The bytes are the engine's: never change them.
   */
  peek(key: KeySpan, found: StoredSpan): Peeked;
  /**
   * Reads the table blocks that peek() needs for the key into the cache, but no large value.
   * Undefined if there is nothing to wait for. Never rejects.
   */
  load(at: EngineKey): Promise<unknown> | undefined;
  /**
   * Writes one put or removal whose key and value lie in larger buffers; both are copied. `time` is
   * that of write(). Returns the sequence of the write, or 0 if write() must take it: the engine is
   * short of space, would delay or refuse writes, has to seal a memtable, or is not open. Nothing
   * has changed then.
   */
  put(change: ChangeView, time: number): number;
  /**
   * `time` is a timestamp for newestTime(). Throws LOG_POISONED, DISK_FULL, OVERLOADED or CLOSED;
   * then nothing has changed.
   */
  write(changes: readonly Change[], time?: number, use?: SpaceUse): Written;
  /**
   * Removes all keys of the slots in these ranges, at a cost that does not depend on their number.
   * Throws as write() does, except OVERLOADED. Because a drop frees space, it is accepted below the
   * reserve too, and throws DISK_FULL only when the log itself has no space.
   */
  drop(...ranges: readonly SlotRange[]): Written;
  /** As drop(), for slots of which more will follow: unless space is low, theirs is freed later. */
  giveUp(...ranges: readonly SlotRange[]): Written;
  /**
   * Drops the range and writes the changes, in one piece: a crash leaves both or neither. Throws as
   * write() does for the use `drop`; then nothing has changed.
   */
  replace(range: SlotRange, changes: readonly Change[]): Written;
  /** Number of live keys in the slot: the sum of the `growth` of all its changes. */
  countOf(keyspace: KeyspaceNumber, slot: Slot): number;
  /**
   * XOR of the digests of all changes, by slot; a drop resets its slots to 0. Undefined if the
   * keyspace has none.
   */
  digests(keyspace: KeyspaceNumber): DigestTable | undefined;
  /**
   * Slots that may have lost keys to damaged files. Dropping a slot takes it off this list; a
   * damaged file is deleted when all of its slots have been dropped.
   */
  damagedSlots(keyspace: KeyspaceNumber): ReadonlySet<Slot>;
  /** The greatest `time` of any write since the directory was created; 0 if there is none. */
  newestTime(): number;
  /** Sequence of the last write, durable or not. */
  lastSequence(): number;
  /** All writes up to this sequence survive a power cut. */
  durableSequence(): number;
  /** Resolves when durableSequence() has reached `sequence`; rejects as Written.durable does. */
  whenDurable(sequence: number): Promise<void>;
  snapshot(): Snapshot;
  /**
   * Flushes and compactions strip values that have expired by `horizonMs()`, in milliseconds since
   * 1970 (expiry-filter.ts). Until this is called, they strip nothing.
   */
  setExpiryHorizon(horizonMs: () => number): void;
  readonly identity: Identity;
  /** The budget of `--memory`, to which indexes outside the engine report their size too. */
  readonly memory: MemoryBudget;
  /**
   * Durably starts a new incarnation greater than `known`. A node calls it when a peer knows of a
   * later incarnation of this node than the node itself does.
   */
  renewIncarnation(known: number): Promise<Identity>;
  /** Durably records the topology that the node follows; see Identity.topology. */
  followTopology(topology: Buffer): Promise<void>;
  /** The few facts that are looked at all the time; unlike stats(), this costs next to nothing. */
  condition(): EngineCondition;
  stats(): EngineStats;
  /** Makes all writes durable and records a clean shutdown. */
  close(): Promise<void>;
}

export interface EngineCondition extends Pick<EngineStats, 'state' | 'disk'> {
  /** Whether some file is known to be damaged, so that `stats().damaged` may list something. */
  readonly isDamaged: boolean;
  /** Size of all tables and value files. */
  readonly dataBytes: number;
}

/**
 * The identity of a data directory, which belongs to one node of one cluster.
 *
 * The incarnation changes at every start. Peers may know dots of this node that its disk does not:
 * the write was lost or never synced, or the directory is an old copy. A version vector of the new
 * incarnation does not cover those dots.
 */
export interface Identity {
  readonly clusterId: ClusterId;
  readonly nodeId: NodeId;
  readonly incarnation: number;
  /** The previous incarnation that this directory knows of; 0 if the directory is fresh. */
  readonly incarnationBefore: number;
  /**
   * The disk was too full to record this incarnation, so the next start may choose the same one.
   * Until it is recorded, the node writes nothing and creates no dots.
   */
  readonly isProvisional?: boolean;
  /** The encoded topology that the node follows; undefined while that is the configured one. */
  readonly topology?: Buffer | undefined;
}

/** Counters start at 0 when the engine is opened, unless stated otherwise. */
export interface EngineStats {
  /**
   * Entries of all memtables and tables, removals included. A key counts once for each memtable or
   * table that has an entry for it.
   */
  readonly entries: number;
  /** Memory of the memtables. */
  readonly memoryBytes: number;
  /** Allocated bytes of each part of the memory budget, and the size of the budget. */
  readonly memoryByPart: Readonly<Record<string, number>>;
  readonly memoryBudgetBytes: number;
  readonly memtableEntries: number;
  /** Full memtables that wait for a flush or are being flushed. */
  readonly sealedMemtables: number;
  readonly logBytes: number;
  readonly logSegments: number;
  readonly logBytesWritten: number;
  readonly syncs: number;
  readonly batchesRecovered: number;
  /** Bytes of an incomplete last batch that recovery cut off the log. */
  readonly bytesCut: number;
  /** Number of tables by level, from level 0. */
  readonly tablesPerLevel: readonly number[];
  readonly tableBytes: number;
  /** Estimated size of the tables without obsolete entries: the size of the largest level. */
  readonly liveBytes: number;
  /** Memory of the filters and indexes of all tables. */
  readonly tableMemoryBytes: number;
  readonly valueFiles: number;
  /** Size of all value files, and the part of it that tables refer to; the rest is garbage. */
  readonly valueFileBytes: number;
  readonly valueLiveBytes: number;
  readonly flushes: number;
  readonly flushBytesWritten: number;
  /** 0 or 1: compactions run one at a time. */
  readonly compactionsRunning: number;
  readonly compactions: number;
  readonly compactionBytesRead: number;
  readonly compactionBytesWritten: number;
  /** Bytes of large values that compactions moved out of value files that were mostly garbage. */
  readonly valueBytesMoved: number;
  /** Bytes of expired values that flushes and compactions removed, before compression. */
  readonly expiredBytesStripped: number;
  /** By how much compactions reduced the tables and the large values that these refer to. */
  readonly compactionBytesFreed: number;
  /** Estimated bytes of tables and large values that have expired or were replaced. */
  readonly deadBytes: number;
  /** Failed attempts of flushes, compactions and scrubbing; each is retried. */
  readonly backgroundFailures: number;
  /** Writes whose confirmation was delayed, and writes that were refused with OVERLOADED. */
  readonly writesDelayed: number;
  readonly writesRefused: number;
  readonly blockCacheBytes: number;
  readonly blockCacheHits: number;
  readonly blockCacheMisses: number;
  /** Filter lookups, and how many of them said "perhaps" for a key that the table did not have. */
  readonly filterChecks: number;
  readonly filterFalsePositives: number;
  /** Reads that failed with CORRUPTION, or because the disk could not read a sector. */
  readonly corruptReads: number;
  readonly scrub: ScrubStats;
  readonly damaged: readonly DamagedRange[];
  /** Dropped ranges of slots whose old entries have not all been compacted away. */
  readonly liveDrops: number;
  /** `disk-full`: too little space is free, so that only deletes and drops may be accepted. */
  readonly state: 'open' | 'disk-full' | 'poisoned' | 'closed';
  /** Space of the file system of the data directory; undefined if it could not be determined. */
  readonly disk: DiskSpace | undefined;
  /** The reserve: below this much free space, data writes are refused. */
  readonly diskReservedBytes: number;
}

/** Progress of scrubbing, which reads and checks all files in the background. */
export interface ScrubStats {
  readonly filesChecked: number;
  readonly bytesRead: number;
  /** Complete passes over all files. */
  readonly passes: number;
  readonly damageFound: number;
  /**
   * Start of the last complete pass, in milliseconds since 1970; 0 if none has ended yet. All data
   * that was on the disk at that time has been checked since.
   */
  readonly checkedAsOfMs: number;
}

/** A range of slots that may have lost keys to a damaged file. Both ends are inclusive. */
export interface DamagedRange {
  /** `whole`: the file cannot be opened. `part`: its readable blocks are still served. */
  readonly extent: 'whole' | 'part';
  readonly file: string;
  readonly fromKeyspace: number;
  readonly fromSlot: number;
  readonly toKeyspace: number;
  readonly toSlot: number;
}
