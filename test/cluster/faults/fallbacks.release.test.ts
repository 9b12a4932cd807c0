// In a cluster of five nodes, fallbacks substitute for primaries that are down. The test kills and
// restarts real processes.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { parseRead, parseWritten } from '../../../src/tools/client/kv-reply.ts';
import { ReplyError } from '../../../src/tools/client/reply-parser.ts';
import { connectResp3, explainKey, waitForHintDelivery } from '../../support/hints.ts';
import { startTestCluster } from '../../support/test-cluster.ts';
import { until } from '../../support/until.ts';

test('fallbacks substitute for down primaries, except in strict keyspaces', async (t) => {
  const keyspaces = [{ number: 7, name: 'strict', quorum: 'strict' }];
  const cluster = await startTestCluster(t, { nodes: 5, keyspaces });
  const primaries = (await explainKey(cluster, 'k')).replicas.map(({ node }) => node);
  const index = (name: string) => Number(name.slice(1)) - 1;
  const [firstName = '', ...downNodes] = primaries;
  const first = index(firstName);
  const redis = await connectResp3(t, cluster, first);
  for (const node of downNodes) await cluster.kill(node);

  await t.test('the receipt names the fallbacks', async () => {
    const written = parseWritten(await redis.send('KV.PUT', 'k', 'v'));
    ok(written.isApplied && written.fallbacks.length >= 1, JSON.stringify(written));
    ok(written.fallbacks.every((name) => !primaries.includes(name)));
    const read = parseRead(await redis.send('KV.GET', 'k'));
    equal(read.value?.toString(), 'v');
    ok(read.fallbacks.length >= 1);
    await until('all fallbacks in the receipt have a replica', async () => {
      const { standIns } = await explainKey(cluster, 'k', first);
      const keepers = standIns.map(({ node }) => node);
      return written.fallbacks.every((name) => keepers.includes(name)) || undefined;
    });
  });

  await t.test('a strict keyspace uses no fallbacks', async () => {
    await redis.send('SELECT', 'strict');
    const reply = await redis.send('SET', 'k', 'v');
    ok(reply instanceof ReplyError && reply.word === 'NOREPLICAS', String(reply));
  });

  const others = cluster.nodes.map(({ name }) => name).filter((name) => !primaries.includes(name));

  await t.test('without a live primary, fallback coordinators accept blind writes', async () => {
    await cluster.kill(firstName);
    const [one, other] = others.map(index) as [number, number];
    const fallbackCoordinator = await connectResp3(t, cluster, one);
    const written = parseWritten(await fallbackCoordinator.send('KV.PUT', 'k', 'alone'));
    ok(written.isApplied);
    deepEqual(written.nodes.toSorted(), others);
    deepEqual(written.fallbacks.toSorted(), others);
    const read = parseRead(await (await connectResp3(t, cluster, other)).send('KV.GET', 'k'));
    equal(read.value?.toString(), 'alone');
    const refused = await fallbackCoordinator.send('DEL', 'k');
    ok(refused instanceof ReplyError && refused.word === 'NOREPLICAS', String(refused));
  });

  await t.test('the primaries get the writes, and the fallbacks remove their copies', async () => {
    for (const node of primaries) await cluster.restart(node);
    await waitForHintDelivery(cluster, [0, 1, 2, 3, 4]);
    const { replicas, standIns, isAgreed } = await explainKey(cluster, 'k');
    ok(isAgreed && replicas.every(({ state }) => state === 'has'));
    deepEqual(standIns, []);
    const read = parseRead(
      await (await connectResp3(t, cluster, first)).send('KV.GET', 'k', 'R', '3'),
    );
    equal(read.value?.toString(), 'alone');
  });
});
