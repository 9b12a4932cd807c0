// Tests copies that a node must not or cannot store, because the network delivered them late or
// corrupted them.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { actorOf } from '../../../../../src/dynamo/causality/dot.ts';
import { encodeObject } from '../../../../../src/dynamo/causality/object-format.ts';
import { BatchItems } from '../../../../../src/dynamo/protocol/messages/batch-items.ts';
import { slotOf } from '../../../../../src/dynamo/ring/slot.ts';
import { KeySpan } from '../../../../../src/parts/storage/engine.ts';
import { type ClusterOptions, LATEST, SimCluster } from '../../../../cluster/cluster.ts';
import { FakePeer } from '../../../../cluster/fake-peer.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const put = { kind: 'put', value: Buffer.from('v'), expiresAt: 0 } as const;

async function startedCluster(world: SimWorld, size = 3, options: ClusterOptions = {}) {
  const cluster = new SimCluster(world, size, { storage: {}, ...options });
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  await world.runUntil(() => cluster.running().every((node) => node.served().writes === 'all'));
  await world.runUntil(() => cluster.isRebuilt());
  return cluster;
}

function copyOf(name: string, writer: number, isTombstone: boolean) {
  const dot = { actor: actorOf(writer, 5), counter: 1 };
  const value = isTombstone ? Buffer.alloc(0) : put.value;
  const object = encodeObject({
    context: [dot],
    siblings: [{ dot, time: 5, expiresAt: 0, isTombstone, value }],
  });
  const key = Buffer.from(name);
  return { kind: 'store-copy', keyspace: LATEST, slot: slotOf(key), key, object } as const;
}

test('a late copy for a migrated slot is rejected, even if it was relayed', async () => {
  const world = new SimWorld(1);
  const cluster = await startedCluster(world);
  for (const name of ['n4', 'n5']) ok(await world.settle(cluster.join(name)));
  const isMoved = ({ topology }: Node) => {
    return topology.placement.moving === undefined && topology.slotCounts.every((n) => n > 0);
  };
  await world.runUntil(() => cluster.running().every(isMoved), 120_000);
  await world.runFor(2_000);
  cluster.crash('n3');
  const n3 = new FakePeer(world, cluster, 'n3');
  const names = Array.from({ length: 100 }, (_, i) => `k${i}`);
  const away = names.filter((name) => !cluster.holders(`${LATEST}/${name}`).includes('n1'));
  const [one, other] = away.map((name) => copyOf(name, n3.number, false));
  ok(one !== undefined && other !== undefined);
  await world.settle(n3.send('n1', { kind: 'request', requestId: 1, request: one }));
  const relayed = { kind: 'relayed', requestId: 2, requester: n3.number, request: other } as const;
  await world.settle(n3.send('n1', relayed));
  await world.runFor(100);
  deepEqual(
    n3.replies.map(({ kind }) => kind),
    ['refused', 'refused'],
  );
  for (const { slot } of [one, other]) equal(cluster.node('n1')?.countKeysInSlot(LATEST, slot), 0);
  await world.settle(cluster.closeAll());
});

test('a hint for a non-member goes to all replicas, even if each has its own write', async () => {
  const world = new SimWorld(1);
  const cluster = await startedCluster(world, 4, { antiEntropyMs: 3_600_000 });
  cluster.crash('n4');
  const n4 = new FakePeer(world, cluster, 'n4');
  const names = Array.from({ length: 100 }, (_, i) => `k${i}`);
  const name = names.find((each) => !cluster.holders(`${LATEST}/${each}`).includes('n4'));
  ok(name !== undefined);
  const requests = {
    n1: { ...copyOf(name, 1, false), kind: 'store-hint', target: 4 },
    n2: copyOf(name, 2, false),
    n3: copyOf(name, 3, false),
  } as const;
  for (const [to, request] of Object.entries(requests).reverse()) {
    await world.settle(n4.send(to, { kind: 'request', requestId: 1, request }));
  }
  const hints = () => cluster.node('n1')?.metrics().hintsPending.size;
  await world.runUntil(() => hints() === 1, 1_000);
  await world.runUntil(() => hints() === 0, 5_000);
  await world.settle(cluster.closeAll());
});

test('a truncated batch is harmless, even if the disk rejects its first item', async () => {
  const world = new SimWorld(1);
  const cluster = await startedCluster(world);
  cluster.crash('n3');
  const n3 = new FakePeer(world, cluster, 'n3');
  const n1 = cluster.node('n1') as Node;
  world.node('n1').directory.failNextSync();
  await world.settle(
    Promise.resolve(n1.write({ keyspace: LATEST, key: Buffer.from('k'), change: put })),
  );
  await world.runUntil(() => cluster.isPoisoned('n1'));
  const { object, ...key } = copyOf('k', n3.number, true);
  const batch = BatchItems.take();
  const at = batch.begin(new KeySpan().of(key), object.length);
  batch.end(at, at + object.copy(batch.buffer, at));
  const items = Buffer.concat([batch.view(), Buffer.from('cut off')]);
  const request = { kind: 'store-many', keyspace: LATEST, items } as const;
  let unhandled = 0;
  const count = () => void (unhandled += 1);
  process.on('unhandledRejection', count);
  await world.settle(n3.send('n1', { kind: 'request', requestId: 1, request }));
  await world.runFor(100);
  process.off('unhandledRejection', count);
  equal(unhandled, 0);
  const [reply] = n3.replies;
  equal(reply?.kind === 'refused' && reply.code, 'BAD_BYTES');
});
