// A holder that keeps delaying writes loses its lease, and a healthy holder keeps it.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { LeaseScenario } from '../../../../scenarios/test-lease-scenario.ts';

/** This is well below the time after which a single write ends a lease. */
const LATE_MS = 40;

/** Writes through n2 for a while, and returns how many writes have waited for a late holder. */
async function countDelayed(s: LeaseScenario, command: string, forMs: number): Promise<number> {
  let count = 0;
  for (const endMs = s.world.nowMs + forMs; s.world.nowMs < endMs; await s.world.runFor(200)) {
    if ((await s.time('n2', command)).tookMs >= LATE_MS) count += 1;
  }
  return count;
}

for (const command of ['SET a 1', 'INCR k']) {
  test(`a holder that is late for each ${command} loses its lease`, async () => {
    const s = await LeaseScenario.held('n2');
    s.delay('n2', 'n1', LATE_MS);
    const count = await countDelayed(s, command, 4_000);
    ok(count >= 5 && count <= 15, `${count} writes were delayed`);
    equal(await countDelayed(s, command, 5_000), 0);
    equal(s.countersOf('n2').late, 1);
  });
}

test('a holder that is late again waits longer for its next lease', async () => {
  const s = await LeaseScenario.held('n2');
  s.delay('n2', 'n1', LATE_MS);
  while (s.countersOf('n2').late < 2)
    ok((await countDelayed(s, 'SET a 1', 200)) <= 1 && s.world.nowMs < 60_000);
  await s.world.runFor(200);
  equal(await countDelayed(s, 'SET a 1', 15_000), 0);
  s.world.network.healAll();
  await s.untilHeld('n1');
});

test('a holder keeps its lease if all disks are slow', async () => {
  const s = await LeaseScenario.held('n2');
  for (const { directory } of s.world.nodes()) directory.setPace({ syncMs: 25 });
  for (let count = 0; count < 100; count++) await s.run('n2', count % 2 ? 'SET a 1' : 'INCR k');
  deepEqual([s.countersOf('n1').acquired, s.countersOf('n2').late], [1, 0]);
});

test('a holder keeps its lease through occasional pauses, however many writes wait', async () => {
  const s = await LeaseScenario.held('n2');
  for (let pause = 0; pause < 10; pause++) {
    s.world.node('n1').pause();
    const writes = [];
    for (let count = 0; count < 10; count++) {
      writes.push(s.cluster.connect('n2').send('SET', `k${count}`, 1));
      await s.world.runFor(6);
    }
    s.world.node('n1').resume();
    await s.world.settle(Promise.all(writes));
    for (let count = 0; count < 10; count++) await s.run('n2', 'SET a 1');
    await s.world.runFor(300);
  }
  deepEqual([s.countersOf('n1').acquired, s.countersOf('n2').late], [1, 0]);
});
