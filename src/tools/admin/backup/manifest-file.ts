// Reads and writes the manifests of a backup directory, and the marker of its latest backup.

import { hasCode, type KvorumError } from '../../../base/errors.ts';
import {
  listBackupFiles,
  type Manifest,
  manifestName,
  markerName,
  numberOf,
  timeOf,
} from './backup-directory.ts';
import { type BackupStore, corruptionError, readAhead, type StoreWriter } from './backup-store.ts';
import { encodeManifest, parseManifest } from './manifest-text.ts';

/** A larger file does not fit into a string. */
const TEXT_BYTES_MAX = 500 * 1024 * 1024;

export interface DamagedManifest {
  readonly number: number;
  readonly error: KvorumError;
}

/**
 * Yields the intact manifests, and reports each damaged manifest at its place in their order.
 * Rejects with NEWER_FORMAT or an error of the store.
 */
export async function* readManifests(
  store: BackupStore,
  names: readonly string[],
  onDamaged: (damaged: DamagedManifest) => void,
): AsyncGenerator<Manifest> {
  for await (const result of readAhead(names, (name) => readManifest(store, name))) {
    if (result === undefined) continue;
    if ('error' in result) onDamaged(result);
    else yield result;
  }
}

/** Returns undefined if a running backup has just removed the manifest. */
export async function readManifest(
  store: BackupStore,
  name: string,
): Promise<Manifest | DamagedManifest | undefined> {
  try {
    return parseManifest(name, await readText(store, name));
  } catch (error) {
    if (!hasCode(error, 'CORRUPTION')) throw error;
    const { manifestNames } = await listBackupFiles(store);
    return manifestNames.includes(name) ? { number: numberOf(name), error } : undefined;
  }
}

export function describeDamaged({ number, error }: DamagedManifest): string {
  return `backup ${number} cannot be restored (${error.message})`;
}

/** Writes the manifest and then its marker. Returns the tag of the manifest. */
export async function writeManifest(
  writer: StoreWriter,
  manifest: Manifest,
): Promise<string | undefined> {
  const write = async (name: string, text: string) => {
    const file = await writer.create(name);
    await file.append(Buffer.from(text));
    return await file.commit();
  };
  const etag = await write(manifestName(manifest.number), encodeManifest(manifest));
  await write(markerName(manifest.number), `${new Date(timeOf(manifest)).toISOString()}\n`);
  return etag;
}

/** Returns the time of a backup, if it has a legible marker. */
export async function readMarker(store: BackupStore, number: number): Promise<number | undefined> {
  try {
    const text = (await readText(store, markerName(number))).trim();
    return new Date(text).toJSON() === text ? Date.parse(text) : undefined;
  } catch (error) {
    if (!hasCode(error, 'CORRUPTION')) throw error;
    return undefined;
  }
}

async function readText(store: BackupStore, name: string): Promise<string> {
  const bytes = await store.sizeOf(name);
  if (bytes > TEXT_BYTES_MAX) throw corruptionError(name, 'it is too large');
  return String(await store.read(name, 0, bytes));
}
