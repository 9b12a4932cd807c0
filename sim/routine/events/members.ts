// Events in which members come and go.

import { LATEST } from '../../cluster/cluster.ts';
import type { EventContext } from './event.ts';

/** Fewer nodes could not hold all copies. */
const NODES_MIN = 3;
const CANCEL_AFTER_MS_MAX = 300;

export async function joinNode({ operator }: EventContext) {
  await operator.join();
}

export async function removeNode(context: EventContext) {
  const { cluster, operator, random } = context;
  await addSpareNode(context);
  const name = random.pick(cluster.names);
  await operator.requestLeave(name);
  await operator.stopWhenGone(name);
}

export async function replaceNode({ cluster, operator, random }: EventContext) {
  const name = random.pick(cluster.names);
  await operator.join(name);
  await operator.stopWhenGone(name);
}

/** The node has data, so its move lasts long enough to be cancelled. */
export async function cancelLeave(context: EventContext) {
  const { cluster, operator, random, world } = context;
  await addSpareNode(context);
  await operator.requestLeave(random.pick(cluster.holders(`${LATEST}/record:1`)));
  await operator.waitUntil('slots move', () => {
    return cluster.running().every(({ topology }) => topology.placement.moving !== undefined);
  });
  await world.sleep(random.between(0, CANCEL_AFTER_MS_MAX));
  await operator.cancelMove();
}

async function addSpareNode({ cluster, operator }: EventContext): Promise<void> {
  if (cluster.names.length > NODES_MIN) return;
  await operator.join();
  await operator.waitUntilHealthy();
}
