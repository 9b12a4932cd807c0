// A table that this engine receives, from its first byte until it is installed or removed. No
// manifest lists its files before install(), so after a crash the next start removes them.

import { assert } from '../../../base/assert.ts';
import type { Disk, DiskFile, Job } from '../../../base/host/host.ts';
import { SerialQueue } from '../../../base/serial-queue.ts';
import type { EngineKey } from '../engine-key.ts';
import { appendInSteps } from '../files/whole-file.ts';
import { type JobHost, type PacedJobRequest, startPacedJob } from '../paced-job.ts';
import type { BlockCache } from '../sstable/block-cache.ts';
import { hashOfTableKey } from '../sstable/filter.ts';
import { openTable, type Table } from '../sstable/table-reader.ts';
import { engineClosed } from '../storage-errors.ts';
import { POINTER, type TableFile, tableKeyOf } from '../table-entry.ts';
import type {
  IncomingTable,
  Installation,
  TableOrder,
  TransferFile,
  TransferRange,
} from '../table-transfer.ts';
import type { TableStore } from '../tables/table-store.ts';
import { LargeValueReader } from '../values/large-value-reader.ts';
import { boundsOfTransfer } from './range-size.ts';
import { type BuildJob, nameOfFile, type ReceiveJob } from './transfer-job.ts';

/** `uncertain`: the engine was closed while a manifest on the disk may have listed the table. */
export type InstallOutcome = 'installed' | 'declined' | 'uncertain';

export interface IncomingDependencies {
  readonly host: { readonly disk: Disk } & JobHost;
  readonly tables: TableStore;
  readonly cache: BlockCache;
  readonly largeValueBytes: number;
  /** Rejects only if no manifest lists the table. */
  readonly install: (table: TableFile, installation: Installation) => Promise<InstallOutcome>;
}

export class ReceivedTable implements IncomingTable {
  readonly order: TableOrder;
  /** Resolves when the files have been closed, and removed if they are not needed. */
  readonly discarded: Promise<void>;
  readonly #dependencies: IncomingDependencies;
  /** Nothing uses the files after discard(), because all operations take turns. */
  readonly #operations = new SerialQueue();
  readonly #discarding = Promise.withResolvers<void>();
  readonly #appended = new Map<TransferFile, DiskFile>();
  readonly #largeValues: LargeValueReader;
  #job: Job | undefined;
  #table: Table | undefined;
  #keepsFiles = false;
  #isDiscarded = false;

  constructor(dependencies: IncomingDependencies, order: TableOrder) {
    this.order = order;
    this.#dependencies = dependencies;
    this.#largeValues = new LargeValueReader(dependencies.host.disk);
    this.discarded = this.#discarding.promise.then(() => this.#operations.run(() => this.#close()));
  }

  append(kind: TransferFile, bytes: Buffer): Promise<void> {
    const { disk } = this.#dependencies.host;
    return this.#run(async () => {
      const name = nameOfFile(kind, this.order.number);
      const file = this.#appended.get(kind) ?? (await disk.create(name));
      this.#appended.set(kind, file);
      await appendInSteps(file, bytes);
    });
  }

  verify(range: TransferRange, rules: unknown): Promise<unknown> {
    const { host } = this.#dependencies;
    return this.#run(async () => {
      for (const file of this.#appended.values()) await file.sync();
      await host.disk.syncDirectory();
      const order: ReceiveJob = { ...this.order, bounds: boundsOfTransfer(range), rules };
      return await this.#openAfter({ name: 'receive', kind: 'transfer', order });
    });
  }

  build(expectedEntries: number, rules: unknown): Promise<unknown> {
    const { largeValueBytes } = this.#dependencies;
    const order: BuildJob = { ...this.order, expectedEntries, largeValueBytes, rules };
    return this.#run(() => this.#openAfter({ name: 'build', kind: 'backup', order }));
  }

  /** Runs a job, and opens the table if the job has a result. */
  async #openAfter(request: PacedJobRequest): Promise<unknown> {
    const { cache, host } = this.#dependencies;
    this.#job = startPacedJob(host, request);
    if (this.#isDiscarded) this.#job.cancel();
    const result = await this.#job.done;
    if (result !== undefined) this.#table = await openTable(host.disk, this.order.number, cache);
    return result;
  }

  get(at: EngineKey): Promise<Buffer | undefined> {
    const key = tableKeyOf(at);
    return this.#run(async () => {
      const entry = await this.#verified.get(key, hashOfTableKey(key));
      return entry?.kind === POINTER ? this.#largeValues.read(entry.value) : entry?.value;
    });
  }

  install(installation: Installation): Promise<boolean> {
    return this.#run(async () => {
      const outcome = await this.#dependencies.install(this.#verified.info, installation);
      this.#keepsFiles = outcome !== 'declined';
      if (outcome === 'uncertain') throw engineClosed();
      return outcome === 'installed';
    });
  }

  discard(): Promise<void> {
    this.#isDiscarded = true;
    this.#job?.cancel();
    this.#discarding.resolve();
    return this.discarded;
  }

  get #verified(): Table {
    assert(this.#table !== undefined, 'a table is verified before it is used');
    return this.#table;
  }

  #run<Result>(operation: () => Promise<Result>): Promise<Result> {
    return this.#operations.run(() => {
      return this.#isDiscarded ? Promise.reject(engineClosed()) : operation();
    });
  }

  async #close(): Promise<void> {
    const files = [...this.#appended.values(), this.#largeValues, this.#table];
    await Promise.allSettled(files.map((file) => file?.close()));
    const hasFiles = this.#appended.size > 0 || this.#job !== undefined;
    if (this.#keepsFiles || !hasFiles) return;
    await this.#dependencies.tables.removeUnfinished(this.order.number, this.order.number + 2);
  }
}
