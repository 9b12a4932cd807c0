// Tests that slot migrations complete despite node failures. The simulator injects such faults at
// random (faults/moves.ts); these tests hit each migration step deliberately.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../src/cluster/node/node.ts';
import { withChangedMember } from '../../../../src/cluster/topology/steps.ts';
import { ARRIVED, FILLING, RESTING, SWITCHING } from '../../../../src/cluster/topology/topology.ts';
import { covers } from '../../../../src/dynamo/causality/version-vector.ts';
import { LATEST, SimCluster } from '../../../cluster/cluster.ts';
import { SimWorld } from '../../../world/sim-host.ts';

const KEYS = 60;
const MOVED_MS = 120_000;

test("a join survives power cuts in every step and in the new node's first start", async () => {
  const world = new SimWorld(1);
  const cluster = new SimCluster(world, 3);
  const startAll = async () => {
    for (const name of cluster.names) {
      if (!world.node(name).isUp) assert.ok(await world.settle(cluster.start(name)), name);
    }
    await world.runUntil(() => cluster.running().every((node) => node.served().hasQuorum), 30_000);
  };
  await startAll();
  await world.runUntil(() => cluster.isRebuilt(), 60_000);
  const at = (key: number) => ({ keyspace: LATEST, key: Buffer.from(`k${key}`) });
  const [asked] = cluster.running();
  assert.ok(asked);
  for (let key = 0; key < KEYS; key++) {
    const change = { kind: 'put', value: Buffer.from(`v${key}`), expiresAt: 0 } as const;
    assert.equal((await world.settle(asked.write({ ...at(key), change }))).kind, 'ok');
  }
  void cluster.join('n4');
  await world.runUntil(() => world.node('n4').isUp, 10_000);
  cluster.crash('n4');
  await startAll();
  for (const stage of [RESTING, FILLING, SWITCHING, ARRIVED]) {
    const isReached = () => cluster.topology.placement.moving?.stages.includes(stage) === true;
    await world.runUntil(isReached, MOVED_MS);
    for (const name of cluster.names) cluster.crash(name);
    await startAll();
  }
  const isMoved = () => {
    return cluster.running().every(({ topology }) => {
      return (
        topology.placement.moving === undefined && topology.slotCounts.every((slots) => slots > 0)
      );
    });
  };
  await world.runUntil(isMoved, MOVED_MS);
  assert.equal(cluster.running().length, 4);
  for (const node of cluster.running()) {
    for (let key = 0; key < KEYS; key++) {
      const read = await world.settle(node.get(at(key)));
      assert.equal(read.kind === 'found' && `${read.values[0]?.value}`, `v${key}`);
    }
  }
  assert.deepEqual(cluster.topologyHistory.violations, []);
});

test('a flush also covers the writes of a member that has left', async () => {
  const world = new SimWorld(1);
  const cluster = new SimCluster(world, 4);
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  await world.runUntil(() => cluster.running().every((node) => node.served().hasQuorum), 30_000);
  await world.runUntil(() => cluster.isRebuilt(), 60_000);
  await world.runFor(1_000);
  const at = { keyspace: LATEST, key: Buffer.from('key') };
  const writer = cluster.holders(`${LATEST}/key`)[0] as string;
  const change = { kind: 'put', value: Buffer.from('old'), expiresAt: 0 } as const;
  const written = await world.settle((cluster.node(writer) as Node).write({ ...at, change }));
  assert.ok(written.kind === 'ok' && cluster.writerOf(written.dot) === writer);
  const other = cluster.running().find((node) => node !== cluster.node(writer)) as Node;
  const leaving = { membership: 'leaving' } as const;
  const asked = other.changeTopology((each) =>
    withChangedMember(each, cluster.idOf(writer), leaving),
  );
  assert.equal((await world.settle(asked)).kind, 'decided');
  const isGone = () => {
    return other.topology.members.some(({ name, membership }) => {
      return name === writer && membership === 'gone';
    });
  };
  await world.runUntil(isGone, MOVED_MS);
  await world.runFor(1_000);
  assert.ok(await world.settle(other.flush(LATEST)));
  const read = await world.settle(other.get(at));
  assert.ok(read.kind === 'missing' && covers(read.context, written.dot));
});
