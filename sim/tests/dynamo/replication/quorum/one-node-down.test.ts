// Tests a cluster of five in which one node is down or has just restarted. Fallbacks could count
// towards W in its place, but two primaries of each key are always up, so reads must see every
// acknowledged write.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import type { WriteRequest } from '../../../../../src/dynamo/protocol/request.ts';
import { LATEST, SimCluster } from '../../../../cluster/cluster.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const AT = { keyspace: LATEST, key: Buffer.from('k') };
const LATE = { delayMsMin: 60, delayMsMax: 60 };

type Three = [string, string, string];

async function withoutLeader() {
  const world = new SimWorld(7);
  // Anti-entropy is effectively off, so it cannot repair replicas that a write has skipped.
  const cluster = new SimCluster(world, 5, { storage: {}, antiEntropyMs: 600_000 });
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  const seeAlive = (count: number) => {
    return cluster.running().every((node) => node.membersAlive === count);
  };
  await world.runUntil(() => seeAlive(5) && cluster.isRebuilt());
  const primaries = cluster.holders(`${LATEST}/${AT.key}`) as Three;
  const other = cluster.names.find((name) => !primaries.includes(name)) as string;
  cluster.crash(primaries[0]);
  await world.runUntil(() => seeAlive(4));
  const node = (name: string) => cluster.node(name) as Node;
  return {
    ...{ world, cluster, primaries, other },
    write: (name: string, request: Omit<WriteRequest, keyof typeof AT>) => {
      return world.settle(node(name).write({ ...AT, ...request }));
    },
    read: async (name: string) => {
      const outcome = await world.settle(node(name).get(AT));
      return outcome.kind === 'found' ? String(outcome.values[0]?.value) : outcome.kind;
    },
  };
}

function put(value: string) {
  return { change: { kind: 'put', value: Buffer.from(value), expiresAt: 0 } } as const;
}

/**
 * Sets up a key whose leader has just restarted and has received messages only from the two nodes
 * that are not primaries.
 */
async function withStartingLeader() {
  const scene = await withoutLeader();
  const { cluster, other, primaries, world, write } = scene;
  const [leader, ...rest] = primaries;
  equal((await write(other, put('first'))).kind, 'ok');
  world.network.partition([leader], rest);
  // Also delay the gossip that other nodes relay about the two remaining primaries.
  for (const name of cluster.names) {
    for (const primary of rest) world.network.setLink(primary, name, LATE);
  }
  await world.settle(cluster.start(leader));
  await world.runUntil(
    () => cluster.wouldSendTo(other, leader) && cluster.wouldSendTo(leader, other),
  );
  ok(!rest.some((name) => cluster.wouldSendTo(leader, name)));
  return scene;
}

test('a starting node does not skip primaries that it has not heard from yet', async () => {
  const { other, primaries, read, write } = await withStartingLeader();
  const outcome = await write(other, { change: { kind: 'delete' } });
  equal(outcome.kind, 'ok');
  for (const name of primaries.slice(1)) equal(await read(name), 'missing');
});

test('a starting node does not decide from its local copy that a key is absent', async () => {
  const { other, read, write } = await withStartingLeader();
  equal((await write(other, { ...put('second'), condition: 'absent' })).kind, 'condition-failed');
  equal(await read(other), 'first');
});

test('a starting node gives up on silent primaries and uses fallbacks', async () => {
  const { cluster, other, primaries, world, write } = await withStartingLeader();
  for (const name of primaries.slice(1)) world.network.isolate(name);
  await world.runFor(4_000);
  const outcome = await write(other, put('second'));
  ok(outcome.kind === 'ok', outcome.kind);
  equal(cluster.nameOf(outcome.receipt.nodes[0]!), primaries[0]);
  ok(outcome.receipt.fallbacks.length > 0);
});

test('a write waits for the second primary although a fallback is quicker', async () => {
  const { cluster, primaries, world, write } = await withoutLeader();
  const [, near, far] = primaries;
  world.network.setLink(near, far, LATE);
  const outcome = await write(near, put('first'));
  ok(outcome.kind === 'ok', outcome.kind);
  const holding = outcome.receipt.nodes.map((id) => cluster.nameOf(id));
  deepEqual(holding.slice(0, 2), [near, far]);
});

test('a write counts the fallback soon if the second primary hangs', async () => {
  const { primaries, world, write } = await withoutLeader();
  const [, near, far] = primaries;
  world.network.isolate(far);
  const startMs = world.nowMs;
  const outcome = await write(near, put('first'));
  ok(outcome.kind === 'ok', outcome.kind);
  equal(outcome.receipt.fallbacks.length, 1);
  ok(world.nowMs - startMs < 300, `${world.nowMs - startMs} ms`);
});
