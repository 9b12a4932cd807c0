// The backups that `kvorum backup` has reported. A backup runs outside the cluster, so this list is
// only a reminder for operators, and the source of metrics. Every node that is up when a backup
// finishes saves the record, and readers combine the lists of all nodes.

import type { ConsumerStatus } from '../api/feed.ts';
import type { BackupRecord } from '../api/reports.ts';

const RECENT_RECORDS = 20;
/** Each location has its own metrics, and a script may use a new directory for every backup. */
const LOCATIONS_MAX = 100;

export interface BackupHistory {
  readonly records: readonly BackupRecord[];
  /** Adds a record, and saves the list in the background. */
  add(record: BackupRecord): void;
}

/**
 * Returns the recent backups and the latest backup of each location, newest first. A periodic
 * backup is listed only until the next backup in its location. Single backups elsewhere never
 * displace it, because its age shows that its job has stopped.
 */
export function mergeBackups(records: readonly BackupRecord[]): BackupRecord[] {
  const distinct = new Map(records.map((each) => [`${each.atMs} ${each.location}`, each]));
  const sorted = [...distinct.values()].sort((a, b) => b.atMs - a.atMs);
  const latest = [...findLatestByLocation(sorted).values()]
    .sort((a, b) => Number(isPeriodic(b)) - Number(isPeriodic(a)))
    .slice(0, LOCATIONS_MAX);
  const recent = sorted.filter((each) => !isPeriodic(each)).slice(0, RECENT_RECORDS);
  const kept = new Set([...latest, ...recent]);
  return sorted.filter((each) => kept.has(each));
}

/** The records must be sorted, newest first. */
export function findLatestByLocation(records: readonly BackupRecord[]): Map<string, BackupRecord> {
  const latest = new Map<string, BackupRecord>();
  for (const record of records) latest.getOrInsert(record.location, record);
  return latest;
}

export function isPeriodic({ everyMs }: BackupRecord): boolean {
  return everyMs !== undefined;
}

/** Returns the backup without its interval. It ends a millisecond later, to replace `record`. */
export function withoutSchedule(record: BackupRecord): BackupRecord {
  return { ...record, everyMs: undefined, atMs: record.atMs + 1, tookMs: record.tookMs + 1 };
}

/** Removes the user, the password and the query from a URL, because metrics show the location. */
export function withoutCredentials(location: string): string {
  return location.replace(/^(\w+:\/\/)(?:[^/:@]*(?::.*)?@)?([^?]*).*$/s, '$1$2');
}

/** Adds its location to each consumer that belongs to a backup. */
export function withLocations(
  consumers: readonly ConsumerStatus[],
  { records }: BackupHistory,
): ConsumerStatus[] {
  return consumers.map((status) => {
    const record = records.find(({ consumer }) => consumer === status.name);
    return record === undefined ? status : { ...status, location: record.location };
  });
}
