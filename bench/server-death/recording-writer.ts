// A client that writes at a steady pace, records which writes were acknowledged, and reads them
// back. Each write has a key of its own and is sent once, so no later write can hide a loss.

import { setTimeout as sleep } from 'node:timers/promises';

/** A writer has one write in flight, and begins at most one in each interval. */
export const WRITE_INTERVAL_MS = 10;
const KEYS_PER_READ = 100;

export interface WriterOptions {
  readonly keyPrefix: string;
  /** Gives a new key the value 1. Resolves with whether the write was acknowledged. */
  write(key: string): Promise<boolean>;
  read(keys: string[]): Promise<(string | null)[]>;
}

export class RecordingWriter {
  /** The longest time between two acknowledgements. */
  longestGapMs = 0;
  /** The time at which the latest acknowledged write was sent. */
  lastSuccessMs = Number.NEGATIVE_INFINITY;
  readonly acknowledged: string[] = [];
  readonly #options: WriterOptions;

  constructor(options: WriterOptions) {
    this.#options = options;
  }

  async run(signal: AbortSignal): Promise<void> {
    let previousMs: number | undefined;
    for (let count = 0; !signal.aborted; count++) {
      const interval = sleep(WRITE_INTERVAL_MS);
      const key = `${this.#options.keyPrefix}:${count}`;
      const sentMs = performance.now();
      if (await this.#options.write(key).catch(() => false)) {
        const nowMs = performance.now();
        this.longestGapMs = Math.max(this.longestGapMs, nowMs - (previousMs ?? nowMs));
        previousMs = nowMs;
        this.lastSuccessMs = sentMs;
        this.acknowledged.push(key);
      }
      await interval;
    }
  }

  /** Reads every acknowledged write, and counts those that do not have their value. */
  async countLost(): Promise<number> {
    let found = 0;
    for (let from = 0; from < this.acknowledged.length; from += KEYS_PER_READ) {
      const values = await this.#options.read(this.acknowledged.slice(from, from + KEYS_PER_READ));
      found += values.filter((value) => value === '1').length;
    }
    return this.acknowledged.length - found;
  }
}
