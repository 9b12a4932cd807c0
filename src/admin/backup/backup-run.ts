// One backup: compares the digests of all slots with what the directory has, and fetches the slots
// that differ. What an interrupted backup has finished counts as what the directory has.

import { hasCode, messageOf } from '../../base/errors.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../base/ids.ts';
import type { Disk } from '../../host/host.ts';
import { KVORUM_VERSION } from '../../server/resp/protocol/versions.ts';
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
import type { ClusterCopies, ClusterKeyspace } from './cluster-copies.ts';
import { checkFile, hashOf, type NamedFile, SlotFileWriter } from './slot-file.ts';

/** What was fetched for a backup. */
export interface Fetched {
  slots: number;
  keys: number;
  bytes: number;
}

export interface BackupReport extends Manifest {
  readonly fetched: Fetched;
  /** Numbers of the backups that `keep` has spared, because they may be of another cluster. */
  readonly spared: readonly number[];
  /** Why files of the previous backup were fetched again. */
  readonly damage: readonly string[];
}

export interface BackupOrder {
  readonly directory: string;
  /** Of the same directory, and locked. */
  readonly disk: Disk;
  readonly cluster: ClusterCopies;
  readonly progress: Progress;
  /** Number of backups to keep; undefined: all. */
  readonly keep?: number | undefined;
  /** Whether the operator states that backups without a cluster UUID are of this cluster. */
  readonly adoptsAll?: boolean | undefined;
}

/** A data file ends after this size: what is finished need not be fetched again. */
const FILE_BYTES = 64 * 1024 * 1024;
const DIGEST_BYTES = 8;
/** They have at most 12 KB in the path of a request. */
const SLOTS_ASKED = 2_048;

/**
 * Rejects with FOREIGN_DIRECTORY if the directory is that of another cluster, and with the errors
 * of the cluster, the disk and the files.
 */
export async function backUp(order: BackupOrder): Promise<BackupReport> {
  const { directory, disk, cluster } = order;
  const found = await readBackups(directory);
  refuseOtherCluster(directory, found.manifests, cluster);
  for (const name of found.leftovers) await disk.remove(name);
  const begunAt = new Date().toISOString();
  const last = found.manifests.at(-1);
  const isBase = last !== undefined && (await isOwn(order, last));
  const { files, damage } = await usableFiles(directory, found, isBase ? last.files : []);
  const names = files.map(({ name }) => name);
  const saved = await SavedSlots.read(directory, names);
  // The name of a file that is missing must not be used again: a manifest still has its hash.
  const listed = found.manifests.flatMap((each) => each.files.map(({ name }) => name));
  const lastNumber = [...found.dataFiles, ...listed]
    .map(numberOf)
    .reduce((a, b) => Math.max(a, b), 0);
  const fetching = new Fetching(order, saved, lastNumber);
  const keyspaces = await cluster.keyspaces();
  const fetched = await fetching.run(keyspaces);
  // After the keys: a node that has heard a quorum knows the latest users and libraries too.
  const definitions = { ...(await cluster.definitions()), keyspaces };
  const manifest: Manifest = {
    format: 1,
    number: (last?.number ?? 0) + 1,
    clusterId: cluster.clusterId,
    clusterUuid: cluster.clusterUuid,
    release: KVORUM_VERSION,
    begunAt,
    endedAt: new Date().toISOString(),
    keyspaces: keyspaces.flatMap((keyspace) => saved.summaryOf(keyspace)),
    files: [...files, ...fetching.files].filter(({ name }) => saved.needs(name)),
    definitions,
    definitionsSha256: hashDefinitions(definitions),
  };
  await writeManifest(disk, manifest);
  const spared = await removeUnneeded(order);
  return { ...manifest, fetched, spared, damage };
}

async function isOwn({ directory, cluster, adoptsAll }: BackupOrder, manifest: Manifest) {
  return adoptsAll === true || (await isOwnBackup(directory, manifest, cluster));
}

/**
 * The files of `base` that are still intact, and the files that an interrupted backup has finished
 * since. The slots of a damaged file are fetched again, or the new backup could not be restored.
 */
async function usableFiles(
  directory: string,
  { dataFiles, manifests }: BackupDirectory,
  base: readonly NamedFile[],
): Promise<{ files: NamedFile[]; damage: string[] }> {
  const named = new Set(manifests.flatMap(({ files }) => files.map(({ name }) => name)));
  const files: NamedFile[] = [];
  const damage: string[] = [];
  for (const file of base) {
    try {
      await checkFile(directory, file);
      files.push(file);
    } catch (error) {
      if (!hasCode(error, 'CORRUPTION')) throw error;
      damage.push(messageOf(error));
    }
  }
  for (const name of dataFiles) if (!named.has(name)) files.push(await hashOf(directory, name));
  return { files, damage };
}

/**
 * Removes all but the latest backups, and the data files that no other backup needs. Resolves with
 * the numbers of the older backups that stay, because they may be of another cluster.
 */
async function removeUnneeded(order: BackupOrder): Promise<number[]> {
  const { directory, disk, keep = Number.POSITIVE_INFINITY } = order;
  const { dataFiles, manifests } = await readBackups(directory);
  const spared: Manifest[] = [];
  // The manifests go first: one that exists has all of its files.
  for (const manifest of manifests.slice(0, -keep)) {
    const isDisposable = isEmpty(manifest) || (await isOwn(order, manifest));
    if (isDisposable) await disk.remove(manifestName(manifest.number));
    else spared.push(manifest);
  }
  await disk.syncDirectory();
  const kept = [...spared, ...manifests.slice(-keep)];
  const needed = new Set(kept.flatMap(({ files }) => files.map(({ name }) => name)));
  for (const name of dataFiles) if (!needed.has(name)) await disk.remove(name);
  return spared.map(({ number }) => number);
}

function isEmpty({ files, definitions }: Manifest): boolean {
  return (
    files.length + (definitions?.users.length ?? 0) + (definitions?.libraries.length ?? 0) === 0
  );
}

/** Fetches what has changed into new data files. */
class Fetching {
  /** The files that were finished. */
  readonly files: NamedFile[] = [];
  readonly #fetched: Fetched = { slots: 0, keys: 0, bytes: 0 };
  readonly #order: BackupOrder;
  readonly #saved: SavedSlots;
  #lastNumber: number;
  #writer: SlotFileWriter | undefined;

  constructor(order: BackupOrder, saved: SavedSlots, lastNumber: number) {
    this.#order = order;
    this.#saved = saved;
    this.#lastNumber = lastNumber;
  }

  async run(keyspaces: readonly ClusterKeyspace[]): Promise<Fetched> {
    const changed = new Map<ClusterKeyspace, readonly Slot[]>();
    for (const keyspace of keyspaces) {
      const { digests } = await this.#order.cluster.digests(keyspace.name);
      changed.set(keyspace, this.#changedSlots(keyspace.number, digests));
    }
    const total = [...changed.values()].reduce((sum, slots) => sum + slots.length, 0);
    try {
      for (const [keyspace, slots] of changed) {
        for (let at = 0; at < slots.length; at += SLOTS_ASKED) {
          await this.#fetch(keyspace, slots.slice(at, at + SLOTS_ASKED), total);
        }
      }
      await this.#endFile();
    } catch (error) {
      // A full disk gets its room back.
      await this.#writer?.abandon();
      throw error;
    } finally {
      this.#order.progress.end();
    }
    return this.#fetched;
  }

  #changedSlots(keyspace: KeyspaceNumber, digests: Buffer): Slot[] {
    const slots = Array.from({ length: SLOT_COUNT }, (_, slot) => slot as Slot);
    return slots.filter((slot) => {
      const digest = digests.readBigUInt64BE(slot * DIGEST_BYTES);
      return digest !== this.#saved.digestOf(keyspace, slot);
    });
  }

  async #fetch({ name, number }: ClusterKeyspace, slots: readonly Slot[], total: number) {
    const { cluster, progress } = this.#order;
    const fetched = this.#fetched;
    let from: string | undefined;
    do {
      const page = await cluster.copies(name, slotsText(slots), from);
      const writer = await this.#writerForMore();
      for (const { isLast, keys } of await writer.add(number, page.parts)) {
        fetched.keys += keys;
        if (isLast) fetched.slots += 1;
      }
      fetched.bytes += page.parts.length;
      progress.show({ ...fetched, share: fetched.slots / total });
      from = page.next;
    } while (from !== undefined);
  }

  /** A slot is in one file as a whole. */
  async #writerForMore(): Promise<SlotFileWriter> {
    const { disk } = this.#order;
    if (this.#writer?.isWhole && this.#writer.bytes >= FILE_BYTES) await this.#endFile();
    if (this.#writer === undefined) {
      this.#lastNumber += 1;
      this.#writer = await SlotFileWriter.create(disk, dataFileName(this.#lastNumber));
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

/** Ascending slots as `0-99,105`. */
export function slotsText(slots: readonly Slot[]): string {
  const runs: [Slot, Slot][] = [];
  for (const slot of slots) {
    const run = runs.at(-1);
    if (run !== undefined && run[1] === slot - 1) run[1] = slot;
    else runs.push([slot, slot]);
  }
  return runs.map(([from, to]) => (from === to ? from : `${from}-${to}`)).join(',');
}
