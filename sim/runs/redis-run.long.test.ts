// Checks that the guarantees to Redis clients hold under faults. See redis-run.ts.

import { deepEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { seedsFrom } from '../../test/support/inputs/test-repeats.ts';
import { runRedis } from './redis-run.ts';

for (const seed of seedsFrom(1, 0.8)) {
  test(`transactions, scripts, channels and caches under faults, seed ${seed}`, async () => {
    const { findings, acknowledged } = await runRedis(seed);
    deepEqual(findings, [], `replay: npm run sim -- --redis --seed ${seed}`);
    ok(acknowledged > 20, `only ${acknowledged} transactions were acknowledged`);
  });
}
