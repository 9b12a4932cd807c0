// An entry of the log crosses the link to another data center once, for all followers there.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import { NEVER_MS, RedisDataCenters } from '../../../../cluster/data-centers.ts';

const VALUE_BYTES = 8_000;

async function start(sites: Record<string, number>, bytesPerSecond: number) {
  const sim = new RedisDataCenters(1, {
    sites,
    link: { delayMs: 30, bytesPerSecond },
    gossip: 'wan',
    antiEntropyMs: NEVER_MS,
    storage: {},
    cluster: { requestMs: 3_000 },
  });
  await sim.start();
  equal(await sim.send('n1', 'INCR', 'elect'), 1);
  const leader = sim.cluster.names.find((name) => sim.node(name).metrics().groupsLed > 0) as string;
  ok(sim.in('east').includes(leader));
  await sim.world.runFor(2_000);
  return { sim, leader };
}

/** Returns bytes that cannot be compressed. */
function makeValue(key: string): Buffer {
  return createHash('shake256', { outputLength: VALUE_BYTES }).update(key).digest();
}

/** Starts a write every `pauseMs`, and returns how often the values have crossed the link. */
async function countCrossings(sim: RedisDataCenters, leader: string, pauseMs: number) {
  const link = sim.link('east', 'west');
  const fromBytes = link.bytesCrossed;
  const keys = Array.from({ length: 150 }, (_, index) => `{k}${index}`);
  const replies: Promise<unknown>[] = [];
  for (const key of keys) {
    replies.push(sim.cluster.connect(leader).send('SET', key, makeValue(key), 'NX'));
    await sim.world.runFor(pauseMs);
  }
  deepEqual(new Set(await sim.world.settle(Promise.all(replies))), new Set(['OK']));
  await sim.world.runFor(4_000);
  return (link.bytesCrossed - fromBytes) / (keys.length * VALUE_BYTES);
}

const CASES = [
  ['a majority needs the other data center', { east: 3, west: 3 }, 1e7],
  ['the entries wait for a slow link', { east: 4, west: 3 }, 6e5],
] as const;

for (const [condition, sites, bytesPerSecond] of CASES) {
  test(`an entry crosses the link once if ${condition}`, async () => {
    const { sim, leader } = await start(sites, bytesPerSecond);
    const crossings = await countCrossings(sim, leader, 5);
    ok(crossings > 1 && crossings < 1.3, `${crossings}`);
  });
}

test('an entry crosses the link once while a follower there hangs', async () => {
  const { sim, leader } = await start({ east: 3, west: 3 }, 1e7);
  sim.world.node('n6').pause();
  const crossings = await countCrossings(sim, leader, 5);
  ok(crossings > 1 && crossings < 1.3, `${crossings}`);
});
