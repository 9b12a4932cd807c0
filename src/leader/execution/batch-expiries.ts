// The expiry times of the keys that a batch has read. Clients read these keys without the leader,
// and other batches run beside a large transaction, so the time of a run must agree with what they
// may have seen (replication/register/expiry-rules.ts).

import { fieldExpiriesOf } from '../../datatypes/envelope.ts';
import { judgeRun, needsExpiryMark } from '../../replication/register/expiry-rules.ts';
import type { ReplicationContext } from '../../replication/replica/context.ts';
import { KeySpan } from '../../storage/engine.ts';
import type { BatchRecord } from '../write-set/batch-record.ts';

interface Expiry {
  /** Undefined for a field of a hash, which needs no mark: only the leader reports it expired. */
  readonly record: BatchRecord | undefined;
  readonly expiresAt: number;
  /** See CheckedRun.markedMs. Until the check, it is the time at which the key was read. */
  markedMs: number;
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
      if (fields) this.#expiries.push({ record: undefined, expiresAt: fields.nextMs, markedMs: 0 });
      if (expiresAt === 0) continue;
      this.#expiries.push({ record, expiresAt, markedMs: this.#context.view.wallMs() });
    }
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
      if (needsExpiryMark(expiresAt, nowMs)) replica.expiryMarks.add(span.of(record.at));
    }
    this.#checkedCount = this.#expiries.length;
  }

  /** Whether judgeRun() has this verdict for any key of a run at `runMs`. */
  requires(verdict: 'run-again' | 'check-again', runMs: number): boolean {
    if (this.#expiries.length === 0) return false;
    const announcedMs = this.#announcedMs;
    // If the clocks were set back, no further run would reach the time of the marks.
    const nowMs = this.#context.view.wallMs();
    return this.#expiries.some(({ expiresAt, markedMs }) => {
      const run = { runMs, announcedMs, markedMs: Math.min(markedMs, nowMs) };
      return judgeRun(expiresAt, run) === verdict;
    });
  }
}
