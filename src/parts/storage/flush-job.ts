// The background job "flush" writes a sealed memtable to a level-0 table. It sorts the keys, writes
// the entries in key order and makes the table durable. Large values go into a separate value file.
// Expired values are stripped, and entries whose slot has since been dropped are omitted. If no
// entry remains, no table is created.
//
// The job reads the records in place: their memory is shared between threads, and a sealed memtable
// does not change.
//
// A job that fails or is cancelled deletes its files. If a file cannot be deleted, recovery deletes
// it later because no manifest lists it.

import type { Disk, DiskFile, JobPace } from '../../base/host/host.ts';
import { SLOT_COUNT } from '../../base/ids.ts';
import { type Drop, NO_DROPS } from './drop-map.ts';
import { type ExpiryFilter, ExpiryStripper, NO_EXPIRY } from './expiry-filter.ts';
import { type ArenaImage, RecordArena } from './memtable/record-arena.ts';
import { sortKeys } from './memtable/slot-orders.ts';
import { BYTES_PER_PACE_CHECK } from './paced-job.ts';
import { TableWriter } from './sstable/table-writer.ts';
import { type TableInfo, tableName, VALUE } from './table-entry.ts';
import { toPointerEntry } from './values/value-pointer.ts';
import { ValueFileWriter } from './values/value-writer.ts';

export interface FlushJob {
  readonly image: ArenaImage;
  /** File number of the table. */
  readonly number: number;
  readonly valuesNumber: number;
  /** Values of this length or more go into the value file. */
  readonly largeValueBytes: number;
  /** The drops to apply. Entries that they hide are omitted from the table. */
  readonly drops: readonly Drop[];
  /** `drops` contains all drops up to this sequence. */
  readonly droppedUpTo: number;
  /** Values that have expired by this time are stripped. */
  readonly horizonMs: number;
}

export type FlushResult = FlushDone | { readonly kind: 'cancelled' };

export interface FlushDone {
  readonly kind: 'done';
  /** The new table, or an empty list if all entries were dropped. */
  readonly tables: readonly TableInfo[];
  /** Bytes of expired values that were stripped from the table. */
  readonly bytesStripped: number;
}

/**
 * Runs a FlushJob. The table is durable when the promise resolves. Rejects with DISK_FULL or
 * IO_ERROR.
 */
export async function runJob(
  disk: Disk,
  request: unknown,
  pace: JobPace,
  filter: ExpiryFilter = NO_EXPIRY,
): Promise<FlushResult> {
  const job = request as FlushJob;
  const stripper = new ExpiryStripper(filter, job.horizonMs);
  const name = tableName(job.number);
  const file = await disk.create(name);
  const large = new ValueFileWriter(disk, { takeNumber: () => job.valuesNumber });
  try {
    const table = await writeTable({ file, large, stripper }, job, pace);
    await file.close();
    if (table !== undefined) {
      await disk.syncDirectory();
      return { kind: 'done', tables: [table], bytesStripped: stripper.bytesStripped };
    }
    await disk.remove(name);
    await large.remove();
    return pace.isCancelled
      ? { kind: 'cancelled' }
      : { kind: 'done', tables: [], bytesStripped: 0 };
  } catch (error) {
    const ignoreError = (): undefined => undefined;
    await file.close().catch(ignoreError);
    await disk.remove(name).catch(ignoreError);
    await large.remove();
    throw error;
  }
}

interface FlushOutput {
  readonly file: DiskFile;
  readonly large: ValueFileWriter;
  readonly stripper: ExpiryStripper;
}

/**
 * Writes the memtable to a table. Returns undefined if the job was cancelled or all entries were
 * dropped.
 */
async function writeTable(
  { file, large, stripper }: FlushOutput,
  { image, number, largeValueBytes, drops, droppedUpTo }: FlushJob,
  pace: JobPace,
): Promise<TableInfo | undefined> {
  const arena = new RecordArena(image.memory, image.keysEnd);
  const sorted = new SortedKeys(arena);
  const hidden = NO_DROPS.with(drops);
  // Level-0 tables are compacted soon, so compressing them costs more than it saves.
  const options = { compression: false, expectedEntries: sorted.count, expiry: stripper.filter };
  const writer = new TableWriter(file, number, options);
  let entries = 0;
  let unpaced = 0;
  for (const keys of sorted.slots()) {
    for (const key of keys) {
      const whole = arena.entryAt(key);
      if (hidden.hides(whole.key, whole.sequence)) continue;
      const entry = stripper.strip(whole);
      entries += 1;
      const isLarge = entry.kind === VALUE && entry.value.length >= largeValueBytes;
      const kept = isLarge
        ? toPointerEntry(entry, await large.put(entry.value), stripper.metadataOf(entry))
        : entry;
      const writing = writer.add(kept);
      if (writing !== undefined) await writing;
      unpaced += entry.key.length + entry.value.length;
      if (unpaced >= BYTES_PER_PACE_CHECK) {
        await pace.spend(unpaced);
        unpaced = 0;
      }
      if (pace.isCancelled) return undefined;
    }
  }
  await large.finish();
  return entries === 0 ? undefined : { ...(await writer.finish()), level: 0, droppedUpTo };
}

const KEYSPACES = 256;

/**
 * All keys of a memtable in the order of tables: a counting sort by slot, then a comparison sort of
 * the few keys of each slot. The keys are contiguous in the arena, so counting and distributing
 * them reads memory once each. A slot is sorted just before its keys are written, while what the
 * sort has read is still in the CPU caches.
 */
export class SortedKeys {
  readonly #arena: RecordArena;
  /** Addresses of the keys grouped by slot; within a slot in the order of insertion. */
  readonly #keys: Int32Array;
  /** The end index in `#keys` of each non-empty slot, in ascending slot order. */
  readonly #ends: Int32Array;

  constructor(arena: RecordArena) {
    this.#arena = arena;
    const { buckets, slotIndexes } = countKeys(arena);
    let start = 0;
    // Replace each slot's key count with its start index (prefix sum).
    this.#ends = slotIndexes.map((slotIndex) => {
      const bucket = buckets[Math.floor(slotIndex / SLOT_COUNT)] as Int32Array;
      const count = bucket[slotIndex % SLOT_COUNT] as number;
      bucket[slotIndex % SLOT_COUNT] = start;
      start += count;
      return start;
    });
    this.#keys = new Int32Array(start);
    for (let key = arena.firstKey; key !== 0; key = arena.keyAfter(key)) {
      const bucket = buckets[arena.keyspaceAt(key)] as Int32Array;
      const slot = arena.slotAt(key);
      const slotIndex = bucket[slot] as number;
      this.#keys[slotIndex] = key;
      bucket[slot] = slotIndex + 1;
    }
  }

  get count(): number {
    return this.#keys.length;
  }

  /** Yields the sorted keys of each non-empty slot, in ascending slot order. */
  *slots(): Generator<Int32Array> {
    let from = 0;
    for (const end of this.#ends) {
      const keys = this.#keys.subarray(from, end);
      this.#arena.prefetch(keys);
      sortKeys(this.#arena, keys);
      from = end;
      yield keys;
    }
  }
}

/**
 * Counts the keys by keyspace and slot. `slotIndexes` lists keyspace × SLOT_COUNT + slot for each
 * non-empty slot, in ascending order.
 */
function countKeys(arena: RecordArena) {
  const none = new Int32Array(0);
  const buckets = new Array<Int32Array>(KEYSPACES).fill(none);
  const slotIndexes: number[] = [];
  for (let key = arena.firstKey; key !== 0; key = arena.keyAfter(key)) {
    const keyspace = arena.keyspaceAt(key);
    let bucket = buckets[keyspace] as Int32Array;
    if (bucket === none) {
      bucket = new Int32Array(SLOT_COUNT);
      buckets[keyspace] = bucket;
    }
    const slot = arena.slotAt(key);
    if (bucket[slot] === 0) slotIndexes.push(keyspace * SLOT_COUNT + slot);
    bucket[slot] = (bucket[slot] as number) + 1;
  }
  return { buckets, slotIndexes: Int32Array.from(slotIndexes).sort() };
}
