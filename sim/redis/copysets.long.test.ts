// An empty cluster places its slots in copysets by itself, and a cluster with keys only on request.

import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../src/node/node.ts';
import { DEFAULT_KEYSPACE } from '../../src/protocol/keyspace.ts';
import { countGroups } from '../../src/ring/copysets.ts';
import { withNextEpoch } from '../../src/topology/steps.ts';
import { type Cost, CostScenario } from './test-cost-scenario.ts';

const nodeOf = ({ cluster }: CostScenario, name = 'n1') => cluster.node(name) as Node;

function groupsOf(s: CostScenario): number {
  const { epoch, members, placement } = nodeOf(s).topology;
  return countGroups({ epoch, members, owners: placement.owners }, DEFAULT_KEYSPACE.n);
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
  const { members } = nodeOf(s);
  ok((await s.world.settle(members.preview({ copysets: true }))).slots > 0);
  equal((await s.world.settle(members.placeInCopysets())).kind, 'decided');
  await rejects(s.world.settle(members.placeInCopysets()), /slots are migrating already/);
  while (nodeOf(s).topology.placement.moving !== undefined) {
    await increment();
    await s.world.runFor(100);
  }
  await increment();
  equal(groupsOf(s), 6);
  equal((await s.world.settle(members.preview({ copysets: true }))).slots, 0);
});

test('a request of a cluster client costs no more on 48 nodes than on 12', async () => {
  const small = await CostScenario.start(12, { decides: true });
  const large = await CostScenario.start(48, { decides: true });
  const commands = [(key: string) => ['SET', key, 'value'], (key: string) => ['INCR', key]];
  for (const command of commands) {
    for (const depth of [1, 16]) {
      const load = { client: 'cluster', command, connections: 4, depth, rounds: 3 } as const;
      const costs: Cost[] = [];
      for (const s of [small, large]) {
        await s.costOfRequest({ ...load, depth: 1, rounds: 1 });
        costs.push(await s.costOfRequest(load));
      }
      for (const kind of ['frames', 'syncs'] as const) {
        const [few = 0, many = 0] = costs.map((cost) => cost[kind]);
        ok(many <= 1.25 * few, `${command('key')[0]}, P=${depth}: ${many} against ${few} ${kind}`);
      }
    }
  }
});
