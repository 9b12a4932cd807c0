// Runs one backup: takes a snapshot of the cluster, compares the digests of its slots with the
// backup directory, and fetches the slots that differ. A slot with the same digest has the same
// contents, so the files of earlier backups and of interrupted attempts are reused.

import { hasCode, messageOf } from '../../base/errors.ts';
import type { Slot } from '../../base/ids.ts';
import { KVORUM_VERSION } from '../../base/versions.ts';
import type { Progress } from '../progress.ts';
import {
  type BackupDirectory,
  dataFileName,
  hashDefinitions,
  type Manifest,
  manifestName,
  numberOf,
  readBackups,
  SavedSlots,
  writeManifest,
} from './backup-directory.ts';
import { isOwnBackup, refuseOtherCluster } from './backup-origin.ts';
import type { BackupStore, StoreWriter } from './backup-store.ts';
import type { ClusterCopies } from './cluster-copies.ts';
import { ClusterSnapshot, lacksSnapshots, repeatIfSnapshotLost } from './cluster-snapshot.ts';
import { checkFile, hashFile, type ManifestFile, SlotFileWriter } from './slot-file.ts';
import { SlotReader } from './slot-reader.ts';

/** Counts of the data fetched for a backup. */
export interface FetchCounts {
  slots: number;
  keys: number;
  bytes: number;
}

export interface BackupReport extends Manifest {
  readonly fetched: FetchCounts;
  /**
   * Numbers of the backups that `keep` did not delete, because they may belong to another cluster.
   */
  readonly spared: readonly number[];
  /** Corruption found in files of the previous backup, whose slots were fetched again. */
  readonly damage: readonly string[];
  /** The reasons why the backup may not be a state that the cluster has had. */
  readonly warnings: readonly string[];
}

export interface BackupRequest {
  readonly store: BackupStore;
  /** The holder of the store's lock. */
  readonly writer: StoreWriter;
  readonly cluster: ClusterCopies;
  readonly progress: Progress;
  /** False to read one slot after the other, even if the cluster could take a snapshot. */
  readonly wantsSnapshot: boolean;
  /** Number of backups to keep; undefined keeps all. */
  readonly keep?: number | undefined;
  /** Whether the operator asserts that backups without a cluster UUID belong to this cluster. */
  readonly adoptsAll?: boolean | undefined;
}

/**
 * Size at which a data file is closed. Closed files need not be fetched again after an
 * interruption.
 */
const FILE_BYTES = 64 * 1024 * 1024;
const NO_SNAPSHOT =
  'this backup is not a snapshot, and may have parts of transactions, because a node runs an ' +
  'earlier release. Make another backup after the upgrade.';

/**
 * Creates a backup. Rejects with FOREIGN_DIRECTORY if the directory belongs to another cluster, and
 * with any cluster, disk or file error.
 */
export async function backUp(request: BackupRequest): Promise<BackupReport> {
  const { store, writer, cluster } = request;
  const found = await readBackups(store);
  refuseOtherCluster(store.location, found.manifests, cluster);
  const begunAt = new Date().toISOString();
  const last = found.manifests.at(-1);
  const isBase = last !== undefined && (await isOwn(request, last));
  const { files, damage } = await usableFiles(store, found, isBase ? last.files : []);
  const names = files.map(({ name }) => name);
  const saved = await SavedSlots.read(store, names);
  // The name of a missing file must not be reused, because a manifest still has its hash.
  const listed = found.manifests.flatMap((each) => each.files);
  const lastNumber = [...found.dataFiles, ...listed]
    .map(({ name }) => numberOf(name))
    .reduce((a, b) => Math.max(a, b), 0);
  const fetcher = new SlotFetcher(request, saved, lastNumber);
  const { definitions, snapshot } = await repeatIfSnapshotLost(() => fetchState(request, fetcher));
  const { keyspaces } = definitions;
  const manifest: Manifest = {
    format: 1,
    number: (last?.number ?? 0) + 1,
    clusterId: cluster.clusterId,
    clusterUuid: cluster.clusterUuid,
    release: KVORUM_VERSION,
    begunAt,
    snapshotAt: snapshot && new Date(snapshot.takenAtMs).toISOString(),
    endedAt: new Date().toISOString(),
    keyspaces: keyspaces.flatMap((keyspace) => saved.summaryOf(keyspace)),
    files: [...files, ...fetcher.files].filter(({ name }) => saved.needs(name, keyspaces)),
    definitions,
    definitionsSha256: hashDefinitions(definitions),
  };
  await writeManifest(writer, manifest);
  const spared = await removeUnneeded(request);
  const warnings = snapshot?.warnings ?? (request.wantsSnapshot ? [NO_SNAPSHOT] : []);
  return { ...manifest, fetched: fetcher.fetched, spared, damage, warnings };
}

/** Fetches the slots of a new snapshot, or without a snapshot their current contents. */
async function fetchState({ cluster, wantsSnapshot }: BackupRequest, fetcher: SlotFetcher) {
  const taking = wantsSnapshot ? ClusterSnapshot.take(cluster) : undefined;
  const snapshot = await taking?.catch((error) => {
    if (!lacksSnapshots(error)) throw error;
    return undefined;
  });
  try {
    const keyspaces = snapshot?.keyspaces ?? (await cluster.keyspaces());
    // A node that has taken part in the snapshot knows the latest users and libraries.
    const definitions = { ...(await cluster.definitions()), keyspaces };
    await fetcher.run(
      keyspaces.map((each) => snapshot?.open(each) ?? new SlotReader(cluster, each)),
    );
    return { definitions, snapshot };
  } finally {
    await snapshot?.release();
  }
}

async function isOwn({ store, cluster, adoptsAll }: BackupRequest, manifest: Manifest) {
  return adoptsAll === true || (await isOwnBackup(store, manifest, cluster));
}

/**
 * Returns the intact files of `base` plus the files that an interrupted backup has finished since.
 * Corrupt files are left out so that their slots are fetched again; otherwise the new backup could
 * not be restored. A file in object storage is downloaded only if its tag has changed.
 */
async function usableFiles(
  store: BackupStore,
  { dataFiles, manifests }: BackupDirectory,
  base: readonly ManifestFile[],
): Promise<{ files: ManifestFile[]; damage: string[] }> {
  const named = new Set(manifests.flatMap(({ files }) => files.map(({ name }) => name)));
  const etags = new Map(dataFiles.map(({ name, etag }) => [name, etag]));
  const files: ManifestFile[] = [];
  const damage: string[] = [];
  for (const file of base) {
    try {
      const etag = etags.get(file.name);
      if (!etag || etag !== file.etag) await checkFile(store, file);
      files.push({ ...file, etag });
    } catch (error) {
      if (!hasCode(error, 'CORRUPTION')) throw error;
      damage.push(messageOf(error));
    }
  }
  for (const { name, etag } of dataFiles) {
    if (!named.has(name)) files.push({ ...(await hashFile(store, name)), etag });
  }
  return { files, damage };
}

/**
 * Removes all but the latest backups, and the data files that are no longer referenced. Returns the
 * numbers of the older backups that stay because they may belong to another cluster.
 */
async function removeUnneeded(request: BackupRequest): Promise<number[]> {
  const { store, writer, keep = Number.POSITIVE_INFINITY } = request;
  const { dataFiles, manifests } = await readBackups(store);
  const spared: Manifest[] = [];
  // Manifests are removed first, so that every existing manifest has all of its files.
  for (const manifest of manifests.slice(0, -keep)) {
    const isDisposable = isEmpty(manifest) || (await isOwn(request, manifest));
    if (isDisposable) await writer.remove([manifestName(manifest.number)]);
    else spared.push(manifest);
  }
  const kept = [...spared, ...manifests.slice(-keep)];
  const needed = new Set(kept.flatMap(({ files }) => files.map(({ name }) => name)));
  await writer.remove(dataFiles.map(({ name }) => name).filter((name) => !needed.has(name)));
  return spared.map(({ number }) => number);
}

function isEmpty({ files, definitions }: Manifest): boolean {
  return (
    files.length + (definitions?.users.length ?? 0) + (definitions?.libraries.length ?? 0) === 0
  );
}

/** Fetches the changed slots into new data files. */
class SlotFetcher {
  /** The finished data files. */
  readonly files: ManifestFile[] = [];
  readonly fetched: FetchCounts = { slots: 0, keys: 0, bytes: 0 };
  readonly #request: BackupRequest;
  readonly #saved: SavedSlots;
  #lastNumber: number;
  #writer: SlotFileWriter | undefined;

  constructor(request: BackupRequest, saved: SavedSlots, lastNumber: number) {
    this.#request = request;
    this.#saved = saved;
    this.#lastNumber = lastNumber;
  }

  /** Makes the saved slots equal to those of the readers. It may run again after a failure. */
  async run(readers: readonly SlotReader[]): Promise<void> {
    const changed = new Map<SlotReader, readonly Slot[]>();
    for (const reader of readers) {
      const savedDigestOf = (slot: Slot) => this.#saved.digestOf(reader.keyspace.number, slot);
      changed.set(reader, await reader.listChangedSlots(savedDigestOf));
    }
    const total = changed.values().reduce((sum, slots) => sum + slots.length, this.fetched.slots);
    try {
      for (const [reader, slots] of changed) await this.#fetch(reader, slots, total);
      await this.#endFile();
    } catch (error) {
      // Removes the unfinished file, which frees space if the disk is full.
      await this.#writer?.abandon();
      this.#writer = undefined;
      throw error;
    } finally {
      this.#request.progress.end();
    }
  }

  async #fetch(reader: SlotReader, slots: readonly Slot[], total: number): Promise<void> {
    const { fetched } = this;
    for await (const parts of reader.read(slots)) {
      const writer = await this.#nextWriter();
      for (const { isLast, keys } of await writer.add(reader.keyspace.number, parts)) {
        fetched.keys += keys;
        if (isLast) fetched.slots += 1;
      }
      fetched.bytes += parts.length;
      this.#request.progress.show({ ...fetched, share: fetched.slots / total });
    }
  }

  /**
   * Returns the writer for the next page. A new file starts only at a slot boundary, so a slot
   * never spans files.
   */
  async #nextWriter(): Promise<SlotFileWriter> {
    if (this.#writer?.isSlotComplete && this.#writer.bytes >= FILE_BYTES) await this.#endFile();
    if (this.#writer === undefined) {
      this.#lastNumber += 1;
      this.#writer = await SlotFileWriter.create(
        this.#request.writer,
        dataFileName(this.#lastNumber),
      );
    }
    return this.#writer;
  }

  async #endFile(): Promise<void> {
    const writer = this.#writer;
    if (writer === undefined) return;
    this.files.push(await writer.finish());
    this.#writer = undefined;
    this.#saved.add(writer.parts);
  }
}
