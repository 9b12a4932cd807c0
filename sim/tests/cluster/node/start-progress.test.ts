// Tests on virtual time that a new cluster does not wait for the timers of its background work.

import { ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../src/cluster/node/node.ts';
import { RedisCluster } from '../../../cluster/redis-cluster.ts';
import { SimWorld } from '../../../world/sim-host.ts';

const POLL_MS = 10;

function isReady({ cluster, topology }: Node): boolean {
  return (
    topology.epoch > 1 &&
    cluster.status().members.every(({ isAlive, health }) => isAlive && !health.load.isRebuilding)
  );
}

async function countPollsUntilReady(poll: (node: Node) => void): Promise<number> {
  const world = new SimWorld(1);
  const cluster = new RedisCluster(world, 3, { storage: {} });
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  for (const node of cluster.running()) node.firstDecision.start();
  let polls = 0;
  for (; !cluster.running().every(isReady); polls++) {
    ok(polls < 1_000, 'the cluster becomes ready');
    cluster.running().forEach(poll);
    await world.runFor(POLL_MS);
  }
  return polls;
}

test('three new nodes are ready sooner than their timers alone would allow', async (t) => {
  const waiting = await countPollsUntilReady(() => undefined);
  const advancing = await countPollsUntilReady((node) => node.startProgress.advance());
  t.diagnostic(`${advancing} polls instead of ${waiting}`);
  ok(advancing < 0.7 * waiting);
});
