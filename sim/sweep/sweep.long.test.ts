// The quick form of the sweep, and its canaries.

import { deepEqual, match } from 'node:assert/strict';
import { test } from 'node:test';
import { setFlagsFromString } from 'node:v8';
import { installStepCounter } from './step-counter.ts';
import { describeCase } from './sweep-case.ts';

// Most code runs too briefly here to repay the slowest tier of the compiler.
setFlagsFromString('--no-turbofan');
installStepCounter();
const { CANARIES, withDefect } = await import('./canaries.ts');
const { listCases } = await import('./derived-cases.ts');
const { Sweep } = await import('./sweep.ts');
const sweep = new Sweep('quick');

for (const [dimension, cases] of Map.groupBy(listCases('quick'), (each) => each.dimension)) {
  test(`no cost grows too fast with the ${dimension}`, async () => {
    const failures: Record<string, readonly string[]> = {};
    for (const sweepCase of cases) {
      const { findings } = await sweep.run(sweepCase);
      if (findings.length > 0) failures[describeCase(sweepCase)] = findings;
    }
    deepEqual(failures, {});
  });
}

for (const { defect, finding, name, sweepCase } of CANARIES) {
  test(`canary: the sweep reports ${name}`, async () => {
    deepEqual((await sweep.run(sweepCase)).findings, []);
    const { findings } = await withDefect(defect, () => sweep.run(sweepCase));
    match(findings.join('\n'), finding);
  });
}
