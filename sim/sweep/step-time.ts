// Makes counted steps take virtual time. Time slices and time limits then end as on a real machine,
// and work that does not yield delays other clients.

import type { Host } from '../../src/base/host/host.ts';
import type { SimProcessor } from '../world/sim-processor.ts';
import { readTotalSteps } from './step-counter.ts';

/** The speed of a recent processor. */
const STEPS_PER_MS = 100_000;
/** Virtual time is rounded up to microseconds, so a shorter time is charged later. */
const CHARGED_MS_MIN = 0.01;

export class StepTime {
  /** The longest work between two readings of a clock. No time slice can end during such work. */
  uninterruptedMs = 0;
  #chargedSteps = readTotalSteps();

  /** Forgets the steps so far, which other clusters of this process may have taken. */
  restart(): void {
    this.uninterruptedMs = 0;
    this.#chargedSteps = readTotalSteps();
  }

  /** Lets each reading of the host's clock advance the time by the steps since the last reading. */
  attach(host: Host, processor: SimProcessor): Host {
    const readClock = host.clock.monotonicMs.bind(host.clock);
    host.clock.monotonicMs = () => {
      processor.stepMs = this.#takeDueMs();
      return readClock();
    };
    return host;
  }

  #takeDueMs(): number {
    const dueMs = (readTotalSteps() - this.#chargedSteps) / STEPS_PER_MS;
    if (dueMs < CHARGED_MS_MIN) return 0;
    this.#chargedSteps = readTotalSteps();
    this.uninterruptedMs = Math.max(this.uninterruptedMs, dueMs);
    return dueMs;
  }
}
