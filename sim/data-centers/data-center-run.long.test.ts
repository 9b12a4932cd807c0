// Clusters survive the events of the run with data centers. Each event and each of the manual's
// layouts occurs. KVORUM_FUZZ=2 adds seeds that choose for themselves.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { isThorough } from '../../test/support/inputs/test-repeats.ts';
import { formatReport } from './data-center-command.ts';
import { runDataCenters } from './data-center-run.ts';
import type { DataCenterChoices } from './plan.ts';

const RUNS: readonly DataCenterChoices[] = [
  { layout: '3+3', events: ['flap', 'loss'] },
  { layout: '3+2', events: ['cut', 'loss'] },
  { layout: '2+2+1', events: ['node-crash', 'loss'] },
  { layout: '2+1', events: ['outage', 'loss', 'addition'] },
  ...Array.from({ length: isThorough ? 10 : 0 }, () => ({})),
];

for (const [index, choices] of RUNS.entries()) {
  const seed = index + 3;
  test(`a cluster survives the events of its data centers, seed ${seed}`, async () => {
    const report = await runDataCenters(seed, choices);
    equal(report.findings.length, 0, formatReport(report));
    deepEqual(report.completedEvents, report.events);
    ok(report.writes > 100, `only ${report.writes} writes were checked`);
    ok(report.announcedWrites > 10, `only ${report.announcedWrites} messages were checked`);
  });
}
