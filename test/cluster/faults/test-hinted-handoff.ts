// Tests that writes continue while a node is down, and that the node receives them after it
// returns, without read repair. Uses real processes that are killed and restarted;
// fallbacks.release.test.ts covers larger clusters.

import { deepEqual, equal, ok } from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { parseRead } from '../../../src/tools/client/kv-reply.ts';
import { connectResp3, explainKey, hintsOn, waitForHintDelivery } from '../../support/hints.ts';
import { timesOf } from '../../support/inputs/test-repeats.ts';
import type { TestCluster } from '../../support/test-cluster.ts';
import { until } from '../../support/until.ts';

const KEYS = Array.from({ length: timesOf(100) }, (_, i) => `key-${i}`);

/** Leaves only n3 running. */
export async function testHintedHandoff(t: TestContext, cluster: TestCluster): Promise<void> {
  await waitForHintDelivery(cluster, [0, 1, 2]);
  const redis = await connectResp3(t, cluster, 0);
  for (const key of KEYS) equal(await redis.send('SET', key, 'before'), 'OK');
  await cluster.kill('n3');
  for (const key of KEYS) equal(await redis.send('SET', key, 'after'), 'OK');
  equal(await redis.send('DEL', 'key-0'), 1);
  // There is one hint per key, however often the key was written. The delete may have been
  // coordinated by the other node.
  const kept = await hintsOn(cluster, [0, 1]);
  ok(kept === KEYS.length || kept === KEYS.length + 1, `${kept} hints`);

  await t.test('explain shows which node is missing a write', async () => {
    const { hintsFor, isAgreed } = await explainKey(cluster, 'key-7');
    deepEqual([hintsFor, isAgreed], [['n3'], false]);
  });

  await t.test('hints survive a restart of the nodes that have them', async () => {
    await cluster.restart('n2');
    equal(await hintsOn(cluster, [0, 1]), kept);
  });

  await cluster.restart('n3');
  await waitForHintDelivery(cluster, [0, 1]);
  for (const key of KEYS.slice(1, 20)) ok((await explainKey(cluster, key)).isAgreed, key);
  // The nodes purge the tombstone of the deleted key at different times.
  const isAgreed = async () => (await explainKey(cluster, 'key-0')).isAgreed;
  await until('all nodes agree on the deleted key', isAgreed);
  await t.test('the restarted node has all data on its own disk', async () => {
    await Promise.all([cluster.kill('n1'), cluster.kill('n2')]);
    const alone = await connectResp3(t, cluster, 2);
    for (const [i, key] of KEYS.entries()) {
      const { value } = parseRead(await alone.send('KV.GET', key, 'R', '1'));
      equal(value?.toString(), i === 0 ? undefined : 'after', key);
    }
  });
}
