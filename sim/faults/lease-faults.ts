// Faults that aim at the holder of the leases. The faults of a profile last for seconds, and a
// lease is gone after a fraction of that. These faults are about as short as a lease.

import { HONORED_MS, LEASE_MS } from '../../src/dynamo/replication/register/lease-rules.ts';
import type { RedisCluster } from '../cluster/redis-cluster.ts';
import type { Faults } from './faults.ts';

const GAP_MS = 700;

interface Aim {
  findHolder(): string;
  isFinished(): boolean;
}

/** Lets the clocks drift as far as leases allow, and disturbs the holder until the faults end. */
export async function aimAtHolder(cluster: RedisCluster, faults: Faults, aim: Aim): Promise<void> {
  const { world } = cluster;
  const { network } = world;
  const random = world.random.fork('holder faults');
  const driftPpm = random.pick([0, (1e6 * (HONORED_MS - LEASE_MS)) / (HONORED_MS + LEASE_MS)]);
  for (const { quartz } of world.nodes()) quartz.setDrift(random.pick([-driftPpm, driftPpm]));
  for (
    await world.sleep(GAP_MS);
    !aim.isFinished();
    await world.sleep(random.exponential(GAP_MS))
  ) {
    const holder = aim.findHolder();
    const others = cluster.names.filter((name) => name !== holder);
    const peer = random.pick(others);
    const wait = () => world.sleep(random.between(10, 2 * HONORED_MS));
    const kind = random.pick(['delay', 'delay', 'delay', 'cut', 'cut', 'pause', 'interrupt']);
    if (kind === 'delay') {
      const [from, to] = random.shuffle([holder, peer]) as [string, string];
      network.setLink(from, to, { delayMsMin: random.between(5, LEASE_MS) });
      await wait();
      network.setLink(from, to, {});
    } else if (kind === 'cut') {
      network.partition([holder], random.pick([[peer], others]));
      await wait();
      network.healAll();
    } else if (kind === 'pause') {
      const machine = world.node(holder);
      machine.pause();
      await wait();
      machine.resume();
    } else faults.interrupt(random.pick([holder, peer]), 0);
  }
  for (const { quartz } of world.nodes()) quartz.setDrift(0);
}
