// Transactions across replica groups in two data centers, each of which has more nodes than copies.
// The shortcuts of distance.long.test.ts also apply to their locks and commits.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { RemotePeers } from '../../../../../src/cluster/node/transport/remote-peers.ts';
import { seedsFrom } from '../../../../../test/support/inputs/test-repeats.ts';
import { NEVER_MS, RedisDataCenters } from '../../../../cluster/data-centers.ts';
import { decideFirstTopology, findLeftovers } from '../../../../runs/spread-keyspaces.ts';
import { SerialWorkload } from '../../../../workloads/serial-workload.ts';

const CALM_MS = 2_000;
const FAULT_MS = 1_500;

async function start(seed: number): Promise<RedisDataCenters> {
  const sim = new RedisDataCenters(seed, {
    sites: { east: 3, west: 3 },
    keyspace: { n: 4, copies: { east: 2, west: 2 }, partition: 'auto' },
    link: { delayMs: 20, bytesPerSecond: 1e7 },
    antiEntropyMs: NEVER_MS,
    storage: {},
    cluster: { requestMs: 2_000 },
  });
  await sim.start();
  await decideFirstTopology(sim.cluster);
  return sim;
}

function countCommits({ cluster }: RedisDataCenters): number {
  return cluster.running().reduce((sum, node) => sum + node.metrics().log.acrossGroups.commits, 0);
}

for (const seed of seedsFrom(1, 1)) {
  test(`seed ${seed}: transactions stay serializable through a flap and a crash`, async () => {
    const sim = await start(seed);
    const { cluster, world } = sim;
    const workload = new SerialWorkload(cluster, {
      keyspace: cluster.topology.keyspaces[0]!,
      areDisksIntact: () => true,
      isSpread: true,
      hasDirectWrites: true,
    });
    let isFinished = false;
    const running = Promise.all([1, 2].map(() => workload.run(() => isFinished)));
    await world.runFor(CALM_MS);
    await sim.flap('east', 'west', FAULT_MS);
    await world.runFor(CALM_MS);
    const leader = cluster.names.find((name) => sim.node(name).metrics().groupsLed > 0) as string;
    cluster.crash(leader);
    await world.runFor(FAULT_MS);
    await world.settle(cluster.start(leader));
    await world.runFor(CALM_MS);
    isFinished = true;
    await world.settle(running);
    ok(countCommits(sim) >= 10, 'transactions have committed across groups');
    await world.settle(workload.check());
    deepEqual([...workload.findings, ...(await findLeftovers(cluster))], []);
  });
}

test('a transaction sees the writes of its data center that its leaders have missed', async (t) => {
  const sim = await start(1);
  const { cluster, world } = sim;
  const keys = ['{a}', '{b}', '{c}'];
  // The first commands place the leaders in the east.
  for (const key of keys) await sim.send('n1', 'APPEND', key, 'old');
  await world.runFor(CALM_MS);
  const isInWest = (member: number) => cluster.topology.members[member]?.dataCenter === 'west';
  for (const name of ['sendRequest', 'requestThrough'] as const) {
    const send: RemotePeers['requestThrough'] = RemotePeers.prototype[name];
    const sendToSome = function (this: RemotePeers, ...[members, call]: Parameters<typeof send>) {
      const receivers = call.request.kind.startsWith('store') ? members.filter(isInWest) : members;
      if (receivers.length > 0) send.call(this, receivers, call);
    };
    t.mock.method(RemotePeers.prototype, name, sendToSome);
  }
  for (const key of keys) await sim.send('n5', 'SET', key, 'west');
  for (const key of keys) equal(await sim.send('n1', 'GET', key), 'old');

  const commands = [['MULTI'], ...keys.map((key) => ['APPEND', key, '!']), ['EXEC']];
  const replies = await world.settle(cluster.connect('n4').sendTogether(commands));
  deepEqual(replies.at(-1), [5, 5, 5]);
  for (const key of keys) equal(await sim.send('n6', 'GET', key), 'west!');
  equal(countCommits(sim), 1);
});
