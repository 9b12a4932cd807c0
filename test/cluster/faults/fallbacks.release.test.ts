// In a cluster of five nodes, fallbacks substitute for primaries that are down. The test kills and
// restarts real processes.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { parseRead, parseWritten } from '../../../src/client/kv-reply.ts';
import { ReplyError } from '../../../src/client/reply-parser.ts';
import type { RespConnection } from '../../../src/client/resp-connection.ts';
import { startCluster } from '../../support/cluster-fixture.ts';
import { connectResp3, explainKey, waitForHintDelivery } from '../../support/hints.ts';
import { until } from '../../support/until.ts';

test('fallbacks substitute for down primaries, except in strict keyspaces', async (t) => {
  const configuration = '[[keyspaces]]\nnumber = 7\nname = "strict"\nquorum = "strict"\n';
  const cluster = await startCluster({ nodes: 5, owner: t, configuration });
  const primaries = (await explainKey(cluster, 'k')).replicas.map(({ node }) => node);
  const index = (name: string) => Number(name.slice(1)) - 1;
  const [first = 0, ...downNodes] = primaries.map(index);
  const redis = await connectResp3(t, cluster, first);
  for (const node of downNodes) await cluster.kill(node);

  await t.test('the receipt names the fallbacks', async () => {
    const written = parseWritten(await sendUntilAccepted(redis, 'KV.PUT', 'k', 'v'));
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
    await cluster.kill(first);
    const [one, other] = others.map(index) as [number, number];
    const fallbackCoordinator = await connectResp3(t, cluster, one);
    const written = parseWritten(
      await sendUntilAccepted(fallbackCoordinator, 'KV.PUT', 'k', 'alone'),
    );
    ok(written.isApplied);
    deepEqual(written.nodes.toSorted(), others);
    deepEqual(written.fallbacks.toSorted(), others);
    const read = parseRead(await (await connectResp3(t, cluster, other)).send('KV.GET', 'k'));
    equal(read.value?.toString(), 'alone');
    const refused = await fallbackCoordinator.send('DEL', 'k');
    ok(refused instanceof ReplyError && refused.word === 'NOREPLICAS', String(refused));
  });

  await t.test('the primaries get the writes, and the fallbacks remove their copies', async () => {
    for (const node of [first, ...downNodes]) await cluster.restart(node);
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

/**
 * Retries a command until it is accepted, because the nodes must first detect that their peers are
 * down.
 */
function sendUntilAccepted(redis: RespConnection, ...words: string[]) {
  return until(`${words.join(' ')} is accepted`, async () => {
    const reply = await redis.send(...words);
    return reply instanceof ReplyError ? undefined : reply;
  });
}
