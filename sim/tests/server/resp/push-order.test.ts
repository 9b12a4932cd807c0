// Tests that replies and pushed messages reach a RESP3 client in the order of Redis 7.2 and later.

import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import type { RedisClient } from '../../../cluster/redis-client.ts';
import { RedisScenario } from '../../../scenarios/test-scenario.ts';

const s = await RedisScenario.begin({ server: { notifyKeyspaceEvents: 'Eh' } });

/** Pipelines the lines. Returns their first words and the last words of pushes, as they arrive. */
function record(client: RedisClient, ...lines: (string | readonly string[])[]): string[] {
  const arrived: string[] = [];
  client.onPush = (push) => arrived.push(`>${push.at(-1)}`);
  for (const line of lines) {
    const words = typeof line === 'string' ? line.split(' ') : line;
    client.request(words, () => arrived.push(words[0] as string));
  }
  return arrived;
}

test('the messages that a command causes follow its reply, and precede the next', async () => {
  for (const node of s.cluster.names) {
    const client = await s.connect(node, 'HELLO 3', 'SUBSCRIBE news __keyevent@0__:hset');
    const arrived = record(
      client,
      ...['HSET hash f v', 'PUBLISH news a', 'MULTI', 'PUBLISH news b', 'PING', 'EXEC'],
      ...[['EVAL', "return redis.call('PUBLISH', 'news', 'c')", '0'], 'UNSUBSCRIBE news'],
    );
    await s.world.runFor(500);
    deepEqual(arrived, [
      ...['HSET', '>hash', 'PUBLISH', '>a', 'MULTI', 'PUBLISH', 'PING', 'EXEC', '>b'],
      ...['EVAL', '>c', 'UNSUBSCRIBE'],
    ]);
    client.close();
  }
});

test('a blocked client gets its messages and invalidations at once', async () => {
  const client = await s.connect('n2', 'HELLO 3', 'SUBSCRIBE news', 'CLIENT TRACKING ON', 'GET a');
  const arrived = record(client, 'GET b', 'SET a 1', 'PUBLISH news early', 'BLPOP jobs 0');
  await s.world.runFor(500);
  await s.send('n1', 'PUBLISH', 'news', 'late');
  await s.send('n1', 'SET', 'b', 1);
  await s.world.runFor(500);
  deepEqual([...new Set(arrived)].sort(), ['>a', '>b', '>early', '>late', 'GET', 'PUBLISH', 'SET']);
});

test('a stream that a tracking client has waited for is invalidated after the reply', async () => {
  const client = await s.connect('n3', 'HELLO 3', 'CLIENT TRACKING ON');
  const arrived = record(client, 'XREAD BLOCK 0 STREAMS log 0');
  await s.world.runFor(500);
  await s.send('n1', 'XADD', 'log', '*', 'f', 'v');
  await s.world.runFor(500);
  await s.send('n1', 'XADD', 'log', '*', 'f', 'v');
  await s.world.runFor(500);
  deepEqual(arrived.slice(arrived.indexOf('XREAD')).slice(0, 2), ['XREAD', '>log']);
});
