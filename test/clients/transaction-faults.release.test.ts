// Transfers money between accounts in different slots while nodes fail and are replaced. The total
// must never change. Each fault hits every node in turn.

import { equal, match } from 'node:assert/strict';
import { after, type TestContext, test } from 'node:test';
import { Redis } from 'ioredis';
import type { TopologyReport } from '../../src/cluster/node/control/members/member-changes.ts';
import { BankClients } from '../support/clients/bank-clients.ts';
import {
  type RunningCluster,
  type RunningNode,
  runKvorum,
  startCluster,
} from '../support/cluster-fixture.ts';
import { PeerRelay, RELAYED_SITE } from '../support/network/peer-relay.ts';
import { requires } from '../support/tools.ts';
import { until } from '../support/until.ts';

/** Number of transfers between two faults. */
const TRANSFERS = 25;
const clients: Redis[] = [];
after(() => {
  for (const client of clients) client.disconnect();
});

test('transactions on three real nodes', requires('linux'), async (t) => {
  const cluster = await startCluster({ nodes: 3, sites: Array(3).fill(RELAYED_SITE), owner: t });
  const relays = await Promise.all(cluster.nodes.map((node) => PeerRelay.open(t, node)));
  await Promise.all(cluster.nodes.map((node) => node.sees(3)));
  // The nodes have started without their relays, so they do not yet know that they lack no data.
  await Promise.all(cluster.nodes.map((node) => node.untilRebuilt()));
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

async function testTransfers(
  t: TestContext,
  cluster: RunningCluster,
  relays: readonly PeerRelay[],
) {
  const bank = new BankClients(cluster);
  t.after(() => bank.stop());
  await bank.start();
  const during = async (begin: (index: number) => unknown, end: (index: number) => unknown) => {
    for (const index of [0, 1, 2]) {
      await begin(index);
      await bank.transferMore(TRANSFERS);
      await end(index);
      await Promise.all(cluster.nodes.map((node) => node.sees(cluster.nodes.length)));
      await bank.transferMore(TRANSFERS);
    }
  };
  const signal = (name: NodeJS.Signals) => (index: number) =>
    process.kill(cluster.nodes[index]?.pid as number, name);
  await during(
    (index) => relays[index]?.cut(),
    (index) => relays[index]?.heal(),
  );
  await during(signal('SIGSTOP'), signal('SIGCONT'));
  await during(cluster.kill, cluster.restart);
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
  equal((await across())?.length, 2);
  match(await kvorum('plan', '--gather', '0', '--yes'), /keyspace default is on n1, n2, n4 alone/);
  equal((await across())?.length, 2);
}
