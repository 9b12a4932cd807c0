// The batches that are filled during one event-loop tick and sent at its end. The requests in a
// batch have the same receivers.

import type { Clock } from '../../host/host.ts';
import { BATCH_BYTES_MAX, type BatchItems } from '../../protocol/messages/batch-items.ts';

interface FillingBatch {
  readonly items: BatchItems;
  send(): void;
}

export class FillingBatches<Batch extends FillingBatch> {
  readonly #clock: Clock;
  readonly #batches = new Map<string, Batch>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Returns the batch for the next request. `name` identifies what the requests of a batch have in
   * common.
   */
  next(name: string, make: () => Batch): Batch {
    const filling = this.#batches.get(name);
    if (filling !== undefined && filling.items.length < BATCH_BYTES_MAX) return filling;
    filling?.send();
    if (this.#batches.size === 0) this.#clock.atTickEnd(this.sendAll);
    const batch = make();
    this.#batches.set(name, batch);
    return batch;
  }

  readonly sendAll = (): void => {
    const batches = [...this.#batches.values()];
    this.#batches.clear();
    for (const batch of batches) batch.send();
  };
}
