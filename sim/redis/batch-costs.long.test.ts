// Holds the frames and syncs of small batches and forwarded requests on six nodes, each of which
// has 16 clients that send one request or pipeline after the other.

import { ok } from 'node:assert/strict';
import { test } from 'node:test';
import { CostScenario, type Load } from './test-cost-scenario.ts';

interface Case extends Pick<Load, 'client' | 'command' | 'depth' | 'rounds'> {
  /** The limits for one request, about 15 % above the counts that this test prints. */
  readonly frames: number;
  readonly syncs: number;
}

const incr = (key: string) => ['INCR', key];
const set = (key: string) => ['SET', key, 'value'];
const get = (key: string) => ['GET', key];

const CASES: readonly Case[] = [
  { client: 'cluster', command: incr, depth: 1, rounds: 16, frames: 0.55, syncs: 0.3 },
  { client: 'plain', command: incr, depth: 1, rounds: 16, frames: 2.05, syncs: 0.38 },
  { client: 'plain', command: set, depth: 16, rounds: 3, frames: 0.13, syncs: 0.065 },
  { client: 'plain', command: get, depth: 16, rounds: 3, frames: 0.095, syncs: 0.005 },
];

test('requests on six nodes stay within their limits of frames and syncs', async (t) => {
  const s = await CostScenario.start(6, { decides: true });
  // Six saturated nodes on two cores have this utilization.
  s.setBusy(0.25);
  s.world.network.setQuality({ delayMsMin: 2, delayMsMean: 0.1 });
  // The owners become leaders, and notice their load.
  await s.costOfRequest({
    client: 'cluster',
    command: incr,
    connections: 16,
    depth: 1,
    rounds: 14,
  });
  for (const { frames, syncs, ...load } of CASES) {
    await t.test(`${load.command('')[0]} of a ${load.client} client`, async (each) => {
      const cost = await s.costOfRequest({ ...load, connections: 16 });
      const report = `${cost.frames.toFixed(3)} frames and ${cost.syncs.toFixed(3)} syncs`;
      each.diagnostic(report);
      ok(cost.frames <= frames && cost.syncs <= syncs, report);
    });
  }
});
