// The background job "compaction" merges input tables into fewer, larger tables. The outputs
// contain only the newest entry of each key. Entries that a drop hides are omitted, as are removals
// where the plan says that no older entry remains. Expired values are stripped. Large values stay
// in their value files, unless those files are being reclaimed.
//
// The job runs on the thread for background jobs. It uses only the disk, and changes only the files
// that it creates:
//
//   1 open the inputs, without a cache          3 sync each output, and the directory
//   2 merge, and cut where the plan says        4 verify outputs before the inputs can be deleted
//
// A job that fails or is cancelled deletes its files. If a file cannot be deleted, recovery deletes
// it later because no manifest lists it.

import { asBuffer } from '../../../base/bytes.ts';
import type { Disk, JobPace } from '../../../base/host/host.ts';
import { thenOrNow } from '../../../base/maybe-promise.ts';
import { type ExpiryFilter, ExpiryStripper, NO_EXPIRY } from '../expiry-filter.ts';
import { JOB_OPEN_FILES_MAX, OpenFiles } from '../files/open-files.ts';
import { BYTES_PER_PACE_CHECK } from '../paced-job.ts';
import type { KeyBounds } from '../scan-merge.ts';
import { BlockCache } from '../sstable/block-cache.ts';
import type { EntryBlocks } from '../sstable/table-cursor.ts';
import { openTable, Table } from '../sstable/table-reader.ts';
import { corruption } from '../storage-errors.ts';
import {
  REMOVAL,
  restoreTableInfo,
  TABLE_KEY_PREFIX_BYTES,
  type TableEntry,
  type TableInfo,
  type TableKey,
  tableName,
} from '../table-entry.ts';
import { openValueFile } from '../values/value-file.ts';
import { bytesOf } from './compaction-plan.ts';
import { type OutputRequest, type Outputs, OutputTables } from './output-tables.ts';

export interface CompactionJob extends OutputRequest {
  /** Newer tables that are read but not rewritten. Input entries that they replace are omitted. */
  readonly masks: readonly TableInfo[];
  readonly verifies: 'sample' | 'all';
  /** Values that have expired by this time are stripped. */
  readonly horizonMs: number;
}

export type CompactionResult = CompactionDone | { readonly kind: 'cancelled' };

export interface CompactionDone extends Outputs {
  readonly kind: 'done';
  /** Bytes of the input tables and of the large values that were read. */
  readonly bytesRead: number;
  readonly bytesWritten: number;
  /** Bytes of expired values that were stripped from the outputs. */
  readonly bytesStripped: number;
  /**
   * Number of entries omitted from the outputs: overwritten entries, dropped entries, and removals
   * with nothing left to hide.
   */
  readonly entriesDropped: number;
}

/**
 * One output file in 20 is read back completely, and the others are only opened. A 5 % sample is
 * enough to detect a failing disk.
 */
const SAMPLE_EVERY = 20;

/**
 * Runs a compaction job. The outputs are durable when the promise resolves. Rejects with CORRUPTION
 * if an input cannot be read, or with DISK_FULL or IO_ERROR. The inputs are never changed.
 */
export async function runCompaction(
  disk: Disk,
  job: CompactionJob,
  pace: JobPace,
  filter: ExpiryFilter = NO_EXPIRY,
): Promise<CompactionResult> {
  // A compaction reads each block once, so caching them is useless.
  const resources = { files: new OpenFiles(disk, JOB_OPEN_FILES_MAX), cache: NO_CACHE() };
  const inputs = job.inputs.map((info) => new Table(info, resources));
  const masks = job.masks.map((info) => new Table(info, resources));
  const stripper = new ExpiryStripper(filter, job.horizonMs);
  const outputs = new OutputTables(disk, job, stripper);
  try {
    const maskSources = masks.map((mask) => maskSourceOf(mask, job.inputs));
    const merged = new MergeCursor([...sourcesOf(job.inputs, inputs), ...maskSources]);
    await writeMerged(merged, outputs, pace);
    const written = pace.isCancelled ? undefined : await outputs.finish();
    if (written !== undefined) await verify(disk, written, job, pace);
    if (written === undefined || pace.isCancelled) {
      await outputs.remove();
      return { kind: 'cancelled' };
    }
    const entriesDropped = merged.dropped + outputs.dropped;
    const bytesRead = bytesOf(job.inputs) + outputs.valueBytesRead;
    const bytesWritten = bytesOf(written.tables) + written.moved.bytesWritten;
    const { bytesStripped } = stripper;
    return { kind: 'done', ...written, entriesDropped, bytesRead, bytesWritten, bytesStripped };
  } catch (error) {
    await outputs.remove();
    throw error;
  } finally {
    for (const table of [...inputs, ...masks]) await table.close();
  }
}

const NO_CACHE = () => new BlockCache(0);

async function writeMerged(
  merged: MergeCursor,
  outputs: OutputTables,
  pace: JobPace,
): Promise<void> {
  let passed = 0;
  let paced = 0;
  while (!pace.isCancelled) {
    const next = merged.nextBlock();
    const block = next instanceof Promise ? await next : next;
    if (block === undefined) return;
    for (const entry of block) {
      const writing = entry.value === MASKED ? undefined : outputs.add(entry);
      if (writing !== undefined) await writing;
      passed += entry.key.length + entry.value.length;
      const unpaced = passed + outputs.valueBytesRead - paced;
      if (unpaced < BYTES_PER_PACE_CHECK) continue;
      await pace.spend(unpaced);
      if (pace.isCancelled) return;
      paced += unpaced;
    }
  }
}

/**
 * Returns the merge sources. The tables of each level from 1 on do not overlap and form one source.
 * Level-0 tables overlap, so each is a separate source. Both bounds are inclusive.
 */
export function sourcesOf(
  infos: readonly TableInfo[],
  tables: readonly Table[],
  bounds?: KeyBounds,
): EntryBlocks[] {
  const inputs = infos.map((info, index) => ({ info, table: tables[index] as Table }));
  const levels = Map.groupBy(inputs, ({ info }) => info.level);
  return [...levels].flatMap(([level, each]) => {
    each.sort((a, b) => a.info.firstKey.compare(b.info.firstKey));
    const inOrder = each.map(({ table }) => table);
    return level === 0
      ? inOrder.map((table) => new ConcatenatedTables([table], bounds))
      : [new ConcatenatedTables(inOrder, bounds)];
  });
}

/**
 * Sentinel value for the entries of a mask table. Such an entry wins the merge, but is not written.
 */
const MASKED = Buffer.alloc(0);

/** Returns a source of the mask table's entries within the key range of the inputs. */
function maskSourceOf(mask: Table, inputs: readonly TableInfo[]): EntryBlocks {
  const keys = inputs.flatMap(({ firstKey, lastKey }) => [firstKey, lastKey]).sort(Buffer.compare);
  const cursor = mask.cursor(keys[0] as TableKey, keys.at(-1), { fillCache: false });
  const withoutValues = (block: readonly TableEntry[] | undefined) => {
    return block?.map(
      ({ key, sequence }): TableEntry => ({ key, kind: REMOVAL, sequence, value: MASKED }),
    );
  };
  return { nextBlock: () => thenOrNow(cursor.nextBlock(), withoutValues) };
}

/** Concatenates the entries of non-overlapping tables. */
class ConcatenatedTables implements EntryBlocks {
  readonly #tables: readonly Table[];
  readonly #bounds: KeyBounds | undefined;
  #next = 0;
  #current: EntryBlocks | undefined;

  constructor(tables: readonly Table[], bounds: KeyBounds | undefined) {
    this.#tables = tables;
    this.#bounds = bounds;
  }

  nextBlock(): ReturnType<EntryBlocks['nextBlock']> {
    for (;;) {
      this.#current ??= this.#open(this.#tables[this.#next++]);
      const block = this.#current?.nextBlock();
      if (block instanceof Promise) return block.then((each) => this.#orNext(each));
      if (block !== undefined || this.#current === undefined) return block;
      this.#current = undefined;
    }
  }

  #orNext(block: readonly TableEntry[] | undefined): ReturnType<EntryBlocks['nextBlock']> {
    if (block !== undefined) return block;
    this.#current = undefined;
    return this.nextBlock();
  }

  #open(table: Table | undefined): EntryBlocks | undefined {
    const { from, to } = this.#bounds ?? {};
    return table?.cursor(from ?? table.info.firstKey, to, { fillCache: false });
  }
}

/**
 * Verifies the outputs by reading them back the way later readers will. Rejects with CORRUPTION.
 */
async function verify(
  disk: Disk,
  { tables, moved }: Outputs,
  { verifies }: CompactionJob,
  pace: JobPace,
): Promise<void> {
  const readsFully = (number: number) => verifies === 'all' || number % SAMPLE_EVERY === 0;
  for (const info of tables) {
    if (pace.isCancelled) return;
    await verifyTable(disk, info, readsFully(info.number), pace);
  }
  for (const number of moved.files) {
    if (pace.isCancelled) return;
    const file = await openValueFile(disk, number);
    try {
      if (readsFully(number)) await file.verify((bytes) => pace.spend(bytes));
    } finally {
      await file.close();
    }
  }
}

async function verifyTable(
  disk: Disk,
  info: TableInfo,
  readsFully: boolean,
  pace: JobPace,
): Promise<void> {
  const table = await openTable(disk, info.number, NO_CACHE());
  try {
    if (readsFully) await table.verify((bytes) => pace.spend(bytes));
    const { entries, firstKey, lastKey } = table.info;
    const isSame = firstKey.equals(info.firstKey) && lastKey.equals(info.lastKey);
    if (isSame && entries === info.entries) return;
    throw corruption(tableName(info.number), 'the table does not read back as it was just written');
  } finally {
    await table.close();
  }
}

/**
 * Entry point of the background job. Restores the Buffers that copying between threads has turned
 * into Uint8Arrays.
 */
export async function runJob(
  disk: Disk,
  order: unknown,
  pace: JobPace,
  filter?: ExpiryFilter,
): Promise<unknown> {
  const job = order as CompactionJob;
  const outputs = job.outputs.map((each) => ({ ...each, from: asBuffer(each.from) }));
  return runCompaction(
    disk,
    {
      ...job,
      inputs: job.inputs.map(restoreTableInfo),
      masks: job.masks.map(restoreTableInfo),
      outputs,
    },
    pace,
    filter,
  );
}

/** Maximum number of entries that one nextBlock() call returns: about 30 KiB if they are small. */
const BLOCK_ENTRIES_MAX = 256;
const NUMBER_BYTES = 6;

interface Run {
  readonly source: EntryBlocks;
  block: readonly TableEntry[];
  at: number;
  head: TableEntry;
  /** The first NUMBER_BYTES bytes of the head's key, as a number. */
  number: number;
}

/**
 * Merges several sorted sources. For each key it returns only the entry with the highest sequence.
 * It works in blocks of entries, and synchronously as long as every source has its next block in
 * memory, so it needs no promise per entry.
 *
 * The sources form a heap (Knuth vol. 3, 5.4.1), ordered by the first six bytes of the key as a
 * number, then by the whole key, then by the sequence. The number decides most comparisons without
 * a function call.
 */
export class MergeCursor implements EntryBlocks {
  /** A min-heap of the runs: the first run has the smallest key. */
  readonly #runs: Run[] = [];
  /** Sources whose next block must be read. */
  #pending: EntryBlocks[];
  #lastKey: TableKey | undefined;
  #lastNumber = -1;
  #dropped = 0;

  constructor(sources: readonly EntryBlocks[]) {
    this.#pending = [...sources];
  }

  /** Number of entries skipped so far because a newer entry exists for their key. */
  get dropped(): number {
    return this.#dropped;
  }

  /**
   * Returns the next block of merged entries. Must not be called again before the previous promise
   * has resolved. Propagates errors from the sources.
   */
  nextBlock(): readonly TableEntry[] | undefined | Promise<readonly TableEntry[] | undefined> {
    for (;;) {
      while (this.#pending.length > 0) {
        const source = this.#pending[this.#pending.length - 1] as EntryBlocks;
        const block = source.nextBlock();
        if (block instanceof Promise) return block.then((each) => this.#continueWith(source, each));
        this.#pending.pop();
        this.#addRun(source, block);
      }
      if (this.#runs.length === 0) return undefined;
      const merged = this.#merge();
      if (merged.length > 0) return merged;
    }
  }

  #continueWith(
    source: EntryBlocks,
    block: readonly TableEntry[] | undefined,
  ): ReturnType<EntryBlocks['nextBlock']> {
    this.#pending.pop();
    this.#addRun(source, block);
    return this.nextBlock();
  }

  #addRun(source: EntryBlocks, block: readonly TableEntry[] | undefined): void {
    const head = block?.[0];
    if (block === undefined || head === undefined) return;
    this.#runs.push({ source, block, at: 0, head, number: keyPrefixOf(head.key) });
    this.#siftUp(this.#runs.length - 1);
  }

  /** Merges entries until the block is full or a source needs its next block. */
  #merge(): TableEntry[] {
    const merged: TableEntry[] = [];
    while (merged.length < BLOCK_ENTRIES_MAX) {
      const run = this.#runs[0];
      if (run === undefined) break;
      const { head, number } = run;
      if (this.#isRepeated(head.key, number)) this.#dropped += 1;
      else {
        merged.push(head);
        this.#lastKey = head.key;
        this.#lastNumber = number;
      }
      if (!this.#step(run)) break;
    }
    return merged;
  }

  #isRepeated(key: TableKey, number: number): boolean {
    return number === this.#lastNumber && this.#lastKey?.equals(key) === true;
  }

  /**
   * Advances the first run. Returns false if it has no more entries in memory; it then leaves the
   * heap.
   */
  #step(run: Run): boolean {
    run.at += 1;
    const next = run.block[run.at];
    if (next !== undefined) {
      run.head = next;
      run.number = keyPrefixOf(next.key);
      this.#siftDown();
      return true;
    }
    this.#pending.push(run.source);
    const last = this.#runs.pop() as Run;
    if (last !== run) {
      this.#runs[0] = last;
      this.#siftDown();
    }
    return false;
  }

  #siftUp(from: number): void {
    const runs = this.#runs;
    const moved = runs[from] as Run;
    let at = from;
    while (at > 0) {
      const parent = (at - 1) >> 1;
      if (!isBefore(moved, runs[parent] as Run)) break;
      runs[at] = runs[parent] as Run;
      at = parent;
    }
    runs[at] = moved;
  }

  #siftDown(): void {
    const runs = this.#runs;
    const moved = runs[0] as Run;
    let at = 0;
    for (;;) {
      let child = 2 * at + 1;
      if (child >= runs.length) break;
      if (child + 1 < runs.length && isBefore(runs[child + 1] as Run, runs[child] as Run)) {
        child += 1;
      }
      if (!isBefore(runs[child] as Run, moved)) break;
      runs[at] = runs[child] as Run;
      at = child;
    }
    runs[at] = moved;
  }
}

function isBefore(one: Run, other: Run): boolean {
  if (one.number !== other.number) return one.number < other.number;
  const order = one.head.key.compare(other.head.key);
  return order !== 0 ? order < 0 : one.head.sequence > other.head.sequence;
}

/** Returns the first bytes of a key as a number that sorts in the same order as the keys. */
function keyPrefixOf(key: TableKey): number {
  if (key.length >= NUMBER_BYTES) return key.readUIntBE(0, NUMBER_BYTES);
  const padded = Buffer.alloc(NUMBER_BYTES);
  key.copy(padded, 0, 0, Math.max(TABLE_KEY_PREFIX_BYTES, key.length));
  return padded.readUIntBE(0, NUMBER_BYTES);
}
