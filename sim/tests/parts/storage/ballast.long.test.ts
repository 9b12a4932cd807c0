// Other files fill all disks of a cluster to the last byte, from one moment to the next.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../src/cluster/node/node.ts';
import {
  BALLAST_BYTES,
  BALLAST_NAME,
  Ballast,
} from '../../../../src/parts/storage/files/ballast.ts';
import { SpaceWatch } from '../../../../src/parts/storage/space-watch.ts';
import {
  type DataKind,
  DiskScenario,
  LARGE_DISK_BYTES,
  STORAGE,
} from '../../../scenarios/test-disk-scenario.ts';
import { SimWorld } from '../../../world/sim-host.ts';

async function fillAtOnce(kind: DataKind, liveShare: number): Promise<DiskScenario> {
  const storage = { ...STORAGE, ballastBytes: BALLAST_BYTES };
  const scenario = await DiskScenario.begin({ kind, storage, diskBytes: LARGE_DISK_BYTES });
  await scenario.fillTo(liveShare);
  // Compaction comes to rest, so that it frees no space afterwards.
  await scenario.world.runFor(30_000);
  equal(countBallasts(scenario), 3);
  for (const name of scenario.cluster.names) scenario.leaveFree(name, 0);
  return scenario;
}

function countBallasts({ cluster }: DiskScenario): number {
  return cluster.names.filter((name) => {
    return cluster.machineOf(name).directory.names().includes(BALLAST_NAME);
  }).length;
}

for (const kind of ['small values', 'collections'] as const) {
  test(`the first write of ${kind} succeeds, and later writes are refused`, async () => {
    const scenario = await fillAtOnce(kind, 0.02);
    const { cluster, world } = scenario;
    await scenario.change(1);
    deepEqual([...scenario.errors], []);
    await world.runFor(1_500);
    for (let round = 0; round < 10; round++) await scenario.write();
    deepEqual([...scenario.errors], ['MISCONF']);
    equal(countBallasts(scenario), 0);
    for (const name of cluster.names) cluster.machineOf(name).directory.foreignBytes = 0;
    await world.pollUntil(() => countBallasts(scenario) === 3, 5_000);
    await world.runFor(2_000);
    ok(await scenario.write());
    deepEqual(await scenario.findWrongKeys(), []);
  });
}

test('under a quota, which the free space does not show, the ballast stays away', async (t) => {
  const world = new SimWorld(1);
  const { directory } = world.node('n1');
  const host = world.node('n1').boot();
  t.mock.method(host.disk, 'space', async () => ({ freeBytes: 2 ** 30, totalBytes: 2 ** 30 }));
  const creations = t.mock.method(host.disk, 'create').mock;
  const space = new SpaceWatch(host, undefined);
  const ballast = new Ballast(host, space, BALLAST_BYTES);
  await world.settle(space.start());
  await world.runFor(1_000);
  deepEqual(directory.names(), [BALLAST_NAME]);

  directory.setCapacity(BALLAST_BYTES / 2);
  await world.settle(ballast.makeRoom() as Promise<void>);
  await world.runFor(50_000);
  equal(creations.callCount(), 1);
  await world.runFor(50_000);
  equal(creations.callCount(), 2);
  deepEqual(directory.names(), []);

  directory.setCapacity(undefined);
  await world.runFor(50_000);
  deepEqual(directory.names(), [BALLAST_NAME]);
});

test('a new node cures the disks, even after a restart of a full node', async () => {
  const scenario = await fillAtOnce('small values', 0.3);
  const { cluster, world } = scenario;
  cluster.crash('n2');
  ok(await world.settle(cluster.start('n2')));
  await world.runFor(3_000);
  ok(await world.settle(cluster.join('n4')));
  await scenario.untilMoving();
  await world.pollUntil(() => !scenario.isMoving, 60_000);
  const isOpen = (node: Node) => node.metrics().engine.state === 'open';
  await world.pollUntil(() => cluster.running().every(isOpen), 30_000);
  await world.runFor(2_000);
  ok(await scenario.write());
  deepEqual(await scenario.findWrongKeys(), []);
});
