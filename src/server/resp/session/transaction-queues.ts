// What the transactions and scripts of all connections share: memory, processor time, and queues
// for work that must not run concurrently.

import { TickWorkQuota } from '../../../commands/time-slices.ts';
import { fitToHeap, SharedBudget } from '../protocol/limits.ts';

/** Memory limit for the queued commands and watched keys of all connections. */
const MEMORY_BYTES_MAX = 256 * 1024 * 1024;

/** The state shared by the transactions of all connections. */
export class TransactionQueues {
  readonly memory = new SharedBudget(fitToHeap(MEMORY_BYTES_MAX));
  /** Prevents scripts that become ready together from all running in one event-loop tick. */
  readonly quota = new TickWorkQuota();
  readonly #queues = new Map<string, Promise<unknown>>();

  /** Runs `work` after all earlier work in the queue with this name has finished. */
  async enqueue<T>(name: string, work: () => Promise<T>): Promise<T> {
    const previous = this.#queues.get(name);
    const finished = Promise.withResolvers<void>();
    this.#queues.set(name, finished.promise);
    try {
      await previous;
      return await work();
    } finally {
      finished.resolve();
      if (this.#queues.get(name) === finished.promise) this.#queues.delete(name);
    }
  }
}
