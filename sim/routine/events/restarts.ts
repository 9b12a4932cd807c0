// Events in which nodes stop in good order and return, or stand still for a moment.

import { OWN_RELEASE } from '../../../src/base/release.ts';
import type { EventContext } from './event.ts';

/** From a restart by the service manager to a reboot, which gossip notices. */
const DOWNTIMES_MS = [0, 1_000, 6_000];
const BETWEEN_RESTARTS_MS = [0, 2_000];
const PAUSES_MS = [300, 1_200, 2_000];
const BETWEEN_PAUSES_MS = 2_000;

export async function restartNode({ cluster, operator, random, world }: EventContext) {
  const name = random.pick(cluster.names);
  await operator.stopWhenSafe(name);
  await world.sleep(random.pick(DOWNTIMES_MS));
  await operator.start(name);
}

export async function restartEachNode({ cluster, operator, random, world }: EventContext) {
  for (const name of random.shuffle(cluster.names)) {
    await operator.restart(name);
    await world.sleep(random.pick(BETWEEN_RESTARTS_MS));
  }
}

export async function upgradeEachNode(context: EventContext) {
  const { cluster, operator } = context;
  cluster.release = OWN_RELEASE;
  await restartEachNode(context);
  await operator.waitUntil('the upgrade is finished', () => {
    return cluster.running().every(({ members }) => members.report().release === OWN_RELEASE);
  });
}

export async function pauseNodes({ cluster, random, world }: EventContext) {
  for (const pauseMs of random.shuffle(PAUSES_MS)) {
    const machine = cluster.machineOf(random.pick(cluster.names));
    machine.pause();
    await world.sleep(pauseMs);
    machine.resume();
    await world.sleep(BETWEEN_PAUSES_MS);
  }
}
