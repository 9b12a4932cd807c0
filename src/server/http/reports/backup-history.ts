// The backups that `kvorum backup` has reported. A backup runs outside the cluster, so this list is
// only a reminder for operators: nothing else depends on it. Every node that is up when a backup
// finishes saves the record, and readers combine the lists of all nodes.

import Type, { type Static } from 'typebox';

const RECORDS_MAX = 20;
const Count = Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER });

export const BackupBody = Type.Object(
  {
    number: Count,
    location: Type.String({ maxLength: 1_024, description: 'A directory or an s3:// URL.' }),
    keys: Count,
    bytes: Count,
    tookMs: Count,
  },
  { additionalProperties: false },
);

export type BackupRecord = Static<typeof BackupBody> & {
  /** When the backup was reported, in Unix milliseconds. */
  readonly atMs: number;
};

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
