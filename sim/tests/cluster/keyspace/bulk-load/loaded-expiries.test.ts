// The job that writes a table counts its expiring keys, so that no main thread has to read them.

import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { ExpiringKeys } from '../../../../../src/dynamo/replication/replica/expiry/expiring-keys.ts';
import { encodeBatch } from '../../../../cluster/load-batches.ts';
import {
  createStrings,
  LoadScenario,
  TableGate,
} from '../../../../scenarios/test-load-scenario.ts';

async function countExpiring(s: LoadScenario): Promise<number> {
  let count = 0;
  for (const name of s.cluster.names) {
    count += Number(/expires=(\d+)/.exec(String(await s.send(name, 'INFO', 'keyspace')))?.[1] ?? 0);
  }
  return count;
}

test('expiring keys are counted at once, unless clients have replaced them', async (t) => {
  const gate = new TableGate();
  const s = await LoadScenario.start({ saboteur: gate.saboteur });
  const recount = t.mock.method(ExpiringKeys.prototype, 'recount');
  const expiresAt = Math.floor(s.node().wallMs()) + 60_000;
  const keys = createStrings(10, '{tag}').map((key) => ({ ...key, expiresAt }));
  const loading = s.startBatch(encodeBatch(keys));
  await s.world.runUntil(() => gate.waiting === 3);
  equal(await s.send('n2', 'SET', '{tag}0', 'kept'), 'OK');
  equal(await s.send('n2', 'SET', '{tag}1', 'prolonged', 'EX', 600), 'OK');
  await s.world.runFor(200);
  gate.open();
  await s.world.settle(loading);
  equal(await countExpiring(s), 9);
  await s.world.runFor(61_000);
  equal(await countExpiring(s), 1);
  equal(await s.send('n3', 'DBSIZE'), 2);
  equal(recount.mock.callCount(), 0);
});
