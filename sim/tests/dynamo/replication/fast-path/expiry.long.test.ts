// Every way to take a copy follows the same rules of expiry (replication/fast-path/reads/).

import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import { requestsIn } from '../../../../cluster/led-group.ts';
import { QueueScenario } from '../../../../scenarios/test-queue-scenario.ts';
import { withSeparateCheck } from '../../../../scenarios/test-separate-check.ts';

/** Of four nodes, three have a replica of the keys. */
const start = () => QueueScenario.start(4, { purgePauseMs: 600_000, requestMs: 3_000 });

/** Sends each command to each node at once, and expects the same replies from all nodes. */
async function expectEverywhere(s: QueueScenario, expected: Record<string, unknown>) {
  const readAll = async (name: string) => {
    const reads = Object.keys(expected).map(async (command) => {
      return [command, ...(await s.startPipeline(name, command))];
    });
    return { name, ...Object.fromEntries(await Promise.all(reads)) };
  };
  const { names } = s.cluster;
  const replies = await s.world.settle(Promise.all(names.map(readAll)));
  deepEqual(
    replies,
    names.map((name) => ({ name, ...expected })),
  );
}

test('no read returns a value that has expired before its confirmation', async () => {
  const s = await start();
  const node = s.cluster.node('n1')!;
  const endMs = Math.ceil(node.wallMs()) + 2_000;
  await s.pipeline(
    'n1',
    `SET string old PXAT ${endMs}`,
    `SET later old PXAT ${endMs + 5_000}`,
    'HSET hash f old',
    `PEXPIREAT hash ${endMs}`,
    'HSET fields f old',
    `HPEXPIREAT fields ${endMs} FIELDS 1 f`,
  );
  await s.world.runFor(endMs - node.wallMs() - 50);
  // The versions are compared before the expiry, so only the readers can notice it.
  const { network } = s.world;
  network.onFrame = (from, to) => {
    network.setLink(from, to, node.wallMs() < endMs ? { delayMsMin: 35 } : {});
  };
  await expectEverywhere(s, {
    'GET string': null,
    'GET later': 'old',
    'TYPE hash': 'none',
    'HGET hash f': null,
    'TYPE fields': 'none',
    'HGET fields f': null,
  });
});

test('no read finds a key expired while the leader removes its expiry', async () => {
  const s = await start();
  await s.pipeline('n1', 'SET {k}string old PX 500', 'HSET {k}hash f old', 'PEXPIRE {k}hash 500');
  await s.world.runFor(400);
  const { network } = s.world;
  network.onFrame = (from, to, frame) => {
    const isEntry = requestsIn(frame).some(({ kind }) => kind === 'log-append');
    network.setLink(from, to, isEntry ? { delayMsMin: 300, reorderChance: 1 } : {});
  };
  const writing = s.startPipeline(
    'n1',
    withSeparateCheck('PERSIST {k}string'),
    withSeparateCheck('PERSIST {k}hash'),
  );
  await s.world.runFor(150);
  await expectEverywhere(s, { 'GET {k}string': 'old', 'TYPE {k}hash': 'hash' });
  deepEqual(await s.world.settle(writing), [1, 1]);
});
