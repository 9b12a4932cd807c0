// Tests that a cluster sends the same invalidations as redis-server, command by command. The
// cluster is simulated, so that checking for the absence of further messages does not depend on the
// speed of the machine.

import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import type { Address } from '../../../../../src/base/ids.ts';
import { RespConnection } from '../../../../../src/tools/client/resp-connection.ts';
import { TestRedisServer } from '../../../../../test/differential/test-redis-server.ts';
import { requires } from '../../../../../test/support/tools.ts';
import { RedisScenario } from '../../../../scenarios/test-scenario.ts';

/** Command sequences. The prefix `2>` sends a command on a second connection, to another node. */
const CONVERSATIONS: readonly (readonly string[])[] = [
  ['CLIENT TRACKING ON', 'GET a', '2> SET a 1', '2> SET a 2', 'GET a', '2> DEL a', 'MGET a b'],
  ['CLIENT TRACKING ON', 'MGET a b c', '2> MSET a 1 c 1', 'SET b 1', '2> INCR b', 'GET b'],
  ['CLIENT TRACKING ON NOLOOP', 'GET a', 'SET a 1', 'GET a', '2> APPEND a x', 'GET a', 'INCR n'],
  ['CLIENT TRACKING ON BCAST PREFIX a: PREFIX b:', '2> SET a:1 x', '2> SET c:1 x', 'SET b:1 x'],
  ['CLIENT TRACKING ON NOLOOP', 'MGET a b', 'MSET a 1 b 2', 'MGET a b', '2> SET b 3'],
  ['CLIENT TRACKING ON BCAST NOLOOP', 'SET a x', '2> SET b x', 'DEL a', '2> DEL b'],
  ['CLIENT TRACKING ON OPTIN', 'GET a', '2> SET a 1', 'CLIENT CACHING YES', 'GET a', '2> SET a 2'],
  ['CLIENT TRACKING ON OPTOUT', 'CLIENT CACHING NO', 'GET a', '2> SET a 1', 'GET a', '2> DEL a'],
  [
    'CLIENT TRACKING ON',
    'GET a',
    '2> RENAME z a',
    'GET a',
    '2> EXPIRE a 100',
    'GET a',
    '2> PERSIST a',
  ],
  ['CLIENT TRACKING ON', 'GET a', 'CLIENT TRACKING OFF', '2> SET a 1', 'CLIENT TRACKING ON'],
  ['CLIENT TRACKING ON', 'MULTI', 'GET a', 'EXEC', '2> SET a 1', '2> FLUSHDB', 'GET a'],
  ['CLIENT TRACKING ON', 'HSET h f 1', 'HGET h f', 'HDEL h f', 'RPUSH l a', 'LMOVE l m LEFT LEFT'],
  ['CLIENT TRACKING ON', 'MULTI', 'SADD s a', 'SUNIONSTORE u s', 'GET a', 'EXEC', '2> DEL s a'],
];

const SETUP = ['2> FLUSHDB', '2> SET z x'];

/** Sends a command on one of two connections, and resolves when all its messages have arrived. */
type Send = (isSecond: boolean, words: readonly string[]) => Promise<void>;

/**
 * Runs the commands and returns each line together with the messages that it added to `received`.
 */
async function transcript(lines: readonly string[], received: unknown[], send: Send) {
  const all: string[] = [];
  for (const line of [...SETUP, ...lines]) {
    await send(line.startsWith('2> '), line.replace('2> ', '').split(' '));
    all.push(`${line}: ${received.splice(0).map(String).sort().join(' ')}`);
  }
  return all;
}

async function transcriptOfRedis(port: number, lines: readonly string[]): Promise<string[]> {
  const received: unknown[] = [];
  const address = `127.0.0.1:${port}` as Address;
  const onPush = (push: unknown) => received.push(push);
  const first = await RespConnection.open(address, { protocol: 3, onPush });
  const second = await RespConnection.open(address, { protocol: 3 });
  let isQueueing = false;
  const all = await transcript(lines, received, async (isSecond, [name = '', ...words]) => {
    await (isSecond ? second : first).send(name, ...words);
    isQueueing = name === 'MULTI' || (isQueueing && name !== 'EXEC');
    // Redis sends invalidations before its event loop sleeps, at the latest, so a PING flushes
    // them. Skip the PING after CLIENT CACHING, which would otherwise apply to the PING.
    if (!isQueueing && name !== 'CLIENT')
      for (const each of [second, first]) await each.send('PING');
  });
  await Promise.all([first.close(), second.close()]);
  return all;
}

async function transcriptOfCluster(
  scenario: RedisScenario,
  lines: readonly string[],
): Promise<string[]> {
  const first = await scenario.connect('n1', 'HELLO 3');
  const second = await scenario.connect('n2', 'HELLO 3');
  const all = await transcript(lines, first.pushes, async (isSecond, words) => {
    await scenario.send(isSecond ? second : first, ...words);
    await scenario.world.runFor(150);
  });
  for (const each of [first, second]) each.close();
  return all;
}

test('invalidations match those of redis-server', requires('redis7'), async (t) => {
  const redis = await TestRedisServer.start();
  t.after(() => redis.stop());
  const scenario = await RedisScenario.begin();
  // Transactions need a lease, and a new cluster grants none at first.
  await scenario.world.runFor(3_000);
  for (const lines of CONVERSATIONS) {
    deepEqual(
      await transcriptOfCluster(scenario, lines),
      await transcriptOfRedis(redis.port, lines),
    );
  }
});
