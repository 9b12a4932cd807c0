import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../src/cluster/node/node.ts';
import { cutOf } from '../../../../src/dynamo/causality/version-vector.ts';
import { longTest } from '../../../../test/support/inputs/test-repeats.ts';
import { type Saboteur, SIBLINGS, SimCluster } from '../../../cluster/cluster.ts';
import { hidingContexts } from '../../../oracles/canaries.ts';
import { SimWorld } from '../../../world/sim-host.ts';

const key = Buffer.from('k');

async function startedCluster(saboteur?: Saboteur, seed = 1): Promise<[SimWorld, SimCluster]> {
  const world = new SimWorld(seed);
  // Anti-entropy is effectively off, so a node cannot recover its lost writes from peers before it
  // writes again.
  const options = { antiEntropyMs: 1e9 };
  const cluster = new SimCluster(
    world,
    3,
    saboteur === undefined ? options : { ...options, saboteur },
  );
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  await waitForMembership(world, cluster);
  await world.runUntil(() => cluster.isRebuilt(), 60_000);
  return [world, cluster];
}

async function waitForMembership(world: SimWorld, cluster: SimCluster): Promise<void> {
  const { length } = cluster.running();
  await world.runUntil(() => cluster.running().every((node) => node.membersAlive === length));
}

async function crashAndRestart(world: SimWorld, cluster: SimCluster, name: string): Promise<void> {
  cluster.crash(name);
  await world.settle(cluster.start(name));
  await world.runFor(3_000);
  await waitForMembership(world, cluster);
}

/** Writes the value and returns the number of actors in the resulting context. */
async function writeAndCountActors(
  world: SimWorld,
  node: Node,
  value: string,
  w?: number,
): Promise<number> {
  const change = { kind: 'put', value: Buffer.from(value), expiresAt: 0 } as const;
  const outcome = await world.settle(node.write({ keyspace: SIBLINGS, key, change, w }), 5_000);
  assert.equal(outcome.kind, 'ok');
  await world.runFor(100);
  return outcome.kind === 'ok' ? outcome.context.length : 0;
}

async function valuesOn(world: SimWorld, cluster: SimCluster) {
  const found: [values: string[], actors: number][] = [];
  await world.settle(cluster.closeAll());
  for (const name of cluster.names) {
    const { objects } = await world.settle(cluster.contents(name));
    const object = objects.get(`${SIBLINGS}/k`);
    const values = object?.siblings.map(({ value }) => `${value}`) ?? [];
    found.push([values, object?.context.length ?? 0]);
  }
  return found;
}

test('a key keeps a short context across many crashes of its coordinators', async () => {
  const [world, cluster] = await startedCluster();
  let longest = 0;
  for (let i = 0; i < 24; i++) {
    const name = cluster.names[i % 3] as string;
    await crashAndRestart(world, cluster, name);
    longest = Math.max(
      longest,
      await writeAndCountActors(world, cluster.node(name) as Node, `v${i}`),
    );
  }
  assert.ok(longest <= 4, `up to ${longest} actors`);
  const stored = await valuesOn(world, cluster);
  assert.deepEqual(
    stored.map(([values]) => values),
    Array(3).fill(['v23']),
  );
});

test('a context grows while a primary is down and is closed after it returns', async () => {
  const [world, cluster] = await startedCluster();
  await writeAndCountActors(world, cluster.node('n3') as Node, 'before');
  cluster.crash('n3');
  await world.runFor(5_000);
  for (let i = 0; i < 6; i++) {
    const name = cluster.names[i % 2] as string;
    await crashAndRestart(world, cluster, name);
    await writeAndCountActors(world, cluster.node(name) as Node, `v${i}`);
  }
  const node = cluster.node('n1') as Node;
  assert.ok((await writeAndCountActors(world, node, 'longer')) >= 7);
  await world.settle(cluster.start('n3'));
  await world.runFor(3_000);
  await waitForMembership(world, cluster);
  await writeAndCountActors(world, node, 'together');
  assert.equal(node.metrics().objects.contextsClosed, 1);
  assert.ok((await writeAndCountActors(world, node, 'after')) <= 3);
  assert.deepEqual(await valuesOn(world, cluster), Array(3).fill([['after'], 3]));
});

/**
 * Returns the final values after n3 has lost, in a crash, its own write that the other nodes had
 * acknowledged.
 */
async function valuesAfterLostWrite(saboteur?: Saboteur): Promise<string[]> {
  // With this seed, the crash makes n3 lose its unsynced data.
  const [world, cluster] = await startedCluster(saboteur, 2);
  await writeAndCountActors(world, cluster.node('n3') as Node, 'first');
  world.node('n3').directory.setPace({ syncMs: 1e9 });
  await writeAndCountActors(world, cluster.node('n3') as Node, 'forgotten');
  world.node('n3').directory.setPace({ syncMs: 1 });
  await crashAndRestart(world, cluster, 'n3');
  // Write with W = 1, so that the context comes from the local copy only. With the context of a
  // read quorum, the write would replace the value that n3 has lost.
  await writeAndCountActors(world, cluster.node('n3') as Node, 'second life', 1);
  const node = cluster.node('n1') as Node;
  const read = await world.settle(node.get({ keyspace: SIBLINGS, key, r: 3 }), 5_000);
  return read.kind === 'found' ? read.values.map(({ value }) => `${value}`).sort() : [];
}

test('an incarnation stays open while only other primaries have one of its writes', async () => {
  assert.deepEqual(await valuesAfterLostWrite(), ['forgotten', 'second life']);
  // Canary: without the comparison of contexts, an acknowledged write is lost.
  assert.deepEqual(await valuesAfterLostWrite(hidingContexts), ['second life']);
});

longTest('a context that must be truncated is marked as such and loses no write', async () => {
  const [world, cluster] = await startedCluster();
  await writeAndCountActors(world, cluster.node('n3') as Node, 'before');
  cluster.crash('n3');
  await world.runFor(5_000);
  let actors = 0;
  for (let i = 0; i < 110; i++) {
    const name = cluster.names[i % 2] as string;
    await crashAndRestart(world, cluster, name);
    actors = await writeAndCountActors(world, cluster.node(name) as Node, `v${i}`);
  }
  assert.equal(actors, 101);
  const node = cluster.node('n1') as Node;
  assert.ok(node.metrics().objects.contextsCut > 0);
  await world.settle(cluster.start('n3'));
  await world.runFor(3_000);
  await waitForMembership(world, cluster);
  const read = await world.settle(node.get({ keyspace: SIBLINGS, key, r: 3 }), 5_000);
  assert.equal(read.kind, 'found');
  if (read.kind !== 'found') return;
  assert.ok(read.values.some(({ value }) => `${value}` === 'v109'));
  assert.ok(cutOf(read.context) > 0);
});
