// Tests commands that read or write a whole large collection, through every node: their
// replies cross the network as bytes, and their results need more than one entry.

import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { startCluster } from '../support/cluster-fixture.ts';
import { timesOf } from '../support/inputs/test-repeats.ts';

const BATCH = 2_000;
const BATCHES = timesOf(75);
const MEMBERS = BATCH * BATCHES;

const memberAt = (rank: number) => `member:${rank}:`.padEnd(70, 'x');

test('whole collections are listed, combined and trimmed', async (t) => {
  const cluster = await startCluster({ nodes: 3, owner: t });
  const clients = await Promise.all(
    cluster.nodes.map((node) => node.connect({ timeoutMs: 90_000 })),
  );
  t.after(() => Promise.all(clients.map((client) => client.close())));
  const send = async (node: number, ...words: (string | number)[]) => {
    const startMs = performance.now();
    const reply = await clients[node]?.send(...words);
    t.diagnostic(`${words[0]}: ${Math.round(performance.now() - startMs)} ms`);
    return reply;
  };
  for (let batch = 0; batch < BATCHES; batch++) {
    const ranks = Array.from({ length: BATCH }, (_, at) => batch * BATCH + at);
    const added = clients[0]?.send('ZADD', 'all', ...ranks.flatMap((at) => [at, memberAt(at)]));
    equal(await added, BATCH);
  }
  for (const node of clients.keys()) {
    const items = (await send(node, 'ZREVRANGE', 'all', 0, -1, 'WITHSCORES')) as Buffer[];
    equal(items.length, 2 * MEMBERS);
    deepEqual(items.slice(-4).map(String), [memberAt(1), '1', memberAt(0), '0']);
  }
  equal(await send(1, 'ZUNIONSTORE', 'doubled', 2, 'all', 'all'), MEMBERS);
  equal(await send(2, 'ZREMRANGEBYRANK', 'all', 0, MEMBERS / 2 - 1), MEMBERS / 2);
  equal(await send(0, 'ZSCORE', 'all', memberAt(7)), null);
  equal(String(await send(0, 'ZSCORE', 'doubled', memberAt(7))), '14');
  equal(await send(1, 'ZINTERCARD', 2, 'all', 'doubled'), MEMBERS / 2);
});
