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
} from '../../dynamo/protocol/messages/commit-messages.ts';

export interface RecordedEntry {
  readonly position: number;
  readonly records?: readonly CommitRecord[] | undefined;
}

export interface OpenRecord {
  readonly record: Intent | Decision;
  /** The position of the last entry that has the record. */
  readonly position: number;
}

type RecordIndex = Map<TransactionId, CommitRecord>;

const NO_RECORDS: readonly OpenRecord[] = [];
/** An entry may have hundreds of records, and is examined at every step until it is trimmed. */
const indexes = new WeakMap<readonly CommitRecord[], RecordIndex>();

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
  for (let at = 0; at < entries.length; at++) {
    const { position, records } = entries[at]!;
    if (position > applied) break;
    if (records === undefined) continue;
    for (const { id, kind } of indexOf(records).values()) {
      if (kind !== 'end' && findNextPosition(entries, at, id) > applied) return position - 1;
    }
  }
  return applied;
}

/** Returns the position of the first entry after `start` that has the transaction, or Infinity. */
function findNextPosition(entries: readonly RecordedEntry[], start: number, id: TransactionId) {
  for (let at = start + 1; at < entries.length; at++) {
    const { position, records } = entries[at]!;
    if (records !== undefined && indexOf(records).has(id)) return position;
  }
  return Number.POSITIVE_INFINITY;
}

/** Returns the last record of each transaction. */
function indexOf(records: readonly CommitRecord[]): RecordIndex {
  let index = indexes.get(records);
  if (index === undefined) {
    index = new Map();
    for (const record of records) index.set(record.id, record);
    indexes.set(records, index);
  }
  return index;
}
