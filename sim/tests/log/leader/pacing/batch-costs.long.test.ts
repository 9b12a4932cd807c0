// Holds the frames and syncs of small batches and forwarded requests on six nodes, each of which
// has 16 clients that send one request or pipeline after the other.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { LogCounters } from '../../../../../src/log/leader/log/log-counters.ts';
import { CostScenario, type Load } from '../../../../scenarios/test-cost-scenario.ts';

interface Case extends Pick<Load, 'client' | 'command' | 'depth' | 'rounds'> {
  /** The limits for one request, about 15 % above the counts that this test prints. */
  readonly frames: number;
  readonly syncs: number;
}

const incr = (key: string) => ['INCR', key];
const set = (key: string) => ['SET', key, 'value'];
const get = (key: string) => ['GET', key];

const CASES: readonly Case[] = [
  { client: 'cluster', command: incr, depth: 1, rounds: 16, frames: 0.37, syncs: 0.3 },
  { client: 'plain', command: incr, depth: 1, rounds: 16, frames: 2.05, syncs: 0.38 },
  { client: 'plain', command: set, depth: 16, rounds: 3, frames: 0.13, syncs: 0.065 },
  { client: 'plain', command: get, depth: 16, rounds: 3, frames: 0.095, syncs: 0.005 },
];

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

test('requests on six nodes stay within their limits of frames and syncs', async (t) => {
  for (const { frames, syncs, ...load } of CASES) {
    await t.test(`${load.command('')[0]} of a ${load.client} client`, async (each) => {
      // The last commits of the counters must not count toward the plain commands.
      if (load.command === set) await s.world.runFor(200);
      const cost = await s.costOfRequest({ ...load, connections: 16 });
      const report = `${cost.frames.toFixed(3)} frames and ${cost.syncs.toFixed(3)} syncs`;
      each.diagnostic(report);
      ok(cost.frames <= frames && cost.syncs <= syncs, report);
    });
  }
});

test('the transactions of a busy node share their frames and syncs across groups', async (t) => {
  const { cluster, world } = s;
  const keys = s.oneOfEachGroup(s.keysWhere(() => true));
  let count = 0;
  const transfer = async (name: string) => {
    const client = cluster.connect(name);
    for (let round = 0; round < 5; round++) {
      count += 1;
      const tags = world.random.shuffle(keys).slice(0, 2);
      const commands = tags.map((tag) => incr(`{${tag}}transfer${count}`));
      deepEqual((await client.sendTogether([['MULTI'], ...commands, ['EXEC']])).at(-1), [1, 1]);
    }
    client.close();
  };
  const names = cluster.names.flatMap((name) => Array<string>(16).fill(name));
  const transferOnAll = () => world.settle(Promise.all(names.map(transfer)));
  const sumOf = (read: (counters: LogCounters) => number) => {
    return cluster.running().reduce((sum, node) => sum + read(node.metrics().log), 0);
  };
  // The leaders notice their load.
  await transferOnAll();
  const before = { count, requests: sumOf(({ commands }) => commands) };
  const costs = [...(await s.costsOf(transferOnAll)).values()];
  const transfers = count - before.count;
  const requests = (sumOf(({ commands }) => commands) - before.requests) / transfers;
  const frames = costs.reduce((sum, cost) => sum + cost.frames, 0) / transfers;
  const syncs = costs.reduce((sum, cost) => sum + cost.syncs, 0) / transfers;
  const report = `requests, frames, syncs: ${[requests, frames, syncs].map((n) => n.toFixed(2))}`;
  t.diagnostic(report);
  ok(requests <= 4 && frames <= 4.8 && syncs <= 1.8, report);
  const conflicts = sumOf(({ acrossGroups }) => acrossGroups.conflict);
  equal(conflicts, 0, 'clients that share no key have no conflicts');
});
