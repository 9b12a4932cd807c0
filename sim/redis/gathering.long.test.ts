// While a member runs an earlier release, the first request across slots gathers a small keyspace
// and waits for that: see node/control/keyspaces/partitioner.ts.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { DEFAULT_KEYSPACE, SIBLINGS_KEYSPACE } from '../../src/protocol/keyspace.ts';
import { hideCapability } from '../cluster/hidden-capability.ts';
import { ReplyError, type Value, type Word } from './redis-client.ts';
import { KeyspaceScenario } from './test-keyspace-scenario.ts';
import { PartitionScenario } from './test-partition-scenario.ts';

function textOf(reply: Value): string {
  return reply instanceof ReplyError ? reply.text : `no error: ${reply}`;
}

/** Sends commands as one pipeline on a new connection. */
function sendAll({ cluster }: PartitionScenario, name: string, commands: readonly Word[][]) {
  const client = cluster.connect(name);
  return Promise.all(commands.map((words) => client.send(...words)));
}

const wordsOf = (...commands: string[]) => commands.map((command) => command.split(' '));

test('requests across slots wait for the gathering, and other clients do not', async () => {
  const scenario = await PartitionScenario.startMixed(5);
  const { cluster, world } = scenario;
  await scenario.send('n1', 'RPUSH', 'jobs', 'first', 'second');
  const push = "local id = redis.call('INCR', KEYS[1]) redis.call('LPUSH', KEYS[2], id) return id";
  const requests = [
    wordsOf('MULTI', 'DECR {a}balance', 'INCR {b}balance', 'EXEC'),
    [['EVAL', push, 2, 'mail:id', 'mail:waiting']],
    wordsOf('BLPOP empty jobs 0'),
    wordsOf('MSETNX x 1 y 2'),
    wordsOf('SELECT 1', 'SMOVE from to member'),
  ];
  let waiting = requests.length;
  const replies = requests.map(async (commands, at) => {
    const all = await sendAll(scenario, `n${at + 1}`, commands);
    waiting -= 1;
    return all.at(-1);
  });
  const [clients, keys] = [cluster.names.map((name) => cluster.connect(name)), [] as string[]];
  let servedBeforeAny = 0;
  while (waiting > 0) {
    const key = `key${keys.length}`;
    const client = clients[keys.push(key) % clients.length]!;
    equal(await scenario.send(client, 'SET', key, key), 'OK');
    equal(await scenario.send(client, 'INCR', '{a}visits'), keys.length);
    if (waiting === requests.length) servedBeforeAny += 1;
    await world.runFor(50);
  }
  deepEqual(await Promise.all(replies), [[-1, 1], 1, ['jobs', 'first'], 1, 0]);
  ok(servedBeforeAny >= 10, `${servedBeforeAny} rounds were served during the wait`);
  deepEqual(await scenario.send('n3', 'MGET', ...keys), keys);
  await world.runUntil(() => scenario.isAtRest());
  const reports = scenario.reports('n1');
  deepEqual(
    reports.map(({ by, state }) => `${state} by ${by}`),
    ['unpartitioned by request', 'unpartitioned by request'],
  );
  equal(new Set(reports.flatMap(({ nodes }) => nodes)).size, 5, 'the keyspaces use all nodes');
});

test('a script that finds its second slot late runs once, in pipeline order', async () => {
  const scenario = await PartitionScenario.startMixed(5);
  const onLeader = "redis.call('RPUSH', KEYS[1], 'script') return redis.call('INCR', 'other')";
  const onOwnNode = "redis.call('INCR', '{a}n') return redis.call('INCR', '{b}n')";
  const sort = "redis.call('RPUSH', KEYS[1], 'x') return redis.pcall('SORT', KEYS[1], 'BY', 'w*')";
  const [first, second, third] = await scenario.world.settle(
    Promise.all([
      sendAll(scenario, 'n1', [
        ['EVAL', onLeader, 1, 'log'],
        ...wordsOf('RPUSH log later', 'LRANGE log 0 -1'),
      ]),
      sendAll(scenario, 'n2', [['EVAL', onOwnNode, 0], ...wordsOf('GET {a}n')]),
      sendAll(scenario, 'n3', [['EVAL', sort, 1, 'list']]),
    ]),
  );
  deepEqual(first, [1, 2, ['script', 'later']]);
  deepEqual(second, [1, '1']);
  deepEqual(third, [['x']]);
});

test('one large collection on other nodes keeps a keyspace from being gathered', async () => {
  const scenario = await PartitionScenario.startMixed(5, { gatherBytesMax: 2 ** 16 });
  const { cluster, world } = scenario;
  const elements = Array.from({ length: 70 }, (_, at) => String(at).padEnd(1_000, 'x'));
  await scenario.send('n1', 'RPUSH', 'large', ...elements);
  const outsider = cluster.names.find((name) => !cluster.holders('0/large').includes(name))!;
  const refusal = /^CROSSSLOT .*gathered automatically.*kvorum keyspace gather default/;
  match(textOf(await scenario.transfer(outsider)), refusal);
  const late = "redis.call('SET', KEYS[1], 1) redis.call('SET', '{b}balance', 1)";
  match(textOf(await scenario.send(outsider, 'EVAL', late, 1, '{a}balance')), refusal);
  deepEqual(scenario.reports(outsider), []);

  await scenario.send('n1', 'LTRIM', 'large', 0, 40);
  await world.runFor(10_000);
  deepEqual(await scenario.transfer(outsider), [-1, 1], 'its three copies count as one');
});

test('with a node down the wait ends without effect, and the migration resumes', async () => {
  const keyspaces = [DEFAULT_KEYSPACE, { ...SIBLINGS_KEYSPACE, partition: 'slots' }] as const;
  const scenario = await PartitionScenario.startMixed(5, { keyspaces, antiEntropyMs: 5_000 });
  const { cluster, world } = scenario;
  await scenario.send('n1', 'RPUSH', 'jobs', 'job');
  await scenario.decideFirstTopology();
  cluster.crash('n5');
  await world.runFor(3_000);
  const refusal = /^TRYAGAIN .*waits for n5.*KEYSPACE_GATHERING/;
  match(textOf(await scenario.transfer('n1')), refusal);
  const refusedAtMs = world.nowMs;
  match(textOf(await scenario.transfer('n1')), refusal);
  ok(world.nowMs - refusedAtMs < 1_000, 'later requests do not wait again');
  equal(await scenario.send('n2', 'INCR', '{a}visits'), 1);

  const impatient = cluster.connect('n2');
  void impatient.send('BRPOP', 'empty', 'jobs', 0);
  await world.runFor(500);
  impatient.close();
  await world.settle(cluster.start('n5'));
  deepEqual(await scenario.transfer('n3'), [-1, 1]);
  await world.runFor(1_000);
  equal(await scenario.send('n4', 'LLEN', 'jobs'), 1, 'no job is popped for a client that left');
});

test('a request whose user loses a permission during the wait does not run', async () => {
  const scenario = await PartitionScenario.startMixed(4);
  await scenario.send('n1', 'ACL', 'SETUSER', 'ann', 'on', 'nopass', '~*', '&*', '+@all');
  const requests = [
    wordsOf('MSETNX x 1 y 1'),
    wordsOf('MULTI', 'SET x 1', 'INCR y', 'EXEC'),
    wordsOf('MULTI', 'SET x 1', 'SET y 1', 'CONFIG SET slowlog-max-len 7', 'EXEC'),
    wordsOf('WATCH secret', 'MULTI', 'SET x 1', 'SET y 1', 'EXEC'),
  ];
  const replies = requests.map(async (commands) => {
    return (await sendAll(scenario, 'n1', [['AUTH', 'ann', 'any'], ...commands])).at(-1) as Value;
  });
  await scenario.world.runFor(100);
  const rules = ['-msetnx', '-incr', '-config', 'resetkeys', '~x', '~y'];
  equal(await scenario.send('n1', 'ACL', 'SETUSER', 'ann', ...rules), 'OK');
  const [single, ...transactions] = await scenario.world.settle(Promise.all(replies));
  match(textOf(single as Value), /^NOPERM /);
  for (const reply of transactions) match(textOf(reply), /^EXECABORT .*NOPERM /);
  deepEqual(await scenario.send('n2', 'MGET', 'x', 'y'), [null, null]);
});

test('a drop ends the wait, and the next keyspace of that number starts afresh', async () => {
  const scenario = await KeyspaceScenario.start(4);
  const { cluster, world } = scenario;
  hideCapability(world, 'two-phase-commit', new Set(cluster.names));
  await world.runFor(3_000);
  await scenario.create('jobs', { number: 20 });
  const client = await scenario.connect('n2', 'SELECT jobs');
  const reply = client.send('MSETNX', 'x', 1, 'y', 1);
  await world.runFor(100);
  await scenario.drop('jobs');
  match(textOf(await world.settle(reply)), /NO_SUCH_KEYSPACE/);
  await scenario.untilAtRest();
  deepEqual(cluster.topology.partitions, []);

  await world.runFor(30_000);
  await scenario.create('mail', { number: 20 });
  await world.runFor(1_000);
  equal(await scenario.sendIn('mail', 'n2', 'MSETNX', 'x', 1, 'y', 1), 1);
});
