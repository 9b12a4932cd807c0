// A table that this engine writes for another engine, from the start of its job until its files
// are removed. The inputs are pinned only while the job runs.

import { asBuffer } from '../../../base/bytes.ts';
import type { Disk, Job } from '../../../base/host/host.ts';
import { type ImmutableFile, OpenFiles } from '../files/open-files.ts';
import { type JobHost, startPacedJob } from '../paced-job.ts';
import { engineClosed } from '../storage-errors.ts';
import { engineKeyOf } from '../table-entry.ts';
import type { OutgoingTable, TableFiles, TransferFile } from '../table-transfer.ts';
import type { TableStore } from '../tables/table-store.ts';
import { nameOfFile, type SendJob, type SendResult } from './transfer-job.ts';

export interface OutgoingDependencies {
  readonly host: { readonly disk: Disk } & JobHost;
  readonly tables: TableStore;
  /** Is called with the error of a job that has failed. */
  readonly onError: (error: unknown) => void;
}

export class WrittenTable implements OutgoingTable {
  readonly written: Promise<TableFiles>;
  /** Resolves when the files have been removed. */
  readonly discarded: Promise<void>;
  readonly #job: Job;
  readonly #files: Readonly<Record<TransferFile, ImmutableFile>>;
  readonly #discarding = Promise.withResolvers<void>();
  #isDiscarded = false;

  /** The inputs of the job must be in the current set of tables. */
  constructor({ host, onError, tables }: OutgoingDependencies, order: SendJob) {
    const { ownNumber } = order;
    const { set } = tables;
    const files = new OpenFiles(host.disk, 2);
    this.#files = {
      table: files.file(nameOfFile('table', ownNumber)),
      values: files.file(nameOfFile('values', ownNumber)),
    };
    set.pin();
    this.#job = startPacedJob(host, { name: 'send', kind: 'transfer', order });
    this.written = this.#job.done.finally(() => set.unpin()).then(toTableFiles);
    const ended = this.written.catch(onError);
    this.discarded = Promise.all([this.#discarding.promise, ended]).then(async () => {
      await Promise.allSettled(Object.values(this.#files).map((file) => file.close()));
      await tables.removeUnfinished(ownNumber, ownNumber + 2);
    });
  }

  async read(file: TransferFile, offset: number, length: number): Promise<Buffer> {
    const bytesLeft = (await this.written)[file] - offset;
    if (this.#isDiscarded) throw engineClosed();
    if (bytesLeft <= 0) return Buffer.alloc(0);
    return await this.#files[file].read(offset, Math.min(length, bytesLeft));
  }

  discard(): Promise<void> {
    this.#isDiscarded = true;
    this.#job.cancel();
    this.#discarding.resolve();
    return this.discarded;
  }
}

function toTableFiles(result: unknown): TableFiles {
  const { end, table, values } = result as SendResult;
  return { table, values, end: end && engineKeyOf(asBuffer(end)) };
}
