// A restore pins its backup, so that `kvorum backup --keep` or `--every` does not remove the files
// that it reads. Neither command waits for the other:
//
//   restore   writes the pin, and then checks that the manifest still exists
//   backup    removes the expired manifests without a pin, and then lists the pins again
//
// So either the restore sees that its backup is gone before it changes a key, or the backup sees
// the pin before it removes a data file. A pin is an empty file, `.restore-NUMBER-UUID.lock`. Each
// store has its own way of recognizing the pin of a killed process.

import { randomUUID } from 'node:crypto';

const PIN_NAME = /^\.restore-(\d+)-[\da-f-]{36}\.lock$/;
export const PIN_PREFIX = '.restore-';

export interface BackupPin {
  /** Never rejects. */
  release(): Promise<void>;
}

export function namePin(backupNumber: number): string {
  return `${PIN_PREFIX}${backupNumber}-${randomUUID()}.lock`;
}

/** Returns the number of the pinned backup, or undefined for any other file. */
export function parsePinName(name: string): number | undefined {
  const [, digits] = PIN_NAME.exec(name) ?? [];
  return digits === undefined ? undefined : Number(digits);
}
