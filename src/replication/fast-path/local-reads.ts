// Counts the fast-path reads that this node serves without other replicas, for admission control
// and metrics. The reads of one event-loop tick are counted together, because reading the clock
// costs as much as such a read.

import type { Clock } from '../../host/host.ts';
import type { GetOutcome } from '../../protocol/request.ts';
import type { BatchMeter } from './put-batch.ts';

export class LocalReads {
  readonly #clock: Clock;
  readonly #meter: BatchMeter<GetOutcome['kind']>;
  readonly #counts = { found: 0, missing: 0, forwarded: 0 };
  #isEmpty = true;
  #startMs = 0;

  constructor(clock: Clock, meter: BatchMeter<GetOutcome['kind']>) {
    this.#clock = clock;
    this.#meter = meter;
  }

  add(kind: 'found' | 'missing' | 'forwarded'): void {
    if (this.#isEmpty) this.#startMs = this.#clock.monotonicMs();
    this.#isEmpty = false;
    this.#meter.begin(0);
    this.#counts[kind] += 1;
  }

  endTick(): void {
    if (this.#isEmpty) return;
    this.#isEmpty = true;
    for (const kind of ['found', 'missing', 'forwarded'] as const) {
      const count = this.#counts[kind];
      this.#counts[kind] = 0;
      this.#meter.end(kind, count, 0, this.#startMs);
    }
  }
}
