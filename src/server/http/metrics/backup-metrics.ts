// The metrics of the backups that `kvorum backup` has reported (reports/backup-history.ts).

import type { BackupRecord } from '../../../api/reports.ts';
import type { NodeView } from '../node-view.ts';
import { defineMetrics } from './metric-row.ts';

function findPeriodic({ backups }: NodeView): BackupRecord | undefined {
  return backups.records.find(({ everyMs }) => everyMs !== undefined);
}

/** A backup has the state of its start. */
function toTimestamp(record: BackupRecord | undefined): number {
  return record === undefined ? 0 : (record.atMs - record.tookMs) / 1_000;
}

export const BACKUP_ROWS = defineMetrics((view) => view, {
  kvorum_backup_timestamp_seconds: [
    'Start of the latest finished backup; 0 if none was reported.',
    ({ backups }) => toTimestamp(backups.records[0]),
  ],
  kvorum_restore_point_timestamp_seconds: [
    'Start of the latest finished backup of `backup --every`; 0 without such backups.',
    (view) => toTimestamp(findPeriodic(view)),
  ],
  kvorum_restore_point_interval_seconds: [
    'Interval of `backup --every`; 0 without such backups.',
    (view) => (findPeriodic(view)?.everyMs ?? 0) / 1_000,
  ],
});
