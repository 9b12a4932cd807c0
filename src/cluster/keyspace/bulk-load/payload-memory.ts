// The memory for the batches and records of loads. It is shared with the job thread and reused,
// because fresh memory for each step took a third of a load's CPU time in copies, page faults and
// garbage collections. A buffer has a reference count. The unused buffers are freed together, when
// no buffer has become unused for a while.

import { assert } from '../../../base/assert.ts';
import type { Clock, Jobs, Timer } from '../../../base/host/host.ts';

/** Longer than the pauses between the batches of a load. */
const UNUSED_MS_MAX = 5_000;
const CAPACITY_MIN = 4096;
/** The budgets count requested bytes, so a small request must not hold a large buffer. */
const OVERSIZE_FACTOR_MAX = 4;

export class PayloadMemory {
  readonly #clock: Clock;
  readonly #jobs: Jobs;
  readonly #references = new Map<ArrayBufferLike, number>();
  #unused: ArrayBufferLike[] = [];
  #timer: Timer | undefined;

  constructor(clock: Clock, jobs: Jobs) {
    this.#clock = clock;
    this.#jobs = jobs;
  }

  /** Returns bytes with arbitrary content. The caller must release() them. */
  take(length: number): Buffer {
    // Pages that are never written take no memory, so a generous capacity costs nothing.
    const capacity = Math.max(CAPACITY_MIN, 2 ** Math.ceil(Math.log2(length)));
    const memory = this.#takeUnused(capacity) ?? new SharedArrayBuffer(capacity);
    this.#references.set(memory, 1);
    return Buffer.from(memory, 0, length);
  }

  /** Adds a reference to bytes of this memory, and copies other bytes into it. */
  share(bytes: Buffer): Buffer {
    const references = this.#references.get(bytes.buffer);
    if (references !== undefined) {
      this.#references.set(bytes.buffer, references + 1);
      return bytes;
    }
    const copy = this.take(bytes.length);
    bytes.copy(copy);
    return copy;
  }

  /** Nothing may read or write the bytes after their last release, not even a job. */
  release({ buffer }: Buffer): void {
    const references = this.#references.get(buffer);
    assert(references !== undefined, 'the bytes of a payload are released once for each reference');
    if (references > 1) {
      this.#references.set(buffer, references - 1);
      return;
    }
    this.#references.delete(buffer);
    this.#unused.push(buffer);
    this.#timer?.cancel();
    this.#timer = this.#clock.after(UNUSED_MS_MAX, () => this.#freeUnused());
  }

  /** Prefers the smallest buffer that suffices, and among equal buffers the most recent. */
  #takeUnused(capacity: number): ArrayBufferLike | undefined {
    this.#unused.sort((a, b) => b.byteLength - a.byteLength);
    const at = this.#unused.findLastIndex(({ byteLength }) => {
      return byteLength >= capacity && byteLength <= OVERSIZE_FACTOR_MAX * capacity;
    });
    return at < 0 ? undefined : this.#unused.splice(at, 1)[0];
  }

  #freeUnused(): void {
    this.#unused = [];
    this.#jobs.releaseSharedMemory?.();
  }
}
