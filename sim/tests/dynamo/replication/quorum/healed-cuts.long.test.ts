// Tests reads while the links of a node that was cut off come back one after another. The copy on a
// fallback may then be outdated, and must not complete a quorum.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { ReplyError, type Value } from '../../../../cluster/redis-client.ts';
import { SETTLE_MS, SplitScenario } from '../../../../scenarios/test-split-scenario.ts';

test('a primary that regains only the fallbacks does not return their old copy', async () => {
  const s = await SplitScenario.start();
  const [writer, , lone] = s.primaries;
  await s.split([lone]);
  equal(await s.run(writer, 'SET {a} old'), 'OK');
  // The log sends nothing to fallbacks.
  equal(await s.run(writer, 'GETSET {a} new'), 'old');
  const [, values] = (await s.run(writer, 'KV.GET {a} R 3')) as Value[];
  deepEqual(values, ['new'], 'the fallback counts in addition to a majority');
  s.reconnect(lone, s.fallbacks);
  deepEqual(await readWhileHealing(s, lone, ['{a}']), []);
  await s.heal();
  equal(await s.run(lone, 'GET {a}'), 'new');
});

test('no read is stale while a node with fallback copies regains link after link', async () => {
  const s = await SplitScenario.start();
  const { names } = s.cluster;
  const random = s.world.random.fork('cuts');
  const keys = Array.from({ length: 24 }, (_, index) => `key${index}`);
  const writeAll = async (node: string, command: string, value: string) => {
    for (const key of keys) ok(!((await s.send(node, command, key, value)) instanceof ReplyError));
  };
  const [writer, ...others] = s.primaries;
  for (const absent of others) {
    await s.split([absent]);
    await writeAll(writer, 'SET', 'oldest');
    const lone = names.find((name) => {
      return name !== writer && s.cluster.node(name)?.metrics().hintsPending.size;
    });
    ok(lone !== undefined, 'a node holds fallback copies');
    const cut = names.filter((name) => name !== lone);
    await s.split([lone]);
    s.reconnect(absent, cut);
    await s.world.runFor(SETTLE_MS);
    await writeAll(writer, 'SET', 'old');
    await writeAll(writer, 'GETSET', 'new');
    const values: Value[] = [];
    while (cut.length > 0) {
      s.reconnect(lone, cut.splice(cut.indexOf(random.pick(cut)), 1));
      values.push(...(await readWhileHealing(s, lone, keys)));
    }
    deepEqual([...new Set(values)], ['new']);
  }
});

/** Reads the keys for a while, and returns the replies other than errors. */
async function readWhileHealing(
  { cluster, world }: SplitScenario,
  node: string,
  keys: readonly string[],
): Promise<Value[]> {
  const client = cluster.connect(node);
  const replies: Value[] = [];
  for (let round = 0; round < 10; round++) {
    replies.push(...(await world.settle(Promise.all(keys.map((key) => client.send('GET', key))))));
    await world.runFor(250);
  }
  client.close();
  return replies.filter((reply) => !(reply instanceof ReplyError));
}
