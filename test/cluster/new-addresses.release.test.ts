// All nodes of a cluster are stopped and restarted with new addresses, as after a move to other
// machines or in containers without stable host names. The nodes find each other through one seed
// node.

import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import type { TopologyReport } from '../../src/cluster/node/control/members/member-changes.ts';
import { addressOf, RunningNode, startCluster } from '../support/cluster-fixture.ts';
import { freePorts } from '../support/free-ports.ts';
import { until } from '../support/until.ts';

const KEYS = Array.from({ length: 200 }, (_, i) => `key:${i}`);

test('a cluster re-forms after all its nodes change their addresses', async (t) => {
  const cluster = await startCluster({ nodes: 3, owner: t });
  const redis = await cluster.connect(0, { timeoutMs: 60_000 });
  await redis.send('MSET', ...KEYS.flatMap((key) => [key, key]));
  // After the first topology decision, each node has the member list in its data directory.
  equal(String(await redis.send('ACL', 'SETUSER', 'somebody', 'on')), 'OK');
  await redis.close();
  await Promise.all(cluster.nodes.map((_, index) => cluster.kill(index, 'SIGTERM')));

  const first = await freePorts(3);
  const moved = cluster.nodes.map(({ name }, index) => {
    const where = ['--listen', addressOf(first + index), '--join', addressOf(first + 1)];
    return new RunningNode(name, first + index, cluster.directory, { flags: where });
  });
  t.after(() => Promise.all(moved.map((node) => node.kill('SIGKILL'))));
  await Promise.all(moved.map((node) => node.start()));

  await until('all nodes know the new addresses', async () => {
    const known = moved.map(async ({ httpUrl }) => {
      const { epoch, members } = (await (
        await fetch(`${httpUrl}/v1/topology`)
      ).json()) as TopologyReport;
      const ports = members.map(({ clientAddress }) => Number(clientAddress.split(':')[1]));
      return epoch > 2 && ports.every((port) => port >= first && port < first + 3);
    });
    return (await Promise.all(known)).every(Boolean);
  });
  for (const node of moved) {
    const connection = await node.connect({ timeoutMs: 60_000 });
    const values = (await connection.send('MGET', ...KEYS)) as unknown[];
    deepEqual(values.map(String), KEYS);
    await connection.close();
  }
});
