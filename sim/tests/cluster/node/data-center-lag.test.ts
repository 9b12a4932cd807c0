// Tests the lag that a node reports for another data center.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { HINT_LIMITS } from '../../../../src/dynamo/replication/replica/hint-store.ts';
import {
  type DataCenterOptions,
  NEVER_MS,
  RedisDataCenters,
} from '../../../cluster/data-centers.ts';

async function start(options: DataCenterOptions) {
  const sim = new RedisDataCenters(1, {
    link: { delayMs: 40 },
    antiEntropyMs: NEVER_MS,
    ...options,
  });
  await sim.start();
  return sim;
}

function lagMsOf(sim: RedisDataCenters): number {
  const links = sim.node('n1').metrics().dataCenterLinks;
  deepEqual(
    links.map(({ name }) => name),
    ['west'],
  );
  return links[0]?.lagMs as number;
}

test('the lag is the age of a write, in the queue and then as a hint', async () => {
  const sim = await start({});
  equal(lagMsOf(sim), 0);
  sim.world.network.geography.stop('east', 'west');
  const writtenMs = sim.world.nowMs;
  await sim.put('n1', 'key', 'value');
  for (let step = 0; step < 20; step++) {
    await sim.world.runFor(500);
    const ageMs = sim.world.nowMs - writtenMs;
    ok(Math.abs(lagMsOf(sim) - ageMs) < 20, `the lag is ${lagMsOf(sim)} ms after ${ageMs} ms`);
  }
  ok(sim.node('n1').metrics().hintsPending.size > 0);
  sim.world.network.geography.resume('east', 'west');
  await sim.world.runUntil(() => lagMsOf(sim) === 0);
  const values = [];
  for (const name of sim.in('west')) values.push(await sim.value(name, 'key', 'one'));
  ok(values.includes('value'));
});

test('one stopped replica of three causes no lag', async () => {
  const sim = await start({});
  await sim.cutOff(['n4'], 'crash');
  await sim.put('n1', 'key', 'value');
  // The hint stays on n1 until a neighbour of n4 takes it over.
  await sim.world.runUntil(() => sim.node('n1').metrics().hintsPending.size === 1);
  await sim.world.runUntil(() => lagMsOf(sim) === 0);
  equal(sim.node('n1').metrics().hintsPending.size, 1);
  await sim.world.runFor(3_000);
  equal(lagMsOf(sim), 0);
});

test('writes without hints count until anti-entropy has brought them', async () => {
  const hintLimits = { ...HINT_LIMITS, bytesMax: 100 };
  const sim = await start({ sites: { east: 1, west: 1 }, hintLimits, antiEntropyMs: 20_000 });
  await sim.cutOff(['n2'], 'cut');
  for (let key = 0; key < 20; key++) await sim.put('n1', `key-${key}`, 'value');
  await sim.bringBack(['n2'], 'cut');
  await sim.world.runUntil(() => sim.node('n1').metrics().hintsPending.size === 0);
  equal(await sim.value('n2', 'key-19'), undefined);
  ok(lagMsOf(sim) > 0);
  await sim.world.runUntil(() => lagMsOf(sim) === 0, 60_000);
  equal(await sim.value('n2', 'key-19'), 'value');
});

test('committed log entries count until the other data center has their objects', async () => {
  const sim = await start({ sites: { east: 2, west: 1 }, antiEntropyMs: 5_000 });
  equal(await sim.send('n1', 'INCR', 'counter'), 1);
  await sim.world.runFor(1_000);
  await sim.cutOff(['n3'], 'cut');
  equal(await sim.send('n1', 'INCR', 'counter'), 2);
  const measureLagMs = () => {
    const links = sim.in('east').flatMap((name) => sim.node(name).metrics().dataCenterLinks);
    return Math.max(...links.map(({ lagMs }) => lagMs));
  };
  await sim.world.runFor(6_000);
  ok(measureLagMs() > 5_000 && measureLagMs() < 7_000, `the lag is ${measureLagMs()} ms`);
  await sim.bringBack(['n3'], 'cut');
  await sim.world.pollUntil(() => measureLagMs() === 0, 60_000);
  equal(await sim.value('n3', 'counter', 'one'), '2');
});
