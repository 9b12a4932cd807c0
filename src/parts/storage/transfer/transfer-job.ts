// The two background jobs of a transfer. "send" merges a range of the sender's tables into one
// table for the receiver, and copies its large values into a value file of its own. "receive" reads
// both files back on the receiver, which verifies every checksum. A load has the job "build"
// instead of both, which writes the files on the receiver itself.
//
// The checksums depend on the number of a file (files/piece.ts). So the sender writes the numbers
// of the receiver into files that have numbers of its own in their names. It never syncs them, and
// its next start removes them, because its manifest does not list them.

import { asBuffer } from '../../../base/bytes.ts';
import type { Disk, DiskFile, JobPace } from '../../../base/host/host.ts';
import { MergeCursor, sourcesOf } from '../compaction/compaction-job.ts';
import { type Drop, NO_DROPS } from '../drop-map.ts';
import { type ExpiryFilter, ExpiryStripper } from '../expiry-filter.ts';
import { JOB_OPEN_FILES_MAX, OpenFiles } from '../files/open-files.ts';
import type { AppendedFile } from '../files/whole-file.ts';
import { BYTES_PER_PACE_CHECK } from '../paced-job.ts';
import type { KeyBounds } from '../scan-merge.ts';
import { BlockCache } from '../sstable/block-cache.ts';
import { openTable, Table } from '../sstable/table-reader.ts';
import { TableWriter } from '../sstable/table-writer.ts';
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
import { openValueFile, type ValueFile, valuesName } from '../values/value-file.ts';
import { decodePointer, prefixOfValue, toPointerEntry } from '../values/value-pointer.ts';
import { ValueWriter } from '../values/value-writer.ts';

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

/** Returns the value that the receiver gets for a key, or undefined to leave the key out. */
export type ValueSelector = (key: TableKey, value: Buffer) => Buffer | undefined;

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
  const resources = { files: new OpenFiles(disk, JOB_OPEN_FILES_MAX), cache: new BlockCache(0) };
  const infos = job.inputs.map(restoreTableInfo);
  const inputs = infos.map((info) => new Table(info, resources));
  const bounds = { from: asBuffer(job.bounds.from), to: asBuffer(job.bounds.to) };
  const largeValues = new LargeValueReader(disk);
  const output = new OutgoingFiles(disk, job, new ExpiryStripper(filter, job.horizonMs));
  const drops = NO_DROPS.with(job.drops);
  try {
    const merged = new MergeCursor(sourcesOf(infos, inputs, bounds));
    let unpaced = 0;
    for (let block = await merged.nextBlock(); block; block = await merged.nextBlock()) {
      // The cursors include their upper bound.
      const isBeyond = (block.at(-1) as TableEntry).key.equals(bounds.to);
      for (const { key, kind, sequence, value } of isBeyond ? block.slice(0, -1) : block) {
        unpaced += key.length + value.length;
        if (unpaced >= BYTES_PER_PACE_CHECK) {
          await spend(pace, unpaced);
          unpaced = 0;
        }
        if (kind === REMOVAL || drops.hides(key, sequence)) continue;
        const whole = kind === POINTER ? await largeValues.read(value) : value;
        if (kind === POINTER) unpaced += whole.length;
        const selected = select(key, whole);
        const writing = selected && output.add(key, selected);
        if (writing !== undefined) await writing;
        if (output.isFull) return { ...(await output.finish()), end: Buffer.from(key) };
      }
    }
    return { ...(await output.finish()), end: undefined };
  } finally {
    for (const each of [output, largeValues, ...inputs]) await each.close();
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
  const table = await openTable(disk, job.number, new BlockCache(0));
  const largeValues = new LargeValueReader(disk);
  const onRead = (bytes: number) => spend(pace, bytes);
  try {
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
  } finally {
    await largeValues.close();
    await table.close();
  }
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
  const output = new OutgoingFiles(disk, { ...job, ownNumber: job.number }, stripper);
  try {
    let unpaced = 0;
    for (let entry = readEntry(); entry !== undefined; entry = readEntry()) {
      const { key, value } = entry;
      const writing = output.add(key, value);
      if (writing !== undefined) await writing;
      unpaced += key.length + value.length;
      if (unpaced < BYTES_PER_PACE_CHECK) continue;
      await spend(pace, unpaced);
      unpaced = 0;
    }
    const { table } = await output.finish();
    await output.sync();
    return table > 0;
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

export class LargeValueReader {
  readonly #files: OpenFiles;
  readonly #opened = new Map<number, ValueFile>();

  constructor(disk: Disk) {
    this.#files = new OpenFiles(disk, JOB_OPEN_FILES_MAX);
  }

  async open(number: number): Promise<ValueFile> {
    const file = this.#opened.get(number) ?? (await openValueFile(this.#files, number));
    this.#opened.set(number, file);
    return file;
  }

  async read(encodedPointer: Buffer): Promise<Buffer> {
    const pointer = decodePointer(encodedPointer);
    return await (await this.open(pointer.file)).read(pointer);
  }

  async close(): Promise<void> {
    for (const file of this.#opened.values()) await file.close();
  }
}

type OutputOrder = BuildJob & Pick<SendJob, 'ownNumber'>;

/** The table and the value file for the receiver. Each is created for its first entry. */
class OutgoingFiles {
  readonly #disk: Disk;
  readonly #job: OutputOrder;
  readonly #stripper: ExpiryStripper;
  readonly #files: DiskFile[] = [];
  #table: TableWriter | undefined;
  #values: ValueWriter | undefined;

  constructor(disk: Disk, job: OutputOrder, stripper: ExpiryStripper) {
    this.#disk = disk;
    this.#job = job;
    this.#stripper = stripper;
  }

  get isFull(): boolean {
    return (this.#table?.estimatedBytes ?? 0) + (this.#values?.bytes ?? 0) >= this.#job.bytesMax;
  }

  /** If this returns a promise, the caller must await it before adding the next value. */
  add(key: TableKey, value: Buffer): void | Promise<void> {
    const { largeValueBytes, sequence } = this.#job;
    const entry = this.#stripper.strip({ key, kind: VALUE, sequence, value });
    const isLarge = entry.value.length >= largeValueBytes;
    if (this.#table !== undefined && !isLarge) return this.#table.add(entry);
    return this.#addToNewFile(entry, isLarge);
  }

  async #addToNewFile(entry: TableEntry, isLarge: boolean): Promise<void> {
    const { expectedEntries, number } = this.#job;
    const options = { compression: true, expectedEntries, expiry: this.#stripper.filter };
    this.#table ??= new TableWriter(await this.#create('table'), number, options);
    if (!isLarge) return await this.#table.add(entry);
    this.#values ??= new ValueWriter(await this.#create('values'), number + 1);
    const pointer = this.#values.add(entry.value);
    await this.#values.maybeWrite();
    await this.#table.add(toPointerEntry(entry, pointer, this.#stripper.metadataOf(entry)));
  }

  async #create(kind: TransferFile): Promise<AppendedFile> {
    const file = await this.#disk.create(nameOfFile(kind, this.#job.ownNumber));
    this.#files.push(file);
    return { append: (bytes) => file.append(bytes), size: () => file.size(), sync: async () => {} };
  }

  /** Resolves with the sizes of the files. */
  async finish(): Promise<Record<TransferFile, number>> {
    const values = (await this.#values?.finish()) ?? 0;
    return { table: (await this.#table?.finish())?.bytes ?? 0, values };
  }

  async sync(): Promise<void> {
    for (const file of this.#files) await file.sync();
    await this.#disk.syncDirectory();
  }

  async close(): Promise<void> {
    for (const file of this.#files) await file.close();
  }
}
