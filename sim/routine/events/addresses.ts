// Events in which nodes return at new addresses.

import type { EventContext } from './event.ts';

/** How long a moved majority serves its clients alone. */
const SERVING_MS = 3_000;

export async function moveNode(context: EventContext) {
  const { cluster, operator, random } = context;
  const name = random.pick(cluster.names);
  await operator.stopWhenSafe(name);
  assignNewMachines(context, [name]);
  await operator.start(name);
}

/** All nodes get a list with other ports, and then restart one at a time. */
export async function changeMemberList({ cluster, operator, random }: EventContext) {
  const listed = cluster.names.filter((name) => cluster.founders.includes(name));
  for (const name of listed) {
    const location = cluster.locationOf(name);
    cluster.relocate(name, { ...location, portOffset: location.portOffset + 1 });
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

async function moveTogether(context: EventContext, names: readonly string[]) {
  await context.operator.stop(...names);
  assignNewMachines(context, names);
  await context.operator.start(...names);
}

/** Either the disks of the stopped nodes are attached to the machines, or their files copied. */
function assignNewMachines({ cluster, random, world }: EventContext, names: readonly string[]) {
  const isCopy = random.chance(0.5);
  for (const name of names) {
    const machine = world.node(`m${world.nodes().length + 1}`).name;
    const copiedMs = isCopy ? cluster.machineOf(name).quartz.wallMs() : undefined;
    cluster.relocate(name, { machine, portOffset: 0, copiedMs });
  }
}
