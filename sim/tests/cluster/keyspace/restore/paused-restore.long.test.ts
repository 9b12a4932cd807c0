// A node is frozen at various stages of a restore, which yields to newer values by itself, and so
// is never stopped as an abandoned write (src/dynamo/protocol/write-guard.ts).

import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { slotOf } from '../../../../../src/dynamo/ring/slot.ts';
import { LATEST } from '../../../../cluster/cluster.ts';
import { QueueScenario } from '../../../../scenarios/test-queue-scenario.ts';

const KEYS = Array.from({ length: 20 }, (_, index) => `k${index}`);
const DELAYS_MS = [0.2, 0.6, 1, 1.5, 2.5];

test('a restore runs to its end after a freeze', async () => {
  const s = await QueueScenario.start(5, { requestMs: 3_000 });
  const { backup } = s.cluster.node('n1') as Node;
  await s.send('n2', 'MSET', ...KEYS.flatMap((key) => [key, 'v']));
  await s.world.runFor(6_000);
  const slots = KEYS.map((key) => slotOf(Buffer.from(key))).sort((a, b) => a - b);
  const { parts } = await s.world.settle(backup.copies({ keyspace: LATEST, slots }));
  for (const frozen of ['n1', 'n2']) {
    for (const delayMs of DELAYS_MS) {
      await s.send('n2', 'DEL', ...KEYS);
      await s.world.runFor(1_500);
      const { time } = await s.world.settle(backup.survey(LATEST));
      const machine = s.world.node(frozen);
      s.world.after(delayMs, 'the freeze begins', () => machine.pause());
      s.world.after(1_200, 'the freeze ends', () => machine.resume());
      const restoring = backup.restore({ keyspace: LATEST, extent: 'all', time, parts });
      const counts = await s.world.settle(restoring);
      deepEqual(counts, { written: KEYS.length, deleted: 0, left: 0 }, `${frozen}, ${delayMs} ms`);
      await s.world.runFor(2_500);
    }
  }
});
