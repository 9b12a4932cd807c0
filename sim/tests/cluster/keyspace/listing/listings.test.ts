// Tests that key listings and counts miss no key while slots migrate, whichever node receives the
// request.

import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import type { Slot } from '../../../../../src/base/ids.ts';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { withChangedMember } from '../../../../../src/cluster/topology/steps.ts';
import { type ClusterMember, SWITCHING } from '../../../../../src/cluster/topology/topology.ts';
import { DEFAULT_KEYSPACE, PRESETS } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { LATEST, SimCluster } from '../../../../cluster/cluster.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

test('the second node lists what the first one has just written', async () => {
  const world = new SimWorld(1);
  // With this preset a read contacts all nodes: one node at first, two after the join.
  const keyspaces = [{ ...DEFAULT_KEYSPACE, ...PRESETS['fast-write'](3) }];
  const cluster = new SimCluster(world, 1, { storage: {}, keyspaces });
  await world.settle(cluster.start('n1'));
  await world.runUntil(() => cluster.isRebuilt());
  ok(await world.settle(cluster.join('n2')));
  const [n1, n2] = cluster.running() as [Node, Node];
  await world.runUntil(() => n2.topology.placement.moving?.stages[0] === SWITCHING, 60_000);
  world.network.setLink('n1', 'n2', { delayMsMin: 100 });
  const keys = Array.from({ length: 20 }, (_, i) => `k${i}`);
  const puts = keys.map(async (name) => {
    const change = { kind: 'put', value: Buffer.from('v'), expiresAt: 0 } as const;
    return (await n1.write({ keyspace: LATEST, key: Buffer.from(name), change })).kind;
  });
  deepEqual([...new Set(await world.settle(Promise.all(puts)))], ['ok']);
  const from = { slot: 0 as Slot };
  const page = await world.settle(n2.listKeys({ keyspace: LATEST, from, count: 100 }));
  ok(page.kind === 'page');
  deepEqual(page.keys.map(String).sort(), keys.sort());
  await world.settle(cluster.closeAll());
});

test('a node that was paused does not count keys by an outdated topology', async () => {
  const world = new SimWorld(1);
  const keyspaces = [{ ...DEFAULT_KEYSPACE, n: 1, r: 1, w: 1 }];
  const cluster = new SimCluster(world, 4, { storage: {}, keyspaces });
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  await world.runUntil(() => cluster.isRebuilt());
  const [first] = cluster.running() as [Node];
  const puts = Array.from({ length: 100 }, async (_, i) => {
    const change = { kind: 'put', value: Buffer.from('v'), expiresAt: 0 } as const;
    return await first.write({ keyspace: LATEST, key: Buffer.from(`k${i}`), change });
  });
  await world.settle(Promise.all(puts));
  const leave = async (name: string) => {
    const to = { membership: 'leaving' } as const;
    await world.settle(cluster.change((known) => withChangedMember(known, cluster.idOf(name), to)));
    const isGone = ({ name: each, membership }: ClusterMember) => {
      return each === name && membership === 'gone';
    };
    await world.runUntil(() => first.topology.members.some(isGone), 60_000);
  };
  // Once n4 has left, later topology changes do not wait for it.
  await leave('n4');
  world.node('n4').pause();
  await leave('n3');
  await world.runFor(10_000);
  world.node('n4').resume();
  const paused = cluster.node('n4') as Node;
  await rejects(world.settle(paused.countKeys(LATEST)), { code: 'NO_ANSWER' });
  await world.runFor(1_000);
  equal(await world.settle(paused.countKeys(LATEST)), 100);
  await world.settle(cluster.closeAll());
});
