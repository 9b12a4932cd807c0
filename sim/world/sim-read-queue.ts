// The queue of a simulated disk that serves only some reads at once (DiskLatencies.readsAtOnce), as
// src/base/host/disk/read-queue.ts does. Time in the queue does not count against the device.

import type { SimDirectory } from './sim-directory.ts';
import type { SimProcess } from './sim-process.ts';

export class SimReadQueue {
  readonly #directory: SimDirectory;
  readonly #process: SimProcess;
  readonly #queued: ((onEnd: () => void) => void)[] = [];
  /** The reads that the device is working on, oldest first. */
  readonly #inFlight = new Set<{ readonly startMs: number }>();

  constructor(directory: SimDirectory, life: SimProcess) {
    this.#directory = directory;
    this.#process = life;
  }

  /** Implements Disk.isKeepingUp(). */
  isKeepingUp(limitMs: number): boolean {
    const [oldest] = this.#inFlight;
    if (oldest === undefined || this.#directory.pace.readsAtOnce === undefined) return false;
    return this.#process.nowMs - oldest.startMs < limitMs;
  }

  /** Calls `start` when there is room. The read must call `onEnd` when it has ended. */
  add(start: (onEnd: () => void) => void): void {
    this.#queued.push(start);
    this.#startQueued();
  }

  #startQueued(): void {
    const { readsAtOnce = Number.POSITIVE_INFINITY } = this.#directory.pace;
    while (this.#inFlight.size < readsAtOnce && this.#queued.length > 0) {
      const read = { startMs: this.#process.nowMs };
      this.#inFlight.add(read);
      this.#queued.shift()?.(() => {
        this.#inFlight.delete(read);
        this.#startQueued();
      });
    }
  }
}
