// Clients notice no routine event. Each event happens once, in a cluster of three or of six nodes.
// KVORUM_FUZZ=2 tries each event on both.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { isThorough } from '../../test/support/inputs/test-repeats.ts';
import { EVENTS } from './events/events.ts';
import { formatReport } from './routine-command.ts';
import { runRoutine } from './routine-run.ts';

const RUNS = 4;
/** Six nodes take twice as long as three, so only one of the four runs in CI has six. */
const SEEDS = isThorough ? [1, 2, 3, 4, 5, 6, 7, 8] : [1, 2, 3, 8];

for (const seed of SEEDS) {
  const index = seed - 1;
  const nodes = (index + Math.floor(index / RUNS)) % 2 === 0 ? 3 : 6;
  const events = Object.keys(EVENTS).filter((_, row) => row % RUNS === index % RUNS);
  test(`clients notice no routine event, seed ${seed}`, async () => {
    const report = await runRoutine(seed, { nodes, events });
    equal(report.findings.length, 0, formatReport(report));
    deepEqual(report.completedEvents, events);
    ok(report.streams > 100 * events.length, `only ${report.streams} streams were checked`);
    ok(report.localReads > 50 * events.length, `only ${report.localReads} reads were local`);
  });
}
