// Finds the items of a batch that repeat an earlier item byte for byte, so that the concurrent
// reads of a key have its version compared once. A small table remembers where the latest items
// are. It allocates nothing, and a collision costs only a repeated item.

import type { BatchItems } from '../../protocol/messages/batch-items.ts';

/** A power of two, and several times the number of reads in a batch. */
const BUCKET_COUNT = 512;

export class RepeatedItems {
  /** For each bucket, the number of the batch of its item, and the item's offset and index. */
  readonly #batches = new Float64Array(BUCKET_COUNT);
  readonly #offsets = new Uint32Array(BUCKET_COUNT);
  readonly #indexes = new Uint32Array(BUCKET_COUNT);
  #batchCount = 0;

  /** Returns the number by which a new batch identifies itself. */
  beginBatch(): number {
    return ++this.#batchCount;
  }

  /**
   * Removes the last item if an earlier item equals it. Returns the index of the item that remains.
   */
  deduplicateLast(batch: number, items: BatchItems): number {
    const bucket = items.hashLastKey() & (BUCKET_COUNT - 1);
    const earlier = this.#offsets[bucket] as number;
    if (this.#batches[bucket] === batch && items.lastEquals(earlier)) {
      items.removeLast();
    } else {
      this.#batches[bucket] = batch;
      this.#offsets[bucket] = items.lastOffset;
      this.#indexes[bucket] = items.count - 1;
    }
    return this.#indexes[bucket] as number;
  }
}
