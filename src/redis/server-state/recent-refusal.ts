// The latest refusal of one kind, which gives the node a condition for a minute. That is longer
// than the usual interval at which the metrics are collected.

import type { Clock } from '../../base/host/host.ts';

const RECENT_MS = 60_000;

export class RecentRefusal {
  readonly #clock: Clock;
  #latest: { readonly error: Error; readonly atMs: number } | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Undefined if there was no refusal within the last minute. */
  get error(): Error | undefined {
    const latest = this.#latest;
    return latest && this.#clock.monotonicMs() - latest.atMs < RECENT_MS ? latest.error : undefined;
  }

  record(error: Error): void {
    this.#latest = { error, atMs: this.#clock.monotonicMs() };
  }
}
