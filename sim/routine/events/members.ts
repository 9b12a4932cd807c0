// Events in which members come and go.

import type { EventContext } from './event.ts';

/** Fewer nodes could not hold all copies. */
const NODES_MIN = 3;
const CANCEL_AFTER_MS_MAX = 300;

export async function joinNode({ operator }: EventContext) {
  await operator.join();
}

export async function removeNode(context: EventContext) {
  const name = await beginLeave(context);
  await context.operator.stopWhenGone(name);
}

export async function replaceNode({ cluster, operator, random }: EventContext) {
  const name = random.pick(cluster.names);
  await operator.join(name);
  await operator.stopWhenGone(name);
}

export async function cancelLeave(context: EventContext) {
  const { cluster, operator, random, world } = context;
  await beginLeave(context);
  await operator.waitUntil('slots move', () => cluster.topology.placement.moving !== undefined);
  await world.sleep(random.between(0, CANCEL_AFTER_MS_MAX));
  await operator.cancelMove();
}

async function beginLeave({ cluster, operator, random }: EventContext): Promise<string> {
  if (cluster.names.length === NODES_MIN) {
    await operator.join();
    await operator.waitUntilHealthy();
  }
  const name = random.pick(cluster.names);
  await operator.requestLeave(name);
  return name;
}
