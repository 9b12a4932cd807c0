// Incremental backups of one keyspace of a simulated cluster, with the fetcher, the files, the
// compactions and the restore portions of the command line.

import { deepEqual, fail } from 'node:assert/strict';
import { crc32 } from '../../src/base/checksum.ts';
import { SlotSet } from '../../src/base/slot-set.ts';
import type { TakenSnapshot } from '../../src/cluster/keyspace/snapshot/take-snapshot.ts';
import { type BackupCursor, NO_CURSOR } from '../../src/cluster/node/backup-format.ts';
import type { Node } from '../../src/cluster/node/node.ts';
import type { Keyspace } from '../../src/dynamo/protocol/keyspace.ts';
import { DataFiles } from '../../src/tools/admin/backup/data-files.ts';
import { LayerReader, sortSlots } from '../../src/tools/admin/backup/layer-reader.ts';
import {
  type FetchCounts,
  type PortionSource,
  SlotFetcher,
} from '../../src/tools/admin/backup/slot-fetcher.ts';
import type { ManifestFile } from '../../src/tools/admin/backup/slot-file.ts';
import { readRestorePortions } from '../../src/tools/admin/restore/restore-portions.ts';
import { MemoryStore } from './memory-store.ts';
import type { RedisCluster } from './redis-cluster.ts';
import type { CallNode, SavedParts } from './take-backup.ts';

export interface ChainedBackup {
  readonly files: readonly ManifestFile[];
  readonly cursor: BackupCursor;
  readonly fetched: FetchCounts;
  /** The bodies of the requests that restore the backup. */
  readonly saved: SavedParts;
  /** A line for each object, with its checksum. */
  readonly objects: readonly string[];
}

/** Makes the nodes remember deletes, which a chain relies on. */
export async function registerConsumer(cluster: RedisCluster): Promise<void> {
  const { consumers } = (cluster.node('n1') as Node).feed;
  await consumers.register({ name: 'backup', user: 'default', database: undefined });
}

export class BackupChain {
  readonly #store = new MemoryStore();
  readonly #dataFiles = new DataFiles(this.#store, this.#store);
  #last: ChainedBackup | undefined;
  #attempts = 0;

  /** Backs up the first keyspace of a snapshot, which must be later than the previous snapshot. */
  async extend(taken: TakenSnapshot, call: CallNode): Promise<ChainedBackup> {
    const store = this.#store;
    const keyspace = taken.keyspaces[0] as Keyspace;
    const target = { id: taken.id, name: keyspace.name };
    const source: PortionSource = {
      readOutline: () => call((node) => node.snapshots.outline(target)),
      readPortion: (request) => call((node) => node.snapshots.backupPortion(target, request)),
    };
    const dataFiles = this.#dataFiles;
    const base = this.#last;
    const writer = dataFiles.beginRun(++this.#attempts);
    const fetched = { slots: 0, keys: 0, bytes: 0 };
    const fetcher = new SlotFetcher({
      saved: await dataFiles.readSlots(base?.files ?? []),
      leftovers: new Set(),
      writer,
      fetched,
      onProgress() {},
    });
    const { cursor, flushed } = await writer.write(() => {
      return fetcher.fetchChanges(keyspace.number, source, base?.cursor ?? NO_CURSOR);
    });
    const files = await this.#compact(
      [...(base?.files ?? []), ...dataFiles.collect(writer)],
      keyspace,
    );
    const layers = (await dataFiles.readSlots(files)).of(keyspace.number);
    const onDamaged = (key: Buffer) => fail(`the collection ${key} lacks a page`);
    const contents = { store, layers, savedAtMs: taken.wallMs, flushed, onDamaged };
    const portions = await Array.fromAsync(
      readRestorePortions(contents, SlotSet.of(layers.keys())),
      ({ parts }) => parts,
    );
    const reader = new LayerReader(store, layers);
    const objects: string[] = [];
    for (const [slot, parts] of sortSlots(layers)) {
      for await (const items of reader.readItems(parts)) {
        for (const { key, object } of items)
          objects.push(`${slot} ${key.toString('hex')} ${crc32(object)}`);
      }
    }
    this.#last = { files, cursor, fetched, saved: new Map([[keyspace, portions]]), objects };
    return this.#last;
  }

  async #compact(files: readonly ManifestFile[], keyspace: Keyspace): Promise<ManifestFile[]> {
    const dataFiles = this.#dataFiles;
    await dataFiles.startCompaction(files, await dataFiles.readSlots(files), [keyspace]);
    await dataFiles.waitForCompactions();
    const warnings: string[] = [];
    const compacted = dataFiles.applyCompactions(files, warnings);
    deepEqual(warnings, []);
    return compacted;
  }
}
