// Transactions and scripts across slots, and the keyspaces that they need: see
// topology/partitions.ts.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import {
  DEFAULT_KEYSPACE,
  SIBLINGS_KEYSPACE,
} from '../../../../../../src/dynamo/protocol/keyspace.ts';
import { ReplyError, type Value } from '../../../../../cluster/redis-client.ts';
import { PartitionScenario } from '../../../../../scenarios/test-partition-scenario.ts';

function textOf(reply: Value): string {
  return reply instanceof ReplyError ? reply.text : `no error: ${reply}`;
}

test('an application that spans slots keeps working while the cluster grows', async () => {
  const scenario = await PartitionScenario.start(3);
  const { cluster } = scenario;
  await scenario.send('n1', 'MSET', '{a}x', 1, '{b}x', 2);
  deepEqual(scenario.reports('n1'), [], 'MSET is not atomic, so it decides nothing');
  deepEqual(await scenario.transfer('n2'), [-1, 1]);
  const chosen = { keyspace: 'default', state: 'unpartitioned', by: 'request' };
  await scenario.world.runUntil(() => scenario.reports('n1').length > 0);
  deepEqual(scenario.reports('n1'), [{ ...chosen, nodes: ['n1', 'n2', 'n3'] }]);

  const add = { name: 'n4', host: 'n4', rack: 'r1', dataCenter: 'dc1' };
  const preview = await scenario.world.settle(cluster.node('n1')!.members.preview({ add }));
  deepEqual(preview.partitions[0]?.nodes, ['n1', 'n2', 'n3']);
  ok(await scenario.world.settle(cluster.join('n4')));
  let transfers = 1;
  while (!scenario.isAtRest()) {
    transfers += 1;
    deepEqual(await scenario.transfer(`n${1 + (transfers % 4)}`), [-transfers, transfers]);
    await scenario.world.runFor(200);
  }
  deepEqual(await scenario.transfer('n4'), [-transfers - 1, transfers + 1]);
  deepEqual(scenario.reports('n4'), [{ ...chosen, nodes: ['n1', 'n2', 'n3'] }]);
  await scenario.send('n4', 'RPUSH', 'jobs', 'a', 'b');
  const explained = String(await scenario.send('n4', 'KV.EXPLAIN', 'jobs'));
  match(explained, /type list, length 2.*\nn\d: has #log:\d+;/, 'although n4 has no copy');
  deepEqual(await scenario.transfer('n4', SIBLINGS_KEYSPACE.number), [-1, 1]);
  equal(scenario.reports('n4').length, 1, 'the second keyspace stays on all nodes');
});

test('an operator gathers and spreads a keyspace, and no key is lost', async () => {
  const scenario = await PartitionScenario.start(5);
  const keys = Array.from({ length: 40 }, (_, n) => `key${n}`);
  await scenario.send('n1', 'MSET', ...keys.flatMap((key) => [key, key]));
  const others = await scenario.connect('n1', 'SELECT 1', 'CONFIG SET maxmemory 1gb');
  await scenario.send(others, 'CONFIG', 'SET', 'maxmemory-policy', 'allkeys-lru');
  await scenario.send(others, 'MSET', ...keys.flatMap((key) => [key, key]));
  const holders = () => keys.map((key) => String(scenario.cluster.holders(`0/${key}`).sort()));
  const spread = holders();

  await scenario.setPartition('none');
  await scenario.world.runUntil(() => scenario.isAtRest(), 60_000);
  deepEqual([...new Set(holders())], [String(scenario.reports('n1')[0]?.nodes)]);
  for (const [at, name] of scenario.cluster.names.entries()) {
    deepEqual(await scenario.transfer(name), [-at - 1, at + 1]);
  }
  deepEqual(await scenario.send('n5', 'MGET', ...keys), keys);
  equal(await scenario.send('n4', 'DBSIZE'), keys.length + 2);
  equal(await scenario.send(others, 'DBSIZE'), keys.length, 'all nodes keep a share of maxmemory');

  await scenario.setPartition('slots');
  await scenario.world.runUntil(() => scenario.isAtRest(), 60_000);
  deepEqual(holders(), spread);
  deepEqual(await scenario.send('n2', 'MGET', '{a}balance', ...keys), ['-5', ...keys]);
});

test('the setting `partition` decides without a request or an operator', async () => {
  const keyspaces = [
    { ...DEFAULT_KEYSPACE, partition: 'slots' },
    { ...SIBLINGS_KEYSPACE, partition: 'none' },
  ] as const;
  const scenario = await PartitionScenario.start(3, { keyspaces });
  match(
    textOf(await scenario.transfer('n1')),
    /^CROSSSLOT .*keyspace alter default --partition auto/,
  );
  await scenario.world.runUntil(() => scenario.reports('n1').length > 0);
  const [report] = scenario.reports('n1');
  deepEqual(
    [report?.keyspace, report?.state, report?.by],
    ['siblings', 'unpartitioned', 'configuration'],
  );
  const refusal = await scenario.setPartition('none').catch((error: Error) => error.message);
  equal(refusal, 'keyspace "default" is configured with partition = "slots"');
});

test('transactions run throughout the gathering and spreading of their keyspace', async () => {
  const scenario = await PartitionScenario.start(5);
  let count = 0;
  for (const partition of ['none', 'slots'] as const) {
    await scenario.setPartition(partition);
    while (!scenario.isAtRest()) {
      count += 1;
      deepEqual(await scenario.transfer(`n${1 + (count % 5)}`), [-count, count]);
      await scenario.world.runFor(50);
    }
  }
  ok(count > 20, `${count} transfers`);
});

test('commands that find their keys while they run use all groups', async () => {
  const scenario = await PartitionScenario.start(6);
  const ids = [1, 2, 3, 4, 5, 6];
  const client = await scenario.connect('n1', `RPUSH ids ${ids.join(' ')}`);
  await scenario.send(client, 'MSETNX', ...ids.flatMap((id) => [`weight${id}`, -id]));
  const sorted = await scenario.send(client, 'SORT', 'ids', 'BY', 'weight*', 'GET', 'weight*');
  equal(String(sorted), '-6,-5,-4,-3,-2,-1');

  const script =
    "for id = 1, 6 do redis.call('INCR', 'weight' .. id) end return redis.call('INCR', KEYS[1])";
  await scenario.send(client, 'EVAL', script, 1, 'runs');
  const { acrossGroups } = scenario.cluster.node('n1')!.metrics().log;
  const commitsBefore = acrossGroups.commits;
  const counts = Array.from({ length: 100 }, (_, index) => index + 2);
  const pipeline = client.sendTogether(counts.map(() => ['EVAL', script, 1, 'runs']));
  deepEqual(await scenario.world.settle(pipeline), counts);
  const commits = scenario.cluster.node('n1')!.metrics().log.acrossGroups.commits - commitsBefore;
  ok(commits > 0 && commits < 10, `${commits} commits`);

  const commands = ['MULTI', 'SET a 1', 'DBSIZE', 'FLUSHDB', 'SET b 1', 'KEYS *'];
  const flushing = await scenario.connect('n2', ...commands);
  deepEqual(await scenario.send(flushing, 'EXEC'), ['OK', 9, 'OK', 'OK', ['b']]);
  deepEqual(await scenario.send('n3', 'KEYS', '*'), ['b']);
  const flush = "redis.call('FLUSHDB') return redis.call('DBSIZE')";
  equal(await scenario.send('n4', 'EVAL', flush, 1, 'a'), 0);
});

test('no transaction sees a string under both names or neither during a RENAME', async () => {
  const scenario = await PartitionScenario.start(6);
  const { cluster, world } = scenario;
  ok(cluster.holders('0/a').some((name) => !cluster.holders('0/b').includes(name)));
  const mover = await scenario.connect('n1', 'SET a 1');
  const reader = await scenario.connect('n2');
  const renames = Array.from({ length: 40 }, (_, at) => ['RENAME', ...(at % 2 ? 'ba' : 'ab')]);
  const moving = mover.sendTogether(renames);
  const count = "return redis.call('EXISTS', KEYS[1], KEYS[2])";
  for (const _ of renames) equal(await scenario.send(reader, 'EVAL', count, 2, 'a', 'b'), 1);
  deepEqual(new Set(await world.settle(moving)), new Set(['OK']));
});
