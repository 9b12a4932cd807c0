// Runs a quick subset of the oracle in races.ts. races.long.test.ts covers all pairs and other
// cluster configurations.

import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import { seedsFrom } from '../../test/support/inputs/test-repeats.ts';
import { findRaceAnomalies, hasSet } from './races.ts';

test('SET and any other command that race on one key end in a serial order', async () => {
  for (const seed of seedsFrom(1, 1)) {
    deepEqual(await findRaceAnomalies(seed, { nodes: 3, repeats: 1, only: hasSet }), []);
  }
});
