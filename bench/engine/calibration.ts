// Measures how fast the machine is at the moment: a fixed CPU loop that yields to the event loop
// as the phases do. The spread of its rates is the noise of the machine, and its longest stall is
// a lower bound for the stalls of the engines.

import { inFlight } from './in-flight.ts';
import type { Meter } from './meter.ts';

const MS = 2_000;
const STEPS = 64;

export async function measureMachine(meter: Meter): Promise<void> {
  let x = 1;
  const step = () => {
    for (let n = 0; n < STEPS; n++) {
      x ^= x << 13;
      x ^= x >>> 17;
      x ^= x << 5;
    }
    return undefined;
  };
  await meter.measure('machine', () => {
    const untilMs = performance.now() + MS;
    return inFlight({ count: Number.POSITIVE_INFINITY, inFlightMax: 1, untilMs }, step);
  });
  if (x === 0) throw new Error('xorshift never reaches zero');
}
