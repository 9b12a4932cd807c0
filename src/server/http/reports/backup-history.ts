// The backups that `kvorum backup` has reported. A backup runs outside the cluster, so this list is
// only a reminder for operators: nothing else depends on it. Every node that is up when a backup
// finishes saves the record, and readers combine the lists of all nodes.

import type { BackupRecord } from '../../../api/reports.ts';

const RECORDS_MAX = 20;

export interface BackupHistory {
  readonly records: readonly BackupRecord[];
  /** Adds a record, and saves the list in the background. */
  add(record: BackupRecord): void;
}

/** Returns the latest of the distinct records, newest first. */
export function mergeBackups(records: readonly BackupRecord[]): BackupRecord[] {
  const distinct = new Map(records.map((each) => [`${each.atMs} ${each.location}`, each]));
  return [...distinct.values()].sort((a, b) => b.atMs - a.atMs).slice(0, RECORDS_MAX);
}
