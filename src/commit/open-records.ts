// Finds the intents and decisions that a log has not ended. They are stored nowhere else:
//
//   │ intent 1 │ … │ decision 2 │ … │ end 1, with its writes │ …
//                  ▲
//                  the log is not settled beyond this point
//
// Only settled entries are trimmed or skipped, so every leader finds all open records in its own
// log, and every majority has a member that knows them. A leader logs a record again if it stays
// open for long, so that the entries before the repetition can be settled.

import type {
  CommitRecord,
  Decision,
  Intent,
  TransactionId,
} from '../protocol/messages/commit-messages.ts';

export interface RecordedEntry {
  readonly position: number;
  readonly records?: readonly CommitRecord[] | undefined;
}

export interface OpenRecord {
  readonly record: Intent | Decision;
  /** The position of the last entry that has the record. */
  readonly position: number;
}

const NO_RECORDS: readonly OpenRecord[] = [];

/** Returns the records that are open after the entries up to the position `last`. */
export function findOpenRecords(
  entries: readonly RecordedEntry[],
  last = Number.POSITIVE_INFINITY,
): readonly OpenRecord[] {
  let open: Map<TransactionId, OpenRecord> | undefined;
  for (const { position, records } of entries) {
    if (position > last) break;
    if (records === undefined) continue;
    open ??= new Map();
    for (const record of records) {
      if (record.kind === 'end') open.delete(record.id);
      else open.set(record.id, { record, position });
    }
  }
  return open === undefined ? NO_RECORDS : [...open.values()];
}

/** Returns how far a log may be settled that a majority has applied up to `applied`. */
export function findSettleLimit(entries: readonly RecordedEntry[], applied: number): number {
  let limit = applied;
  for (const { position } of findOpenRecords(entries, applied)) {
    limit = Math.min(limit, position - 1);
  }
  return limit;
}
