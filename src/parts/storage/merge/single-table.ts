// The output of a flush, a transfer or a load: one table, and one value file for its large values.
// Expired values are stripped. Each file is created for its first entry.

import type { DiskFile } from '../../../base/host/host.ts';
import type { EntrySpan } from '../entry-span.ts';
import type { ExpiryStripper } from '../expiry-filter.ts';
import type { AppendedFile } from '../files/whole-file.ts';
import { TableWriter } from '../sstable/table-writer.ts';
import { type TableFile, VALUE } from '../table-entry.ts';
import type { TransferFile } from '../table-transfer.ts';
import { toPointerEntry } from '../values/value-pointer.ts';
import { ValueWriter } from '../values/value-writer.ts';
import type { MergeOutput } from './paced-merge.ts';

export interface SingleTableOptions {
  readonly create: (file: TransferFile) => Promise<DiskFile>;
  /** The numbers on which the checksums and the pointers depend. */
  readonly numbers: Readonly<Record<TransferFile, number>>;
  /** Whether the files are synced while they are written, and by finish(). */
  readonly isSynced: boolean;
  readonly compression: boolean;
  readonly expectedEntries: number;
  /** Values of this length or more go into the value file. */
  readonly largeValueBytes: number;
  readonly stripper: ExpiryStripper;
}

export interface FinishedTable {
  /** Undefined if there were no entries. */
  readonly table: TableFile | undefined;
  readonly valueFileBytes: number;
}

/** Its methods reject with DISK_FULL or IO_ERROR. The caller closes it, and removes its files. */
export class SingleTable implements MergeOutput {
  readonly #options: SingleTableOptions;
  readonly #files: DiskFile[] = [];
  #table: TableWriter | undefined;
  #values: ValueWriter | undefined;

  constructor(options: SingleTableOptions) {
    this.#options = options;
  }

  /** Approximate size of both files. */
  get bytes(): number {
    return (this.#table?.estimatedBytes ?? 0) + (this.#values?.bytes ?? 0);
  }

  /** The names of the files that were created. */
  get names(): string[] {
    return this.#files.map(({ name }) => name);
  }

  add(entry: EntrySpan): void | Promise<void> {
    const { largeValueBytes, stripper } = this.#options;
    stripper.strip(entry);
    const isLarge = entry.kind === VALUE && entry.value.length >= largeValueBytes;
    if (this.#table !== undefined && !isLarge) return this.#table.add(entry);
    return this.#addSlowly(entry, isLarge);
  }

  async finish(): Promise<FinishedTable> {
    const valueFileBytes = (await this.#values?.finish()) ?? 0;
    return { table: await this.#table?.finish(), valueFileBytes };
  }

  async sync(): Promise<void> {
    for (const file of this.#files) await file.sync();
  }

  /** Closes all files, even if closing one of them fails. */
  async close(): Promise<void> {
    const results = await Promise.allSettled(this.#files.map((file) => file.close()));
    for (const result of results) if (result.status === 'rejected') throw result.reason;
  }

  /** Adds the first entry, or a large value. */
  async #addSlowly(entry: EntrySpan, isLarge: boolean): Promise<void> {
    const { compression, expectedEntries, numbers, stripper } = this.#options;
    const options = { compression, expectedEntries, expiry: stripper.filter };
    this.#table ??= new TableWriter(await this.#create('table'), numbers.table, options);
    if (isLarge) {
      this.#values ??= new ValueWriter(await this.#create('values'), numbers.values);
      const whole = entry.view();
      const pointer = this.#values.add(whole.value);
      entry.of(toPointerEntry(whole, pointer, stripper.metadataOf(entry)));
      await this.#values.maybeWrite();
    }
    await this.#table.add(entry);
  }

  async #create(kind: TransferFile): Promise<AppendedFile> {
    const file = await this.#options.create(kind);
    this.#files.push(file);
    if (this.#options.isSynced) return file;
    return { append: (bytes) => file.append(bytes), size: () => file.size(), sync: async () => {} };
  }
}
