// Remembers the rank of the last publication of recently delivered keys, to recognize a publication
// that arrives after its successor. The table has a fixed size, and a key displaces any other key
// with the same index.

import { compareRanks } from '../../../dynamo/causality/rank.ts';
import type { KeyRank } from '../../commands/key-rank.ts';

/** The size of the table. It is prime, so that both the slot and the key's hash affect the row. */
const ROW_COUNT = 65_521;
const COLUMN = { keyId: 0, originTime: 1, originNode: 2, time: 3, uncertainUntilMs: 4 } as const;
const ROW_LENGTH = 5;
/**
 * The late publications of a key arrive together. After this time, lower ranks are delivered again,
 * because they can also be those of a key that has been restored or created again.
 */
const LATE_BURST_MS = 1_000;

export class DeliveredRanks {
  /** The table of ranks. It is allocated on first use, because most nodes deliver nothing. */
  #rows: Float64Array | undefined;

  /**
   * Records the rank of a delivered publication. `isUncertain` means that some node has not
   * confirmed that it has sent all earlier publications of the key.
   */
  record({ keyId, rank }: KeyRank, isUncertain: boolean): void {
    const rows = (this.#rows ??= new Float64Array(ROW_COUNT * ROW_LENGTH));
    const at = offsetOf(keyId);
    if (isUncertain) rows[at + COLUMN.uncertainUntilMs] = Number.POSITIVE_INFINITY;
    else if (rows[at + COLUMN.keyId] !== keyId) rows[at + COLUMN.uncertainUntilMs] = 0;
    rows[at + COLUMN.keyId] = keyId;
    rows[at + COLUMN.originTime] = rank.originTime;
    rows[at + COLUMN.originNode] = rank.originNode;
    rows[at + COLUMN.time] = rank.time;
  }

  /** Returns how a successor was delivered, or undefined if none is known. */
  findSuccessor({ keyId, rank }: KeyRank, nowMs: number): 'confirmed' | 'uncertain' | undefined {
    const rows = this.#rows;
    const at = offsetOf(keyId);
    // A key whose tombstone has been purged has the lowest rank again.
    if (rows?.[at + COLUMN.keyId] !== keyId || rank.originTime === 0) return undefined;
    const delivered = {
      originTime: rows[at + COLUMN.originTime] as number,
      originNode: rows[at + COLUMN.originNode] as number,
      time: rows[at + COLUMN.time] as number,
      isRead: false,
    };
    if (compareRanks(rank, delivered) >= 0) return undefined;
    return nowMs < (rows[at + COLUMN.uncertainUntilMs] as number) ? 'uncertain' : 'confirmed';
  }

  /** Records that a publication of the key has arrived after its uncertain successor. */
  noteLateArrival({ keyId }: KeyRank, nowMs: number): void {
    const rows = this.#rows as Float64Array;
    const at = offsetOf(keyId) + COLUMN.uncertainUntilMs;
    rows[at] = Math.min(rows[at] as number, nowMs + LATE_BURST_MS);
  }
}

function offsetOf(keyId: number): number {
  return (keyId % ROW_COUNT) * ROW_LENGTH;
}
