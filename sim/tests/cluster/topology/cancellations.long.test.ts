// A migration is cancelled after its slots have switched to a receiver that is then down or full.
// A client overwrites and deletes keys before and after the cancellation.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { ARRIVED, SWITCHING } from '../../../../src/cluster/topology/topology.ts';
import { DEFAULT_KEYSPACE } from '../../../../src/dynamo/protocol/keyspace.ts';
import {
  DiskScenario,
  type DiskScenarioOptions,
  RESERVE_BYTES,
} from '../../../scenarios/test-disk-scenario.ts';

/** A member is marked as down some ten seconds after its failure is detected. */
const CANCELLATION_MS_MAX = 40_000;
const CHANGED_KEYS = 15;

interface Change {
  readonly nodes: number;
  readonly receiver: string;
  begin(scenario: DiskScenario): Promise<unknown>;
  /** What an operator must do before the cancellation. */
  undo?(scenario: DiskScenario): Promise<unknown>;
}

function setCapacity(scenario: DiskScenario, capacity: number): Promise<unknown> {
  return scenario.world.settle(scenario.node('n1').members.setCapacity('n3', capacity));
}

const CHANGES = {
  'a join': {
    nodes: 3,
    receiver: 'n4',
    begin: ({ cluster, world }) => world.settle(cluster.join('n4')),
  },
  'a leave': {
    nodes: 6,
    receiver: 'n3',
    begin: (scenario) => {
      return scenario.world.settle(scenario.node('n1').members.leave('n4', { isLost: false }));
    },
  },
  'a higher capacity': {
    nodes: 5,
    receiver: 'n3',
    begin: (scenario) => setCapacity(scenario, 2),
    undo: (scenario) => setCapacity(scenario, 1),
  },
  'a higher N': { nodes: 4, receiver: 'n3', begin: (scenario) => scenario.setCopies(4) },
} as const satisfies Record<string, Change>;

/** Runs the change until its slots have reached the stage. */
async function beginChange(change: Change, stage: number, options: DiskScenarioOptions = {}) {
  const scenario = await DiskScenario.begin({ nodes: change.nodes, purgePauseMs: 500, ...options });
  const { cluster, world } = scenario;
  await scenario.fillTo(0.09);
  await change.begin(scenario);
  await world.runUntil(() => cluster.topology.placement.moving?.stages.includes(stage) === true);
  return scenario;
}

async function cancel(scenario: DiskScenario, change: Change): Promise<void> {
  await change.undo?.(scenario);
  equal((await scenario.world.settle(scenario.node('n1').members.cancelPlan())).kind, 'decided');
  const stages = scenario.cluster.topology.placement.moving?.stages;
  ok(
    stages?.some((stage) => stage < ARRIVED),
    'slots must move back',
  );
}

/** Changes and reads keys until the migration has ended, or the time is over. */
async function serveWhileMoving(scenario: DiskScenario): Promise<void> {
  const { world } = scenario;
  const endMs = world.nowMs + CANCELLATION_MS_MAX;
  while (scenario.isMoving && world.nowMs < endMs) {
    await scenario.change(3);
    await scenario.write();
    const keys = [...scenario.values.keys(), ...scenario.deleted];
    deepEqual(await scenario.findWrongKeys(keys.filter(() => world.random.chance(0.1))), []);
    await world.runFor(1_000);
  }
}

/** Writes keys that the given node misses, so that they depend on the other replicas. */
async function changeWithout(scenario: DiskScenario, name: string): Promise<void> {
  const { cluster, world } = scenario;
  cluster.crash(name);
  await scenario.change(CHANGED_KEYS);
  await world.settle(cluster.start(name));
}

function membershipOf({ cluster }: DiskScenario, name: string): string | undefined {
  return cluster.topology.members.find((member) => member.name === name)?.membership;
}

const DOWN_CASES = [
  { name: 'a join', stage: SWITCHING, kind: 'collections' },
  { name: 'a join', stage: ARRIVED, kind: 'small values' },
  { name: 'a leave', stage: SWITCHING, kind: 'small values' },
  { name: 'a leave', stage: ARRIVED, kind: 'collections' },
  { name: 'a higher capacity', stage: ARRIVED, kind: 'large values' },
  { name: 'a higher N', stage: ARRIVED, kind: 'collections' },
] as const;

for (const { name, stage, kind } of DOWN_CASES) {
  test(`${name} is cancelled in stage ${stage} without its receiver, which returns`, async () => {
    const change: Change = CHANGES[name];
    const scenario = await beginChange(change, stage, { kind });
    const { cluster, world } = scenario;
    cluster.crash(change.receiver);
    await scenario.change(CHANGED_KEYS);
    await cancel(scenario, change);
    await serveWhileMoving(scenario);
    equal(scenario.isMoving, false);
    ok(cluster.isRebuilt(), 'no replica waits for the receiver');
    await scenario.change(CHANGED_KEYS);
    deepEqual(await scenario.findWrongKeys(), []);

    await world.settle(cluster.start(change.receiver));
    await world.runFor(300);
    deepEqual(await scenario.findWrongKeys(), []);
    await world.pollUntil(() => cluster.isRebuilt(), 20_000);
    // A member is gone only when it has dropped all its slots.
    const isGone = () => membershipOf(scenario, change.receiver) === 'gone';
    if (name === 'a join') await world.pollUntil(isGone, 20_000);
    cluster.crash('n2');
    deepEqual(await scenario.findWrongKeys(), []);
  });
}

test('a cancelled joiner that stays down holds up no hint, restart or further change', async () => {
  const change = CHANGES['a join'];
  const scenario = await beginChange(change, ARRIVED);
  const { cluster, world } = scenario;
  const countHints = () => {
    const pending = cluster.running().flatMap((node) => [...node.metrics().hintsPending.values()]);
    return pending.reduce((sum, { count }) => sum + count, 0);
  };
  cluster.crash('n4');
  await scenario.change(CHANGED_KEYS);
  await cancel(scenario, change);
  ok(countHints() > 0);
  await serveWhileMoving(scenario);
  await world.pollUntil(() => countHints() === 0, 20_000);

  for (const name of ['n2', 'n3']) {
    const { members } = scenario.node('n1');
    await world.pollUntil(() => members.adviceToStop(name).isSafe, 20_000);
    await world.settle(cluster.stop(name));
    await scenario.change(CHANGED_KEYS);
    equal(members.isInMinority, false);
    await world.settle(cluster.start(name));
  }
  ok(await world.settle(cluster.join('n5')));
  await scenario.untilMoving();
  await serveWhileMoving(scenario);
  equal(scenario.isMoving, false);
  equal(membershipOf(scenario, 'n4'), 'leaving');

  await world.settle(cluster.start('n4'));
  await world.pollUntil(() => membershipOf(scenario, 'n4') === 'gone', 20_000);
  deepEqual(await scenario.findWrongKeys(), []);
});

test('a cancelled joiner that never returns can be declared lost', async () => {
  const change = CHANGES['a join'];
  const scenario = await beginChange(change, ARRIVED);
  const { cluster, world } = scenario;
  cluster.crash('n4');
  cluster.dismiss('n4');
  await cancel(scenario, change);
  await serveWhileMoving(scenario);
  equal(scenario.isMoving, false);
  equal(membershipOf(scenario, 'n4'), 'leaving');
  const { members } = scenario.node('n1');
  equal((await world.settle(members.leave('n4', { isLost: true }))).kind, 'decided');
  await world.pollUntil(() => members.adviceToStop('n2').isSafe, 20_000);
  equal(scenario.isMoving, false);
  cluster.crash('n2');
  deepEqual(await scenario.findWrongKeys(), []);
});

test('a cancellation waits for a receiver that may be alone with a write', async () => {
  const change = CHANGES['a join'];
  const keyspaces = [{ ...DEFAULT_KEYSPACE, w: 1 }];
  const scenario = await beginChange(change, ARRIVED, { keyspaces });
  const { cluster, world } = scenario;
  cluster.crash('n4');
  await cancel(scenario, change);
  await world.runFor(CANCELLATION_MS_MAX);
  deepEqual(scenario.node('n1').members.progress.moves?.waitsFor, ['n4']);
  await world.settle(cluster.start('n4'));
  await world.pollUntil(() => !scenario.isMoving, CANCELLATION_MS_MAX);
});

for (const [name, change] of Object.entries(CHANGES) as [string, Change][]) {
  test(`${name} is cancelled although its receiver is full and misses writes`, async () => {
    const scenario = await beginChange(change, SWITCHING, { kind: 'collections' });
    const { receiver } = change;
    scenario.leaveFree(receiver, 0.4 * RESERVE_BYTES);
    await changeWithout(scenario, receiver);
    equal(scenario.node(receiver).metrics().engine.state, 'disk-full');
    await cancel(scenario, change);
    const endMs = scenario.world.nowMs + CANCELLATION_MS_MAX;
    // Other files take whatever the receiver frees.
    while (scenario.isMoving && scenario.world.nowMs < endMs) {
      scenario.leaveFree(receiver, 0.4 * RESERVE_BYTES);
      await scenario.world.runFor(100);
    }
    equal(scenario.isMoving, false);
    deepEqual(await scenario.findWrongKeys(), []);
  });
}
