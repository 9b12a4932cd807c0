// Tests that "Healthy" is true and that safe-to-stop is safe, under accidents that last.

import { deepEqual, match } from 'node:assert/strict';
import { test } from 'node:test';
import { ACCIDENTS, type AccidentName } from '../../../../faults/accidents.ts';
import { type Adviser, REAL_ADVISER } from '../../../../oracles/health-oracle.ts';
import { runAccidents } from '../../../../runs/accident-run.ts';
import { SimRandom } from '../../../../world/sim-random.ts';

const NAMES = Object.keys(ACCIDENTS) as AccidentName[];
/** The release suite raises this factor. */
const SEEDS = Number(process.env.KVORUM_FUZZ ?? 1);

for (const [index, accident] of NAMES.entries()) {
  test(`the status and safe-to-stop are right on three nodes with a ${accident}`, async () => {
    for (let seed = index; seed < index + SEEDS; seed++) {
      deepEqual(await runAccidents({ seed, nodes: 3, accidents: [accident] }), [], `seed ${seed}`);
    }
  });
}

test('the status and safe-to-stop are right on six nodes with two accidents', async () => {
  for (let seed = 1; seed <= 3 * SEEDS; seed++) {
    const random = new SimRandom(seed);
    const accidents = [random.pick(NAMES), random.pick(NAMES)];
    deepEqual(await runAccidents({ seed, nodes: 6, accidents }), [], `seed ${seed}: ${accidents}`);
  }
});

test('the oracle detects advice that relies on heartbeats alone', async () => {
  const areAllHeard: Adviser['isHealthy'] = (node) => {
    return node.cluster.status().members.every(({ health }) => health.state === 'alive');
  };
  const run = { seed: 1, nodes: 3, accidents: ['read-only disk'] } as const;
  const content = { ...REAL_ADVISER, isHealthy: areAllHeard };
  match((await runAccidents({ ...run, adviser: content })).join(), /say "Healthy" despite a fault/);
  const mayStop: Adviser['mayStop'] = async (node, name) => {
    const isSound = node.metrics().health.get(name)?.fault === undefined;
    return isSound && areAllHeard(node);
  };
  const careless = { ...REAL_ADVISER, mayStop };
  match((await runAccidents({ ...run, adviser: careless })).join(), /no node served all writes/);
});
