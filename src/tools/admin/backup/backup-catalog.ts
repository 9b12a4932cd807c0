// What the holder of a directory's lock knows about its backups: which are intact, and which data
// files they need. Only a summary of each manifest stays in memory. A manifest is read again when
// its tag changes, so a job that runs for months notices damage and repairs.
//
// A damaged manifest is never removed, because it may be unreadable only for a while, or may be
// replaced from a copy. It may need any data file that existed at the next intact backup, so that
// backup stays too: without it, the set of these files would grow for ever.

import {
  type BackupDirectory,
  type Manifest,
  manifestName,
  numberOf,
  timeOf,
} from './backup-directory.ts';
import { type ClusterIdentity, hasSameUuid } from './backup-origin.ts';
import { type BackupStore, corruptionError } from './backup-store.ts';
import type { ClusterCopies } from './cluster-copies.ts';
import { type DamagedManifest, describeDamaged, readManifests } from './manifest-file.ts';
import type { RestorePoint } from './retention.ts';

export interface KnownBackup extends RestorePoint, ClusterIdentity {
  readonly number: number;
  readonly etag: string | undefined;
  readonly hasChecksum: boolean;
  readonly fileNumbers: readonly number[];
  readonly lastFileNumber: number | undefined;
}

export class BackupCatalog {
  readonly #store: BackupStore;
  readonly #intact = new Map<number, KnownBackup>();
  #damaged: DamagedManifest[] = [];
  #lastNumber = 0;

  constructor(store: BackupStore) {
    this.#store = store;
  }

  /** The greatest number of a backup, including damaged and missing backups. */
  get lastNumber(): number {
    return this.#lastNumber;
  }

  /** Returns the backups with an intact manifest, oldest first. */
  listIntact(): KnownBackup[] {
    return [...this.#intact.values()].sort((a, b) => a.number - b.number);
  }

  /** Reads the new, changed and damaged manifests. Rejects like readManifests(). */
  async refresh({ manifestNames, manifestTags }: BackupDirectory): Promise<void> {
    for (const { etag, number } of this.#intact.values()) {
      if (!manifestTags.has(number) || manifestTags.get(number) !== etag) this.remove(number);
    }
    const unknown = manifestNames.filter((name) => !this.#intact.has(numberOf(name)));
    const damaged: DamagedManifest[] = [];
    for await (const each of readManifests(this.#store, unknown, (bad) => damaged.push(bad))) {
      this.add(each, manifestTags.get(each.number));
    }
    this.#damaged = damaged;
    this.#lastNumber = Math.max(this.#lastNumber, numberOf(manifestNames.at(-1) ?? ''));
  }

  /** Among backups of this cluster, another UUID in a manifest without a checksum is damage. */
  markWrongUuids(cluster: ClusterCopies): void {
    if (!this.#intact.values().some((each) => hasSameUuid(each, cluster))) return;
    for (const backup of this.#intact.values()) {
      const { clusterUuid, hasChecksum, number } = backup;
      if (hasChecksum || clusterUuid === undefined || hasSameUuid(backup, cluster)) continue;
      this.remove(number);
      const error = corruptionError(manifestName(number), 'it names another cluster');
      this.#damaged.push({ number, error });
    }
  }

  listWarnings({ manifestTags }: BackupDirectory): string[] {
    const fix = 'The files that it may need stay until you replace or delete that manifest.';
    return this.#damaged.map((each) => {
      const what = describeDamaged(each);
      return manifestTags.has(each.number) ? `${what}. ${fix}` : what;
    });
  }

  add(manifest: Manifest, etag: string | undefined): void {
    const { clusterId, clusterUuid, everyMs, files, lastFileNumber, number } = manifest;
    this.#lastNumber = Math.max(this.#lastNumber, number);
    this.#intact.set(number, {
      clusterId,
      clusterUuid,
      number,
      etag,
      hasChecksum: manifest.sha256 !== undefined,
      atMs: timeOf(manifest),
      isPeriodic: everyMs !== undefined,
      fileNumbers: files.map(({ name }) => numberOf(name)),
      lastFileNumber,
    });
  }

  has(number: number): boolean {
    return this.#intact.has(number);
  }

  remove(number: number): void {
    this.#intact.delete(number);
  }

  /** Returns the greatest number of a data file that an intact manifest knows of. */
  findLastFileNumber(): number {
    return this.#intact
      .values()
      .flatMap((each) => (each.lastFileNumber ? [each.lastFileNumber] : each.fileNumbers))
      .reduce((a, b) => Math.max(a, b), 0);
  }

  /** Returns the data files that no backup, intact or damaged, can need. */
  selectUnneeded(names: readonly string[]): string[] {
    const needed = new Set(this.#intact.values().flatMap(({ fileNumbers }) => fileNumbers));
    const bound = this.findSuccessorOfDamaged()?.lastFileNumber ?? Number.POSITIVE_INFINITY;
    const keptUpTo = this.#damaged.length === 0 ? 0 : bound;
    return names.filter((name) => numberOf(name) > keptUpTo && !needed.has(numberOf(name)));
  }

  /** Returns the first backup that shows which data files the damaged backups cannot need. */
  findSuccessorOfDamaged(): KnownBackup | undefined {
    if (this.#damaged.length === 0) return undefined;
    const last = this.#damaged.reduce((greatest, { number }) => Math.max(greatest, number), 0);
    return this.listIntact().find(({ hasChecksum, number }) => hasChecksum && number > last);
  }
}
