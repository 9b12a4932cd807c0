// Finds a leaseholder that keeps delaying this node's writes, even if no single write waits
// for PATIENCE_MS. Each write compares the leaseholder with the other grantor, which stores the
// same write. So a load or a kind of disk that slows down all primaries does not count.
//
// A late write adds to the leaseholder's _debt_, and a prompt write reduces it. A leaseholder with
// too much debt gets no lease for a while, and for twice as long each time that it is late again.

import { PATIENCE_MS } from '../register/lease-rules.ts';
import type { StoreTimes } from '../replica/leases/grant.ts';

/**
 * On average, the leaseholder may take this multiple of the other grantor's time, plus this time.
 */
const TOLERATED = { factor: 1.5, extraMs: 10 };
/**
 * One pause of the leaseholder adds at most PATIENCE_MS, so several must follow each other closely.
 */
const DEBT_MS_MAX = 4.5 * PATIENCE_MS;
const PENALTY_MS = { first: 10_000, max: 320_000 };

export class WriteDelays {
  #debtMs = 0;
  /** The monotonic time at which the leaseholder has stored the last write that was counted. */
  #countedUntilMs = Number.NEGATIVE_INFINITY;
  #penaltyMs = 0;
  #penaltyEndMs = Number.NEGATIVE_INFINITY;

  /** Whether the leaseholder must get no grant and no renewal. */
  isPenalized(nowMs: number): boolean {
    return nowMs < this.#penaltyEndMs;
  }

  /** Returns whether a penalty begins. Writes that have waited at the same time count once. */
  record({ leaseholderMs, otherMs, sinceMs }: StoreTimes): boolean {
    if (sinceMs < this.#countedUntilMs || this.isPenalized(sinceMs)) return false;
    const storedMs = sinceMs + leaseholderMs;
    const lateMs = leaseholderMs - TOLERATED.factor * otherMs - TOLERATED.extraMs;
    this.#countedUntilMs = storedMs;
    this.#debtMs = Math.max(0, this.#debtMs + Math.min(lateMs, PATIENCE_MS));
    if (this.#debtMs <= DEBT_MS_MAX) return false;
    this.#penalize(storedMs);
    return true;
  }

  #penalize(nowMs: number): void {
    const isRepeated = nowMs - this.#penaltyEndMs < PENALTY_MS.max;
    this.#penaltyMs = isRepeated ? Math.min(2 * this.#penaltyMs, PENALTY_MS.max) : PENALTY_MS.first;
    this.#penaltyEndMs = nowMs + this.#penaltyMs;
    this.#debtMs = 0;
  }
}
