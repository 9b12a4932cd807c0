// Tests MULTI and EXEC with popular clients on three real nodes. Then money is transferred between
// accounts in different slots while nodes fail and are replaced, and the total must never change.

import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { after, type TestContext, test } from 'node:test';
import { Cluster, Redis } from 'ioredis';
import { createClient, createCluster } from 'redis';
import type { TopologyReport } from '../../src/node/store.ts';
import { BankClients } from '../support/bank-clients.ts';
import {
  type RunningCluster,
  type RunningNode,
  runKvorum,
  startCluster,
} from '../support/cluster-fixture.ts';
import { PeerRelay, RELAYED_SITE } from '../support/peer-relay.ts';
import { requires } from '../support/tools.ts';
import { until } from '../support/until.ts';

const COUNTERS = 50;
const ROUNDS = 4;
/** Number of transfers between two faults. */
const TRANSFERS = 25;
const clients: (Redis | Cluster)[] = [];
after(() => {
  for (const client of clients) client.disconnect();
});

test('transactions on three real nodes', requires('linux'), async (t) => {
  const cluster = await startCluster({ nodes: 3, sites: Array(3).fill(RELAYED_SITE), owner: t });
  const relays = await Promise.all(cluster.nodes.map((node) => PeerRelay.open(t, node)));
  await Promise.all(cluster.nodes.map((node) => node.sees(3)));
  await t.test('ioredis', () => testIoredis(connect(urlOf(cluster, 0)), 'io'));
  await t.test('ioredis Cluster', () => {
    const roots = cluster.nodes.map(({ port }) => ({ host: '127.0.0.1', port }));
    const client = new Cluster(roots);
    clients.push(client);
    return testIoredis(client, 'ioc');
  });
  await t.test('node-redis', async () => {
    const client = createClient({ url: urlOf(cluster, 1) });
    await client.connect();
    const replies = await client.multi().set('{nr}a', '5').incrBy('{nr}a', 2).get('{nr}a').exec();
    deepEqual(replies, ['OK', 7, '7']);
    client.destroy();
  });
  await t.test('node-redis cluster', async () => {
    const client = createCluster({ rootNodes: cluster.nodes.map(({ url }) => ({ url })) });
    await client.connect();
    const replies = await client.multi().set('{nc}a', '5').incrBy('{nc}a', 2).get('{nc}a').exec();
    deepEqual(replies, ['OK', 7, '7']);
    client.destroy();
  });
  await t.test(`${COUNTERS} clients increment the same keys without starvation`, () => {
    return testContention(cluster);
  });
  await t.test('WATCH', () => testWatch(cluster));
  await t.test('the total is preserved through cut links, pauses, kills and a join', (t) =>
    testTransfers(t, cluster, relays),
  );
  await t.test('status, spread and gather', () =>
    testPartitionCommands(cluster.nodes[3] as RunningNode),
  );
});

function connect(url: string): Redis {
  const client = new Redis(url).on('error', () => undefined);
  clients.push(client);
  return client;
}

function urlOf({ nodes }: RunningCluster, index: number): string {
  return nodes[index]?.url ?? '';
}

async function testIoredis(client: Redis | Cluster, tag: string): Promise<void> {
  const key = (name: string) => `{${tag}}${name}`;
  const replies = await client.multi().set(key('a'), '1').incr(key('a')).get(key('a')).exec();
  deepEqual(replies, [
    [null, 'OK'],
    [null, 2],
    [null, '2'],
  ]);
  if (client instanceof Redis) {
    await client.multi().set('a', '1').set('b', '2').exec();
    deepEqual(await client.mget('a', 'b'), ['1', '2']);
  }
}

async function testContention(cluster: RunningCluster): Promise<void> {
  const counting = Array.from({ length: COUNTERS }, (_, n) => connect(urlOf(cluster, n % 3)));
  await Promise.all(
    counting.map(async (client) => {
      for (let round = 0; round < ROUNDS; round++) {
        const replies = await client.multi().incr('{hot}a').incr('{hot}b').exec();
        equal(replies?.[0]?.[1], replies?.[1]?.[1]);
      }
    }),
  );
  const [client] = counting as [Redis];
  const all = String(COUNTERS * ROUNDS);
  deepEqual(await client.mget('{hot}a', '{hot}b'), [all, all]);
}

/** Increments a key with WATCH and MULTI, as clients do that compute the new value themselves. */
async function testWatch(cluster: RunningCluster): Promise<void> {
  const watching = [0, 1, 2].map((node) => connect(urlOf(cluster, node)));
  let lost = 0;
  await Promise.all(
    watching.map(async (client) => {
      for (let left = ROUNDS; left > 0; ) {
        await client.watch('{seen}sum');
        const before = Number(await client.get('{seen}sum'));
        const done = await client
          .multi()
          .set('{seen}sum', before + 1)
          .incr('{seen}count')
          .exec();
        if (done === null) lost += 1;
        else left -= 1;
      }
    }),
  );
  const [client] = watching as [Redis];
  const all = String(watching.length * ROUNDS);
  deepEqual(await client.mget('{seen}sum', '{seen}count'), [all, all]);
  ok(lost > 0, 'some transactions had to be retried');
}

async function testTransfers(
  t: TestContext,
  cluster: RunningCluster,
  relays: readonly PeerRelay[],
) {
  const bank = new BankClients(cluster);
  t.after(() => bank.stop());
  await bank.start();
  const during = async (begin: () => unknown, end: () => unknown) => {
    await begin();
    await bank.transferMore(TRANSFERS);
    await end();
    await Promise.all(cluster.nodes.map((node) => node.sees(cluster.nodes.length)));
    await bank.transferMore(TRANSFERS);
  };
  // Each fault hits every node in turn, and so the leader at least once.
  for (const [index, relay] of relays.entries()) {
    await during(
      () => relay.cut(),
      () => relay.heal(),
    );
    const signal = (name: NodeJS.Signals) =>
      process.kill(cluster.nodes[index]?.pid as number, name);
    await during(
      () => signal('SIGSTOP'),
      () => signal('SIGCONT'),
    );
    await during(
      () => cluster.kill(index),
      () => cluster.restart(index),
    );
  }
  await Promise.all([0, 1, 2].map((node) => cluster.kill(node)));
  await Promise.all([0, 1, 2].map((node) => cluster.restart(node)));
  await bank.transferMore(TRANSFERS);

  // A node that replaces another takes over the whole keyspace.
  const joined = await cluster.join(0, '--replace', 'n3');
  await until('n3 has left', async () => {
    await bank.transferMore(1);
    const topology = await fetch(`${joined.httpUrl}/v1/topology`);
    const { members } = (await topology.json()) as TopologyReport;
    return members.some(({ state }) => state === 'gone');
  });
  await bank.transferMore(TRANSFERS);
  await bank.stop();
  await bank.check();
  t.diagnostic(`${bank.done} transfers`);
}

async function testPartitionCommands({ httpUrl, url }: RunningNode): Promise<void> {
  const kvorum = async (...args: string[]) => (await runKvorum([...args, '--url', httpUrl])).stdout;
  const across = () => connect(url).multi().incr('a').incr('b').exec();
  const reason = 'because a transaction or script spanned slots';
  match(
    await kvorum('status'),
    RegExp(`default is not partitioned and stays on n1, n2, n4, ${reason}`),
  );
  match(await kvorum('keyspace', 'spread', 'default'), /^Keyspace default is partitioned/);
  await rejects(across(), /CROSSSLOT .*kvorum keyspace gather default/);
  match(await kvorum('plan', '--gather', '0', '--yes'), /keyspace default is on n1, n2, n4 alone/);
  equal((await across())?.length, 2);
}
