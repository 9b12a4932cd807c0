// Tests that PUBLISH reaches and counts the subscribers of nodes that have just restarted or are
// short of processor time.

import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { RedisCluster } from '../../../../cluster/redis-cluster.ts';
import { RedisScenario } from '../../../../scenarios/test-scenario.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

async function subscribeEverywhere(): Promise<RedisScenario> {
  const s = await RedisScenario.begin();
  for (const name of s.cluster.names) await s.connect(name, 'SUBSCRIBE news');
  await s.world.runFor(3_000);
  return s;
}

test('a node that stalls for more than a second, but is not down, is counted', async () => {
  const s = await subscribeEverywhere();
  s.world.node('n3').pause();
  const replies = [
    s.cluster.connect('n1').send('PUBLISH', 'news', 'text'),
    s.cluster.connect('n2').send('PUBSUB', 'NUMSUB', 'news'),
  ];
  await s.world.runFor(1_400);
  s.world.node('n3').resume();
  deepEqual(await s.world.settle(Promise.all(replies)), [3, ['news', 3]]);
});

test('PUBLISH waits for a frozen node only until that node is down', async () => {
  const s = await subscribeEverywhere();
  s.world.node('n3').pause();
  const reply = s.cluster.connect('n1').send('PUBLISH', 'news', 'text');
  await s.world.runUntil(() => !s.cluster.wouldSendTo('n1', 'n3'));
  equal(await s.world.settle(reply, 200), 2);
});

for (const size of [3, 6]) {
  test(`on ${size} nodes, a restarted node gets all messages as soon as it may serve`, async () => {
    const world = new SimWorld(1);
    const cluster = await RedisCluster.started(world, size, { storage: {} });
    for (const [index, name] of cluster.names.entries()) {
      if (index % 2 === 0) cluster.crash(name);
      else await world.settle(cluster.stop(name));
      await world.runFor(3_000);
      await world.settle(cluster.start(name));
      await world.runUntil(() => cluster.names.every((other) => cluster.wouldSendTo(name, other)));
      await world.settle(cluster.node(name)?.servers.untilSeenAlive());
      await world.settle(cluster.connect(name).send('SUBSCRIBE', name));
      const counts = cluster.names.map((other) => cluster.connect(other).send('PUBLISH', name, ''));
      deepEqual(await world.settle(Promise.all(counts)), Array(size).fill(1));
    }
  });
}
