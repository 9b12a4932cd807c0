// Schedules the work of all clients that cannot pause, such as scripts. It shares a quota of
// SLICE_MS. Once that is used up, further work waits for the end of the tick, in order of arrival.
//
// Only the time of the work itself is charged. TimeSlices counts all time that passes, so with it
// the fast-path commands of a busy node would delay even the shortest transaction.

import type { Clock } from '../../base/host/host.ts';
import { SLICE_MS } from '../../base/host/time-slices.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { SerialQueue } from '../../base/serial-queue.ts';

type Work<Result> = (() => MaybePromise<Result>) | { run(): MaybePromise<Result> };

export class SharedWork {
  /** A node computes only one large table for LCS at a time. */
  readonly lcsTables = new SerialQueue();
  #workedMs = 0;
  #awaitsTickEnd = false;
  /** Defined while work waits for the next quota. */
  #tickEnd: PromiseWithResolvers<void> | undefined;

  /** Runs `work` once quota is available. Only the synchronous part of `work` is charged. */
  run<Result>(clock: Clock, work: Work<Result>): MaybePromise<Result> {
    if (!this.#awaitsTickEnd) clock.atTickEnd(this.#renewQuota);
    this.#awaitsTickEnd = true;
    if (this.#workedMs >= SLICE_MS) return this.#runLater(clock, work);
    const sinceMs = clock.monotonicMs();
    try {
      return typeof work === 'function' ? work() : work.run();
    } finally {
      this.#workedMs += clock.monotonicMs() - sinceMs;
    }
  }

  async #runLater<Result>(clock: Clock, work: Work<Result>): Promise<Result> {
    await (this.#tickEnd ??= Promise.withResolvers()).promise;
    return this.run(clock, work);
  }

  readonly #renewQuota = (): void => {
    this.#awaitsTickEnd = false;
    this.#workedMs = 0;
    this.#tickEnd?.resolve();
    this.#tickEnd = undefined;
  };
}
