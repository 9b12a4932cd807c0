// Writes all staged keys of an import: as tables where a load can take them, and otherwise with
// commands. Which keys are left out, and what counts as expired, is decided here for both paths.

import { SLOT_COUNT } from '../../../../base/ids.ts';
import { type Entry, isExpiredKey, type StagedCollection } from '../../entries/entry.ts';
import type { StagingArea } from '../../entries/staging-area.ts';
import type { TableLoad } from '../../load/table-load.ts';
import { prepareCollection } from './collection-writer.ts';
import { EntryWriter, type Outcome, type WriterOptions } from './entry-writer.ts';
import type { ImportPlan } from './import-plan.ts';
import type { ImportTarget } from './import-target.ts';
import type { KeyspaceLoads } from './keyspace-loads.ts';
import { TableWriter } from './table-writer.ts';

export interface KeyImportOptions extends WriterOptions {
  readonly staging: StagingArea;
  readonly plan: ImportPlan;
  readonly target: ImportTarget;
  readonly loads: KeyspaceLoads;
  onDone(keyspace: string, key: Buffer, outcome: Outcome): void;
  /** Reports the keys whose write has begun, and their size. */
  onProgress(keys: number, bytes: number): void;
}

export class KeyImport {
  /** The target keyspaces that had no keys, so that all their other keys come from clients. */
  readonly emptyKeyspaces = new Set<string>();
  readonly #options: KeyImportOptions;
  readonly #commands: EntryWriter;
  #keys = 0;
  #bytes = 0;

  constructor(options: KeyImportOptions) {
    this.#options = options;
    this.#commands = new EntryWriter(options.target, options);
  }

  /** Resolves when all keys are durable. Rejects with DISK_FULL before it has written any. */
  async run(): Promise<void> {
    const loads = await this.#beginLoads();
    for (const source of this.#options.staging.keyspaces()) {
      await this.#writeKeyspace(source, loads.get(source));
    }
    await this.#commands.settled();
  }

  /** Returns the load for each source keyspace that has one. */
  async #beginLoads(): Promise<Map<string, TableLoad>> {
    const { plan } = this.#options;
    const loads = new Map<string, TableLoad>();
    let bytes = 0;
    for (const [name, sources] of plan.sources) {
      const used = sources.filter((source) => plan.counts.has(source));
      const load = used[0] === undefined ? undefined : await this.#beginLoad(used[0]);
      if (load === undefined) continue;
      if (load.wasEmpty) this.emptyKeyspaces.add(name);
      for (const source of used) {
        loads.set(source, load);
        bytes += (plan.bytes.get(source) ?? 0) * (1 - load.fromSlot / SLOT_COUNT);
      }
    }
    // The keyspaces share the disks.
    for (const load of new Set(loads.values())) await load.checkRoom(bytes);
    return loads;
  }

  async #beginLoad(source: string): Promise<TableLoad | undefined> {
    const { loads, plan } = this.#options;
    const keyspace = plan.destinationOf(source) as string;
    const load = await loads.begin(keyspace, { keys: plan.importable, bytes: plan.totalBytes });
    if (load?.fromSlot !== SLOT_COUNT) return load;
    await loads.end(keyspace);
    return undefined;
  }

  async #writeKeyspace(source: string, load: TableLoad | undefined): Promise<void> {
    const { onDone, onProgress, plan, staging } = this.#options;
    const keyspace = plan.destinationOf(source) ?? source;
    const tables = load && this.#createTableWriter(keyspace, load);
    const listing = { keyspace: source, hasValues: true, isInterleaved: load === undefined };
    for (const found of staging.all(listing)) {
      const { key } = found;
      const leftOut = plan.reasonToSkip(found);
      const storable = found as Entry | StagedCollection;
      if (isExpiredKey(found, Date.now())) onDone(keyspace, key, 'expired');
      else if (leftOut !== undefined) onDone(keyspace, key, { leftOut });
      else if (!tables?.tryAdd(storable)) {
        const ready = 'envelope' in storable ? prepareCollection(staging, storable) : storable;
        const onWritten = (outcome: Outcome) => onDone(keyspace, key, outcome);
        await this.#commands.write({ ...ready, keyspace }, onWritten);
      } else if (tables.isFull) await tables.flush();
      this.#bytes += found.sizeBytes;
      onProgress(++this.#keys, this.#bytes);
    }
    await tables?.settle();
  }

  #createTableWriter(keyspace: string, load: TableLoad): TableWriter {
    const { onDone, overwrites, staging } = this.#options;
    return new TableWriter({
      load,
      staging,
      send: (batch) => load.send(batch),
      // The key was missing when the load began, so a client has overwritten the imported value.
      onDone: (key, outcome) =>
        onDone(keyspace, key, overwrites && outcome === 'kept' ? 'written' : outcome),
    });
  }
}
