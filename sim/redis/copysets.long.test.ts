// An empty cluster places its slots in copysets by itself, and a cluster with keys only on request.

import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../src/node/node.ts';
import { DEFAULT_KEYSPACE } from '../../src/protocol/keyspace.ts';
import { countGroups } from '../../src/ring/copysets.ts';
import { type Cost, CostScenario } from './test-cost-scenario.ts';

const nodeOf = ({ cluster }: CostScenario, name = 'n1') => cluster.node(name) as Node;

function groupsOf(s: CostScenario): number {
  const { epoch, members, placement } = nodeOf(s).topology;
  return countGroups({ epoch, members, owners: placement.owners }, DEFAULT_KEYSPACE.n);
}

test('an empty cluster has as many groups as nodes, also after a join', async () => {
  const s = await CostScenario.start(6, { decides: true });
  equal(groupsOf(s), 6);
  ok(await s.world.settle(s.cluster.join('n7')));
  await s.untilAtRest();
  equal(groupsOf(s), 7);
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
  ok(members.preview({ copysets: true }).slots > 0);
  equal((await s.world.settle(members.placeInCopysets())).kind, 'decided');
  await rejects(s.world.settle(members.placeInCopysets()), /slots are migrating already/);
  while (nodeOf(s).topology.placement.moving !== undefined) {
    await increment();
    await s.world.runFor(100);
  }
  await increment();
  equal(groupsOf(s), 6);
  equal(members.preview({ copysets: true }).slots, 0);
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
