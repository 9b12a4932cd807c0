// Tests concurrent transactions on many slots. Neither an indeterminate transaction nor a change of
// a slot's primaries may block later transactions.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../src/node/node.ts';
import { slotOf } from '../../src/ring/slot.ts';
import { withChangedMember } from '../../src/topology/steps.ts';
import type { AgreedTopology } from '../../src/topology/topology.ts';
import { LATEST, SimCluster } from '../cluster/cluster.ts';
import { SimWorld } from '../world/sim-host.ts';

/** The value that marks the only transaction whose intent reaches no other node. */
const LOST = 'lost on its way';
let written = 0;

async function started(size: number) {
  const world = new SimWorld(1);
  const cluster = new SimCluster(world, size, { storage: {} });
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  await world.runUntil(() => cluster.running().every((node) => node.served().writes === 'all'));
  await world.runUntil(() => cluster.isRebuilt());
  // Wait, because nodes grant no leases during the first seconds.
  await world.runFor(5_000);
  for (const from of cluster.names) {
    for (const to of cluster.names) {
      if (from !== to) world.network.setLink(from, to, { delayMsMin: 20 });
    }
  }
  return { world, cluster };
}

/** Writes two new keys of a slot, and returns the outcome. */
async function transact(node: Node, tag: number, text = 'text'): Promise<string> {
  const change = { kind: 'put', value: Buffer.from(text), expiresAt: 0 } as const;
  written += 1;
  const items = ['a', 'b'].map((name) => {
    return { key: Buffer.from(`{${tag}}${name}${written}`), context: [], change };
  });
  return (await node.transact({ keyspace: LATEST, items }, false)).kind;
}

test('transactions continue after an indeterminate transaction', async () => {
  const { world, cluster } = await started(3);
  const [node] = cluster.running() as [Node];
  const tags = Array.from({ length: 3_000 }, (_, tag) => tag).filter((tag) => leads(node, tag));
  world.network.onFrame = (from, to, frame) => {
    world.network.setLink(from, to, { delayMsMin: 20, lossChance: frame.includes(LOST) ? 1 : 0 });
  };
  const lost = transact(node, tags.pop() as number, LOST);
  await world.runFor(5);
  const outcomes: Promise<string>[] = [];
  for (const tag of tags.slice(0, 800)) {
    outcomes.push(transact(node, tag));
    await world.runFor(5);
  }
  equal(await world.settle(lost), 'indeterminate');
  const all = await world.settle(Promise.all(outcomes), 10_000);
  deepEqual([...new Set(all)], ['ok']);
  await world.settle(cluster.closeAll());
});

test('transactions complete while the cluster shrinks to one node', async () => {
  const { world, cluster } = await started(2);
  const change = { membership: 'leaving' } as const;
  const leave = (known: AgreedTopology) => withChangedMember(known, cluster.idOf('n2'), change);
  await world.settle(cluster.change(leave));
  const isMoving = () => cluster.topology.placement.moving !== undefined;
  await world.runUntil(isMoving, 60_000);
  const outcomes: Promise<string>[] = [];
  while (isMoving()) {
    for (const node of cluster.running()) outcomes.push(transact(node, outcomes.length % 30));
    await world.runFor(20);
  }
  ok(outcomes.length > 100);
  const all = await world.settle(Promise.all(outcomes), 10_000);
  deepEqual([...new Set(all)], ['ok']);
  await world.settle(cluster.closeAll());
});

function leads({ topology }: Node, tag: number): boolean {
  const slot = slotOf(Buffer.from(`{${tag}}`));
  const [first] = topology.primaries(topology.keyspace(LATEST), slot);
  return topology.members[first as number]?.name === 'n1';
}
