// Tests what Redis clients receive from a node that is a replica for only some of their keys.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import type { Word } from '../../../../cluster/redis-client.ts';
import { ReplyError } from '../../../../cluster/redis-client.ts';
import { RedisCluster } from '../../../../cluster/redis-cluster.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const KEYS = Array.from({ length: 40 }, (_, i) => `k${i}`);

test('a node serves keys for which it is not a replica', async (t) => {
  const world = new SimWorld(1);
  const cluster = await RedisCluster.started(world, 5, { storage: {}, antiEntropyMs: 3_600_000 });
  const { counters } = (cluster.node('n1') as Node).plain;
  const client = cluster.connect('n1');
  const sendAll = async (commands: readonly Word[][], to = client) => {
    const replies = await world.settle(Promise.all(commands.map((words) => to.send(...words))));
    return replies.map((reply) => (reply instanceof ReplyError ? reply.text : String(reply)));
  };
  const countUnbatched = () =>
    Object.values(counters.unbatched).reduce((sum, count) => sum + count);
  const foreign = KEYS.filter((key) => !cluster.holders(`0/${key}`).includes('n1'));
  const writeAndRead = async (value: string) => {
    const commands = foreign.flatMap((key) => [
      ['SET', key, value, 'EX', 100],
      ['GET', key],
    ]);
    assert.deepEqual(
      await sendAll(commands),
      foreign.flatMap(() => ['OK', value]),
    );
  };
  await world.runFor(2_000);
  // The first requests make the node read the clocks of its peers.
  await writeAndRead('first');

  await t.test('in batches for a non-cluster client, including MSET, MGET and expiry', async () => {
    const [alone, forwarded] = [countUnbatched(), counters.batched.forwarded];
    await writeAndRead('second');
    assert.equal(counters.batched.forwarded - forwarded, 2 * foreign.length);
    assert.match((await sendAll([['TTL', foreign[0] as string]])).join(), /^(99|100)$/);
    assert.deepEqual(await sendAll([['MSET', ...KEYS.flatMap((key) => [key, key])]]), ['OK']);
    await world.runFor(100);
    assert.deepEqual(await sendAll([['MGET', ...KEYS]]), [KEYS.join()]);
    assert.equal(countUnbatched(), alone);
    const [info = ''] = await sendAll([['INFO', 'kvorum']]);
    const batched = counters.batched.local + counters.batched.forwarded;
    assert.ok(
      info.includes(`batched_requests:${batched}\r\nunbatched_requests:${alone}\r\n`),
      info,
    );
    assert.ok(foreign.length > 5 && counters.batched.forwarded - forwarded >= 4 * foreign.length);
  });

  await t.test("in batches and in the client's order, even if frames are reordered", async (t) => {
    const key = foreign[0] as string;
    const holders = cluster.holders(`0/${key}`);
    const written: string[] = [];
    for (const name of holders) {
      const { forwarded } = (cluster.node(name) as Node).plain;
      const { put } = forwarded;
      t.mock.method(forwarded, 'put', (...args: Parameters<typeof put>) => {
        written.push(String(args[1].view()));
        return put(...args);
      });
      world.network.setLink('n1', name, { delayMsMean: 3, reorderChance: 1 });
    }
    const alone = countUnbatched();
    const values = Array.from({ length: 30 }, (_, i) => `v${i}`);
    for (const value of values) {
      void client.send('SET', key, value);
      await world.runFor(0.5);
    }
    assert.deepEqual(await sendAll([['GET', key]]), ['v29']);
    for (const name of holders) world.network.setLink('n1', name, {});
    assert.deepEqual(written, values);
    assert.equal(countUnbatched(), alone);
  });

  await t.test('with MOVED for a client that routes by slots', async () => {
    const routing = cluster.connect('n1');
    await sendAll([['CLUSTER', 'SLOTS']], routing);
    for (const reply of await sendAll(
      foreign.map((key) => ['GET', key]),
      routing,
    )) {
      assert.match(reply, /MOVED \d+ /);
    }
  });
});
