// Events in which nodes return at new addresses.

import type { DaemonCluster } from '../../cluster/daemon-cluster.ts';
import type { EventContext } from './event.ts';

/** How long a moved majority serves its clients alone. */
const SERVING_MS = 3_000;

export async function moveNode({ cluster, operator, random }: EventContext) {
  const name = random.pick(cluster.names);
  assignNewMachines(cluster, [name]);
  await operator.restart(name);
}

/** All nodes get a list with other ports, and then restart one at a time. */
export async function changeMemberList({ cluster, operator, random }: EventContext) {
  const listed = cluster.names.filter((name) => cluster.founders.includes(name));
  for (const name of listed) {
    const { machine, portOffset } = cluster.locationOf(name);
    cluster.relocate(name, { machine, portOffset: portOffset + 1 });
  }
  for (const name of random.shuffle(listed)) await operator.restart(name);
}

export async function moveAllNodes(context: EventContext) {
  await moveTogether(context, context.cluster.names);
}

/** One node is down while the others move once or twice. They serve without it. */
export function moveMajority(times: number) {
  return async (context: EventContext) => {
    const { cluster, operator, random, world } = context;
    const [late, ...others] = random.shuffle(cluster.names) as [string, ...string[]];
    await operator.stopWhenSafe(late);
    for (let move = 0; move < times; move++) {
      await moveTogether(context, others);
      await world.sleep(SERVING_MS);
    }
    await operator.start(late);
  };
}

async function moveTogether({ cluster, operator }: EventContext, names: readonly string[]) {
  await operator.stop(...names);
  assignNewMachines(cluster, names);
  await operator.start(...names);
}

function assignNewMachines(cluster: DaemonCluster, names: readonly string[]): void {
  for (const name of names) {
    const machine = `m${cluster.world.nodes().length + 1}`;
    cluster.relocate(name, { machine: cluster.world.node(machine).name, portOffset: 0 });
  }
}
