// The two background jobs of a transfer. "send" merges a range of the sender's tables into one
// table for the receiver, and copies its large values into a value file of its own. "receive" reads
// both files back on the receiver, which verifies every checksum. A load has the job "build"
// instead of both, which writes the files on the receiver itself.
//
// The checksums depend on the number of a file (files/piece.ts). So the sender writes the numbers
// of the receiver into files that have numbers of its own in their names. It never syncs them, and
// its next start removes them, because its manifest does not list them.

import { asBuffer, type ByteSpan } from '../../../base/bytes.ts';
import type { Disk, JobPace } from '../../../base/host/host.ts';
import type { Drop } from '../drop-map.ts';
import { EntrySpan } from '../entry-span.ts';
import { type ExpiryFilter, ExpiryStripper } from '../expiry-filter.ts';
import { type MergeOutput, runMerge } from '../merge/paced-merge.ts';
import { SingleTable } from '../merge/single-table.ts';
import { TableSources } from '../merge/table-source.ts';
import type { KeyBounds } from '../scan-merge.ts';
import { BlockCache } from '../sstable/block-cache.ts';
import { openTable } from '../sstable/table-reader.ts';
import { corruption, engineClosed } from '../storage-errors.ts';
import {
  POINTER,
  REMOVAL,
  restoreTableInfo,
  type TableEntry,
  type TableFile,
  type TableInfo,
  type TableKey,
  tableName,
  VALUE,
} from '../table-entry.ts';
import type { TableOrder, TransferFile } from '../table-transfer.ts';
import { LargeValueReader } from '../values/large-value-reader.ts';
import { valuesName } from '../values/value-file.ts';
import { prefixOfValue } from '../values/value-pointer.ts';

export interface BuildJob extends TableOrder {
  readonly expectedEntries: number;
  readonly largeValueBytes: number;
  /** Plain data for the module that runs the job. */
  readonly rules: unknown;
}

export interface SendJob extends BuildJob {
  readonly inputs: readonly TableInfo[];
  readonly bounds: KeyBounds;
  readonly drops: readonly Drop[];
  /** The number in the name of the table on the sender. Its value file has the next number. */
  readonly ownNumber: number;
  /** Values that have expired by this time are stripped. */
  readonly horizonMs: number;
}

export interface SendResult extends Readonly<Record<TransferFile, number>> {
  /** The last key that the table covers, if it ends before the bounds do. */
  readonly end: TableKey | undefined;
}

export interface ReceiveJob extends Omit<TableOrder, 'bytesMax'> {
  readonly bounds: KeyBounds;
  /** Plain data for the module that runs the job. */
  readonly rules: unknown;
}

/** Returns whether the receiver gets the key. It may point `value` at another value to send. */
export type ValueSelector = (key: TableKey, value: ByteSpan) => boolean;

/** `isPrefix` says that `value` is only the prefix of a large value (expiry-filter.ts). */
export type ValueVisitor = (key: TableKey, value: Buffer, isPrefix: boolean) => void;

export interface EntrySource {
  readonly filter: ExpiryFilter;
  /** Returns the entries by ascending key, and then undefined. A call may reuse earlier buffers. */
  readEntry(): Pick<TableEntry, 'key' | 'value'> | undefined;
}

export function nameOfFile(file: TransferFile, tableNumber: number): string {
  return file === 'table' ? tableName(tableNumber) : valuesName(tableNumber + 1);
}

/**
 * Runs the job "send". Rejects with CORRUPTION if an input cannot be read, with DISK_FULL or
 * IO_ERROR, or with CLOSED if it is cancelled. The caller removes the files in any case.
 */
export async function writeOutgoingTable(
  disk: Disk,
  job: SendJob,
  pace: JobPace,
  { filter, select }: { readonly filter: ExpiryFilter; readonly select: ValueSelector },
): Promise<SendResult> {
  const bounds = { from: asBuffer(job.bounds.from), to: asBuffer(job.bounds.to) };
  await using tables = new TableSources(disk);
  await using largeValues = new LargeValueReader(disk);
  const files = openFiles(disk, job, new ExpiryStripper(filter, job.horizonMs));
  const output = new SelectedValues(job, select, { largeValues, files });
  try {
    const sources = tables.open(job.inputs.map(restoreTableInfo), bounds);
    await runMerge({ sources, drops: job.drops, output }, pace);
    if (pace.isCancelled) throw engineClosed();
    const { table, valueFileBytes } = await files.finish();
    return { table: table?.bytes ?? 0, values: valueFileBytes, end: output.end };
  } finally {
    await files.close();
  }
}

/**
 * Runs the job "receive", and resolves with the properties of the table. Rejects with CORRUPTION or
 * IO_ERROR, or with CLOSED if it is cancelled.
 */
export async function verifyIncomingTable(
  disk: Disk,
  job: ReceiveJob,
  pace: JobPace,
  visit: ValueVisitor,
): Promise<TableFile> {
  await using table = await openTable(disk, job.number, new BlockCache(0));
  await using largeValues = new LargeValueReader(disk);
  const onRead = (bytes: number) => spend(pace, bytes);
  checkOrder(table.info, job);
  const withoutPrefix: TableEntry[] = [];
  await table.verify(onRead, ({ key, kind, sequence, value }) => {
    const visited = kind === POINTER ? prefixOfValue(value) : value;
    if (visited !== undefined) visit(key, visited, kind === POINTER);
    else withoutPrefix.push({ key: Buffer.from(key), kind, sequence, value: Buffer.from(value) });
  });
  for (const { file } of table.info.values) await (await largeValues.open(file)).verify(onRead);
  for (const { key, value } of withoutPrefix) {
    const whole = await largeValues.read(value);
    visit(key, whole, false);
    await onRead(whole.length);
  }
  return table.info;
}

/**
 * Runs the job "build", and resolves when the files are durable, or with false if there are no
 * entries. Rejects like writeOutgoingTable().
 */
export async function buildIncomingTable(
  disk: Disk,
  job: BuildJob,
  pace: JobPace,
  { filter, readEntry }: EntrySource,
): Promise<boolean> {
  const stripper = new ExpiryStripper(filter, 0);
  const output = openFiles(disk, { ...job, ownNumber: job.number }, stripper);
  const entry = new EntrySpan();
  const next = () => {
    const read = readEntry();
    if (read === undefined) return false;
    entry.of({ key: read.key, kind: VALUE, sequence: job.sequence, value: read.value });
    return true;
  };
  try {
    await runMerge({ sources: [{ entry, next }], drops: [], output }, pace);
    if (pace.isCancelled) throw engineClosed();
    const { table } = await output.finish();
    await output.sync();
    await disk.syncDirectory();
    return table !== undefined;
  } finally {
    await output.close();
  }
}

/** Throws CORRUPTION unless the table is the one that the receiver has ordered. */
function checkOrder(info: TableFile, { bounds, number, sequence }: ReceiveJob): void {
  const isOrdered =
    info.sequenceMin === sequence &&
    info.sequenceMax === sequence &&
    info.removals === 0 &&
    info.firstKey.compare(bounds.from) >= 0 &&
    info.lastKey.compare(bounds.to) < 0 &&
    info.values.every(({ file }) => file === number + 1);
  if (!isOrdered) throw corruption(tableName(number), 'it is not the table that was requested');
}

async function spend(pace: JobPace, bytes: number): Promise<void> {
  await pace.spend(bytes);
  if (pace.isCancelled) throw engineClosed();
}

/** Opens the files for the receiver, under the names that `ownNumber` determines. */
function openFiles(
  disk: Disk,
  job: BuildJob & Pick<SendJob, 'ownNumber'>,
  stripper: ExpiryStripper,
): SingleTable {
  const { expectedEntries, largeValueBytes, number, ownNumber } = job;
  return new SingleTable({
    create: (file) => disk.create(nameOfFile(file, ownNumber)),
    numbers: { table: number, values: number + 1 },
    isSynced: false,
    compression: true,
    expectedEntries,
    largeValueBytes,
    stripper,
  });
}

/** Passes on the values that the receiver gets, with the sequence that it has ordered. */
class SelectedValues implements MergeOutput {
  valueBytesRead = 0;
  /** The key with which the files have become full. */
  end: TableKey | undefined;
  readonly #job: SendJob;
  readonly #select: ValueSelector;
  readonly #largeValues: LargeValueReader;
  readonly #files: SingleTable;

  constructor(
    job: SendJob,
    select: ValueSelector,
    { largeValues, files }: { readonly largeValues: LargeValueReader; readonly files: SingleTable },
  ) {
    this.#job = job;
    this.#select = select;
    this.#largeValues = largeValues;
    this.#files = files;
  }

  get isFull(): boolean {
    return this.end !== undefined;
  }

  add(entry: EntrySpan): void | Promise<void> {
    if (entry.kind === POINTER) return this.#addLarge(entry);
    if (entry.kind === REMOVAL || !this.#select(entry.key, entry.value)) return;
    entry.value.sequence = this.#job.sequence;
    const writing = this.#files.add(entry);
    return writing === undefined ? this.#checkSize(entry) : this.#checkSizeAfter(writing, entry);
  }

  async #addLarge(entry: EntrySpan): Promise<void> {
    const value = await this.#largeValues.read(entry.value.view());
    this.valueBytesRead += value.length;
    entry.kind = VALUE;
    entry.value.pointAt(value);
    await this.add(entry);
  }

  async #checkSizeAfter(writing: Promise<void>, entry: EntrySpan): Promise<void> {
    await writing;
    this.#checkSize(entry);
  }

  #checkSize({ key }: EntrySpan): void {
    if (this.#files.bytes >= this.#job.bytesMax) this.end = Buffer.from(key);
  }
}
