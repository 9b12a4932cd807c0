// Counts finished reads for admission control and metrics. Reads that began at the same time are
// counted together, because reading the clock costs as much as a read.

import type { Meters } from '../../../admission/request-meter.ts';

const KINDS = ['found', 'missing', 'forwarded'] as const;

export class ReadTally {
  readonly #meter: Meters['gets'];
  readonly #counts = { found: 0, missing: 0, forwarded: 0 };
  /** The start of the reads that have been added since the last flush(). */
  startMs: number | undefined;

  constructor({ gets }: Meters) {
    this.#meter = gets;
  }

  add(kind: (typeof KINDS)[number], startMs: number): void {
    if (startMs !== this.startMs) this.flush();
    this.startMs = startMs;
    this.#counts[kind] += 1;
  }

  flush(): void {
    const { startMs } = this;
    if (startMs === undefined) return;
    this.startMs = undefined;
    for (const kind of KINDS) {
      const count = this.#counts[kind];
      this.#counts[kind] = 0;
      this.#meter.end(kind, count, 0, startMs);
    }
  }
}
