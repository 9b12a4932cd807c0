// The queries that wait for one event, such as the end of a pass. A query that is given up leaves
// at once and keeps no memory, while the work goes on for the other queries.

import type { Clock, Timer } from '../../../base/host/host.ts';

const POLL_MS = 50;

interface Waiter<Result> extends PromiseWithResolvers<Result> {
  readonly checkActive: () => void;
}

export class Waiters<Result = void> {
  readonly #clock: Clock;
  readonly #waiters = new Set<Waiter<Result>>();
  #timer: Timer | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** `checkActive` is called regularly. If it throws, the wait rejects with that error. */
  wait(checkActive: () => void): Promise<Result> {
    const waiter = { ...Promise.withResolvers<Result>(), checkActive };
    this.#waiters.add(waiter);
    this.#timer ??= this.#clock.after(POLL_MS, () => this.#poll());
    return waiter.promise;
  }

  /** Ends all waits with the outcome of the work. Never rejects. */
  async settleWith(work: Promise<Result>): Promise<void> {
    const [outcome] = await Promise.allSettled([work]);
    for (const { reject, resolve } of this.#waiters) {
      if (outcome.status === 'fulfilled') resolve(outcome.value);
      else reject(outcome.reason);
    }
    this.#waiters.clear();
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #poll(): void {
    for (const waiter of this.#waiters) {
      try {
        waiter.checkActive();
      } catch (error) {
        this.#waiters.delete(waiter);
        waiter.reject(error);
      }
    }
    const isEmpty = this.#waiters.size === 0;
    this.#timer = isEmpty ? undefined : this.#clock.after(POLL_MS, () => this.#poll());
  }
}

/** Waits for work that takes a bounded time. See Waiters.wait(). */
export function waitWhileActive<Result>(
  clock: Clock,
  work: Promise<Result>,
  checkActive: () => void,
): Promise<Result> {
  const waiters = new Waiters<Result>(clock);
  const waiting = waiters.wait(checkActive);
  void waiters.settleWith(work);
  return waiting;
}
