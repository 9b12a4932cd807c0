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

import type { Disk, JobPace } from '../../base/host/host.ts';
import type { Drop } from './drop-map.ts';
import { type ExpiryFilter, ExpiryStripper, NO_EXPIRY } from './expiry-filter.ts';
import { type ArenaImage, RecordArena } from './memtable/record-arena.ts';
import { MemtableSource } from './merge/memtable-source.ts';
import { runMerge } from './merge/paced-merge.ts';
import { SingleTable } from './merge/single-table.ts';
import { type TableInfo, tableName } from './table-entry.ts';
import { valuesName } from './values/value-file.ts';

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
  const { drops, droppedUpTo, image, largeValueBytes, number, valuesNumber } = job;
  const source = new MemtableSource(new RecordArena(image.memory, image.keysEnd));
  const names = { table: tableName(number), values: valuesName(valuesNumber) };
  const output = new SingleTable({
    create: (file) => disk.create(names[file]),
    numbers: { table: number, values: valuesNumber },
    isSynced: true,
    // Level-0 tables are compacted soon, so compressing them costs more than it saves.
    compression: false,
    expectedEntries: source.count,
    largeValueBytes,
    stripper,
  });
  try {
    await runMerge({ sources: [source], drops, output }, pace);
    if (pace.isCancelled) {
      await removeFiles(disk, output);
      return { kind: 'cancelled' };
    }
    const { table } = await output.finish();
    await output.close();
    if (table !== undefined) await disk.syncDirectory();
    const tables = table === undefined ? [] : [{ ...table, level: 0, droppedUpTo }];
    return { kind: 'done', tables, bytesStripped: stripper.bytesStripped };
  } catch (error) {
    await removeFiles(disk, output);
    throw error;
  }
}

async function removeFiles(disk: Disk, output: SingleTable): Promise<void> {
  const ignoreError = (): undefined => undefined;
  await output.close().catch(ignoreError);
  for (const name of output.names) await disk.remove(name).catch(ignoreError);
}
