// Each key of a healthy cluster is linearizable under racing clients (test/support/key-races).

import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { isThorough, seedsFrom } from '../../../../../test/support/inputs/test-repeats.ts';
import { findAnomaly } from '../../../../../test/support/key-races/key-history.ts';
import { KEY_RACES, recordRace } from '../../../../../test/support/key-races/key-races.ts';
import { RedisCluster } from '../../../../cluster/redis-cluster.ts';
import { SimulatedTarget } from '../../../../cluster/simulated-target.ts';
import { decideFirstTopology } from '../../../../runs/spread-keyspaces.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const JITTERY_LINK = { delayMsMean: 0.3, tailChance: 0.05, tailMs: 6 };
const OPERATIONS_PER_KEY = 100;

interface Shape {
  /** How far the clock of each node is ahead. */
  readonly offsetsMs: readonly number[];
  readonly database: number;
}

const CLUSTERS: Readonly<Record<string, Shape>> = {
  '3 nodes': { offsetsMs: [0, 0, 0], database: 0 },
  '3 nodes with skewed clocks': { offsetsMs: [0, 2_900, 2_890], database: 0 },
  '6 nodes with skewed clocks': { offsetsMs: [0, 2_900, 10, 1_500, 2_890, 2_900], database: 0 },
  'database 1 on 3 nodes': { offsetsMs: [0, 0, 0], database: 1 },
  'database 1 on 6 nodes': { offsetsMs: [0, 2_900, 10, 1_500, 2_890, 2_900], database: 1 },
};

async function startCluster(offsetsMs: readonly number[]): Promise<RedisCluster> {
  const world = new SimWorld(1);
  const cluster = await RedisCluster.started(world, offsetsMs.length, { storage: {} });
  await decideFirstTopology(cluster);
  for (const [at, name] of cluster.names.entries()) world.node(name).quartz.jump(offsetsMs[at]!);
  world.network.setQuality(JITTERY_LINK);
  return cluster;
}

for (const [shape, { database, offsetsMs }] of Object.entries(CLUSTERS)) {
  let cluster: RedisCluster | undefined;
  for (const [name, race] of Object.entries(KEY_RACES)) {
    test(`one key is linearizable: ${shape}, ${name}`, async () => {
      cluster ??= await startCluster(offsetsMs);
      const { names, world } = cluster;
      const nodeOf = (connection: number) => names[connection % names.length]!;
      const anomalies: string[] = [];
      const seeds = seedsFrom(1, isThorough ? 4 : 1);
      for (const seed of seeds) {
        const target = new SimulatedTarget(cluster, { database, nodeOf });
        const options = { key: `${shape}, ${name}, ${seed}`, count: OPERATIONS_PER_KEY };
        const anomaly = findAnomaly(await world.settle(recordRace(target, race, options)));
        target.close();
        if (anomaly !== undefined) anomalies.push(`seed ${seed}: ${anomaly}`);
      }
      equal(anomalies.length, 0, `${anomalies.length} of ${seeds.length}: ${anomalies[0]}`);
    });
  }
}
