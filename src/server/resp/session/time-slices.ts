// Lets a long loop share the event loop: after a few milliseconds of work it waits for the next
// turn, so that other clients and the heartbeats of other nodes are served in between.

import type { Clock } from '../../../host/host.ts';

/** The event loop is released after this time. */
export const SLICE_MS = 4;

export class TimeSlices {
  readonly #clock: Clock;
  #sinceMs: number;
  #turn: Promise<void> | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#sinceMs = clock.monotonicMs();
  }

  /**
   * Undefined while the time slice lasts; otherwise a promise for the next turn of the event loop.
   */
  next(): Promise<void> | undefined {
    if (this.#turn !== undefined) return this.#turn;
    return this.#clock.monotonicMs() - this.#sinceMs >= SLICE_MS ? this.nextTurn() : undefined;
  }

  /** Ends the present slice. The next one begins in a later turn of the event loop. */
  nextTurn(): Promise<void> {
    const clock = this.#clock;
    this.#turn ??= new Promise((resolve) => {
      clock.after(0, () => {
        this.#sinceMs = clock.monotonicMs();
        this.#turn = undefined;
        resolve();
      });
    });
    return this.#turn;
  }

  /** Like Array.filter, but it waits for the next turn whenever the slice is used up. */
  async filter<Item>(items: Iterable<Item>, isWanted: (item: Item) => boolean): Promise<Item[]> {
    const wanted: Item[] = [];
    for (const item of items) {
      if (isWanted(item)) wanted.push(item);
      const turn = this.next();
      if (turn !== undefined) await turn;
    }
    return wanted;
  }
}

/**
 * A quota of SLICE_MS for many pieces of work that cannot pause, such as scripts. When they have
 * used it up, the others wait for the end of the turn, in the order of their arrival.
 *
 * Only their own work is charged. SharedTimeSlice counts all time that passes in a turn, so with it
 * the plain commands of a busy node would delay even the shortest transaction.
 */
export class TurnWorkQuota {
  #workedMs = 0;
  #turnEnd: Promise<void> | undefined;

  /** Only the time until `work` returns is counted. */
  async run<Result>(clock: Clock, work: () => Promise<Result>): Promise<Result> {
    while (this.#workedMs >= SLICE_MS) {
      this.#turnEnd ??= new Promise((resolve) => {
        clock.atTurnEnd(() => {
          this.#workedMs = 0;
          this.#turnEnd = undefined;
          resolve();
        });
      });
      await this.#turnEnd;
    }
    const sinceMs = clock.monotonicMs();
    const result = work();
    this.#workedMs += clock.monotonicMs() - sinceMs;
    return result;
  }
}
