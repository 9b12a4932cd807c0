// A NOLOOP client is notified of the writes of other clients, and not of its own writes.

import { deepEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { CostScenario } from '../../../../scenarios/test-cost-scenario.ts';

const scenario = await CostScenario.start(4, { decides: true });
const { cluster, world } = scenario;
// Requests that are sent together arrive together, and so share a batch.
world.network.setQuality({ delayMsMin: 0.1, delayMsMean: 0, tailChance: 0 });
const tags = scenario.oneOfEachGroup(scenario.keysWhere(() => true));
const INCREMENT = "for _, key in ipairs(KEYS) do redis.call('HINCRBY', key, ARGV[1], 1) end";

/** Creates a hash for each tag, and connects a client that has read them. */
async function beginTracking(name: string, hashTags: readonly string[], mode: string[] = []) {
  const keys = hashTags.map((tag) => `{${tag}}${name}`).sort();
  const own = cluster.connect('n1');
  const other = cluster.connect('n1');
  const increment = (field: string, script = INCREMENT) => [
    'EVAL',
    script,
    keys.length,
    ...keys,
    field,
  ];
  await world.settle(other.send(...increment('other')));
  await world.runFor(100);
  await world.settle(own.send('HELLO', 3));
  await world.settle(own.send('CLIENT', 'TRACKING', 'ON', 'NOLOOP', ...mode));
  for (const key of keys) await world.settle(own.send('HGETALL', key));
  async function invalidatedBy(...requests: Promise<unknown>[]) {
    await world.settle(Promise.all(requests));
    await world.runFor(100);
    return [...new Set(own.pushes.splice(0).flatMap(([, names]) => names))].sort();
  }
  return { keys, own, other, increment, invalidatedBy };
}

for (const mode of [[], ['BCAST', 'PREFIX', '{']]) {
  for (const [where, hashTags] of Object.entries({
    'in a group': tags.slice(0, 1),
    'across groups': tags,
  })) {
    const name = ['NOLOOP', ...mode.slice(0, 1), where].join(' ');
    test(`${name} hides only the client's own writes`, async () => {
      const { keys, own, other, increment, invalidatedBy } = await beginTracking(
        name,
        hashTags,
        mode,
      );
      deepEqual(await invalidatedBy(own.send(...increment('own'))), []);
      const third = cluster.connect('n1');
      for (let round = 0; round < 20; round++) {
        // The two writes wait for the batch of a third client, which changes other keys.
        const otherKeys = keys.map((key) => `busy ${key}`);
        const busy = third.send('EVAL', INCREMENT, keys.length, ...otherKeys, 'third');
        if (round % 2 === 1) await world.runFor(round / 20);
        const writes = [other.send(...increment('other')), own.send(...increment('own'))];
        deepEqual(await invalidatedBy(busy, ...writes), keys);
      }
      own.close();
    });
  }
}

test('NOLOOP hides the writes of a large transaction', async () => {
  for (const tag of tags) {
    const { keys, own, other, increment, invalidatedBy } = await beginTracking('large', [tag]);
    const script = `redis.call('DBSIZE') ${INCREMENT}`;
    deepEqual(await invalidatedBy(own.send(...increment('own', script))), []);
    deepEqual(await invalidatedBy(other.send(...increment('other', script))), keys);
  }
  ok(cluster.running().some((node) => node.metrics().log.largeTransactions > 0));
});
