// Queues the transactions of one slot on this node, so that they do not conflict with each other.

import { fitToHeap, SharedBudget } from '../protocol/limits.ts';
import { TurnWorkQuota } from './time-slices.ts';

/** For the queued commands and the watched keys of all connections. */
const MEMORY_BYTES_MAX = 256 * 1024 * 1024;

/** What the transactions of all connections share. */
export class TransactionLines {
  readonly memory = new SharedBudget(fitToHeap(MEMORY_BYTES_MAX));
  /** Scripts that become ready together must not all run in one turn of the event loop. */
  readonly quota = new TurnWorkQuota();
  readonly #lines = new Map<string, Promise<unknown>>();

  /** Runs `work` after all earlier work with this name. */
  async inLine<T>(name: string, work: () => Promise<T>): Promise<T> {
    const before = this.#lines.get(name);
    const over = Promise.withResolvers<void>();
    this.#lines.set(name, over.promise);
    try {
      await before;
      return await work();
    } finally {
      over.resolve();
      if (this.#lines.get(name) === over.promise) this.#lines.delete(name);
    }
  }
}
