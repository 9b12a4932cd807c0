// Finds the backup that `kvorum restore --backup` or `--at` asks for. A directory may have
// thousands of manifests, so they are read from the latest backwards until one matches.

import { badOption } from '../../base/errors.ts';
import { durationMs } from '../../config/node-setting.ts';
import { formatRanges } from '../progress.ts';
import {
  listBackupFiles,
  type Manifest,
  numberOf,
  readManifests,
  timeOf,
} from './backup-directory.ts';
import type { BackupStore } from './backup-store.ts';

const TIME = /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d(?::\d\d(?:\.\d{1,9})?)?) ?(Z|[+-]\d\d:?\d\d)?$/;
const LISTED_RANGES_MAX = 20;

export interface BackupChoice {
  /** A number, or the beginning of a start time. */
  readonly backup?: string | undefined;
  readonly atMs?: number | undefined;
}

/** Parses a date and time, which is local without a zone, or `10m ago`. Throws BAD_OPTION. */
export function parseRestoreTime(text: string, nowMs: number): number {
  const [, age] = /^(\d[\d.]* ?[a-z]+)(?: ago)?$/i.exec(text) ?? [];
  if (age !== undefined) return Math.max(0, nowMs - durationMs(age, '--at'));
  const [, date = '', time, zone = ''] = TIME.exec(text) ?? [];
  const atMs = Date.parse(`${date}T${time}${zone}`);
  // Date.parse() takes February 30 for a day in March.
  if (!Number.isNaN(atMs) && new Date(date).toJSON()?.startsWith(date)) return atMs;
  const fix = 'Write 2026-11-20T14:05:00Z, "2026-11-20 14:05" for local time, or "10m ago".';
  throw badOption(`--at "${text}" is not a time`, fix);
}

/** Returns the latest backup that matches. Rejects with BAD_OPTION, and like readManifests(). */
export async function selectBackup(
  store: BackupStore,
  { backup, atMs }: BackupChoice,
): Promise<Manifest> {
  const { location } = store;
  const { manifestNames } = await listBackupFiles(store);
  if (manifestNames.length === 0) {
    throw badOption(`${location} has no complete backup`, 'Create one with kvorum backup.');
  }
  const isNumber = backup !== undefined && !/^\d{4}-\d\d-\d\d/.test(backup);
  const names = manifestNames.filter((name) => !isNumber || String(numberOf(name)) === backup);
  let oldestMs = 0;
  for await (const manifest of readManifests(store, names.reverse())) {
    oldestMs = timeOf(manifest);
    if (atMs !== undefined && oldestMs >= atMs) continue;
    if (isNumber || manifest.begunAt.startsWith(backup ?? '')) return manifest;
  }
  if (atMs !== undefined) {
    const why = `${location} has no backup from before ${new Date(atMs).toISOString()}`;
    throw badOption(why, `The oldest backup is of ${new Date(oldestMs).toISOString()}.`);
  }
  const ranges = formatRanges(manifestNames.map(numberOf));
  const shown =
    ranges.length > LISTED_RANGES_MAX ? ['…', ...ranges.slice(-LISTED_RANGES_MAX)] : ranges;
  const fix = `Available backups: ${shown.join(', ')}. --list shows their dates.`;
  throw badOption(`${location} has no backup ${backup}`, fix);
}
