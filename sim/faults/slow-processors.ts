// Makes the processors of a run slow (world/sim-processor.ts). All steps take a little time. Now
// and then one machine is so slow that ordinary transactions exceed the time limits of a batch.

import type { SimCluster } from '../cluster/cluster.ts';
import type { SimWorld } from '../world/sim-host.ts';

/** The cost of a step on a healthy machine. The cluster must serve all requests at this speed. */
export const USUAL_STEP_MS = 0.005;
/** With longer steps, short scripts would move to real threads, and a seed would not replay. */
const SLOW_STEPS_MS = [0.1, 0.5, 1, 2];
const STALL_MS = 70;

/** Slows down one machine after the other, until `isFinished()`. */
export async function slowDownProcessors(
  world: SimWorld,
  cluster: SimCluster,
  isFinished: () => boolean,
): Promise<void> {
  const random = world.random.fork('processors');
  while (!isFinished()) {
    const { processor } = world.node(random.pick(cluster.names));
    processor.stepMs = random.pick(SLOW_STEPS_MS);
    processor.stall({ afterSteps: random.between(0, 100), ms: STALL_MS });
    await world.sleep(random.between(100, 600));
    processor.stepMs = USUAL_STEP_MS;
    await world.sleep(random.exponential(100));
  }
}
