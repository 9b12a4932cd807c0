// Direct writes while the primary that runs them restarts, pauses or dies.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { requestKindsOf } from '../../../../cluster/data-centers.ts';
import { ReplyError } from '../../../../cluster/redis-client.ts';
import { ActiveActiveScenario } from '../../../../scenarios/test-active-active-scenario.ts';

/** Increments a key through each of the nodes while `work` runs. */
async function countDuring(sim: ActiveActiveScenario, names: string[], work: () => Promise<void>) {
  const counts = { acknowledged: 0, errors: [] as string[] };
  let isOver = false;
  const loops = names.map(async (name) => {
    const client = sim.cluster.connect(name);
    while (!isOver) {
      const reply = await client.send('INCR', 'n');
      if (reply instanceof ReplyError) counts.errors.push(reply.text);
      else counts.acknowledged += 1;
      await sim.world.sleep(40);
    }
    client.close();
  });
  await sim.world.runFor(100);
  await work();
  isOver = true;
  await sim.world.settle(Promise.all(loops));
  await sim.world.runFor(4_000);
  return counts;
}

test('clients do not notice the restart of the first local primary', async () => {
  const sim = await ActiveActiveScenario.create();
  const [first, ...others] = sim.primariesIn('east') as [string, ...string[]];
  const { acknowledged, errors } = await countDuring(sim, others, async () => {
    await sim.world.settle(sim.cluster.stop(first));
    await sim.world.runFor(500);
    await sim.bringBack([first], 'crash');
    await sim.world.runFor(1_500);
  });
  deepEqual(errors, []);
  for (const name of [first, 'n4']) equal(await sim.send(name, 'GET', 'n'), String(acknowledged));
});

test('the crash of the first local primary costs only the increments under way, once', async () => {
  const sim = await ActiveActiveScenario.create();
  const [first, ...others] = sim.primariesIn('east') as [string, ...string[]];
  const { acknowledged, errors } = await countDuring(sim, others, async () => {
    // The primary dies after it has sent an increment to the replicas, and before its reply.
    let isSent = false;
    sim.world.network.onFrame = (from, _to, frame) => {
      isSent ||= from === first && requestKindsOf(frame).includes('store-many');
    };
    await sim.world.runUntil(() => isSent, 1_000);
    sim.cluster.crash(first);
    await sim.world.runFor(3_000);
    await sim.bringBack([first], 'crash');
  });
  ok(errors.length > 0 && errors.length <= others.length, `${errors}`);
  for (const error of errors) match(error, /INDETERMINATE/);
  const total = Number(await sim.send(first, 'GET', 'n'));
  ok(total >= acknowledged && total <= acknowledged + errors.length, `${total} of ${acknowledged}`);
  equal(await sim.send('n4', 'GET', 'n'), String(total));
});

test('a short pause of the first local primary causes no error', async () => {
  const sim = await ActiveActiveScenario.create();
  const [first, ...others] = sim.primariesIn('east') as [string, ...string[]];
  const { acknowledged, errors } = await countDuring(sim, others, async () => {
    sim.cluster.machineOf(first).pause();
    await sim.world.runFor(800);
    sim.cluster.machineOf(first).resume();
    await sim.world.runFor(500);
  });
  deepEqual(errors, []);
  equal(await sim.send('n4', 'GET', 'n'), String(acknowledged));
});

test('a primary that hangs is passed over, and never runs what it has received', async () => {
  const sim = await ActiveActiveScenario.create();
  const [first, ...others] = sim.primariesIn('east') as [string, ...string[]];
  const { acknowledged, errors } = await countDuring(sim, others, async () => {
    sim.cluster.machineOf(first).pause();
    await sim.world.runFor(6_000);
    sim.cluster.machineOf(first).resume();
  });
  ok(errors.length <= others.length && acknowledged > 100, `${acknowledged}: ${errors}`);
  equal(await sim.send('n4', 'GET', 'n'), String(acknowledged));
});

test('a data center with two copies goes on writing with one of them', async () => {
  for (const index of [0, 1]) {
    const sim = await ActiveActiveScenario.create({ east: 3, west: 2 });
    const west = sim.primariesIn('west');
    const survivor = west[1 - index] as string;
    sim.cluster.crash(west[index] as string);
    await sim.world.runFor(10);
    for (const count of [1, 2, 3]) {
      equal(await sim.send(survivor, 'INCR', 'n'), count);
      await sim.world.runFor(1_000);
    }
  }
});
