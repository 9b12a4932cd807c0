// The times at which a node was last in sync with other members are metrics, which alerts watch.

import { ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { RedisCluster } from '../../../../cluster/redis-cluster.ts';
import { CostScenario } from '../../../../scenarios/test-cost-scenario.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const PERIOD_MS = 5_000;

class IdleCluster extends CostScenario {
  static override async start(): Promise<IdleCluster> {
    const options = { keyspaces: [DEFAULT_KEYSPACE], storage: {}, antiEntropyMs: PERIOD_MS };
    return new IdleCluster(await RedisCluster.started(new SimWorld(1), 3, options));
  }
}

test('every sync time advances in an idle cluster that has grown', async () => {
  const s = await IdleCluster.start();
  const { cluster, world } = s;
  const statesOf = (name: string) => (cluster.node(name) as Node).repairScheduler.states;
  await s.decide();
  for (const name of ['n4', 'n5', 'n6']) {
    await world.runFor(2 * PERIOD_MS);
    ok(await world.settle(cluster.join(name)));
    await s.untilAtRest();
  }
  const restMs = (cluster.node('n1') as Node).wallMs();
  await world.runFor(3 * PERIOD_MS);
  for (const name of cluster.names) {
    ok(statesOf(name).size >= 2);
    for (const [other, { oldestSlotMs }] of statesOf(name)) {
      ok(oldestSlotMs > restMs, `${name} with ${other}`);
    }
  }
});
