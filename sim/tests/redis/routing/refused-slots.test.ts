// Requests whose second slot the leader refuses: see routing/leader-call.ts.

import { deepEqual, equal, match } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { KvorumError } from '../../../../src/base/errors.ts';
import { Partitioner } from '../../../../src/cluster/node/control/keyspaces/partitioner.ts';
import { ReplyError, type Value, type Word } from '../../../cluster/redis-client.ts';
import { PartitionScenario } from '../../../scenarios/test-partition-scenario.ts';

function textOf(reply: Value): string {
  return reply instanceof ReplyError ? reply.text : `no error: ${reply}`;
}

/** Sends commands as one pipeline on a new connection. */
function sendAll({ cluster }: PartitionScenario, name: string, commands: readonly Word[][]) {
  const client = cluster.connect(name);
  return Promise.all(commands.map((words) => client.send(...words)));
}

const wordsOf = (...commands: string[]) => commands.map((command) => command.split(' '));

test('a script that finds its second slot late runs once, in pipeline order', async () => {
  const scenario = await PartitionScenario.start(5);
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

/** For one second, the leaders act as if their topology differed from that of the client's node. */
function refuseSlots(t: TestContext, { world }: PartitionScenario): void {
  const endMs = world.nowMs + 1_000;
  const refusal = new KvorumError('CROSS_SLOT', 'the keyspace is partitioned', 'Use a hash tag.');
  t.mock.method(Partitioner.prototype, 'admit', () => (world.nowMs < endMs ? refusal : undefined));
}

test('no job is popped for a client that has left during the wait', async (t) => {
  const scenario = await PartitionScenario.start(3);
  const client = await scenario.connect('n1', 'RPUSH jobs a b');
  refuseSlots(t, scenario);
  void client.send('RPOPLPUSH', 'jobs', 'taken');
  await scenario.world.runFor(200);
  client.close();
  equal(await scenario.send('n2', 'RPOPLPUSH', 'jobs', 'taken'), 'b');
  await scenario.world.runFor(1_000);
  equal(await scenario.send('n3', 'LLEN', 'jobs'), 1);
});

test('a request whose user loses a permission during the wait does not run', async (t) => {
  const scenario = await PartitionScenario.start(3);
  refuseSlots(t, scenario);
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
