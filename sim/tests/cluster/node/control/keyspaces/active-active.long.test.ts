// Entering and leaving the preset active-active, and its changes of data centers.

import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { ACTIVE_ACTIVE, findKeyspace } from '../../../../../../src/dynamo/protocol/keyspace.ts';
import { DataCenterScenario } from '../../../../../scenarios/test-data-center-scenario.ts';
import { KeyspaceScenario } from '../../../../../scenarios/test-keyspace-scenario.ts';

const preset = 'active-active';

test('a keyspace enters and leaves the preset only while it is empty', async () => {
  const scenario = await KeyspaceScenario.start(3);
  const send = (...words: string[]) => scenario.sendIn('carts', 'n2', ...words);
  await scenario.create('carts');
  for (const [next, message] of [
    [preset, /cannot become active-active/],
    ['quorum', /must stay active-active/],
  ] as const) {
    equal(await send('HSET', 'cart', 'apple', '1'), 1);
    await rejects(scenario.alter('carts', { preset: next }), { code: 'BAD_OPTION', message });
    equal(await send('DEL', 'cart'), 1);
    await scenario.alter('carts', { preset: next });
    await scenario.untilAtRest();
    const { isActiveActive = false } = findKeyspace(scenario.node('n3').keyspaces, 'carts');
    equal(isActiveActive, next === preset);
  }
  equal(await send('HSET', 'cart', 'pear', '2'), 1);
  deepEqual(await send('HGETALL', 'cart'), ['pear', '2']);
});

test('the preset and its increments last through an added and a removed data center', async () => {
  const sim = await DataCenterScenario.begin({ sites: { east: 3 }, keyspace: ACTIVE_ACTIVE });
  let count = 0;
  const countUntilAtRest = async (name: string) => {
    const before = count;
    while (!sim.isAtRest) {
      equal(await sim.send(name, 'HINCRBY', 'h', 'f', 1), ++count);
      await sim.world.runFor(50);
    }
    ok(count > before);
  };
  await sim.join('west', 'w1', 'w2');
  await sim.add({ name: 'west', preset: 'quorum' });
  await countUntilAtRest('n2');
  const { copies, isActiveActive, w } = findKeyspace(sim.node('w1').keyspaces, 'default');
  deepEqual([copies, isActiveActive, w], [{ east: 3, west: 2 }, true, 'local-quorum']);
  await sim.world.runFor(100);
  equal(await sim.send('w2', 'HINCRBY', 'h', 'f', 1), ++count);
  await sim.world.runFor(100);
  await sim.remove('west', { isConfirmed: true });
  await countUntilAtRest('n3');
  ok(findKeyspace(sim.node('n1').keyspaces, 'default').isActiveActive);
  equal(await sim.send('n1', 'HGET', 'h', 'f'), String(count));
});
