// Events in which NTP corrects clocks, or machines sleep.

import type { EventContext } from './event.ts';

/** The slew that corrects this error takes twelve times as long. */
const SLEWED_MS = 1_000;
const STEPS_MS = [500, 5_000, 3_600_000];
/** How long a clock is wrong before NTP corrects it. */
const WRONG_MS = 3_000;
const COMMON_STEP_BACK_MS = 2_000;
const COMMON_STEPS_FORWARD_MS = [10_000, 3_600_000];
const LAPTOP_SLEEP_MS = 120_000;
const MIGRATION_MS = 2_000;
const BETWEEN_MIGRATIONS_MS = 3_000;

/** One clock is slow or fast, and chrony corrects it by changing its rate. */
export function slewClock(sign: 1 | -1) {
  return async ({ cluster, random, world }: EventContext) => {
    const { quartz } = cluster.machineOf(random.pick(cluster.names));
    quartz.jump(-sign * SLEWED_MS);
    await world.sleep(WRONG_MS);
    await world.sleep(quartz.slew(sign * SLEWED_MS));
  };
}

export async function stepClock({ cluster, random, world }: EventContext) {
  const { quartz } = cluster.machineOf(random.pick(cluster.names));
  const errorMs = random.pick([1, -1]) * random.pick(STEPS_MS);
  quartz.jump(errorMs);
  await world.sleep(WRONG_MS);
  quartz.jump(-errorMs);
}

export async function stepAllClocksBack(context: EventContext) {
  stepAllClocks(context, -COMMON_STEP_BACK_MS);
}

export async function stepAllClocksForward(context: EventContext) {
  stepAllClocks(context, context.random.pick(COMMON_STEPS_FORWARD_MS));
}

/** All nodes and their clients run on one laptop, which sleeps. */
export async function suspendAllMachines({ application, cluster, world }: EventContext) {
  const machines = cluster.names.map((name) => cluster.machineOf(name));
  application.isSuspended = true;
  for (const machine of machines) machine.suspend();
  await world.sleep(LAPTOP_SLEEP_MS);
  for (const machine of machines) machine.wake();
  application.isSuspended = false;
}

/**
 * A virtual machine stands still with its monotonic clock, as in a live migration. Two machines do
 * so in turn, so that one of them has forwarded its commands to a leader.
 */
export async function migrateMachines({ cluster, random, world }: EventContext) {
  for (const name of random.shuffle(cluster.names).slice(0, 2)) {
    const machine = cluster.machineOf(name);
    machine.suspend();
    await world.sleep(MIGRATION_MS);
    machine.wake();
    await world.sleep(BETWEEN_MIGRATIONS_MS);
  }
}

function stepAllClocks({ cluster, lifetimes }: EventContext, byMs: number): void {
  cluster.stepAllClocks(byMs);
  lifetimes.recordStepOfAllClocks(byMs);
}
