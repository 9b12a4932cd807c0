// Logs open intents and decisions again, so that the entries before them can be settled
// (commit/open-records.ts). A record stays open for as long as another group has no majority.
//
//   │ intent │ a │ b │ …   ──►   │ intent │ a │ b │ … │ intent │   ──►   │ intent │ …
//
// A record is repeated only if other entries have filled half of the log, or if a barrier names a
// position at or beyond it. A repetition causes neither, so an idle group writes nothing.

import {
  type CommitRecord,
  sizeOfCommitPart,
} from '../../../dynamo/protocol/messages/commit-messages.ts';
import { findOpenRecords, type OpenRecord } from '../../commit/open-records.ts';
import type { Raft } from '../../raft/state.ts';

/** An entry that repeats records takes no further record beyond this size. */
const REPEATED_BYTES = 4 * 1024 * 1024;

export class RecordRepeater {
  /** The position of the last entry that repeats records. */
  #repeated = 0;
  /** A barrier waits until no record is open in the entries up to this position. */
  #required = 0;

  requireUpTo(position: number): void {
    this.#required = Math.max(this.#required, position);
  }

  /**
   * Calls `append` with the oldest open records if they are due. `append` returns the position of
   * the new entry. If it throws, nothing has changed.
   */
  repeat(raft: Raft, isHalfFull: boolean, append: (records: CommitRecord[]) => number): void {
    const { leader, log, settled } = raft;
    if (leader === undefined || this.#repeated > leader.applied) return;
    if (!isHalfFull && this.#required <= settled) return;
    // A record whose end is logged must not be opened again, even if that end is not committed.
    const open = findOpenRecords(log.entries);
    const first = log.entries.find(({ position }) => position > settled);
    const fillsLog = isHalfFull && open.some(({ position }) => position === first?.position);
    const last = fillsLog ? leader.applied : this.#required;
    const due = open.filter(({ position }) => position <= last);
    if (due.length > 0) this.#repeated = append(takeOldest(due));
  }
}

function takeOldest(open: readonly OpenRecord[]): CommitRecord[] {
  const records: CommitRecord[] = [];
  let bytes = 0;
  for (const { record } of open.toSorted((a, b) => a.position - b.position)) {
    bytes += sizeOfCommitPart(record);
    if (records.length > 0 && bytes > REPEATED_BYTES) break;
    records.push(record);
  }
  return records;
}
