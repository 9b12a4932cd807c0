// Transactions and scripts across slots, and the keyspaces that they need: see
// topology/partitions.ts.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { DEFAULT_KEYSPACE, SIBLINGS_KEYSPACE } from '../../src/protocol/keyspace.ts';
import { ReplyError, type Value } from './redis-client.ts';
import { PartitionScenario } from './test-partition-scenario.ts';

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
  ok(scenario.reports('n4')[1]?.nodes.includes('n4'), 'the second keyspace uses the new node');
});

test('an operator gathers and spreads a keyspace, and no key is lost', async () => {
  const scenario = await PartitionScenario.start(5, { gatherBytesMax: 100 });
  const keys = Array.from({ length: 40 }, (_, n) => `key${n}`);
  await scenario.send('n1', 'MSET', ...keys.flatMap((key) => [key, key]));
  const others = await scenario.connect('n1', 'SELECT 1', 'CONFIG SET maxmemory 1gb');
  await scenario.send(others, 'CONFIG', 'SET', 'maxmemory-policy', 'allkeys-lru');
  await scenario.send(others, 'MSET', ...keys.flatMap((key) => [key, key]));
  const holders = () => keys.map((key) => String(scenario.cluster.holders(`0/${key}`).sort()));
  const spread = holders();
  match(textOf(await scenario.transfer('n1')), /^CROSSSLOT .*kvorum keyspace gather default/);

  await scenario.setPartition('none');
  match(textOf(await scenario.transfer('n1')), /^TRYAGAIN .*KEYSPACE_GATHERING/);
  await scenario.world.runUntil(() => scenario.isAtRest(), 60_000);
  deepEqual([...new Set(holders())], [String(scenario.reports('n1')[0]?.nodes)]);
  for (const [at, name] of scenario.cluster.names.entries()) {
    deepEqual(await scenario.transfer(name), [-at - 1, at + 1]);
  }
  deepEqual(await scenario.send('n5', 'MGET', ...keys), keys);
  equal(await scenario.send('n4', 'DBSIZE'), keys.length + 2);
  equal(await scenario.send(others, 'DBSIZE'), keys.length, 'all nodes keep a share of maxmemory');

  await scenario.setPartition('slots');
  match(textOf(await scenario.transfer('n1')), /^CROSSSLOT /);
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
    /^CROSSSLOT .*keyspace alter default --partition none/,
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
