// The mode of a keyspace follows the kind of its clients: see topology/partition-decision.ts.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { formatCondition } from '../../../../../../src/cluster/node/conditions/condition.ts';
import { DEFAULT_KEYSPACE } from '../../../../../../src/dynamo/protocol/keyspace.ts';
import { slotOf } from '../../../../../../src/dynamo/ring/slot.ts';
import { formatUseOfNewNode } from '../../../../../../src/tools/cli/cluster/partition-format.ts';
import type { RedisClusterOptions } from '../../../../../cluster/redis-cluster.ts';
import { PartitionScenario } from '../../../../../scenarios/test-partition-scenario.ts';

const OPTIONS = { gatherBytesMax: 2 ** 12, antiEntropyMs: 10_000, purgePauseMs: 5_000 };
/** One pipeline with these keys is sent each second. They make the keyspace large. */
const KEYS = Array.from({ length: 400 }, (_, number) => `counter:${number}`);
const GATHERED = 'unpartitioned standalone';

type Client = 'standalone' | 'cluster' | 'plain';

async function start(size: number, options: RedisClusterOptions = {}) {
  const scenario = await PartitionScenario.start(size, { ...OPTIONS, ...options });
  await scenario.decideFirstTopology();
  scenario.startPolicy();
  return scenario;
}

function modeOf(scenario: PartitionScenario): string {
  const [report] = scenario.reports('n1');
  return report === undefined ? 'unchosen' : `${report.state} ${report.reason ?? report.by}`;
}

/** Like ioredis, the cluster client does not identify itself. */
async function sendFor(scenario: PartitionScenario, client: Client, seconds: number) {
  const { cluster, world } = scenario;
  const findNode = (key: string) => {
    if (client !== 'cluster') return 'n1';
    const slot = slotOf(Buffer.from(key));
    return cluster.node('n1')!.cluster.route(DEFAULT_KEYSPACE.number, slot).target.name;
  };
  for (let second = 0; second < seconds; second++) {
    for (const [node, keys] of Map.groupBy(KEYS, findNode)) {
      const connection = await scenario.connect(node);
      const commands = keys.map((key) => [client === 'plain' ? 'GET' : 'INCR', key]);
      await world.settle(connection.sendTogether(commands));
      connection.close();
    }
    await world.runFor(1_000);
  }
}

/** Returns the number of pipelines. */
async function sendUntil(scenario: PartitionScenario, client: Client, mode: string) {
  let count = 0;
  for (; count < 40 && modeOf(scenario) !== mode; count++) await sendFor(scenario, client, 1);
  equal(modeOf(scenario), mode);
  return count;
}

async function join(scenario: PartitionScenario, name: string, replaces?: string) {
  const { cluster, world } = scenario;
  ok(await world.settle(cluster.join(name, replaces === undefined ? {} : { replaces })));
  cluster.node(name)!.partitionPolicy.start();
  await world.pollUntil(() => scenario.isAtRest(), 60_000);
}

function makeBusy({ cluster, world }: PartitionScenario): void {
  for (const name of cluster.names) world.node(name).quartz.setBusy(0.9);
}

function listAdvice({ cluster }: PartitionScenario, pattern: RegExp): string[] {
  const messages = cluster.running().flatMap((node) => node.conditions().map(formatCondition));
  return messages.filter((message) => pattern.test(message));
}

async function planJoin({ cluster, world }: PartitionScenario): Promise<string> {
  const { dataCenter, rack } = cluster.topology.members[0]!;
  const add = { name: 'n9', host: 'n9', rack, dataCenter };
  const preview = await world.settle(cluster.node('n2')!.members.preview({ add }));
  return formatUseOfNewNode('n9', preview).join('\n');
}

test('restarts and joins keep a keyspace gathered, until cluster clients come', async () => {
  const scenario = await start(3);
  const { cluster, world } = scenario;
  match(await planJoin(scenario), /^Keyspaces that would spread to n9: default/);
  let count = await sendUntil(scenario, 'standalone', GATHERED);
  match(await planJoin(scenario), /n9: (?!default).*\nKeyspace default would not use n9/);
  for (const name of ['n1', 'n2', 'n3']) await scenario.restart(name);
  scenario.startPolicy();
  await join(scenario, 'n4');
  await join(scenario, 'n5');
  await world.runFor(30_000);
  equal(modeOf(scenario), GATHERED);
  count += await sendUntil(scenario, 'cluster', 'partitioned scalable');
  equal(new Set(KEYS.flatMap((key) => cluster.holders(`0/${key}`))).size, 5);
  deepEqual(await scenario.send('n5', 'MGET', ...KEYS), Array(KEYS.length).fill(`${count}`));
});

test('only the leader commands of standalone clients gather a spread keyspace', async () => {
  const scenario = await start(4);
  await sendFor(scenario, 'plain', 10);
  await sendFor(scenario, 'cluster', 10);
  equal(modeOf(scenario), 'unchosen');
  const count = 10 + (await sendUntil(scenario, 'standalone', GATHERED));
  await sendUntil(scenario, 'plain', 'partitioned scalable');
  deepEqual(await scenario.send('n4', 'MGET', ...KEYS), Array(KEYS.length).fill(`${count}`));
});

test('the processes of one machine follow their clients too', async () => {
  const scenario = await start(1);
  await sendUntil(scenario, 'standalone', GATHERED);
  await join(scenario, 'n1~2');
  await sendFor(scenario, 'standalone', 12);
  equal(modeOf(scenario), GATHERED);
  await scenario.send('n1~2', 'CLUSTER', 'SLOTS');
  await sendUntil(scenario, 'cluster', 'partitioned scalable');
});

test('a keyspace spreads instead of moving to a disk without room', async () => {
  const scenario = await start(4, { storage: { reserve: { kind: 'bytes', bytes: 100 } } });
  await sendUntil(scenario, 'standalone', GATHERED);
  for (const key of KEYS.slice(0, 40))
    await scenario.send('n1', 'SET', `large:${key}`, 'x'.repeat(100_000));
  const { cluster, world } = scenario;
  const { nodes } = scenario.reports('n1')[0]!;
  const spare = cluster.names.find((name) => !nodes.includes(name))!;
  for (const name of [spare, 'n5']) world.node(name).directory.setCapacity(6_000_000);
  await world.runFor(15_000);
  await join(scenario, 'n5', nodes.at(-1));
  equal(modeOf(scenario), 'partitioned disk');
});

test('a busy leader adds no nodes, and every node names the remedies', async () => {
  const rules = { min: 3, max: 9, upAfterMs: 6_000, downAfterMs: 600_000 };
  const scenario = await start(3, { scaling: { rules } });
  await sendUntil(scenario, 'standalone', GATHERED);
  deepEqual(listAdvice(scenario, /one leader/), []);
  makeBusy(scenario);
  await sendFor(scenario, 'standalone', 20);
  const remedies = /one leader.*cluster client, or .* second keyspace.*order = "key"/;
  equal(listAdvice(scenario, remedies).length, 3);
  equal(listAdvice(scenario, /^more nodes will not .* not partitioned/).length, 3);

  await scenario.setPartition('slots');
  await sendFor(scenario, 'standalone', 12);
  equal(modeOf(scenario), 'partitioned operator');
  equal(listAdvice(scenario, /^more nodes will not .* standalone clients/).length, 3);
  equal(scenario.cluster.topology.wanted, 3);
  await sendFor(scenario, 'cluster', 12);
  ok(scenario.cluster.topology.wanted! > 3);
});
