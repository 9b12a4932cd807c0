// The layout of a backup directory, which may also be a prefix in a bucket. It may hold several
// backups of one cluster, which share data files:
//
//   backup-0001.json …       one manifest per backup: its contents and the files that it needs
//   slots-000001.kvslots …   data files (slot-file.ts)
//
// The manifest is written last, so an interrupted backup does not count as a backup. The next
// backup reuses its finished data files. If a slot is in several files of a manifest, the last file
// wins.

import { createHash } from 'node:crypto';
import type { Definitions } from '../../api/maintenance.ts';
import { badOption, KvorumError, messageOf } from '../../base/errors.ts';
import type { KeyspaceNumber, Slot } from '../../base/ids.ts';
import { libraryName } from '../../commands/scripts/library-name.ts';
import {
  type BackupStore,
  corruptionError,
  type ListedFile,
  readAhead,
  type StoreWriter,
} from './backup-store.ts';
import type { ClusterKeyspace } from './cluster-copies.ts';
import { type ManifestFile, readIndex, type StoredPart } from './slot-file.ts';

export interface Manifest {
  readonly format: 1;
  /** Sequence number of the backup, starting at 1. */
  readonly number: number;
  readonly clusterId: string;
  /** The cluster UUID; absent if the cluster had none (see backup-origin.ts). */
  readonly clusterUuid?: string | undefined;
  /** The Kvorum release that wrote the backup. */
  readonly release: string;
  /** Start time, in ISO 8601. Every write acknowledged before it is in the backup. */
  readonly begunAt: string;
  /** The time of the snapshot. Absent if the slots were read one after the other. */
  readonly snapshotAt?: string | undefined;
  readonly endedAt: string;
  readonly keyspaces: readonly SavedKeyspace[];
  /** The data files, in ascending order of their numbers. */
  readonly files: readonly ManifestFile[];
  /**
   * Users, libraries and keyspace definitions. They and their checksum are absent in backups of
   * release 967a4e78.
   */
  readonly definitions?: SavedDefinitions;
  readonly definitionsSha256?: string;
}

/** The users, function libraries and keyspace definitions of a cluster. */
export interface SavedDefinitions extends Definitions {
  readonly keyspaces: readonly ClusterKeyspace[];
}

export interface SavedKeyspace {
  readonly number: KeyspaceNumber;
  readonly name: string;
  readonly conflictRule: string;
  /** Number of keys with a live value. */
  readonly keys: number;
  /** Total size of the stored objects. */
  readonly bytes: number;
}

const FORMAT = 1;
const MANIFEST = /^backup-(\d{4,})\.json$/;
const DATA_FILE = /^slots-(\d{6,})\.kvslots$/;
/**
 * Other allowed entries: lock files, temporary files of an interrupted backup, and `lost+found` in
 * the root of a volume.
 */
const OTHER_ALLOWED_FILES = /^lock\.|\.new$|^lost\+found$/;

export function isBackupFile(name: string): boolean {
  return MANIFEST.test(name) || DATA_FILE.test(name);
}

export function manifestName(number: number): string {
  return `backup-${String(number).padStart(4, '0')}.json`;
}

export function dataFileName(number: number): string {
  return `slots-${String(number).padStart(6, '0')}.kvslots`;
}

export function hashDefinitions(definitions: SavedDefinitions): string {
  return createHash('sha256').update(JSON.stringify(definitions)).digest('hex');
}

/** Returns the manifest for printing: definitions appear by name only, without password hashes. */
export function withoutSecrets<Whole extends Manifest>({ definitions, ...manifest }: Whole) {
  if (definitions === undefined) return manifest;
  const users = definitions.users.map(({ name }) => name);
  return { ...manifest, users, libraries: definitions.libraries.map(libraryName) };
}

export interface BackupDirectory {
  /** The manifests, oldest first. */
  readonly manifests: readonly Manifest[];
  /** All data files, in order, including unreferenced ones. */
  readonly dataFiles: readonly ListedFile[];
}

/**
 * Reads a backup directory. Rejects with BAD_OPTION if it is missing or is not a backup directory,
 * with NEWER_FORMAT, and with CORRUPTION if a manifest is unreadable.
 */
export async function readBackups(store: BackupStore): Promise<BackupDirectory> {
  const files: ListedFile[] = [];
  for await (const file of store.list()) {
    if (isBackupFile(file.name)) files.push(file);
    else if (!OTHER_ALLOWED_FILES.test(file.name)) {
      const why = `${store.location} is not a backup directory: it contains ${file.name}`;
      throw badOption(why, 'Specify an empty directory or an existing backup directory.');
    }
  }
  files.sort(({ name: a }, { name: b }) => a.length - b.length || (a < b ? -1 : 1));
  const manifestFiles = files.filter(({ name }) => MANIFEST.test(name));
  const manifests = readAhead(manifestFiles, async ({ name }) => {
    return parseManifest(name, String(await store.read(name, 0, await store.sizeOf(name))));
  });
  const dataFiles = files.filter(({ name }) => DATA_FILE.test(name));
  return { manifests: await Array.fromAsync(manifests), dataFiles };
}

function parseManifest(name: string, text: string): Manifest {
  let manifest: Manifest;
  try {
    manifest = JSON.parse(text);
  } catch (error) {
    throw corruptionError(name, messageOf(error));
  }
  if (typeof manifest?.format !== 'number') throw corruptionError(name, 'it is not a manifest');
  if (manifest.format === FORMAT && Array.isArray(manifest.files)) return manifest;
  const message = `${name} has format ${manifest.format}, and this release reads ${FORMAT}`;
  throw new KvorumError('NEWER_FORMAT', message, 'Use the release that wrote it, or a later one.');
}

export async function writeManifest(writer: StoreWriter, manifest: Manifest): Promise<void> {
  const file = await writer.create(manifestName(manifest.number));
  await file.append(Buffer.from(`${JSON.stringify(manifest, undefined, 2)}\n`));
  await file.commit();
}

/** Returns the sequence number in a data file's name. */
export function numberOf(dataFile: string): number {
  return Number(DATA_FILE.exec(dataFile)?.[1] ?? 0);
}

/**
 * Index of the current parts of each slot, by keyspace. The current parts are those in the last
 * file that contains the slot.
 */
export class SavedSlots {
  readonly #slots = new Map<KeyspaceNumber, Map<Slot, StoredPart[]>>();

  /** Builds the index from the data files. Rejects with CORRUPTION. */
  static async read(store: BackupStore, files: readonly string[]): Promise<SavedSlots> {
    const saved = new SavedSlots();
    for await (const parts of readAhead(files, (file) => readIndex(store, file))) saved.add(parts);
    return saved;
  }

  /** Adds the parts of one file, which replace the same slots' parts from earlier files. */
  add(parts: readonly StoredPart[]): void {
    for (const part of parts) {
      const slots = this.of(part.keyspace);
      const known = slots.get(part.slot);
      if (known?.[0]?.file === part.file) known.push(part);
      else slots.set(part.slot, [part]);
    }
  }

  of(keyspace: KeyspaceNumber): Map<Slot, StoredPart[]> {
    const slots = this.#slots.get(keyspace) ?? new Map<Slot, StoredPart[]>();
    this.#slots.set(keyspace, slots);
    return slots;
  }

  digestOf(keyspace: KeyspaceNumber, slot: Slot): bigint {
    const parts = this.of(keyspace).get(slot) ?? [];
    return parts.reduce((digest, part) => digest ^ part.digest, 0n);
  }

  /** Returns whether the file contains any current part of these keyspaces. */
  needs(file: string, keyspaces: readonly Pick<ClusterKeyspace, 'number'>[]): boolean {
    return keyspaces.some(({ number }) => {
      const slots = this.of(number).values();
      return slots.some((parts) => parts[0]?.file === file);
    });
  }

  /**
   * Returns the keyspace's summary for the manifest, or an empty array if the keyspace never had a
   * key.
   */
  summaryOf({ number, name, conflictRule }: ClusterKeyspace): SavedKeyspace[] {
    const parts = [...this.of(number).values()].flat();
    const keys = parts.reduce((sum, part) => sum + part.keys, 0);
    const bytes = parts.reduce((sum, part) => sum + part.length, 0);
    return parts.length === 0 ? [] : [{ number, name, conflictRule, keys, bytes }];
  }
}
