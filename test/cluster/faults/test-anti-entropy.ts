// Tests anti-entropy with real processes. `kvorum repair` compares the replicas of a cluster. Then
// a node loses its disk, and anti-entropy restores its data without read repair or hints.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { rm } from 'node:fs/promises';
import type { TestContext } from 'node:test';
import { parseRead } from '../../../src/tools/client/kv-reply.ts';
import type { ClusterNode } from '../../../src/tools/testing/start-cluster.ts';
import { LONG_TIMEOUT } from '../../support/clients/load.ts';
import { runKvorum } from '../../support/cluster-fixture.ts';
import { metricsOf } from '../../support/node-metrics.ts';
import type { TestCluster } from '../../support/test-cluster.ts';
import { until } from '../../support/until.ts';

const KEYS = 1_000;
const VICTIM = 2;

/** Leaves only n3 running. */
export async function testAntiEntropy(t: TestContext, cluster: TestCluster): Promise<void> {
  const [first] = cluster.nodes;
  const victim = cluster.nodes[VICTIM] as ClusterNode;
  for (const node of cluster.nodes) {
    await until(`${node.name} has no slot to rebuild`, async () => {
      return (await metricsOf(node))('kvorum_refilling_slots') === 0;
    });
  }
  const redis = await cluster.connect(0, LONG_TIMEOUT);
  t.after(() => redis.close());
  const written = Array.from({ length: KEYS }, (_, i) => redis.send('SET', `key-${i}`, `${i}`));
  ok((await Promise.all(written)).every((reply) => reply === 'OK'));
  const deleted = Array.from({ length: KEYS / 10 }, (_, i) => redis.send('DEL', `key-${10 * i}`));
  ok((await Promise.all(deleted)).every((reply) => reply === 1));
  const url = ['--url', first.httpUrl];

  await t.test('kvorum repair reports what it did', async () => {
    const whole = await runKvorum(['repair', '--wait', '--json', ...url]);
    const { isRunning, slotsDone, slotsTotal, missed } = JSON.parse(whole.stdout);
    deepEqual([whole.code, isRunning, slotsDone, missed], [0, false, slotsTotal, []]);
    equal(slotsTotal, 2 * 2 * 16_384);
    await until(
      'anti-entropy has compared n1 with two nodes',
      async () => {
        const response = await fetch(`${first.httpUrl}/v1/status`);
        return Object.keys(((await response.json()) as { sync: object }).sync).length === 2;
      },
      { everyMs: 250 },
    );
    const status = JSON.parse((await runKvorum(['status', '--json', ...url])).stdout);
    deepEqual(Object.keys(status.sync).sort(), ['n2', 'n3']);
    const sync = await fetch(`${first.httpUrl}/v1/keyspaces/default/sync`);
    const { slots } = (await sync.json()) as { slots: { fromSlot: number; inSyncMs: number }[] };
    ok(slots[0]?.fromSlot === 0 && slots.every(({ inSyncMs }) => inSyncMs > 0));
  });

  await cluster.kill(victim);

  await t.test('repair reports unreachable nodes and rejects bad arguments', async () => {
    const some = ['--slots', '0-99', '--keyspace', 'default'];
    const missing = await runKvorum(['repair', ...some, '--wait', ...url]);
    equal(missing.code, 3);
    match(missing.stdout, /^repair 2: \d+ of 200 slots compared, .*not fully compared: n3$/m);
    for (const slots of ['9-3', '16384', 'all']) {
      equal((await runKvorum(['repair', '--slots', slots, ...url])).code, 2, slots);
    }
    equal((await runKvorum(['repair', '--keyspace', 'nowhere', ...url])).code, 2);
    const origin = { origin: 'https://evil.example' };
    const refused = await fetch(`${first.httpUrl}/v1/repairs`, { method: 'POST', headers: origin });
    equal(refused.status, 403);
  });

  await t.test('a node with a wiped disk is rebuilt from its peers', async (t) => {
    await rm(victim.directory, { recursive: true });
    await cluster.restart(victim);
    await until('the victim votes in reads again', async () => {
      return (await metricsOf(victim))('kvorum_refilling_slots') === 0;
    });
    const metrics = await metricsOf(victim);
    ok(metrics('kvorum_antientropy_total{what="slots"}') > 0);

    await Promise.all([cluster.kill('n1'), cluster.kill('n2')]);
    const alone = await cluster.connect(VICTIM, LONG_TIMEOUT);
    t.after(() => alone.close());
    await alone.send('HELLO', '3');
    const reads = Array.from({ length: KEYS }, (_, i) =>
      alone.send('KV.GET', `key-${i}`, 'R', '1'),
    );
    for (const [i, reply] of (await Promise.all(reads)).entries()) {
      const { value } = parseRead(reply);
      equal(value?.toString(), i % 10 === 0 ? undefined : `${i}`, `key-${i}`);
    }
  });
}
