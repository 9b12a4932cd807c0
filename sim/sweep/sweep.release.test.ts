// The full form of the sweep. It prints the counts and the processor time of each case, because the
// steps inside built-ins are only estimated.

import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import { installStepCounter } from './step-counter.ts';
import { describeCase } from './sweep-case.ts';

installStepCounter();
const { listCases } = await import('./derived-cases.ts');
const { Sweep } = await import('./sweep.ts');
const sweep = new Sweep('full');
const FIGURES = [
  'size',
  'steps',
  'handlerRuns',
  'heapBytes',
  'loggedBytes',
  'cpuMs',
  'bystanderWaitMs',
] as const;

for (const sweepCase of listCases('full')) {
  test(describeCase(sweepCase), async (t) => {
    const { findings, small, large } = await sweep.run(sweepCase);
    if (small !== undefined && large !== undefined) {
      const figures = FIGURES.map((name) => {
        return `${name} ${Math.round(small[name])} → ${Math.round(large[name])}`;
      });
      t.diagnostic(figures.join(', '));
    }
    for (const finding of findings) t.diagnostic(finding);
    deepEqual(findings, []);
  });
}
