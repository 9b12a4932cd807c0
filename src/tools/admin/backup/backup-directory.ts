// The layout of a backup directory, which may also be a prefix in a bucket. It may hold several
// backups of one cluster, which share data files:
//
//   backup-0001.json …       one manifest per backup: its contents and the files that it needs
//   slots-000001.kvslots …   data files (slot-file.ts)
//   merged-000007.kvslots …  data files that a compaction has written (compaction.ts)
//   latest-0001.new          the marker of the latest backup, with its time
//   .restore-1-….lock        the pin of a running restore (backup-pins.ts)
//
// The manifest follows the data, so an interrupted backup does not count as a backup. The next
// backup reuses its finished data files. A manifest lists all files that its backup needs, so any
// backup can be removed without touching the others.
//
// The marker follows the manifest, and reveals its loss. Releases up to 0.2.0 tolerate the marker
// because of its suffix. Files with any other name are never read, changed or removed.

import { createHash } from 'node:crypto';
import { deflateSync, inflateSync } from 'node:zlib';
import { badOption } from '../../../base/errors.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import {
  BACKUP_CURSOR,
  type BackupCursor,
  NO_CURSOR,
} from '../../../cluster/node/backup-format.ts';
import { libraryName } from '../../../redis/commands/scripts/library-name.ts';
import type { Definitions, SavedIndex } from '../../../server/api/maintenance.ts';
import type { BackupStore, ListedFile } from './backup-store.ts';
import type { ClusterKeyspace } from './cluster-copies.ts';
import type { ManifestFile } from './slot-file.ts';

export interface Manifest {
  readonly format: 1 | 2 | 3;
  /** Sequence number of the backup, starting at 1. */
  readonly number: number;
  readonly clusterId: string;
  /** The cluster UUID; absent if the cluster had none (see backup-origin.ts). */
  readonly clusterUuid?: string | undefined;
  /** The Kvorum release that wrote the backup. */
  readonly release: string;
  /** The earliest release that can read all contents, as a number. Absent up to release 0.6.0. */
  readonly neededRelease?: number;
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
  /** The time of the backup with the previous number, in case its manifest gets damaged. */
  readonly previousAtMs?: number | undefined;
  /** No earlier backup has a data file with a greater number. Absent up to release 0.2.0. */
  readonly lastFileNumber?: number;
  /** See manifest-text.ts. Absent up to release 0.2.0. */
  readonly sha256?: string;
}

/** The users, function libraries, indexes and keyspace definitions of a cluster. */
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

/**
 * Format 3 differs from format 2 only in that its reader must obey `neededRelease`. Programs up to
 * release 0.6.0 ignore that field, so only a backup that every release can take has format 2.
 */
export const FORMAT = 3;
export const UNRESTRICTED_FORMAT = 2;
const MANIFEST = /^backup-(\d{4}|[1-9]\d{4,14})\.json$/;
const MARKER = /^latest-(\d{4}|[1-9]\d{4,14})\.new$/;
const DATA_FILE = /^(?:slots|merged)-(\d{6}|[1-9]\d{6,14})\.kvslots$/;
/** Entries that do not show that a directory without backups serves another purpose. */
const INCIDENTAL_ENTRIES = [
  /^lock\.|\.new$/,
  // These are hidden files, the copies of editors, and the folders of network storage.
  /^[.#@$]|~$/,
  /^(lost\+found|thumbs\.db|desktop\.ini|system volume information|__macosx|readme(\.\w+)?)$/i,
];

export function isBackupFile(name: string): boolean {
  return MANIFEST.test(name) || MARKER.test(name) || isDataFile(name);
}

export function isManifestFile(name: string): boolean {
  return MANIFEST.test(name);
}

export function isDataFile(name: string): boolean {
  return DATA_FILE.test(name);
}

export function markerName(number: number): string {
  return `latest-${String(number).padStart(4, '0')}.new`;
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

export function nameSavedIndex({ words }: SavedIndex): string {
  return String(words[0]);
}

/** Returns the manifest for printing: definitions appear by name only, without password hashes. */
export function withoutSecrets<Whole extends Manifest>({ definitions, ...manifest }: Whole) {
  if (definitions === undefined) return manifest;
  const users = definitions.users.map(({ name }) => name);
  const libraries = definitions.libraries.map(libraryName);
  const indexes = definitions.indexes?.map(nameSavedIndex);
  return { ...manifest, users, libraries, ...(indexes && { indexes }) };
}

export interface BackupDirectory {
  /** Oldest first. The manifest of the latest backup is included even if it is missing. */
  readonly manifestNames: readonly string[];
  /** The tags of the existing manifests, by the numbers of their backups. */
  readonly manifestTags: ReadonlyMap<number, string | undefined>;
  /** Oldest first. A crash or a copying tool can leave several markers. */
  readonly markerNames: readonly string[];
  /** All data files, in order, including unreferenced ones. */
  readonly dataFiles: readonly ListedFile[];
}

/** Rejects with BAD_OPTION if the directory is missing. */
export async function listBackupFiles(store: BackupStore): Promise<BackupDirectory> {
  const files: ListedFile[] = [];
  for await (const file of store.list()) if (isBackupFile(file.name)) files.push(file);
  files.sort((a, b) => numberOf(a.name) - numberOf(b.name));
  const manifests = files.filter(({ name }) => MANIFEST.test(name));
  const manifestNames = manifests.map(({ name }) => name);
  const markerNames = files.map(({ name }) => name).filter((name) => MARKER.test(name));
  const latest = numberOf(markerNames.at(-1) ?? '');
  if (latest > numberOf(manifestNames.at(-1) ?? '')) manifestNames.push(manifestName(latest));
  return {
    manifestNames,
    manifestTags: new Map(manifests.map(({ name, etag }) => [numberOf(name), etag])),
    markerNames,
    dataFiles: files.filter(({ name }) => isDataFile(name)),
  };
}

/** Rejects with BAD_OPTION if a first backup would go among other files, as in a wrong path. */
export async function refuseUnrelatedDirectory(store: BackupStore): Promise<void> {
  let unrelated: string | undefined;
  for await (const { name } of store.list()) {
    if (isBackupFile(name)) return;
    if (!INCIDENTAL_ENTRIES.some((pattern) => pattern.test(name))) unrelated ??= name;
  }
  if (unrelated === undefined) return;
  const why = `${store.location} is not a backup directory: it contains ${unrelated}`;
  throw badOption(why, 'Specify an empty directory or an existing backup directory.');
}

/** Returns the sequence number in the name of a data file, a manifest or a marker. */
export function numberOf(name: string): number {
  return Number((DATA_FILE.exec(name) ?? MANIFEST.exec(name) ?? MARKER.exec(name))?.[1] ?? 0);
}
