// Faults that last until an operator repairs them, and that heartbeats alone do not reveal.

import type { RedisCluster } from '../cluster/redis-cluster.ts';

/** Begins an accident at the node `name`. An accident of one link concerns the node `peer` too. */
type Accident = (cluster: RedisCluster, name: string, peer: string) => void;

export const ACCIDENTS = {
  'failing disk': ({ world }, name) => world.node(name).directory.setFault('failing'),
  'read-only disk': ({ world }, name) => world.node(name).directory.setFault('read-only'),
  'frozen disk': ({ world }, name) => world.node(name).directory.setFault('frozen'),
  'full disk': ({ world }, name) => {
    // With any more, a segment of the log that the node deletes would make room again.
    world.node(name).directory.setCapacity(1);
  },
  'small MTU of a node': ({ names, world }, name) => {
    for (const other of names.filter((each) => each !== name)) {
      world.network.loseLargeFrames(name, other);
      world.network.loseLargeFrames(other, name);
    }
  },
  'small MTU in one direction': ({ world }, name, peer) =>
    world.network.loseLargeFrames(name, peer),
  'cut link': ({ world }, name, peer) => world.network.cut(name, peer),
  crash: (cluster, name) => cluster.crash(name),
} as const satisfies Record<string, Accident>;

export type AccidentName = keyof typeof ACCIDENTS;

/** Repairs all disks and links, and restarts the nodes that need it. */
export async function repairAccidents(cluster: RedisCluster): Promise<void> {
  const { world } = cluster;
  world.network.healAll();
  for (const name of cluster.names) {
    world.node(name).directory.clearFaults();
    if (cluster.isPoisoned(name)) cluster.crash(name);
    if (cluster.node(name) === undefined) await world.settle(cluster.start(name));
  }
}
