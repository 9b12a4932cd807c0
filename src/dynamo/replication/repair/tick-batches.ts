// Collects the items of one event-loop tick, and passes on those with the same name in groups, each
// of which becomes one request.

import type { Clock } from '../../../base/host/host.ts';
import { groupsOf } from './key-ranges.ts';

export const ITEMS_PER_REQUEST = 64;

export class TickBatches<Item> {
  readonly #clock: Clock;
  readonly #send: (items: readonly Item[]) => void;
  readonly #batches = new Map<string, Item[]>();

  constructor(clock: Clock, send: (items: readonly Item[]) => void) {
    this.#clock = clock;
    this.#send = send;
  }

  add(name: string, item: Item): void {
    if (this.#batches.size === 0) this.#clock.atTickEnd(() => this.#sendAll());
    this.#batches.getOrInsert(name, []).push(item);
  }

  #sendAll(): void {
    const batches = [...this.#batches.values()];
    this.#batches.clear();
    for (const items of batches.flatMap((batch) => groupsOf(batch, ITEMS_PER_REQUEST))) {
      this.#send(items);
    }
  }
}
