// Judges whether a backup should have been followed by another.

import type { BackupRecord } from '../../api/reports.ts';

/** A backup without an interval is assumed to be nightly. */
const NIGHTLY_MS_MAX = 26 * 3_600_000;
const GRACE_MS = 600_000;

/** For restore points, this is the rule of the alert KvorumRestorePointOld. */
export function isOverdue({ atMs, everyMs, tookMs }: BackupRecord, nowMs: number): boolean {
  if (everyMs === undefined) return nowMs - atMs > NIGHTLY_MS_MAX;
  return nowMs - (atMs - tookMs) > 2 * everyMs + GRACE_MS;
}
