// Checks that the guarantees to Redis clients hold under faults. See redis-run.ts.

import { deepEqual, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { Publisher } from '../../src/redis/services/pubsub/publisher.ts';
import { seedsFrom } from '../../test/support/inputs/test-repeats.ts';
import { RedisScenario } from '../scenarios/test-scenario.ts';
import { ScriptMessageWorkload } from '../workloads/script-message-workload.ts';
import { runRedis } from './redis-run.ts';

for (const seed of seedsFrom(1, 0.8)) {
  test(`transactions, scripts, channels and caches under faults, seed ${seed}`, async () => {
    const { findings, acknowledged } = await runRedis(seed);
    deepEqual(findings, [], `replay: npm run sim -- --redis --seed ${seed}`);
    ok(acknowledged > 20, `only ${acknowledged} transactions were acknowledged`);
  });
}

test('canary: a message of a script that is lost without a disconnect is caught', async (t) => {
  const { cluster, world } = await RedisScenario.begin();
  const workload = new ScriptMessageWorkload(cluster);
  const runScriptAndCheck = async () => {
    await workload.beginScript('n2');
    await world.sleep(3_000);
    await workload.check();
  };
  await world.settle(workload.prepare());
  await world.settle(runScriptAndCheck());
  deepEqual(workload.findings, []);
  t.mock.method(Publisher.prototype, 'send', () => undefined);
  await world.settle(runScriptAndCheck());
  match(workload.findings.join(), /lost silently: message 2 on n3/);
});
