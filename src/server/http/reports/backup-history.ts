// The backups that `kvorum backup` has reported. A backup runs outside the cluster, so this list is
// only a reminder for operators, and the source of metrics. Every node that is up when a backup
// finishes saves the record, and readers combine the lists of all nodes.

import type { BackupRecord } from '../../../api/reports.ts';

const RECORDS_MAX = 20;

export interface BackupHistory {
  readonly records: readonly BackupRecord[];
  /** Adds a record, and saves the list in the background. */
  add(record: BackupRecord): void;
}

/**
 * Returns the latest of the distinct records, newest first. A periodic backup is listed only until
 * the next backup in its location, so that it does not displace all others.
 */
export function mergeBackups(records: readonly BackupRecord[]): BackupRecord[] {
  const distinct = new Map(records.map((each) => [`${each.atMs} ${each.location}`, each]));
  const sorted = [...distinct.values()].sort((a, b) => b.atMs - a.atMs);
  const isLatest = (record: BackupRecord) =>
    sorted.find(({ location }) => location === record.location) === record;
  return sorted
    .filter((each) => each.everyMs === undefined || isLatest(each))
    .slice(0, RECORDS_MAX);
}
