// A new cluster places its slots in copysets and keeps them through changes. A scattered cluster
// with keys is converted on request.

import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../src/cluster/node/node.ts';
import { withNextEpoch } from '../../../../src/cluster/topology/steps.ts';
import { DEFAULT_KEYSPACE } from '../../../../src/dynamo/protocol/keyspace.ts';
import { isThorough } from '../../../../test/support/inputs/test-repeats.ts';
import { CostScenario } from '../../../scenarios/test-cost-scenario.ts';

const nodeOf = ({ cluster }: CostScenario, name = 'n1') => cluster.node(name) as Node;

function groupsOf(s: CostScenario): number {
  return nodeOf(s).topology.layouts[0]?.tableOf(DEFAULT_KEYSPACE).countGroups() ?? 0;
}

test('an empty cluster has as many groups as nodes, also after a join', async () => {
  const s = await CostScenario.start(6, { decides: true });
  equal(groupsOf(s), 6);
  const add = { name: 'n7', host: 'n7', rack: 'r1', dataCenter: 'dc1' };
  const preview = await s.world.settle(nodeOf(s).members.preview({ add }));
  ok(await s.world.settle(s.cluster.join('n7')));
  await s.world.runUntil(() => nodeOf(s).members.report().moves !== undefined);
  equal(nodeOf(s).members.report().moves?.slotsTotal, preview.slots);
  await s.untilAtRest();
  equal(groupsOf(s), 7);
});

for (const nodes of [3, 4, 12]) {
  test(`each of ${nodes} new nodes has copysets when it stops waiting to serve`, async () => {
    const s = await CostScenario.start(nodes);
    const waiting = new Set(s.cluster.running());
    for (const node of waiting) node.firstDecision.start();
    await s.world.runUntil(() => {
      for (const node of waiting) {
        if (node.firstDecision.isInProgress) continue;
        ok(node.topology.placement.copysets !== undefined);
        waiting.delete(node);
      }
      return waiting.size === 0;
    }, 15_000);
    equal(groupsOf(s), nodes === 3 ? 1 : nodes);
  });
}

test('three scattered nodes with keys get copysets as they grow, and keep them', async () => {
  const s = await CostScenario.start(3);
  const keys = [...s.primaries.keys()].slice(0, 30);
  const checkCounters = async (count: number) => {
    for (const key of keys) equal(await s.send('n1', 'INCR', key), count);
  };
  await checkCounters(1);
  await s.decide();
  deepEqual(nodeOf(s).conditions(), []);
  await s.world.settle(Promise.all(['n4', 'n5', 'n6'].map((name) => s.cluster.join(name))));
  await s.untilAtRest();
  equal(groupsOf(s), 6);
  await checkCounters(2);
  await s.world.settle(nodeOf(s).members.leave('n2', { isLost: false }));
  await s.world.runUntil(() => nodeOf(s).topology.slotOwners.length === 5, 60_000);
  equal(groupsOf(s), 5);
  await checkCounters(3);
});

test('the first decision waits for the answer of a slow node', async () => {
  const s = await CostScenario.start(6);
  s.world.node('n6').pause();
  for (const node of s.cluster.running().slice(0, 5)) node.firstDecision.start();
  await s.world.runFor(1_500);
  s.world.node('n6').resume();
  await s.untilAtRest();
  equal(groupsOf(s), 6);
});

test('a change that overtakes the first decision does not prevent copysets', async () => {
  const s = await CostScenario.start(6);
  const firstDecisions = s.cluster.running().map(({ firstDecision }) => firstDecision);
  // Both changes wait for the paused node.
  s.world.node('n6').pause();
  for (const decision of firstDecisions.slice(0, 5)) decision.start();
  const change = s.cluster.change(withNextEpoch);
  await s.world.runFor(300);
  s.world.node('n6').resume();
  await s.world.settle(change);
  await s.world.runUntil(() => !firstDecisions.some(({ isDue }) => isDue), 30_000);
  await s.untilAtRest();
  equal(groupsOf(s), 6);
});

test('a node awaits the first migration only while all members are up', async () => {
  const s = await CostScenario.start(6);
  const { firstDecision } = nodeOf(s);
  ok(firstDecision.isInProgress);
  for (const node of s.cluster.running()) node.firstDecision.start();
  await s.world.runUntil(() => nodeOf(s).topology.placement.moving !== undefined);
  ok(firstDecision.isInProgress);
  s.cluster.crash('n6');
  await s.world.runUntil(() => nodeOf(s).members.isAnyMissing);
  ok(nodeOf(s).topology.placement.moving !== undefined && !firstDecision.isInProgress);
  for (const key of s.oneOfEachGroup([...s.primaries.keys()])) {
    equal(await s.send('n1', 'INCR', key), 1);
  }
  await s.world.settle(s.cluster.start('n6'));
  await s.untilAtRest();
  equal(groupsOf(s), 6);
});

test('a node that joins a single node does not await the migration of its keys', async () => {
  const s = await CostScenario.start(1);
  await s.send('n1', 'SET', 'key', 'value');
  ok(await s.world.settle(s.cluster.join('n2')));
  await s.world.runUntil(() => nodeOf(s, 'n2').topology.placement.moving !== undefined);
  ok(s.cluster.running().every(({ firstDecision }) => !firstDecision.isInProgress));
});

test('a single key keeps the slots in place, even if the controller has no copy', async () => {
  const s = await CostScenario.start(6);
  const { members, placement, voters } = nodeOf(s).topology;
  const controller = members[voters[0]?.member ?? -1]?.name as string;
  const [key] = s.keysWhere((primaries) => !primaries.includes(controller)) as [string];
  await s.send('n1', 'SET', key, 'value');
  await s.decide();
  deepEqual(nodeOf(s).topology.placement, placement);

  ok(await s.world.settle(s.cluster.join('n7')));
  await s.untilAtRest();
  const { owners } = nodeOf(s).topology.placement;
  const moved = owners.filter((owner, slot) => owner !== placement.owners[slot]).length;
  ok(moved > 0 && moved <= (1.05 * owners.length) / 7, `${moved} slots`);
});

test('an operator moves a cluster to copysets while clients count', async () => {
  const s = await CostScenario.start(6);
  const keys = s.oneOfEachGroup([...s.primaries.keys()]);
  const client = s.cluster.connect('n2');
  let count = 0;
  const increment = async () => {
    const replies = await s.world.settle(client.sendTogether(keys.map((key) => ['INCR', key])));
    count += 1;
    deepEqual(new Set(replies), new Set([count]));
  };
  await increment();
  await s.decide();
  const findAdvice = () =>
    nodeOf(s)
      .conditions()
      .find(({ kind }) => kind === 'placement');
  match(findAdvice()?.problem ?? '', /6 nodes are scattered over 20 replica groups/);
  const { members } = nodeOf(s);
  ok((await s.world.settle(members.preview({ copysets: true }))).slots > 0);
  equal((await s.world.settle(members.placeInCopysets())).kind, 'decided');
  await rejects(s.world.settle(members.placeInCopysets()), /slots are migrating already/);
  while (nodeOf(s).topology.placement.moving !== undefined) {
    await increment();
    await s.world.runFor(isThorough ? 100 : 400);
  }
  await increment();
  equal(groupsOf(s), 6);
  equal(findAdvice(), undefined);
  equal((await s.world.settle(members.preview({ copysets: true }))).slots, 0);
});
