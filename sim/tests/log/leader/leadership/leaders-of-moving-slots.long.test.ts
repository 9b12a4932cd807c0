// Tests leader writes to migrating slots of a linearizable keyspace. Pending replicas must receive
// each write too, because a write that only the old replicas have could be missed during the
// handover. They must receive it last, because a write that only they have could appear after reads
// that did not return it.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { FILLING, SWITCHING } from '../../../../../src/cluster/topology/topology.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { slotOf } from '../../../../../src/dynamo/ring/slot.ts';
import { SimCluster } from '../../../../cluster/cluster.ts';
import { KEY, put, textOf } from '../../../../cluster/led-slot.ts';
import { type Item, registerRunner, transact } from '../../../../cluster/test-transactions.ts';
import { LINEAR } from '../../../../workloads/linearizable-clients.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

/** Number of slots for which the node requests leadership just before they start to migrate. */
const SLOTS = 60;
/**
 * `LEADER` leads all slots while there are three nodes. The leader does not wait for responses from
 * `SLOW`.
 */
const LEADER = 'n2';
const SLOW = 'n3';
const NEWCOMER = 'n4';

/** Starts a cluster and joins one more node, which is about to receive slots. */
async function startGrowingCluster(size = 3) {
  const world = new SimWorld(1);
  const keyspaces = [DEFAULT_KEYSPACE, LINEAR];
  const cluster = new SimCluster(world, size, { storage: {}, keyspaces, onStart: registerRunner });
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  await world.runUntil(() => cluster.running().every((node) => node.served().writes === 'all'));
  await world.runUntil(() => cluster.isRebuilt(), 60_000);
  ok(await world.settle(cluster.join(NEWCOMER)));
  return { world, cluster };
}

/** Whether the joining node must receive the writes of the key. */
function isForNewcomer({ topology }: Node, key: string): boolean {
  const holders = topology.replicas(topology.keyspace(LINEAR.number), slotOf(Buffer.from(key)));
  return holders.some((member) => topology.members[member]?.name === NEWCOMER);
}

test('a leader elected before a migration sends writes to pending replicas', async () => {
  const { world, cluster } = await startGrowingCluster();
  const leader = cluster.node(LEADER) as Node;
  const send = async (key: string, text: string) => {
    const change = { kind: 'put', value: Buffer.from(text), expiresAt: 0 } as const;
    const request = { keyspace: LINEAR.number, key: Buffer.from(key), change };
    // `returnPrevious` prevents the write from being batched.
    return (await leader.write({ ...request, returnPrevious: true })).kind;
  };
  for (const from of cluster.names) {
    for (const to of cluster.names) {
      const isSlow = [from, to].includes(SLOW);
      if (from !== to) world.network.setLink(from, to, { delayMsMin: isSlow ? 90 : 40 });
    }
  }
  const arrived = new Set<string>();
  world.network.onFrame = (_, to, frame) => {
    if (to !== NEWCOMER) return;
    for (const [text] of frame.toString('latin1').matchAll(/text-\d+;/g)) arrived.add(text);
  };

  await world.runUntil(() => leader.topology.placement.moving !== undefined, 60_000);
  const tags: string[] = [];
  const first: Promise<string>[] = [];
  while (!leader.topology.placement.moving?.stages.includes(FILLING)) {
    const tag = `{${tags.length}}`;
    tags.push(tag);
    first.push(send(`${tag}a`, 'first'));
    await world.runFor(3);
  }
  const moving = tags.slice(-SLOTS).filter((tag) => isForNewcomer(leader, tag));
  ok(moving.length > 10, `${moving.length} slots move`);
  const texts = moving.map((_, index) => `text-${index};`);
  const writes = moving.map((tag, index) => send(`${tag}b`, texts[index] as string));
  const outcomes = await world.settle(Promise.all(writes), 20_000);
  deepEqual([...new Set(outcomes)], ['ok']);
  const undelivered = texts.filter((text) => !arrived.has(text));
  deepEqual(undelivered, []);
  await world.settle(Promise.all(first), 20_000);
  await world.settle(cluster.closeAll());
});

test('a write that no read returned does not reappear from a pending replica', async () => {
  const { world, cluster } = await startGrowingCluster();
  const { network } = world;
  const leader = cluster.node(LEADER) as Node;
  const names = Array.from({ length: 60 }, (_, i) => `key-${i}`);
  const isFilling = (key: string) => {
    const { topology } = cluster.node(NEWCOMER) as Node;
    return (
      isForNewcomer(leader, key) && topology.isFilling(DEFAULT_KEYSPACE, slotOf(Buffer.from(key)))
    );
  };
  await world.runUntil(() => names.some(isFilling), 60_000);
  const key = Buffer.from(names.find(isFilling) as string);
  equal((await world.settle(leader.write(put(key, 'first')))).kind, 'ok');

  // No other old replica receives the next write, and the leader loses it in a power cut.
  network.onFrame = (from, to, frame) => {
    const isLost = to !== NEWCOMER && frame.includes('second');
    network.setLink(from, to, { lossChance: isLost ? 1 : 0 });
  };
  world.node(LEADER).directory.failNextSync();
  Promise.try(async () => leader.write(put(key, 'second'))).catch(() => undefined);
  await world.runFor(5);
  cluster.crash(LEADER);
  network.onFrame = undefined;
  network.healAll();
  network.isolate(NEWCOMER);
  await world.settle(cluster.start(LEADER));
  const seen = new Set<string>();
  for (let i = 0; i < 40; i++) {
    seen.add(await world.settle(textOf(cluster.node(LEADER) as Node, key)));
    if (seen.has('first')) network.rejoin(NEWCOMER);
    await world.runFor(200);
  }
  seen.delete('no-answer');
  deepEqual([...seen], ['first']);
  await world.settle(cluster.closeAll());
});

test('a write is rejected while too few pending replicas seem alive', async () => {
  const { world, cluster } = await startGrowingCluster(1);
  const [node] = cluster.running() as [Node];
  await world.runUntil(() => node.topology.isFilling(DEFAULT_KEYSPACE, slotOf(KEY)), 60_000);
  equal((await world.settle(node.write(put(KEY, 'first')))).kind, 'ok');
  cluster.crash(NEWCOMER);
  await world.runFor(3_000);
  equal((await world.settle(node.write(put(KEY, 'second')))).kind, 'not-applied');
  equal(await world.settle(textOf(node)), 'first');
  await world.settle(cluster.closeAll());
});

test("reads succeed although one node learns late of a slot's new leader", async () => {
  const { world, cluster } = await startGrowingCluster(2);
  const { members, voters } = cluster.topology;
  // The controller adopts each topology first.
  const controller = members[voters[0]?.member as number]?.name as string;
  for (const late of cluster.names.filter((name) => name !== controller && name !== NEWCOMER)) {
    world.network.setLink(controller, late, { delayMsMin: 60 });
  }
  const isSwitching = () => cluster.topology.placement.moving?.stages.includes(SWITCHING) === true;
  await world.runUntil(isSwitching, 60_000);
  const reads: Promise<string>[] = [];
  const writes: Promise<unknown>[] = [];
  for (let i = 0; i < 100; i++) {
    for (const node of cluster.running()) {
      const tag = `{${reads.length % 10}}`;
      const items = ['a', 'b'].map((name): Item => [`${tag}${name}${i}`, 'v']);
      writes.push(transact(node, LINEAR.number, items));
      reads.push(textOf(node, Buffer.from(tag)));
    }
    await world.runFor(7);
  }
  await world.settle(Promise.all(writes), 20_000);
  const seen = await world.settle(Promise.all(reads), 20_000);
  equal(seen.filter((text) => text === 'no-answer').length, 0);
  await world.settle(cluster.closeAll());
});
