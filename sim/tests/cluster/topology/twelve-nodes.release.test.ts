// Runs twelve nodes, which have over a hundred replica groups, under faults and membership changes.

import { deepEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { runScenario } from '../../../runs/scenario.ts';
import { runSerial } from '../../../runs/serial-run.ts';

const OPTIONS = { nodes: 12, faultProfile: { hasMoves: true } };
const REPLAY = 'replay: npm run sim -- --nodes 12 --moves';

test('twelve nodes keep all guarantees under faults and moves', async () => {
  const { acknowledged, findings } = await runScenario(1, OPTIONS);
  deepEqual(findings, [], `${REPLAY} --seed 1`);
  ok(acknowledged > 50, `only ${acknowledged} writes were acknowledged`);
});

test('twelve nodes are strictly serializable under faults and moves', async () => {
  let acknowledged = 0;
  for (const seed of [1, 3, 6]) {
    const report = await runSerial(seed, OPTIONS);
    acknowledged += report.acknowledged;
    deepEqual(report.findings, [], `${REPLAY} --serial --seed ${seed}`);
  }
  ok(acknowledged > 100, `only ${acknowledged} writes were acknowledged`);
});
