// One order explains all that concurrent clients of a healthy cluster see (test/support/histories).

import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { generatePlan, MIX_NAMES } from '../../../../test/support/histories/generated-pipelines.ts';
import { findViolation } from '../../../../test/support/histories/history-checker.ts';
import { recordHistory } from '../../../../test/support/histories/history-recorder.ts';
import { listExcuses } from '../../../../test/support/histories/order-rules.ts';
import { isThorough, seedsFrom } from '../../../../test/support/inputs/test-repeats.ts';
import { KEYSPACES } from '../../../cluster/cluster.ts';
import { RedisCluster } from '../../../cluster/redis-cluster.ts';
import { SimulatedTarget } from '../../../cluster/simulated-target.ts';
import { decideFirstTopology } from '../../../runs/spread-keyspaces.ts';
import { countReplicaReads } from '../../../scenarios/test-replica-read-scenario.ts';
import { LINEAR } from '../../../workloads/linearizable-clients.ts';
import { SimWorld } from '../../../world/sim-host.ts';

const DEFAULT_KEYSPACE_SEEDS = isThorough ? 6 : 3;

async function startCluster(size: number): Promise<RedisCluster> {
  const options = { storage: {}, keyspaces: [...KEYSPACES, LINEAR] };
  const cluster = await RedisCluster.started(new SimWorld(1), size, options);
  await decideFirstTopology(cluster);
  return cluster;
}

for (const size of [3, 6]) {
  let cluster: RedisCluster | undefined;
  for (const isLinearizable of [false, true]) {
    const excuses = listExcuses({ isLinearizable, isSpread: size > 3 });
    const shape = `${size} nodes, ${isLinearizable ? 'linearizable' : 'default'}`;
    for (const mix of MIX_NAMES) {
      test(`one order explains each history: ${shape}, ${mix}`, async () => {
        cluster ??= await startCluster(size);
        const { names, world } = cluster;
        const database = isLinearizable ? LINEAR.number : 0;
        const nodeOf = () => world.random.pick(names);
        const seeds = seedsFrom(1, isLinearizable ? 2 : DEFAULT_KEYSPACE_SEEDS);
        const violations: string[] = [];
        const before = countReplicaReads(cluster).confirmed;
        for (const seed of seeds) {
          const target = new SimulatedTarget(cluster, { database, nodeOf });
          const history = await world.settle(recordHistory(target, generatePlan(mix, seed)));
          target.close();
          const violation = findViolation(history, excuses);
          if (violation !== undefined) violations.push(violation);
        }
        equal(violations.length, 0, `${violations.length} of ${seeds.length}: ${violations[0]}`);
        if (mix !== 'replica reads' || isLinearizable) return;
        const confirmed = countReplicaReads(cluster).confirmed - before;
        ok(confirmed >= seeds.length, `only ${confirmed} reads did without the leader`);
      });
    }
  }
}
