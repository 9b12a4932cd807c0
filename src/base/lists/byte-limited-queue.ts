// Limits the bytes that concurrent tasks hold. Excess tasks wait in the order of their arrival. The
// last task that starts may exceed the limit, so that no task is too large to run.

import type { MaybePromise } from '../maybe-promise.ts';

export class ByteLimitedQueue {
  readonly #bytesMax: number;
  readonly #exemptBytes: number;
  /** Invariant: no task waits unless the queue is full. */
  readonly #waiting: { readonly bytes: number; readonly start: () => void }[] = [];
  #bytes = 0;

  /** A task of less than `exemptBytes` starts at once, and is not counted. */
  constructor({ bytesMax, exemptBytes = 0 }: { bytesMax: number; exemptBytes?: number }) {
    this.#bytesMax = bytesMax;
    this.#exemptBytes = exemptBytes;
  }

  get isFull(): boolean {
    return this.#bytes >= this.#bytesMax;
  }

  /** Runs a task that holds `bytes` until it ends, as soon as there is room for it. */
  run<Result>(bytes: number, task: () => Promise<Result>): Promise<Result>;
  run<Result>(bytes: number, task: () => MaybePromise<Result>): MaybePromise<Result>;
  run<Result>(bytes: number, task: () => MaybePromise<Result>): MaybePromise<Result> {
    return bytes < this.#exemptBytes ? task() : this.#runCounted(bytes, task);
  }

  async #runCounted<Result>(bytes: number, task: () => MaybePromise<Result>): Promise<Result> {
    if (this.isFull) await new Promise<void>((start) => this.#waiting.push({ bytes, start }));
    else this.#bytes += bytes;
    try {
      return await task();
    } finally {
      this.#bytes -= bytes;
      this.#startWaiting();
    }
  }

  #startWaiting(): void {
    while (!this.isFull) {
      const next = this.#waiting.shift();
      if (next === undefined) return;
      this.#bytes += next.bytes;
      next.start();
    }
  }
}
