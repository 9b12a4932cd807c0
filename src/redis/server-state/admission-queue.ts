// The connections and the sequences of reads (instant-reads.ts) that wait for admission, in order
// of arrival. They resume as soon as the node admits requests again, or when they have waited too
// long, in which case their commands are rejected.

import type { Clock } from '../../base/host/host.ts';
import type { Store } from '../../cluster/node/store.ts';

export interface Waiter {
  /** Admission class of the waiting command. */
  readonly admissionClass: 'read' | 'write';
  /** Whether the waiter has waited too long at the given monotonic time. */
  isOverdue(nowMs: number): boolean;
  /** Retries the command. The waiter may rejoin the queue immediately. */
  resume(): void;
}

/** Interval between checks for overdue waiters. A wait may exceed its limit by this much. */
const SWEEP_INTERVAL_MS = 20;

export class AdmissionQueue {
  readonly #store: Pick<Store, 'gate'>;
  readonly #clock: Clock;
  readonly #waiting = new Set<Waiter>();
  #isSweeping = false;

  constructor(store: Pick<Store, 'gate'>, clock: Clock) {
    this.#store = store;
    this.#clock = clock;
  }

  get size(): number {
    return this.#waiting.size;
  }

  /** Adds a waiter to the queue. Call it only while the gate is full. */
  join(waiter: Waiter): void {
    this.#waiting.add(waiter);
    this.#store.gate.whenFree(this.#onFree);
    if (!this.#isSweeping) this.#sweepLater();
  }

  leave(waiter: Waiter): void {
    this.#waiting.delete(waiter);
  }

  /**
   * Handles a freed admission permit. Many requests finish in one event-loop tick, so the work is
   * deferred.
   */
  readonly #onFree = (): void => {
    this.#clock.atTickEnd(this.#resumeWaiters);
  };

  readonly #resumeWaiters = (): void => {
    const { gate } = this.#store;
    for (const waiter of this.#waiting) {
      if (gate.isFull('write') && gate.isFull('read')) break;
      if (!gate.isFull(waiter.admissionClass)) this.#resume(waiter);
    }
    if (this.#waiting.size > 0) gate.whenFree(this.#onFree);
  };

  #resume(waiter: Waiter): void {
    this.#waiting.delete(waiter);
    waiter.resume();
  }

  #sweepLater(): void {
    this.#isSweeping = true;
    this.#clock.after(SWEEP_INTERVAL_MS, () => {
      this.#isSweeping = false;
      const nowMs = this.#clock.monotonicMs();
      for (const waiter of [...this.#waiting]) if (waiter.isOverdue(nowMs)) this.#resume(waiter);
      if (this.#waiting.size > 0 && !this.#isSweeping) this.#sweepLater();
    });
  }
}
