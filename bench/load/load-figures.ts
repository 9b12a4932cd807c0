// The results of the operations in one phase of a load: a count for each outcome, and a histogram
// of the latencies of successful operations.

import { createHistogram } from 'node:perf_hooks';

export class LoadFigures {
  /** Operations that were scheduled in this phase. */
  due = 0;
  /** Operations whose replies were all correct. */
  done = 0;
  /** Successful operations that met the deadline. */
  inTime = 0;
  /** Operations that the server rejected with TRYAGAIN. */
  shed = 0;
  /** Operations that received any other error reply. */
  errors = 0;
  /** Operations that received an incorrect reply. */
  wrong = 0;
  /** Operations without a reply, including those not sent because of a backlog. */
  unanswered = 0;
  lastError = '';
  lastWrongReply = '';
  readonly #deadlineMs: number;
  readonly #latenciesUs = createHistogram();

  constructor(deadlineMs = Number.POSITIVE_INFINITY) {
    this.#deadlineMs = deadlineMs;
  }

  /** Operations that were rejected, failed or were not answered. */
  get failed(): number {
    return this.shed + this.errors + this.unanswered;
  }

  addDone(latencyMs: number): void {
    this.done += 1;
    if (latencyMs <= this.#deadlineMs) this.inTime += 1;
    this.#latenciesUs.record(Math.max(1, Math.round(latencyMs * 1_000)));
  }

  addError(text: string): void {
    const isShed = text.startsWith('TRYAGAIN');
    if (isShed) this.shed += 1;
    else this.errors += 1;
    if (!isShed || this.errors === 0) this.lastError = text;
  }

  plus(other: LoadFigures): LoadFigures {
    const sum = new LoadFigures(this.#deadlineMs);
    for (const each of [this, other]) {
      sum.due += each.due;
      sum.done += each.done;
      sum.inTime += each.inTime;
      sum.shed += each.shed;
      sum.errors += each.errors;
      sum.wrong += each.wrong;
      sum.unanswered += each.unanswered;
      sum.lastError ||= each.lastError;
      sum.lastWrongReply ||= each.lastWrongReply;
      sum.#latenciesUs.add(each.#latenciesUs);
    }
    return sum;
  }

  /** Returns a quantile of the latency in milliseconds, or NaN if no operation succeeded. */
  quantileMs(quantile: number): number {
    return this.done === 0 ? Number.NaN : this.#latenciesUs.percentile(100 * quantile) / 1_000;
  }
}
