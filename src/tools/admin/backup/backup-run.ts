// Makes backups in a directory whose lock it holds. Each backup takes a snapshot of the cluster,
// fetches what differs from the previous backup, writes a manifest, and removes expired backups.

import { createHash } from 'node:crypto';
import { hasCode } from '../../../base/errors.ts';
import { KVORUM_VERSION } from '../../../base/versions.ts';
import type { BackupCursor } from '../../../cluster/node/backup-format.ts';
import type { Progress } from '../progress.ts';
import { BackupCatalog } from './backup-catalog.ts';
import {
  decodeCursor,
  encodeCursor,
  FORMAT,
  hashDefinitions,
  listBackupFiles,
  type Manifest,
  manifestName,
  numberOf,
  type SavedKeyspace,
  timeOf,
  UNRESTRICTED_FORMAT,
} from './backup-directory.ts';
import { hasSameUuid, isOwnBackup, refuseOtherCluster } from './backup-origin.ts';
import type { BackupStore, StoreWriter } from './backup-store.ts';
import { checkFiles } from './check-backup.ts';
import type { ClusterCopies } from './cluster-copies.ts';
import { ClusterSnapshot, repeatIfSnapshotLost } from './cluster-snapshot.ts';
import { DataFiles } from './data-files.ts';
import { describeDamaged, readManifest, writeManifest } from './manifest-file.ts';
import { addChecksum } from './manifest-text.ts';
import { BASE_RELEASE, findReleaseOfDefinitions, UNNAMED_RELEASE_MAX } from './needed-release.ts';
import { type Retention, selectExpired } from './retention.ts';
import { findReusableFiles } from './reusable-files.ts';
import { type FetchCounts, SlotFetcher } from './slot-fetcher.ts';
import type { ManifestFile } from './slot-file.ts';
import { describeUnseenDataCenter, SlotReader } from './slot-reader.ts';

export interface BackupReport extends Manifest {
  readonly fetched: FetchCounts;
  /** Numbers of the expired backups that stay, because they may belong to another cluster. */
  readonly spared: readonly number[];
  /** Corruption found in files of the previous backup, whose slots were fetched again. */
  readonly damage: readonly string[];
  readonly warnings: readonly string[];
}

export interface BackupOptions {
  readonly store: BackupStore;
  /** The holder of the store's lock. */
  readonly writer: StoreWriter;
  readonly progress: Progress;
  /** False to read one slot after the other, even if the cluster could take a snapshot. */
  readonly wantsSnapshot: boolean;
  /** Undefined keeps all backups. */
  readonly retention?: Retention | undefined;
  /** Whether the operator asserts that backups without a cluster UUID belong to this cluster. */
  readonly adoptsAll?: boolean | undefined;
  /** The interval of periodic backups, which do not wait for compactions. */
  readonly everyMs?: number | undefined;
}

/** The state of one backup, across the snapshots that it takes. */
interface Attempt {
  readonly cluster: ClusterCopies;
  readonly number: number;
  readonly base: Manifest | undefined;
  /** Data files with a greater number are left over from an interrupted backup. */
  readonly lastFileNumber: number;
  readonly fetched: FetchCounts;
  readonly warnings: string[];
}

/** The nodes remember deletes for the next backup this long, or for two intervals of `--every`. */
const RETENTION_MS_MIN = 2 * 86_400_000;

export class BackupSeries {
  readonly #options: BackupOptions;
  readonly #dataFiles: DataFiles;
  readonly #catalog: BackupCatalog;
  /** The backup on which the next backup builds, if it is known to be usable. */
  #last: Manifest | undefined;

  constructor(options: BackupOptions) {
    this.#options = options;
    this.#catalog = new BackupCatalog(options.store);
    this.#dataFiles = new DataFiles(options.store, options.writer);
  }

  /**
   * Creates a backup. Rejects with FOREIGN_DIRECTORY if the directory belongs to another cluster,
   * and with any cluster, disk or file error. After an error of the store, open a new series.
   */
  async backUp(cluster: ClusterCopies): Promise<BackupReport> {
    const { everyMs, writer } = this.#options;
    const dataFiles = this.#dataFiles;
    const begunAt = new Date().toISOString();
    const attempt = await this.#prepare(cluster);
    const { base, fetched, number, warnings } = attempt;
    const baseFiles = dataFiles.applyCompactions(base?.files ?? [], warnings);
    // If this backup fails, the next backup must still find the results of the compactions.
    if (base !== undefined) this.#last = { ...base, files: baseFiles };
    const state = await repeatIfSnapshotLost(() => this.#fetch(attempt, baseFiles));
    const { damage, definitions, saved, snapshot } = state;
    const needed = saved.listNeededFiles(definitions.keyspaces);
    let files = state.files.filter(({ name }) => needed.has(name));
    await dataFiles.startCompaction(files, saved, definitions.keyspaces);
    if (everyMs === undefined) {
      await dataFiles.waitForCompactions();
      files = dataFiles.applyCompactions(files, warnings);
    }
    files = await dataFiles.addNeededReleases(files, warnings);
    const releases = files.map((file) => file.neededRelease ?? UNNAMED_RELEASE_MAX);
    const neededRelease = Math.max(findReleaseOfDefinitions(definitions), ...releases);
    const manifest = addChecksum({
      format: neededRelease > BASE_RELEASE ? FORMAT : UNRESTRICTED_FORMAT,
      number,
      clusterId: cluster.clusterId,
      clusterUuid: cluster.clusterUuid,
      release: KVORUM_VERSION,
      neededRelease,
      begunAt,
      snapshotAt: snapshot && new Date(snapshot.takenAtMs).toISOString(),
      endedAt: new Date().toISOString(),
      everyMs,
      consumer: snapshot?.consumer,
      keyspaces: state.keyspaces,
      files,
      definitions,
      definitionsSha256: hashDefinitions(definitions),
      previousAtMs: base?.number === number - 1 ? timeOf(base) : undefined,
      lastFileNumber: dataFiles.lastNumber,
    });
    this.#catalog.add(manifest, await writeManifest(writer, manifest));
    this.#last = manifest;
    await snapshot?.acknowledge(state.positions);
    const spared = await this.#removeExpired(attempt);
    return { ...manifest, fetched, spared, damage, warnings };
  }

  close(): Promise<void> {
    return this.#dataFiles.cancelCompactions();
  }

  /** Examines the directory, and chooses the number and the base of the next backup. */
  async #prepare(cluster: ClusterCopies): Promise<Attempt> {
    const { store } = this.#options;
    const catalog = this.#catalog;
    const directory = await listBackupFiles(store);
    await catalog.refresh(directory);
    catalog.markWrongUuids(cluster);
    const intact = catalog.listIntact();
    refuseOtherCluster(store.location, intact, cluster);
    const warnings = catalog.listWarnings(directory);
    const lastKnown = catalog.findLastFileNumber();
    // The name of a missing file must not be reused, because a manifest still has its hash.
    const lastUsed = Math.max(lastKnown, numberOf(directory.dataFiles.at(-1)?.name ?? ''));
    this.#dataFiles.skipNumbers(lastUsed);
    const latest = intact.at(-1);
    const last = this.#last ?? (latest && (await this.#readBase(latest.number, warnings)));
    return {
      cluster,
      number: catalog.lastNumber + 1,
      base: last && (await this.#isOwn(last, cluster)) ? last : undefined,
      // Nothing shows from which cluster the files of a damaged manifest come.
      lastFileNumber: (latest?.number ?? 0) === catalog.lastNumber ? lastKnown : lastUsed,
      fetched: { slots: 0, keys: 0, bytes: 0 },
      warnings,
    };
  }

  /** Verifies a manifest without a checksum, whose damage would pass into all later backups. */
  async #readBase(number: number, warnings: string[]): Promise<Manifest | undefined> {
    const { store } = this.#options;
    const manifest = await readManifest(store, manifestName(number));
    if (manifest === undefined || 'error' in manifest) return undefined;
    try {
      if (manifest.sha256 === undefined) await checkFiles(store, manifest);
      return manifest;
    } catch (error) {
      if (!hasCode(error, 'CORRUPTION')) throw error;
      warnings.push(`${describeDamaged({ number, error })}. All slots were fetched again.`);
      return undefined;
    }
  }

  /** Fetches the slots of a new snapshot, or without a snapshot their current contents. */
  async #fetch(attempt: Attempt, baseFiles: readonly ManifestFile[]) {
    const { base, cluster, fetched, number, warnings } = attempt;
    const { progress, store, wantsSnapshot } = this.#options;
    const dataFiles = this.#dataFiles;
    const { damage, files, leftovers } = await findReusableFiles({
      store,
      dataFiles,
      listed: (await listBackupFiles(store)).dataFiles,
      base: baseFiles,
      baseAgeMs: base === undefined ? 0 : Date.now() - Date.parse(base.begunAt),
      lastFileNumber: attempt.lastFileNumber,
      run: number,
    });
    if (damage.length > 0) await dataFiles.cancelCompactions();
    const saved = await dataFiles.readSlots(files);
    const writer = dataFiles.beginRun(number);
    const fetcher = new SlotFetcher({
      saved,
      leftovers,
      writer,
      fetched,
      onProgress: (state) => progress.show(state),
    });
    const snapshot = wantsSnapshot ? await this.#takeSnapshot(attempt) : undefined;
    try {
      const all = snapshot?.keyspaces ?? (await cluster.keyspaces());
      // A node that has taken part in the snapshot knows the latest users and libraries.
      const definitions = { ...(await cluster.definitions()), keyspaces: all };
      const details = new Map<number, Pick<SavedKeyspace, 'cursor' | 'flushed'>>();
      const positions: BackupCursor['positions'][number][] = [];
      const unseen = new Set<string>();
      await writer.write(async () => {
        for (const keyspace of all) {
          const previous = base?.keyspaces.find((each) => each.number === keyspace.number);
          if (snapshot === undefined) {
            const reader = new SlotReader(cluster, keyspace);
            await fetcher.fetchCurrent(reader);
            for (const name of reader.unseenDataCenters ?? []) unseen.add(name);
            details.set(keyspace.number, { flushed: previous?.flushed });
            continue;
          }
          // A later backup, even if it is lost, has allowed the nodes to forget deletes.
          const hasDeletes = snapshot.isBaseRetained && base?.number === number - 1;
          const since = decodeCursor(hasDeletes ? previous?.cursor : undefined);
          const { cursor, flushed } = await fetcher.fetchChanges(
            keyspace.number,
            snapshot.openPortions(keyspace),
            since,
          );
          details.set(keyspace.number, { flushed, cursor: encodeCursor(cursor) });
          positions.push(...cursor.positions);
        }
      });
      for (const { parts } of writer.finished) saved.add(parts);
      const summaries = all.flatMap((keyspace) => saved.summaryOf(keyspace) ?? []);
      const keyspaces = summaries.map((each) => ({ ...each, ...details.get(each.number) }));
      warnings.push(...(snapshot?.warnings ?? [...unseen].map(describeUnseenDataCenter)));
      const allFiles = [...files, ...dataFiles.collect(writer)];
      return { damage, definitions, files: allFiles, keyspaces, positions, saved, snapshot };
    } finally {
      progress.end();
      await snapshot?.release();
    }
  }

  #takeSnapshot({ base, cluster }: Attempt): Promise<ClusterSnapshot> {
    const { everyMs = 0, store } = this.#options;
    const consumer = {
      name: base?.consumer?.name ?? nameConsumer(store),
      retentionMs: Math.max(RETENTION_MS_MIN, 2 * everyMs),
      baseId: base?.consumer?.id,
      baseAtMs: base && timeOf(base),
    };
    return ClusterSnapshot.take(cluster, { consumer });
  }

  async #isOwn(manifest: Manifest, cluster: ClusterCopies): Promise<boolean> {
    const { adoptsAll, store } = this.#options;
    return adoptsAll === true || (await isOwnBackup(store, manifest, cluster));
  }

  /**
   * Removes the expired backups, and the data files that no backup needs. Returns the numbers of
   * the expired backups that stay because they may belong to another cluster.
   */
  async #removeExpired({ cluster, warnings }: Attempt): Promise<number[]> {
    const { retention, store, writer } = this.#options;
    const catalog = this.#catalog;
    const { dataFiles, markerNames } = await listBackupFiles(store);
    const successor = catalog.findSuccessorOfDamaged();
    const spared: number[] = [];
    const expired = retention ? selectExpired(catalog.listIntact(), retention) : [];
    const pinned = await writer.listPinned();
    // Manifests are removed first, so that every existing manifest has all of its files.
    for (const backup of expired) {
      if (backup === successor) continue;
      if (pinned.includes(backup.number)) {
        warnings.push(`backup ${backup.number} has expired, but stays while a restore reads it`);
        continue;
      }
      const name = manifestName(backup.number);
      const doubtful = hasSameUuid(backup, cluster) ? undefined : await readManifest(store, name);
      if (doubtful && 'error' in doubtful) continue;
      if (doubtful && !isEmpty(doubtful) && !(await this.#isOwn(doubtful, cluster))) {
        spared.push(backup.number);
        continue;
      }
      await writer.remove([name]);
      catalog.remove(backup.number);
    }
    const unneeded = catalog.selectUnneeded(dataFiles.map(({ name }) => name));
    const unused = unneeded.filter((name) => !this.#dataFiles.isInUse(name));
    // A restore may have pinned a backup just before its manifest was removed.
    const latePins = unused.length === 0 ? [] : await writer.listPinned();
    const removable = latePins.every((number) => catalog.has(number)) ? unused : [];
    await writer.remove([...markerNames.slice(0, -1), ...removable]);
    return spared;
  }
}

/** The name depends only on the location, so that failing first backups register it only once. */
function nameConsumer({ location }: BackupStore): string {
  return `backup-${createHash('sha256').update(location).digest('hex').slice(0, 8)}`;
}

function isEmpty({ files, definitions }: Manifest): boolean {
  const { users = [], libraries = [], indexes = [] } = definitions ?? {};
  return files.length + users.length + libraries.length + indexes.length === 0;
}
