// The metrics of the backups that `kvorum backup` has reported (reports/backup-history.ts).

import type { BackupRecord } from '../../api/reports.ts';
import { findLatestByLocation, isPeriodic } from '../backup-history.ts';
import type { ProcessView } from '../process-view.ts';
import { defineMetrics, mapValues } from './metric-row.ts';

function findPeriodic({ backups }: ProcessView): BackupRecord | undefined {
  return backups.records.find(isPeriodic);
}

/** A backup has the state of its start. */
function toTimestamp(record: BackupRecord | undefined): number {
  return record === undefined ? 0 : (record.atMs - record.tookMs) / 1_000;
}

function toInterval(record: BackupRecord | undefined): number {
  return (record?.everyMs ?? 0) / 1_000;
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
    (view) => toInterval(findPeriodic(view)),
  ],
  'kvorum_backup_location_timestamp_seconds{location}': [
    'Start of the latest finished backup, by location.',
    ({ backups }) => mapValues(findLatestByLocation(backups.records), toTimestamp),
  ],
  'kvorum_backup_location_interval_seconds{location}': [
    'Interval of `backup --every`, by location; 0 after a single backup.',
    ({ backups }) => mapValues(findLatestByLocation(backups.records), toInterval),
  ],
});
