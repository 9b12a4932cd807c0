// Keyspaces that spread and gather by themselves: see node/control/keyspaces/partition-policy.ts.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { withChoice } from '../../../../../../src/cluster/topology/partitions.ts';
import { DEFAULT_KEYSPACE } from '../../../../../../src/dynamo/protocol/keyspace.ts';
import { formatPartitions } from '../../../../../../src/tools/cli/cluster/partition-format.ts';
import { PartitionScenario } from '../../../../../scenarios/test-partition-scenario.ts';

/** The tests wait for minutes, so repair and purging run at the intervals of a real node. */
const OPTIONS = { gatherBytesMax: 2 ** 16, antiEntropyMs: 10_000, purgePauseMs: 5_000 };
const KEYS = Array.from({ length: 100 }, (_, number) => `page:${number}`);

/** Writes more than the limit, as the pipelines of redis-py would. */
async function fill(scenario: PartitionScenario): Promise<void> {
  const writes = KEYS.map((key) => `SET ${key} ${'x'.repeat(1_000)}`);
  await scenario.connect('n1', 'MULTI', ...writes, 'EXEC');
}

function statusOf({ cluster }: PartitionScenario): string {
  return formatPartitions(cluster.node('n2')!.members.report().partitions).join('\n');
}

test('a cache that outgrows its nodes spreads, and keeps its transactions', async () => {
  const scenario = await PartitionScenario.start(3, OPTIONS);
  const { cluster, world } = scenario;
  scenario.startPolicy();
  await scenario.transfer('n1');
  ok(await world.settle(cluster.join('n4')));
  await world.runFor(30_000);
  match(statusOf(scenario), /stays on n1, n2, n3, because a transaction/);
  await fill(scenario);
  await world.pollUntil(() => / is partitioned/.test(statusOf(scenario)), 60_000);
  match(statusOf(scenario), /because it had outgrown one replica group/);
  ok(KEYS.filter((key) => cluster.holders(`0/${key}`).includes('n4')).length > 50);
  equal(await scenario.send('n4', 'EXISTS', ...KEYS), KEYS.length);
  deepEqual(await scenario.transfer('n4'), [-2, 2]);
});

test('a contended keyspace is gathered, unless an operator has cancelled that', async () => {
  const scenario = await PartitionScenario.start(4, OPTIONS);
  const { cluster, world } = scenario;
  scenario.startPolicy();
  const client = await scenario.connect('n2');
  const enqueue = [['MULTI'], ['SADD', 'queues', 'mail'], ['LPUSH', 'mail', 'job'], ['EXEC']];
  let count = 0;
  const sendJobs = async () => {
    await world.settle(client.sendTogether(Array(10).fill(enqueue).flat()));
    count += 10;
    await world.runFor(200);
  };
  while (count < 2_000 && cluster.topology.placement.moving === undefined) await sendJobs();
  match(statusOf(scenario), /is being gathered.*because many of its transactions shared a key/);
  await world.settle(cluster.node('n1')!.members.cancelPlan());
  for (let round = 0; round < 75; round++) await sendJobs();
  deepEqual(scenario.reports('n1'), [
    { keyspace: 'default', state: 'partitioned', by: 'operator', nodes: [] },
  ]);
  equal(await scenario.send('n3', 'LLEN', 'mail'), count);
});

test('a few transactions on the same keys gather a keyspace if its links are slow', async () => {
  const scenario = await PartitionScenario.start(4, OPTIONS);
  const { cluster, world } = scenario;
  scenario.startPolicy();
  world.network.setQuality({ delayMsMin: 30, delayMsMean: 0, tailChance: 0 });
  const client = await scenario.connect('n2');
  const groupOf = (key: string) => cluster.holders(`0/${key}`).sort().join();
  const keys = ['first', KEYS.find((key) => groupOf(key) !== groupOf('first')) as string];
  const commands = [['MULTI'], ...keys.map((key) => ['INCR', key]), ['EXEC']];
  for (let count = 0; count < 200 && statusOf(scenario) === ''; count++) {
    await world.settle(client.sendTogether(commands));
  }
  match(statusOf(scenario), /because many of its transactions shared a key/);
});

test('a busy keyspace spreads only when its pipelines need no order across slots', async () => {
  const scenario = await PartitionScenario.start(3, OPTIONS);
  const { cluster, world } = scenario;
  await scenario.transfer('n1');
  scenario.startPolicy();
  for (const name of cluster.names) world.node(name).quartz.setBusy(0.9);
  const client = await scenario.connect('n2');
  const sendPipelines = async (tag: string) => {
    for (let second = 0; second < 80; second++) {
      await world.settle(client.sendTogether(KEYS.slice(0, 8).map((key) => ['INCR', tag + key])));
      await world.runFor(1_000);
    }
  };
  await sendPipelines('');
  match(statusOf(scenario), /is not partitioned/);
  await sendPipelines('{tag}');
  match(statusOf(scenario), /because it overloaded its nodes/);
});

test('a busy keyspace with a little order across slots spreads only over fast links', async () => {
  const scenario = await PartitionScenario.start(3, OPTIONS);
  const { cluster, world } = scenario;
  await scenario.transfer('n1');
  scenario.startPolicy();
  for (const name of cluster.names) world.node(name).quartz.setBusy(0.9);
  const client = await scenario.connect('n2');
  const commands = Array.from({ length: 20 }, (_, at) => ['INCR', at === 0 ? 'first' : 'second']);
  const sendPipelines = async (delayMsMin: number) => {
    world.network.setQuality({ delayMsMin, delayMsMean: 0, tailChance: 0 });
    for (let second = 0; second < 80; second++) {
      await world.settle(client.sendTogether(commands));
      await world.runFor(1_000);
    }
  };
  await sendPipelines(15);
  match(statusOf(scenario), /is not partitioned/);
  await sendPipelines(0.2);
  match(statusOf(scenario), /because it overloaded its nodes/);
});

test('the cluster does not spread a keyspace that an operator has gathered', async () => {
  const scenario = await PartitionScenario.start(3, OPTIONS);
  await fill(scenario);
  await scenario.world.runUntil(() => scenario.reports('n1').length > 0);
  await scenario.setPartition('none');
  scenario.startPolicy();
  await scenario.world.runFor(15_000);
  match(statusOf(scenario), /is not partitioned.*because an operator/);
});

test('an upgrade moves no data, but the next node gets its share', async () => {
  const scenario = await PartitionScenario.start(4, OPTIONS);
  const { cluster, world } = scenario;
  // A choice of release 0.1.0 has no reason.
  const choice = {
    keyspace: DEFAULT_KEYSPACE.number,
    partition: 'none',
    by: 'request',
    atMs: 1,
  } as const;
  const { configured } = cluster.topology;
  await world.settle(
    cluster.node('n1')!.changeTopology((latest) => withChoice(latest, choice, configured)),
  );
  await world.runUntil(() => scenario.isAtRest(), 60_000);
  for (const node of cluster.running()) node.firstDecision.start();
  scenario.startPolicy();
  await fill(scenario);
  await world.runFor(10_000);
  const before = statusOf(scenario);
  match(before, /is not partitioned/);
  await world.runFor(30_000);
  ok(cluster.topology.hasTwoPhaseCommit);
  equal(statusOf(scenario), before);
  ok(await world.settle(cluster.join('n5')));
  cluster.node('n5')!.partitionPolicy.start();
  await world.pollUntil(() => /outgrown/.test(statusOf(scenario)), 60_000);
});
