// Tests that keys expire as usual on a node that has lost the flags of their slots with a table.

import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import type { Engine } from '../../../../../src/parts/storage/engine.ts';
import { LogStructuredEngine } from '../../../../../src/parts/storage/log-structured-engine.ts';
import { member } from '../../../../cluster/cluster.ts';
import { QueueScenario } from '../../../../scenarios/test-queue-scenario.ts';

const TTL_MS = 20_000;

test('a node reports and uncounts the expiries of slots that it has repaired', async (t) => {
  const { mock } = t.mock.method(LogStructuredEngine.prototype, 'setExpiryHorizon');
  const s = await QueueScenario.start(3, { server: { notifyKeyspaceEvents: 'Ex' } });
  const { cluster, world } = s;
  const keys: string[] = [];
  const writeKeys = async (name: string) => {
    for (let at = 0; at < 20; at++) {
      keys.push(`{${at}}:${name}`);
      await s.run('n1', `SET {${at}}:${name} value PX ${TTL_MS}`);
    }
  };
  await writeKeys('in-table');
  const engines = mock.calls.map((call) => call.this as Engine);
  const engine = engines.find(({ identity }) => identity.nodeId === member('n1').id) as Engine;
  engine.snapshot().release();
  await world.runFor(300);
  await writeKeys('in-log');
  const endMs = world.nowMs + TTL_MS;

  cluster.crash('n1');
  const { directory } = world.node('n1');
  const [table = '', ...others] = directory.names().filter((name) => name.startsWith('table-'));
  deepEqual(others, []);
  directory.flipBit(table, directory.sizeOf(table) - 5);
  await world.settle(cluster.start('n1'));
  await world.pollUntil(() => !directory.names().includes(table) && cluster.isRebuilt(), TTL_MS);

  // Without n2, an event needs the report of n1, and no purge erases the keys.
  await world.settle(cluster.stop('n2'));
  const subscriber = await s.connect('n3', 'SUBSCRIBE __keyevent@0__:expired');
  equal(await s.run('n1', 'DBSIZE'), keys.length);
  await world.runFor(endMs + 1_000 - world.nowMs);
  deepEqual(subscriber.pushes.map((push) => push[2]).sort(), keys.sort());
  equal(await s.run('n1', 'DBSIZE'), 0);
});
