// A small SETBIT, SETRANGE or BITFIELD command with a large offset creates a value of several
// megabytes, so such edits in flight are limited by the size of their results. Excess edits wait in
// arrival order, and their deadlines begin when they start. They are queued instead of rejected
// because a waiting edit uses almost no memory, and a Bloom filter receives hundreds at once.

import type { MaybePromise } from '../../base/maybe-promise.ts';

/** No further edit starts while the edits in flight create this many bytes. */
export const CREATED_BYTES_MAX = 32 * 1024 * 1024;
/**
 * Values below this size are exempt from queueing, because admission control already limits the
 * number of requests.
 */
const LARGE_BYTES = 16 * 1024;

export class GrowingEdits {
  /** The queued edits. Invariant: the queue is empty unless `#bytes` has reached the maximum. */
  readonly #waiting: { readonly bytes: number; readonly start: () => void }[] = [];
  #bytes = 0;

  get isFull(): boolean {
    return this.#bytes >= CREATED_BYTES_MAX;
  }

  /** Runs `write`, which creates a value of at least `bytes`, as soon as there is room for it. */
  run<Result>(bytes: number, write: () => MaybePromise<Result>): MaybePromise<Result> {
    return bytes < LARGE_BYTES ? write() : this.#runLarge(bytes, write);
  }

  async #runLarge<Result>(bytes: number, write: () => MaybePromise<Result>): Promise<Result> {
    if (this.#bytes < CREATED_BYTES_MAX) this.#bytes += bytes;
    else await new Promise<void>((start) => this.#waiting.push({ bytes, start }));
    try {
      return await write();
    } finally {
      this.#bytes -= bytes;
      this.#startWaiting();
    }
  }

  #startWaiting(): void {
    while (this.#bytes < CREATED_BYTES_MAX) {
      const next = this.#waiting.shift();
      if (next === undefined) return;
      this.#bytes += next.bytes;
      next.start();
    }
  }
}
