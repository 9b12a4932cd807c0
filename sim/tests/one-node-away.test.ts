// One node of five is down, or has just come back. Fallbacks could count for its writes, but two
// primaries of each key are there all the time: reads must see all that was acknowledged.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../src/node/node.ts';
import type { WriteRequest } from '../../src/protocol/request.ts';
import { LATEST, SimCluster } from '../cluster/cluster.ts';
import { SimWorld } from '../world/sim-host.ts';

const AT = { keyspace: LATEST, key: Buffer.from('k') };
const LATE = { delayMsMin: 60, delayMsMax: 60 };

type Three = [string, string, string];

async function withoutLeader() {
  const world = new SimWorld(7);
  // No comparison of replicas brings what a write has left out.
  const cluster = new SimCluster(world, 5, { storage: {}, antiEntropyMs: 600_000 });
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  const seeAlive = (count: number) => {
    return cluster.running().every((node) => node.metrics().membersAlive === count);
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

/** The leader of the key is back, and has heard only the two nodes that are no primaries. */
async function withStartingLeader() {
  const scene = await withoutLeader();
  const { cluster, other, primaries, world, write } = scene;
  const [leader, ...rest] = primaries;
  equal((await write(other, put('first'))).kind, 'ok');
  world.network.partition([leader], rest);
  // What the others say of those two comes late as well.
  for (const name of cluster.names) {
    for (const primary of rest) world.network.setLink(primary, name, LATE);
  }
  await world.settle(cluster.start(leader));
  await world.runUntil(() => cluster.wouldAsk(other, leader) && cluster.wouldAsk(leader, other));
  ok(!rest.some((name) => cluster.wouldAsk(leader, name)));
  return scene;
}

test('a node that has just started passes over no primary that it has not heard', async () => {
  const { other, primaries, read, write } = await withStartingLeader();
  const outcome = await write(other, { change: { kind: 'delete' } });
  equal(outcome.kind, 'ok');
  for (const name of primaries.slice(1)) equal(await read(name), 'missing');
});

test('nor does it decide by its own copy that a key is absent', async () => {
  const { other, read, write } = await withStartingLeader();
  equal((await write(other, { ...put('second'), condition: 'absent' })).kind, 'condition-failed');
  equal(await read(other), 'first');
});

test('it gives up on primaries that stay silent, and lets fallbacks stand in', async () => {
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

test('but not for long: if that one hangs, the fallback counts', async () => {
  const { primaries, world, write } = await withoutLeader();
  const [, near, far] = primaries;
  world.network.isolate(far);
  const startMs = world.nowMs;
  const outcome = await write(near, put('first'));
  ok(outcome.kind === 'ok', outcome.kind);
  equal(outcome.receipt.fallbacks.length, 1);
  ok(world.nowMs - startMs < 300, `${world.nowMs - startMs} ms`);
});
