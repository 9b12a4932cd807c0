// Remembers the reads that have needed the leader after an attempt without it, and sends their
// repetitions there directly for a while. So a key that is written all the time, or a reply that is
// too large, does not pay for a failed attempt before each read.

import type { Clock } from '../../../base/host/host.ts';
import type { Backoff } from '../../../dynamo/protocol/replica-reads.ts';

/** About the time in which a busy group commits and applies an entry. */
const PAUSE_MS_MIN = 10;
/** A key is read without the leader again at most this long after its last write. */
const PAUSE_MS_MAX = 1_000;
/** A pause lasts at least as long as this many of the attempts that have caused it. */
const PAUSE_PER_ATTEMPT = 20;
/** A full table is cleared, which costs each of its reads one attempt. */
const ENTRIES_MAX = 16_384;

export class ReadBackoff implements Backoff {
  readonly #clock: Clock;
  readonly #pauses = new Map<number, { readonly endMs: number; readonly lengthMs: number }>();
  #lastEndMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isEmpty(): boolean {
    return this.#pauses.size === 0;
  }

  get mayHavePause(): boolean {
    return !this.isEmpty && this.#clock.monotonicMs() < this.#lastEndMs;
  }

  isPaused(readId: number): boolean {
    const pause = this.#pauses.get(readId);
    return pause !== undefined && this.#clock.monotonicMs() < pause.endMs;
  }

  /** Each consecutive failure doubles the pause. */
  noteFailure(readId: number, sinceMs: number): void {
    if (this.isPaused(readId)) return;
    const nowMs = this.#clock.monotonicMs();
    const doubledMs = 2 * (this.#pauses.get(readId)?.lengthMs ?? 0);
    const wantedMs = Math.max(PAUSE_MS_MIN, doubledMs, PAUSE_PER_ATTEMPT * (nowMs - sinceMs));
    const lengthMs = Math.min(wantedMs, PAUSE_MS_MAX);
    if (this.#pauses.size >= ENTRIES_MAX) this.#pauses.clear();
    this.#pauses.set(readId, { endMs: nowMs + lengthMs, lengthMs });
    this.#lastEndMs = Math.max(this.#lastEndMs, nowMs + lengthMs);
  }

  noteSuccess(readId: number): void {
    if (!this.isEmpty && !this.isPaused(readId)) this.#pauses.delete(readId);
  }
}
