// Finds the files on which the next backup can build. A corrupt file must not be among them, or the
// new backup could not be restored. Reading all files would make each backup as slow as the first,
// so a file is read only if its tag has changed, and on a local disk also about once a day.

import { hasCode, messageOf } from '../../../base/errors.ts';
import { sumBytes } from '../../../base/lists/sums.ts';
import { isCompacted, numberOf } from './backup-directory.ts';
import { type BackupStore, type ListedFile, readAhead } from './backup-store.ts';
import type { DataFiles } from './data-files.ts';
import { checkFile, checkUnlistedFile, type ManifestFile } from './slot-file.ts';

/** Less than a day, so that a nightly backup verifies all files. */
const CHECK_INTERVAL_MS = 20 * 3_600_000;

export interface ReuseRequest {
  readonly store: BackupStore;
  readonly dataFiles: DataFiles;
  readonly listed: readonly ListedFile[];
  /** The files of the previous backup, and its age. */
  readonly base: readonly ManifestFile[];
  readonly baseAgeMs: number;
  /** The greatest number of a file that may belong to a finished backup. */
  readonly lastFileNumber: number;
  /** The number of the new backup. */
  readonly run: number;
}

export interface ReusableFiles {
  readonly files: readonly ManifestFile[];
  /** The names of the files to which the cursors of the previous backup do not apply. */
  readonly leftovers: ReadonlySet<string>;
  readonly damage: readonly string[];
}

/** Returns the intact files of the base, and the files that an interrupted backup has finished. */
export async function findReusableFiles(request: ReuseRequest): Promise<ReusableFiles> {
  const { dataFiles, lastFileNumber, listed, run, store } = request;
  const { intact, damage } = await checkBase(request);
  // A delta is useless without all layers below it.
  const files = damage.length === 0 ? intact : [];
  const leftovers: ManifestFile[] = [];
  const isSelfContained = async (name: string) => {
    const parts = await dataFiles.readIndex(name).catch(ignoreCorruption);
    return parts?.every(({ kind }) => kind !== 'delta') === true;
  };
  for (const file of damage.length === 0 ? [] : intact) {
    if (await isSelfContained(file.name)) leftovers.push(file);
  }
  for (const { name, etag } of listed) {
    if (isCompacted(name) || numberOf(name) <= lastFileNumber) continue;
    if (!(await isSelfContained(name))) continue;
    const parts = await dataFiles.readIndex(name);
    const file = await checkUnlistedFile(store, name, parts).catch(ignoreCorruption);
    if (file !== undefined) leftovers.push({ ...file, etag, run, checkedAtMs: Date.now() });
  }
  const names = new Set(leftovers.map(({ name }) => name));
  return { files: [...files, ...leftovers], leftovers: names, damage };
}

async function checkBase({ base, baseAgeMs, dataFiles, listed, store }: ReuseRequest) {
  const etags = new Map(listed.map(({ name, etag }) => [name, etag]));
  const nowMs = Date.now();
  // Frequent backups share the daily verification.
  let budgetBytes = store.mayDecay ? (2 * sumBytes(base) * baseAgeMs) / CHECK_INTERVAL_MS : 0;
  const damage: string[] = [];
  const noteDamage = (error: unknown) => {
    ignoreCorruption(error);
    damage.push(messageOf(error));
    return [];
  };
  const verified: ManifestFile[] = [];
  for (const file of base) {
    const etag = etags.get(file.name);
    const isDue = budgetBytes > 0 && Math.abs(nowMs - (file.checkedAtMs ?? 0)) >= CHECK_INTERVAL_MS;
    if (etag && etag === file.etag && !isDue) {
      verified.push(file);
      continue;
    }
    budgetBytes -= file.bytes;
    await checkFile(store, file).then(
      () => verified.push({ ...file, etag, checkedAtMs: nowMs }),
      noteDamage,
    );
  }
  const indexed = readAhead(verified, (file) =>
    dataFiles.readIndex(file.name).then(() => [file], noteDamage),
  );
  return { intact: (await Array.fromAsync(indexed)).flat(), damage };
}

function ignoreCorruption(error: unknown): undefined {
  if (!hasCode(error, 'CORRUPTION')) throw error;
}
