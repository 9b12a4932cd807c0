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
import { sumBytes } from '../../../base/lists/sums.ts';
import { type ExpiryFilter, ExpiryStripper, NO_EXPIRY } from '../expiry-filter.ts';
import { runMerge } from '../merge/paced-merge.ts';
import { TableSources } from '../merge/table-source.ts';
import type { KeyBounds } from '../scan-merge.ts';
import { BlockCache } from '../sstable/block-cache.ts';
import { openTable } from '../sstable/table-reader.ts';
import { corruption } from '../storage-errors.ts';
import { restoreTableInfo, type TableInfo, type TableKey, tableName } from '../table-entry.ts';
import { openValueFile } from '../values/value-file.ts';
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
  await using tables = new TableSources(disk);
  const stripper = new ExpiryStripper(filter, job.horizonMs);
  const outputs = new OutputTables(disk, job, stripper);
  try {
    const sources = tables.open(job.inputs);
    const masks = job.masks.flatMap((mask) => tables.open([mask], boundsOfTables(job.inputs)));
    const replaced = await runMerge({ sources, masks, drops: job.drops, output: outputs }, pace);
    const written = pace.isCancelled ? undefined : await outputs.finish();
    if (written !== undefined) await verify(disk, written, job, pace);
    if (written === undefined || pace.isCancelled) {
      await outputs.remove();
      return { kind: 'cancelled' };
    }
    const entriesDropped = replaced + outputs.dropped;
    const bytesRead = sumBytes(job.inputs) + outputs.valueBytesRead;
    const bytesWritten = sumBytes(written.tables) + written.moved.bytesWritten;
    const { bytesStripped } = stripper;
    return { kind: 'done', ...written, entriesDropped, bytesRead, bytesWritten, bytesStripped };
  } catch (error) {
    await outputs.remove();
    throw error;
  }
}

/** Returns the smallest bounds that contain all keys of the tables. */
function boundsOfTables(tables: readonly TableInfo[]): KeyBounds {
  const keys = tables.flatMap(({ firstKey, lastKey }) => [firstKey, lastKey]).sort(Buffer.compare);
  return { from: keys[0] as TableKey, to: Buffer.concat([keys.at(-1) as TableKey, Buffer.of(0)]) };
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
    await using file = await openValueFile(disk, number);
    if (readsFully(number)) await file.verify((bytes) => pace.spend(bytes));
  }
}

async function verifyTable(
  disk: Disk,
  info: TableInfo,
  readsFully: boolean,
  pace: JobPace,
): Promise<void> {
  await using table = await openTable(disk, info.number, new BlockCache(0));
  if (readsFully) await table.verify((bytes) => pace.spend(bytes));
  const { entries, firstKey, lastKey } = table.info;
  const isSame = firstKey.equals(info.firstKey) && lastKey.equals(info.lastKey);
  if (isSame && entries === info.entries) return;
  throw corruption(tableName(info.number), 'the table does not read back as it was just written');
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
