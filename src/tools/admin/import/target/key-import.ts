// Writes all staged keys of an import: as tables where a load can take them, and otherwise with
// commands. Which keys are left out, and what counts as expired, is decided here for both paths.

import { setImmediate as nextTick } from 'node:timers/promises';
import { SLOT_COUNT } from '../../../../base/ids.ts';
import { type Entry, isEntry, isExpiredKey, type StagedCollection } from '../../entries/entry.ts';
import { StagingArea } from '../../entries/staging-area.ts';
import type { TableLoad } from '../../load/table-load.ts';
import { prepareCollection, type ReadyCollection } from './collection-writer.ts';
import { EntryWriter, LEFT_OUT, type Outcome, type WriterOptions } from './entry-writer.ts';
import { type ImportPlan, KEYS_PER_TICK } from './import-plan.ts';
import type { ImportTarget } from './import-target.ts';
import type { KeyspaceLoads } from './keyspace-loads.ts';
import { TableWriter } from './table-writer.ts';

type Storable = Entry | StagedCollection;

/** A keyspace of the source, and the keyspace of the target that gets its keys. */
interface Route {
  readonly source: string;
  readonly keyspace: string;
}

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
  /** The keys that loads have not written, each with the action that remains. */
  #deferredKeys: StagingArea | undefined;
  #keys = 0;
  #bytes = 0;

  constructor(options: KeyImportOptions) {
    this.#options = options;
    this.#commands = new EntryWriter(options.target, options);
  }

  /** Resolves when all keys are durable. Rejects with DISK_FULL before it has written any. */
  async run(): Promise<void> {
    const loads = await this.#beginLoads();
    try {
      for (const source of this.#options.staging.keyspaces()) {
        await this.#writeKeyspace(source, loads.get(source));
      }
      await this.#commands.settled();
    } finally {
      this.#deferredKeys?.close();
    }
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
    const tables = load && this.#createTableWriter({ source, keyspace }, load);
    const listing = { keyspace: source, hasValues: true, isInterleaved: load === undefined };
    for (const found of staging.all(listing)) {
      const { key } = found;
      const leftOut = plan.reasonToSkip(found);
      if (isExpiredKey(found, Date.now())) onDone(keyspace, key, 'expired');
      else if (leftOut !== undefined) onDone(keyspace, key, { leftOut });
      else if (!tables?.tryAdd(found as Storable)) {
        const ready = this.#prepare(found as Storable, keyspace);
        await this.#commands.write(ready, (outcome) => onDone(keyspace, key, outcome));
      } else if (tables.isFull) await tables.flush();
      this.#bytes += found.sizeBytes;
      onProgress(++this.#keys, this.#bytes);
    }
    await tables?.settle();
    await this.#finishDeferredKeys({ source, keyspace });
  }

  #createTableWriter({ source, keyspace }: Route, load: TableLoad): TableWriter {
    const { onDone, overwrites, staging } = this.#options;
    return new TableWriter({
      load,
      staging,
      send: (batch) => load.send(batch),
      onDone: (key, outcome) => {
        // The key was missing when the load began, so a client has overwritten the imported value.
        if (outcome === 'kept' && overwrites) onDone(keyspace, key, 'written');
        else if (outcome === 'kept') this.#defer(source, key, 'compare');
        else if (outcome === LEFT_OUT.tooLarge || outcome === LEFT_OUT.tooManySiblings) {
          this.#defer(source, key, 'write');
        } else onDone(keyspace, key, outcome);
      },
    });
  }

  #defer(keyspace: string, key: Buffer, action: 'compare' | 'write'): void {
    this.#deferredKeys ??= new StagingArea();
    this.#deferredKeys.put({
      keyspace,
      key,
      values: [{ value: Buffer.from(action), expiresAt: 0 }],
    });
  }

  /**
   * Lets commands decide on the keys that a load has not written. A key that it has kept may be the
   * same, as when the last batches of a killed import have arrived late. A key over a limit may
   * have siblings that fit. Both areas list their keys in the same order.
   */
  async #finishDeferredKeys({ source, keyspace }: Route): Promise<void> {
    const { onDone, staging } = this.#options;
    if (this.#deferredKeys === undefined) return;
    const listing = { keyspace: source, hasValues: true };
    const all = staging.all(listing);
    let visited = 0;
    for (const { key, values } of this.#deferredKeys.all(listing) as Iterable<Entry>) {
      let found: Storable;
      do {
        found = all.next().value as Storable;
        if (++visited % KEYS_PER_TICK === 0) await nextTick();
      } while (!found.key.equals(key));
      const ready = this.#prepare(found, keyspace);
      const report = (outcome: Outcome) => onDone(keyspace, key, outcome);
      if (String(values[0]?.value) === 'write') await this.#commands.write(ready, report);
      else await this.#commands.compare(ready, report);
    }
  }

  #prepare(found: Storable, keyspace: string): Entry | ReadyCollection {
    const ready = isEntry(found) ? found : prepareCollection(this.#options.staging, found);
    return { ...ready, keyspace };
  }
}
