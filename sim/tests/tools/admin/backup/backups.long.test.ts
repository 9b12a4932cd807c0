// Takes backups while clients write, restores them into new clusters, and checks their invariants.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { seedsFrom } from '../../../../../test/support/inputs/test-repeats.ts';
import { BackupChain, registerConsumer } from '../../../../cluster/backup-chain.ts';
import { restoreIntoNewCluster, type SavedParts } from '../../../../cluster/take-backup.ts';
import { runBackups } from '../../../../runs/backup-run.ts';
import { PageScenario } from '../../../../scenarios/test-page-scenario.ts';
import { BackupWorkload } from '../../../../workloads/backup-workload.ts';

for (const seed of seedsFrom(1, 1)) {
  test(`each backup is a state that the cluster has had, under faults, seed ${seed}`, async () => {
    const options = { faultProfile: { hasMoves: true } };
    const { findings, reads, readsFailed } = await runBackups(seed, options);
    deepEqual(findings, [], `replay: npm run sim -- --backups --moves --seed ${seed}`);
    ok(reads > readsFailed, 'no backup has succeeded');
  });
}

test('a backup keeps the order of all writes, although it reaches some nodes late', async () => {
  const scenario = await PageScenario.begin(6);
  for (const name of ['n4', 'n5', 'n6'])
    scenario.world.network.setLink('n1', name, { delayMsMin: 25 });
  let left = 2;
  await checkBackups(scenario, { thinkMs: 1, hasMore: () => left-- > 0 });
});

test('a backup is consistent while a node is down', async () => {
  const scenario = await PageScenario.begin(5);
  // The first decision of a cluster needs all of its founders.
  await scenario.world.settle(registerConsumer(scenario.cluster));
  await scenario.crash('n3');
  let left = 2;
  await checkBackups(scenario, { thinkMs: 5, hasMore: () => left-- > 0 });
});

test('a backup is consistent at each stage of a migration', async () => {
  const scenario = await PageScenario.begin(3);
  const { cluster, world } = scenario;
  ok(await world.settle(cluster.join('n4')));
  const isMoving = () => cluster.topology.placement.moving !== undefined;
  await world.runUntil(isMoving);
  const stages = new Set<number>();
  let epoch = 0;
  const hasMore = async () => {
    await world.runUntil(() => cluster.topology.epoch > epoch || !isMoving());
    epoch = cluster.topology.epoch;
    for (const stage of cluster.topology.placement.moving?.stages ?? []) stages.add(stage);
    return isMoving();
  };
  await checkBackups(scenario, { thinkMs: 40, hasMore });
  ok(stages.size >= 3, `only the stages ${[...stages]} were seen`);
});

interface Schedule {
  readonly thinkMs: number;
  /** Returns whether to take another backup. */
  readonly hasMore: () => boolean | Promise<boolean>;
}

/** Takes backups through n1 and reads them through n2. No client may get an error meanwhile. */
async function checkBackups({ cluster, world }: PageScenario, { thinkMs, hasMore }: Schedule) {
  const workload = new BackupWorkload(cluster, { thinkMs, isConnected: true });
  const { snapshots } = cluster.node('n1') as Node;
  const backups: { begunMs: number; saved: SavedParts }[] = [];
  const chain = new BackupChain();
  let isFinished = false;
  await world.settle(workload.prepare());
  const running = workload.run(() => isFinished);
  await world.runFor(100);
  while (await hasMore()) {
    const begunMs = world.nowMs;
    await world.settle(registerConsumer(cluster));
    const taken = await world.settle(snapshots.take('default'));
    const reading = chain.extend(taken, (request) => request(cluster.node('n2') as Node));
    backups.push({ begunMs, saved: (await world.settle(reading)).saved });
    await world.settle(snapshots.release(taken.id));
  }
  isFinished = true;
  await world.settle(running);
  equal(workload.counts.acknowledged, workload.counts.sent);
  for (const { begunMs, saved } of backups) {
    deepEqual(await workload.check(await restoreIntoNewCluster(saved), begunMs), []);
  }
}
