// The layout of a backup directory, which may also be a prefix in a bucket. It may hold several
// backups of one cluster, which share data files:
//
//   backup-0001.json …       one manifest per backup: its contents and the files that it needs
//   slots-000001.kvslots …   data files (slot-file.ts)
//   merged-000007.kvslots …  data files that a compaction has written (compaction.ts)
//
// The manifest is written last, so an interrupted backup does not count as a backup. The next
// backup reuses its finished data files. A manifest lists all files that its backup needs, so any
// backup can be removed without touching the others.

import { createHash } from 'node:crypto';
import { deflateSync, inflateSync } from 'node:zlib';
import type { Definitions } from '../../api/maintenance.ts';
import { badOption, hasCode, KvorumError, messageOf } from '../../base/errors.ts';
import type { KeyspaceNumber } from '../../base/ids.ts';
import { libraryName } from '../../commands/scripts/library-name.ts';
import { BACKUP_CURSOR, type BackupCursor, NO_CURSOR } from '../../node/backup-format.ts';
import {
  type BackupStore,
  corruptionError,
  type ListedFile,
  readAhead,
  type StoreWriter,
} from './backup-store.ts';
import type { ClusterKeyspace } from './cluster-copies.ts';
import type { ManifestFile } from './slot-file.ts';

export interface Manifest {
  readonly format: 1 | 2;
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
  /** The interval of `--every`, if that has made the backup. */
  readonly everyMs?: number | undefined;
  /** The consumer of the change feed for which the nodes remember later deletes. */
  readonly consumer?: { readonly name: string; readonly id: number } | undefined;
  readonly keyspaces: readonly SavedKeyspace[];
  /** The data files, in the order in which they apply (saved-slots.ts). */
  readonly files: readonly ManifestFile[];
  /**
   * Users, libraries and keyspace definitions. They and their checksum are absent in backups of
   * an early build of 0.1.0.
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
  /** Total size of the stored objects, including those that deltas replace. */
  readonly bytes: number;
  /** The position up to which the last flush had erased the writes of the log. */
  readonly flushed?: number | undefined;
  /** See encodeCursor(). */
  readonly cursor?: string | undefined;
}

export const FORMAT = 2;
const MANIFEST = /^backup-(\d{4,})\.json$/;
const DATA_FILE = /^(?:slots|merged)-(\d{6,})\.kvslots$/;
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

export function dataFileName(prefix: 'slots' | 'merged', number: number): string {
  return `${prefix}-${String(number).padStart(6, '0')}.kvslots`;
}

export function isCompacted(dataFile: string): boolean {
  return dataFile.startsWith('merged-');
}

/** Returns the time after which no write is in the backup. */
export function timeOf({ snapshotAt, endedAt }: Manifest): number {
  return Date.parse(snapshotAt ?? endedAt);
}

/** The zlib format adds a checksum. */
export function encodeCursor(cursor: BackupCursor): string {
  return deflateSync(BACKUP_CURSOR.encode(cursor)).toString('base64');
}

/** Without an intact cursor, the next backup fetches the changed slots whole. */
export function decodeCursor(text: string | undefined): BackupCursor {
  if (text === undefined) return NO_CURSOR;
  try {
    return BACKUP_CURSOR.decode(inflateSync(Buffer.from(text, 'base64')));
  } catch {
    return NO_CURSOR;
  }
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
  /** Oldest first. */
  readonly manifestNames: readonly string[];
  /** All data files, in order, including unreferenced ones. */
  readonly dataFiles: readonly ListedFile[];
}

/** Rejects with BAD_OPTION if the directory is missing, or is not a backup directory. */
export async function listBackupFiles(store: BackupStore): Promise<BackupDirectory> {
  const files: ListedFile[] = [];
  for await (const file of store.list()) {
    if (isBackupFile(file.name)) files.push(file);
    else if (!OTHER_ALLOWED_FILES.test(file.name)) {
      const why = `${store.location} is not a backup directory: it contains ${file.name}`;
      throw badOption(why, 'Specify an empty directory or an existing backup directory.');
    }
  }
  files.sort((a, b) => numberOf(a.name) - numberOf(b.name));
  const manifestNames = files.map(({ name }) => name).filter((name) => MANIFEST.test(name));
  return { manifestNames, dataFiles: files.filter(({ name }) => DATA_FILE.test(name)) };
}

/** Yields the manifests that still exist. Rejects with NEWER_FORMAT or CORRUPTION. */
export async function* readManifests(
  store: BackupStore,
  names: readonly string[],
): AsyncGenerator<Manifest> {
  for await (const manifest of readAhead(names, (name) => readManifest(store, name))) {
    if (manifest !== undefined) yield manifest;
  }
}

/** Returns undefined if a running backup has just removed the manifest. */
export async function readManifest(
  store: BackupStore,
  name: string,
): Promise<Manifest | undefined> {
  try {
    return parseManifest(name, String(await store.read(name, 0, await store.sizeOf(name))));
  } catch (error) {
    if (!hasCode(error, 'CORRUPTION')) throw error;
    if ((await listBackupFiles(store)).manifestNames.includes(name)) throw error;
    return undefined;
  }
}

function parseManifest(name: string, text: string): Manifest {
  let manifest: Manifest;
  try {
    manifest = JSON.parse(text);
  } catch (error) {
    throw corruptionError(name, messageOf(error));
  }
  if (typeof manifest?.format !== 'number') throw corruptionError(name, 'it is not a manifest');
  if (manifest.format <= FORMAT && Array.isArray(manifest.files)) return manifest;
  const message = `${name} has format ${manifest.format}, and this release reads up to ${FORMAT}`;
  throw new KvorumError('NEWER_FORMAT', message, 'Use the release that wrote it, or a later one.');
}

export async function writeManifest(writer: StoreWriter, manifest: Manifest): Promise<void> {
  const file = await writer.create(manifestName(manifest.number));
  await file.append(Buffer.from(`${JSON.stringify(manifest, undefined, 2)}\n`));
  await file.commit();
}

/** Returns the sequence number in the name of a data file or a manifest. */
export function numberOf(name: string): number {
  return Number((DATA_FILE.exec(name) ?? MANIFEST.exec(name))?.[1] ?? 0);
}
