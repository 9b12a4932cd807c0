// The expiry times of the keys that a batch has read. Clients read these keys without the leader,
// and other batches run beside a large transaction, so the time of a run must agree with what they
// may have seen (objects/expiry-rules.ts).

import { hasExpired } from '../../../base/expiry.ts';
import { newestLive } from '../../../dynamo/causality/siblings.ts';
import { judgeRun, mayConfirmRun, needsExpiryMark } from '../../../dynamo/objects/expiry-rules.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { fieldExpiriesOf } from '../../../parts/datatypes/envelope.ts';
import { KeySpan } from '../../../parts/storage/engine.ts';
import type { BatchRecord } from '../write-set/batch-record.ts';

interface Expiry {
  /** Undefined for a field of a hash, which needs no mark: only the leader reports it expired. */
  readonly record: BatchRecord | undefined;
  readonly expiresAt: number;
  /** The time at which the batch has read the key, and so has locked it. */
  readonly readMs: number;
  /** See CheckedRun.markedMs. Until the check, it is `readMs`. */
  markedMs: number;
  /** How far the time has advanced during that check, which bounds the lead of other clocks. */
  checkMs: number;
}

interface ExaminedRun {
  readonly writeSet: { readonly nowMs: number };
  /** Defined if the run locks keys for another node, whose writes it cannot know. */
  readonly commitRequests: unknown;
}

const span = new KeySpan();

export class BatchExpiries {
  readonly #context: ReplicationContext;
  readonly #expiries: Expiry[] = [];
  #checkedCount = 0;
  #announcedMs = 0;

  constructor(context: ReplicationContext) {
    this.#context = context;
  }

  /** Adds the expiry times of the object that the record has just got. */
  add(record: BatchRecord): void {
    for (const sibling of record.object?.siblings ?? []) {
      const { expiresAt } = sibling;
      const fields = fieldExpiriesOf(sibling);
      if (fields) this.#push(undefined, fields.nextMs, 0);
      if (expiresAt !== 0) this.#push(record, expiresAt, this.#context.view.wallMs());
    }
  }

  #push(record: BatchRecord | undefined, expiresAt: number, readMs: number): void {
    this.#expiries.push({ record, expiresAt, readMs, markedMs: readMs, checkMs: 0 });
  }

  beginCheck(): void {
    this.#announcedMs = this.#context.view.wallMs();
  }

  /** Adds this node's marks to those of the followers. */
  endCheck(): void {
    if (this.#checkedCount === this.#expiries.length) return;
    const { replica, view } = this.#context;
    const nowMs = view.wallMs();
    for (const expiry of this.#expiries.slice(this.#checkedCount)) {
      const { expiresAt, record } = expiry;
      if (record === undefined) continue;
      expiry.markedMs = nowMs;
      expiry.checkMs = nowMs - this.#announcedMs;
      if (needsExpiryMark(expiresAt, nowMs)) replica.expiryMarks.add(span.of(record.at));
    }
    this.#checkedCount = this.#expiries.length;
  }

  /**
   * Sets this node's marks for an offer, and returns EntryCheck.expiresAt. Returns undefined if a
   * value has expired during the run.
   */
  markForOffer({ writeSet }: ExaminedRun): number | undefined {
    if (this.#expiries.length === 0) return 0;
    const { replica, view } = this.#context;
    const nowMs = view.wallMs();
    let earliest = 0;
    for (const { expiresAt, record } of this.#expiries) {
      if (record === undefined || hasExpired(expiresAt, writeSet.nowMs)) continue;
      if (needsExpiryMark(expiresAt, nowMs)) replica.expiryMarks.add(span.of(record.at));
      earliest = Math.min(earliest || expiresAt, expiresAt);
    }
    return mayConfirmRun(earliest, nowMs) ? earliest : undefined;
  }

  /** Whether judgeRun() has this verdict for any key of the run. */
  requires(verdict: 'run-again' | 'check-again', run: ExaminedRun): boolean {
    if (this.#expiries.length === 0) return false;
    const announcedMs = this.#announcedMs;
    const runMs = run.writeSet.nowMs;
    // If the clocks were set back, no further run would reach the time of the marks.
    const nowMs = this.#context.view.wallMs();
    return this.#expiries.some((expiry) => {
      const { checkMs, expiresAt, readMs } = expiry;
      const markedMs = Math.min(expiry.markedMs, nowMs);
      if (judgeRun(expiresAt, { runMs, announcedMs, markedMs }) !== verdict) return false;
      if (verdict === 'check-again' || mayExtendLife(expiry, run)) return true;
      // As in Redis, a slow run keeps a key that was live when it began, if the key stays expired.
      return hasExpired(expiresAt, Math.max(readMs, runMs + checkMs));
    });
  }
}

function mayExtendLife({ expiresAt, record }: Expiry, run: ExaminedRun): boolean {
  if (run.commitRequests !== undefined) return true;
  return record?.written !== undefined && newestLive(record.toObject(), expiresAt) !== undefined;
}
