// Counts how often the reads of a large document parse it.

import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import type { Word } from '../../../cluster/redis-client.ts';
import { RedisCluster } from '../../../cluster/redis-cluster.ts';
import { SimWorld } from '../../../world/sim-host.ts';

for (const [size, itemCount] of [
  ['40 KB', 1_000],
  ['1 MB', 25_000],
] as const) {
  test(`ten pipelined reads parse a document of ${size} once, and see each write`, async () => {
    const world = new SimWorld(1);
    const cluster = await RedisCluster.started(world, 3);
    const client = cluster.connect('n1');
    const send = async (commands: Word[][]) => {
      return (await world.settle(client.sendTogether(commands))).map(String);
    };
    const countParses = () => {
      const counts = cluster.names.map(
        (name) => cluster.server(name)!.info.lastDocument.parseCount,
      );
      return counts.reduce((sum, count) => sum + count);
    };
    const items = Array.from({ length: itemCount }, (_, id) => ({ id, name: `item number ${id}` }));
    await send([['JSON.SET', 'shop', '$', JSON.stringify({ visits: 1, items })]]);
    const read = ['JSON.GET', 'shop', '$.visits'];

    deepEqual(await send(Array(10).fill(read)), Array(10).fill('[1]'));
    equal(countParses(), 1);

    // The write changes its own copy, and is then undone by the failing command.
    const failing = ['JSON.MSET', 'shop', '$.visits', '7', 'missing', '$.path', '1'];
    const replies = await send([
      read,
      failing,
      read,
      ['JSON.NUMINCRBY', 'shop', '$.visits', 1],
      read,
    ]);
    deepEqual([replies[0], ...replies.slice(2)], ['[1]', '[1]', '[2]', '[2]']);

    await world.runFor(1_000);
    const before = countParses();
    deepEqual(await send([read]), ['[2]']);
    equal(countParses(), before + 1, 'an unused document is dropped');
    client.close();
    await world.settle(cluster.closeAll());
  });
}
