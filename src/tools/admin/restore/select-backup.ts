// Finds the backup that `kvorum restore` asks for. A directory may have thousands of manifests, so
// they are read from the latest backwards until one matches.
//
// An older backup never stands in for a damaged backup. A damaged manifest is passed over only if
// it cannot be the requested backup: because an older backup is already too late, or because the
// next manifest or the marker records its time.

import { badOption, KvorumError, messageOf } from '../../../base/errors.ts';
import {
  type BackupDirectory,
  isCompacted,
  listBackupFiles,
  type Manifest,
  markerName,
  numberOf,
  timeOf,
} from '../backup/backup-directory.ts';
import type { BackupPin } from '../backup/backup-pins.ts';
import type { BackupStore } from '../backup/backup-store.ts';
import {
  type DamagedManifest,
  describeDamaged,
  readManifests,
  readMarker,
} from '../backup/manifest-file.ts';
import { formatRanges } from '../progress.ts';

const LISTED_RANGES_MAX = 20;

export interface BackupChoice {
  /** A number, or the beginning of a start time. */
  readonly backup?: string | undefined;
  readonly atMs?: number | undefined;
}

/**
 * Selects a backup, and protects it from removal until the pin is released. There is no pin if the
 * store is read-only. Rejects like selectBackup().
 */
export async function selectAndPinBackup(
  store: BackupStore,
  choice: BackupChoice,
  warn: (text: string) => void,
): Promise<{ manifest: Manifest; pin: BackupPin | undefined }> {
  for (;;) {
    const manifest = await selectBackup(store, choice, warn);
    const { everyMs, number } = manifest;
    const pin = await store.pin(number).catch((error) => {
      const risk = `a running kvorum backup --every may remove backup ${number} while it is read`;
      if (everyMs !== undefined) warn(`${risk}, because it cannot be pinned: ${messageOf(error)}`);
      return undefined;
    });
    let isPresent = false;
    try {
      isPresent = (await listBackupFiles(store)).manifestTags.has(number);
    } finally {
      if (!isPresent) await pin?.release();
    }
    if (isPresent) return { manifest, pin };
  }
}

/**
 * Returns the latest backup that matches. Rejects with BAD_OPTION, with CORRUPTION if that backup
 * may have a damaged manifest, and like readManifests().
 */
export async function selectBackup(
  store: BackupStore,
  choice: BackupChoice,
  warn: (text: string) => void,
): Promise<Manifest> {
  const { location } = store;
  const { atMs, backup } = choice;
  const directory = await listBackupFiles(store);
  const { manifestNames } = directory;
  if (manifestNames.length === 0) {
    const fix = 'Check the location, or create a backup with kvorum backup.';
    throw badOption(`${location} has no complete backup`, fix);
  }
  if (backup !== undefined && !/^\d{4}-\d\d-\d\d/.test(backup)) {
    const names = manifestNames.filter((name) => String(numberOf(name)) === backup);
    const refuse = ({ error }: DamagedManifest) => {
      throw error;
    };
    for await (const manifest of readManifests(store, names, refuse)) return manifest;
  } else {
    const { earlier, later, damaged } = await searchBackwards(store, directory, choice);
    for (const each of damaged) {
      if (await mayMatch(store, { number: each.number, later }, choice)) {
        throw damagedChoiceError(each, earlier);
      }
      warn(describeDamaged(each));
    }
    if (earlier?.begunAt.startsWith(backup ?? '')) {
      if (hasUnexplainedFiles(directory, earlier)) warn(describeLaterFiles(earlier));
      return earlier;
    }
    if (atMs !== undefined) {
      const why = `${location} has no backup from before ${new Date(atMs).toISOString()}`;
      const oldest = later && new Date(timeOf(later)).toISOString();
      throw badOption(why, oldest ? `The oldest backup is of ${oldest}.` : 'Use another copy.');
    }
    // A running backup has replaced all backups since they were listed.
    if (backup === undefined) return await selectBackup(store, choice, warn);
  }
  const ranges = formatRanges(manifestNames.map(numberOf));
  const shown =
    ranges.length > LISTED_RANGES_MAX ? ['…', ...ranges.slice(-LISTED_RANGES_MAX)] : ranges;
  const fix = `Available backups: ${shown.join(', ')}. --list shows their dates.`;
  throw badOption(`${location} has no backup ${backup}`, fix);
}

/** Returns the intact backups on both sides of the requested time, and the damage on the way. */
async function searchBackwards(
  store: BackupStore,
  { manifestNames }: BackupDirectory,
  { atMs = Number.POSITIVE_INFINITY, backup: date = '' }: BackupChoice,
) {
  const damaged: DamagedManifest[] = [];
  const manifests = readManifests(store, manifestNames.toReversed(), (each) => damaged.push(each));
  let later: Manifest | undefined;
  let earlier: Manifest | undefined;
  for await (const manifest of manifests) {
    const begun = manifest.begunAt.slice(0, date.length);
    if (timeOf(manifest) < atMs && begun === date) return { earlier: manifest, later, damaged };
    // The search for a date goes on, because the clock may have been set back.
    if (begun < date) earlier ??= manifest;
    else later = manifest;
  }
  const relevant = damaged.filter(({ number }) => number > (earlier?.number ?? 0));
  return { earlier, later, damaged: relevant };
}

/** Whether a damaged backup may be the requested backup. `later` is known to be too late. */
async function mayMatch(
  store: BackupStore,
  { number, later }: { number: number; later: Manifest | undefined },
  { atMs, backup: date = '' }: BackupChoice,
): Promise<boolean> {
  if (later !== undefined && later.number < number) return false;
  const ownMs = later?.number === number + 1 ? later.previousAtMs : await readMarker(store, number);
  if (ownMs === undefined) return true;
  return atMs === undefined ? new Date(ownMs).toISOString().startsWith(date) : ownMs < atMs;
}

function damagedChoiceError(
  { error }: DamagedManifest,
  earlier: Manifest | undefined,
): KvorumError {
  if (earlier === undefined) return error;
  const fix =
    'Nothing was changed. Take the file from another copy, or restore the earlier backup of ' +
    `${new Date(timeOf(earlier)).toISOString()} with --backup ${earlier.number}.`;
  return new KvorumError('CORRUPTION', error.message, fix);
}

/** Without a marker, only later data files can show that the latest manifest is lost. */
function hasUnexplainedFiles(
  { dataFiles, manifestNames, markerNames }: BackupDirectory,
  { files, lastFileNumber, number }: Manifest,
): boolean {
  const isLatest = number === numberOf(manifestNames.at(-1) ?? '');
  if (!isLatest || markerNames.includes(markerName(number))) return false;
  const last = lastFileNumber ?? Math.max(...files.map(({ name }) => numberOf(name)));
  return dataFiles.some(({ name }) => !isCompacted(name) && numberOf(name) > last);
}

function describeLaterFiles({ number }: Manifest): string {
  return (
    `backup ${number} is the latest, but there are later data files. ` +
    'A later backup is running, was interrupted, or has lost its manifest.'
  );
}
