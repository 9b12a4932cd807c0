// Tests changes of copies and quorums under load and faults, and what a drop leaves behind.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber } from '../../../../../../src/base/ids.ts';
import { FILLING, SWITCHING } from '../../../../../../src/cluster/topology/topology.ts';
import { KeyspaceScenario } from '../../../../../scenarios/test-keyspace-scenario.ts';

const FIRST = 16 as KeyspaceNumber;
/** With these options, only a migration brings a node the writes that it has missed. */
const NO_REPAIR = { hintLimits: { bytesMax: 0, windowMs: 0 }, antiEntropyMs: 3_600_000 };

/** Writes new keys through all running nodes until it is stopped, and reads earlier keys. */
function startLoad({ cluster, world }: KeyspaceScenario, keyspaces: readonly KeyspaceNumber[]) {
  const acknowledged: { keyspace: KeyspaceNumber; key: Buffer }[] = [];
  const missing: string[] = [];
  const random = world.random.fork('load');
  let isRunning = true;
  const request = async (count: number) => {
    const at = { keyspace: random.pick(keyspaces), key: Buffer.from(`key ${count}`) };
    const change = { kind: 'put', value: at.key, expiresAt: 0 } as const;
    const outcome = await random.pick(cluster.running()).write({ ...at, change });
    if (outcome.kind !== 'ok') return;
    acknowledged.push(at);
    for (const earlier of [at, random.pick(acknowledged)]) {
      const read = await random.pick(cluster.running()).get(earlier);
      if (read.kind === 'missing') missing.push(`${earlier.keyspace}/${earlier.key}`);
    }
  };
  void (async () => {
    for (let count = 0; isRunning; count++) {
      void request(count);
      await world.sleep(200);
    }
  })();
  return { acknowledged, missing, stop: () => (isRunning = false) };
}

function untilStage(scenario: KeyspaceScenario, stage: number) {
  return scenario.until(() => !!scenario.cluster.topology.placement.moving?.stages.includes(stage));
}

test('no write is lost while copies go from three to five and back under kills', async () => {
  const scenario = await KeyspaceScenario.start(5);
  const { world } = scenario;
  await scenario.create('locks', { consistency: 'linearizable' });
  await scenario.create('data', { quorum: 'strict' });
  const load = startLoad(scenario, [FIRST, (FIRST + 1) as KeyspaceNumber]);
  await world.runFor(2_000);
  equal((await scenario.alter('locks', { n: 5 })).plan.slots, 16_384);
  await scenario.alter('data', { n: 5 });
  await untilStage(scenario, FILLING);
  await scenario.kill('n4');
  const before = load.acknowledged.length;
  await world.runFor(3_000);
  ok(load.acknowledged.length - before >= 13, 'writes go on while the change waits');
  deepEqual(scenario.node().keyspaceChanges.report().at(-2)?.change?.waitsFor, ['n4']);
  await scenario.revive('n4');
  await untilStage(scenario, SWITCHING);
  await scenario.restart('n2');
  await scenario.untilAtRest();
  const quorums = () =>
    scenario
      .node()
      .keyspaces.slice(-2)
      .map(({ n, r, w }) => [n, r, w]);
  deepEqual(quorums(), [
    [5, 3, 3],
    [5, 3, 3],
  ]);

  const readAll = async () => {
    const reads = load.acknowledged.map(async (at) => (await scenario.node().get(at)).kind);
    deepEqual(new Set(await world.settle(Promise.all(reads))), new Set(['found']));
  };
  for (const name of ['n2', 'n3']) await scenario.kill(name);
  await readAll();
  for (const name of ['n2', 'n3']) await scenario.revive(name);
  for (const name of ['locks', 'data']) await scenario.alter(name, { n: 3 }, true);
  await untilStage(scenario, SWITCHING);
  await scenario.restart('n5');
  await scenario.untilAtRest();
  load.stop();
  await world.runFor(2_000);
  await readAll();
  deepEqual(load.missing, []);
  const keys = await world.settle(scenario.node().countKeys(FIRST));
  await scenario.until(() => scenario.copiesOf(FIRST).reduce((a, b) => a + b) === 3 * keys);
});

test('R falls to 1 only when every replica has every acknowledged write', async () => {
  const scenario = await KeyspaceScenario.start(3, NO_REPAIR);
  await scenario.create('data', { quorum: 'strict' });
  await scenario.kill('n3');
  const keys = Array.from({ length: 20 }, (_, count) => `key ${count}`);
  for (const key of keys) await scenario.sendIn('data', 'n1', 'SET', key, 'v');
  await scenario.revive('n3');
  ok(scenario.copiesOf(FIRST)[2]! < keys.length, 'n3 has missed writes');
  await scenario.alter('data', { preset: 'fast-read' });
  await untilStage(scenario, FILLING);
  await scenario.until(() => scenario.node().topology.placement.moving?.stages[0] === FILLING);
  await scenario.kill('n3');
  // Writes need the new W already.
  for (const words of [
    ['SET', 'x', '1'],
    ['INCR', 'y'],
  ]) {
    match(JSON.stringify(await scenario.sendIn('data', 'n1', ...words)), /NOT_ENOUGH|INDETERM/);
  }
  await scenario.revive('n3');
  await untilStage(scenario, SWITCHING);
  ok(scenario.copiesOf(FIRST)[2]! >= keys.length);
  await scenario.untilAtRest();
  for (const name of ['n1', 'n2']) await scenario.kill(name);
  for (const key of keys) equal(await scenario.sendIn('data', 'n3', 'GET', key), 'v');
});

test('a cancelled change of copies restores the definition', async () => {
  const scenario = await KeyspaceScenario.start(4);
  await scenario.sendIn('2', 'n1', 'SET', 'a', '1');
  await scenario.alter('default', { n: 4 });
  const copies = () => scenario.node().keyspaceChanges.definitions.map(({ n }) => n);
  deepEqual(copies(), [4, 4, 4]);
  await untilStage(scenario, SWITCHING);
  await scenario.world.settle(scenario.node().members.cancelPlan());
  deepEqual(copies(), [3, 3, 3]);
  await scenario.untilAtRest();
  await scenario.until(() => scenario.copiesOf(2).reduce((a, b) => a + b) === 3);
  equal(await scenario.sendIn('2', 'n4', 'GET', 'a'), '1');
});

test('a disk from before a drop brings nothing into the next keyspace of that number', async () => {
  const scenario = await KeyspaceScenario.start(3);
  const { cluster, world } = scenario;
  await scenario.create('first');
  await scenario.sendIn('first', 'n3', 'SET', 'a', 'old');
  await scenario.sendIn('first', 'n3', 'INCRBY', 'n', '41');
  await scenario.until(() => scenario.copiesOf(FIRST).every((keys) => keys === 2));
  await world.settle(cluster.stop('n3'));
  const { directory } = world.node('n3');
  const oldDisk = directory.backup();
  await scenario.revive('n3');
  await scenario.drop('first');
  await scenario.untilAtRest();
  await scenario.create('second', { number: FIRST });
  await scenario.kill('n3');
  directory.restore(oldDisk);
  await scenario.revive('n3');
  await world.runFor(5_000);
  for (const name of cluster.names) equal(await scenario.sendIn('second', name, 'GET', 'a'), null);
  equal(await scenario.sendIn('second', 'n3', 'INCR', 'n'), 1);
});

test('a node that joins, or has lost its disk, gets the keyspaces and their keys', async () => {
  const scenario = await KeyspaceScenario.start(3, NO_REPAIR);
  const { cluster, world } = scenario;
  const emptyDisk = world.node('spare').directory.backup();
  await scenario.create('data');
  await scenario.sendIn('data', 'n1', 'SET', 'a', '1');
  await scenario.kill('n3');
  world.node('n3').directory.restore(emptyDisk);
  await scenario.revive('n3');
  await scenario.until(() => cluster.isRebuilt());
  deepEqual(scenario.copiesOf(FIRST), [1, 1, 1]);
  await world.settle(cluster.join('n4'));
  await untilStage(scenario, FILLING);
  await scenario.create('during', { consistency: 'linearizable' });
  equal(await scenario.sendIn('during', 'n4', 'INCR', 'n'), 1);
  await scenario.untilAtRest();
  equal(await scenario.sendIn('data', 'n4', 'GET', 'a'), '1');
  equal(await scenario.sendIn('during', 'n4', 'INCR', 'n'), 2);
});
