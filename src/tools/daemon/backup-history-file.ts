// The file `backup-history` in the data directory: a JSON array of the latest reported backups. A
// file that cannot be read counts as empty, because the list is only a reminder.

import { messageOf } from '../../base/errors.ts';
import type { Disk, Log } from '../../base/host/host.ts';
import { readWhole, replaceWhole } from '../../parts/storage/files/whole-file.ts';
import type { BackupRecord } from '../../server/api/reports.ts';
import { type BackupHistory, mergeBackups } from '../../server/reports/backup-history.ts';

export const BACKUP_HISTORY_NAME = 'backup-history';

export class BackupHistoryFile implements BackupHistory {
  records: readonly BackupRecord[] = [];
  readonly #log: Log;
  #disk: Disk | undefined;
  /** Resolves when all changes so far are saved. It never rejects. */
  saved: Promise<void> = Promise.resolve();

  constructor(log: Log) {
    this.#log = log;
  }

  async open(disk: Disk): Promise<void> {
    try {
      const stored: BackupRecord[] = JSON.parse(
        String((await readWhole(disk, BACKUP_HISTORY_NAME)) ?? '[]'),
      );
      this.records = mergeBackups([...stored, ...this.records]);
    } catch (error) {
      this.#log.warn('backup history not read', { why: messageOf(error) });
    }
    this.#disk = disk;
  }

  add(record: BackupRecord): void {
    this.records = mergeBackups([record, ...this.records]);
    const disk = this.#disk;
    if (disk === undefined) return;
    this.saved = this.saved
      .then(() =>
        replaceWhole(disk, BACKUP_HISTORY_NAME, Buffer.from(JSON.stringify(this.records))),
      )
      .catch((error) => this.#log.warn('backup history not saved', { why: messageOf(error) }));
  }
}
