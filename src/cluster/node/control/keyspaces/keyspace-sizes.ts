// Measures a keyspace that may be gathered or spread (partition-policy.ts). Every live node scans
// its copies, and stops when they alone exceed a limit. The engine's measureBytes() would not do,
// because it may count a key once for each memtable and recent table that has it. A small but busy
// job queue could then pass for large, although it gains most from being gathered.

import type { Clock } from '../../../../base/host/host.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../../../base/ids.ts';
import { sumOf } from '../../../../base/lists/sums.ts';
import type { BackgroundBudget } from '../../../../dynamo/admission/background-budget.ts';
import type { NodeEngine } from '../../../../dynamo/local-data/node-engine.ts';
import type { ScanPortion, ScanRange } from '../../../../parts/storage/engine.ts';
import type { ClusterMap } from '../../cluster-map.ts';

/** Enough for a busy node to scan a million small keys. */
const SCAN_MS_MAX = 10_000;
const SCAN_LIMITS = { entriesMax: 1_000, bytesMax: 1024 * 1024, skipsCorrupt: true };
/** A result is reused for this multiple of the time that its scan took, which bounds the cost. */
const REUSE_FACTOR = 30;
/**
 * A size is measured again after this time if anything was written, which may have been deletes.
 */
const SIZE_AGE_MS_MAX = 10 * 60_000;
/**
 * A scan goes on up to this multiple of a small size. Beyond that, the size of all data on the
 * nodes serves as an upper bound.
 */
const SCAN_LIMIT_FACTOR = 8;

interface KeyspaceSizesDependencies {
  readonly map: ClusterMap;
  readonly clock: Clock;
  readonly engine: NodeEngine;
  readonly budget: BackgroundBudget;
  /** The size up to which a keyspace is small. */
  readonly bytesMax: number;
}

/** The copies that one node has of a keyspace. */
export interface LocalSize {
  readonly bytes: number;
  readonly slots: number;
  /** Whether the scan has stopped at its limit. */
  readonly isPartial?: boolean;
}

interface KnownSize {
  readonly size: LocalSize;
  /** The monotonic time at the end of the scan. */
  readonly atMs: number;
  /** The epoch and the bytes written to the log, at the start of the scan. */
  readonly epoch: number;
  readonly writtenBytes: number;
}

export class KeyspaceSizes {
  readonly #dependencies: KeyspaceSizesDependencies;
  /** By keyspace, the monotonic time before which no scan starts. */
  readonly #nextScanMs = new Map<KeyspaceNumber, number>();
  readonly #known = new Map<KeyspaceNumber, KnownSize>();

  constructor(dependencies: KeyspaceSizesDependencies) {
    this.#dependencies = dependencies;
  }

  get bytesMax(): number {
    return this.#dependencies.bytesMax;
  }

  /**
   * Returns the last local size without waiting. If the keyspace may have crossed the limit since,
   * this returns undefined and starts a scan. An idle node therefore scans nothing. A new epoch
   * also starts a scan, but the last size serves meanwhile.
   */
  peek(keyspace: KeyspaceNumber): LocalSize | undefined {
    const known = this.#known.get(keyspace);
    const size = known !== undefined && this.#isCurrent(known) ? known.size : undefined;
    if (size !== undefined && known?.epoch === this.#dependencies.map.epoch) return size;
    void this.#scanIfDue(keyspace);
    return size;
  }

  #isCurrent({ atMs, size, writtenBytes }: KnownSize): boolean {
    const { bytesMax, clock, engine } = this.#dependencies;
    const addedBytes = engine.stats().logBytesWritten - writtenBytes;
    const ageMs = clock.monotonicMs() - atMs;
    if (addedBytes > 0 && ageMs > SIZE_AGE_MS_MAX) return false;
    if (ageMs < SCAN_MS_MAX || size.slots === 0 || size.isPartial) return true;
    return addedBytes < Math.max(bytesMax - size.bytes, bytesMax / 4, size.bytes / 4);
  }

  async #scanIfDue(keyspace: KeyspaceNumber): Promise<void> {
    const { clock } = this.#dependencies;
    const startMs = clock.monotonicMs();
    if (startMs < (this.#nextScanMs.get(keyspace) ?? startMs)) return;
    this.#nextScanMs.set(keyspace, Number.POSITIVE_INFINITY);
    // A failed scan leaves the size unknown. The engine reports its own errors.
    await this.#scan(keyspace).catch(() => undefined);
    const endMs = clock.monotonicMs();
    this.#nextScanMs.set(keyspace, endMs + REUSE_FACTOR * (endMs - startMs));
  }

  async #scan(keyspace: KeyspaceNumber): Promise<void> {
    const { budget, bytesMax, clock, engine, map } = this.#dependencies;
    const slots = map.topology.heldBy(map.keyspace(keyspace), map.self).size;
    const toSlot = (SLOT_COUNT - 1) as Slot;
    let range: ScanRange | undefined = { keyspace, fromSlot: 0 as Slot, toSlot };
    const writtenBytes = engine.stats().logBytesWritten;
    const start = { epoch: map.epoch, writtenBytes };
    let bytes = 0;
    while (range !== undefined && bytes <= SCAN_LIMIT_FACTOR * bytesMax) {
      const portion: ScanPortion = await engine.scan(range, SCAN_LIMITS);
      for (const { key, value } of portion.entries) bytes += key.length + value.length;
      range = portion.next;
      if (range !== undefined) await budget.turn('scan');
    }
    const size = { bytes, slots, isPartial: range !== undefined };
    this.#known.set(keyspace, { ...start, atMs: clock.monotonicMs(), size });
  }
}

/**
 * Returns the size of one copy: Infinity if it is too large to be measured, and undefined if none
 * of the nodes has slots of the keyspace.
 */
export function estimateSize(localSizes: readonly LocalSize[]): number | undefined {
  const sizes = localSizes.filter(({ slots }) => slots > 0);
  if (sizes.length === 0) return undefined;
  if (sizes.some(({ isPartial }) => isPartial)) return Infinity;
  const bytes = sizes.map((size) => size.bytes);
  const copies = sumOf(sizes, ({ slots }) => slots) / SLOT_COUNT;
  return Math.max(...bytes, bytes.reduce((sum, each) => sum + each) / copies);
}
