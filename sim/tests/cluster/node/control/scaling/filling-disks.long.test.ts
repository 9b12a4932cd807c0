// The autoscaler on simulated nodes with small disks: see topology/disk-trend.ts.

import { deepEqual, equal } from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import { RedisCluster } from '../../../../../cluster/redis-cluster.ts';
import { SimMachines } from '../../../../../cluster/sim-machines.ts';
import { BUILT_IN } from '../../../../../scenarios/test-keyspace-scenario.ts';
import { RedisScenario } from '../../../../../scenarios/test-scenario.ts';
import { SimWorld } from '../../../../../world/sim-host.ts';

const DISK_BYTES = 16_000_000;
const VALUE_BYTES = 40_000;
const RULES = { min: 3, max: 9, upAfterMs: 2_000, downAfterMs: 5_000 };

class FillingCluster extends RedisScenario {
  #keys = 0;

  static async start() {
    const world = new SimWorld(1);
    for (let number = 1; number <= RULES.max; number++) {
      world.node(`n${number}`).directory.setCapacity(DISK_BYTES);
    }
    const machines = new SimMachines(() => cluster);
    const options = { keyspaces: BUILT_IN, storage: {}, scaling: { rules: RULES, machines } };
    const cluster: RedisCluster = new RedisCluster(world, RULES.min, options);
    await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
    await world.runFor(5_000);
    return { filling: new FillingCluster(cluster), machines };
  }

  /** Writes until one copy of the data has this share of a disk. Every write must succeed. */
  async writeUpTo(share: number, pauseMs: number): Promise<void> {
    while (this.#keys * VALUE_BYTES < share * DISK_BYTES) {
      const key = `key:${this.#keys++}`;
      const value = createHash('shake256', { outputLength: VALUE_BYTES }).update(key).digest();
      equal(await this.send('n1', 'SET', key, value), 'OK');
      await this.world.runFor(pauseMs);
    }
  }

  setRange(range: { readonly min: number; readonly max: number }): void {
    for (const node of this.cluster.running()) node.setScaleRange(range);
  }
}

test('a cluster grows before fast writes fill its disks', async () => {
  const { filling, machines } = await FillingCluster.start();
  await filling.writeUpTo(0.5, 200);
  deepEqual(machines.wanted, [3, 5]);
  filling.setRange({ min: 3, max: 5 });
  await filling.writeUpTo(1.1, 200);
});

test('the data that full nodes have given away adds no further node', async () => {
  const { filling, machines } = await FillingCluster.start();
  filling.setRange({ min: 3, max: 3 });
  await filling.writeUpTo(0.77, 10);
  await filling.world.runFor(15_000);
  filling.setRange(RULES);
  await filling.world.runFor(60_000);
  deepEqual(machines.wanted, [3, 4]);
  equal(new Set(filling.cluster.topology.placement.owners).size, 4);
});
