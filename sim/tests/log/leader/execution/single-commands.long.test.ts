// Single commands on the leader: what they cost, and their replies and effects.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { getCallSites } from 'node:util';
import { promiseHooks } from 'node:v8';
import { type RedisClient, ReplyError, type Value } from '../../../../cluster/redis-client.ts';
import { QueueScenario } from '../../../../scenarios/test-queue-scenario.ts';

const s = await QueueScenario.start();

/** `#` stands for the number of the command. */
const EVERYDAY = [
  ...['INCR counter', 'DECRBY counter# 2', 'EXPIRE counter 100', 'SET lock# a NX PX 9000'],
  ...['DEL lock#', 'GETDEL counter#', 'HSET hash f# v', 'HGET hash f#', 'HINCRBY hash n 1'],
  ...['LPUSH {l}ist v', 'LMOVE {l}ist {l}2 LEFT RIGHT', 'RPOP {l}2', 'SADD set m#', 'SPOP set'],
  ...['ZADD zset # m#', 'ZSCORE zset m#', 'ZPOPMIN zset', 'XADD stream * f v', 'XLEN stream'],
  "EVAL return(redis.call('INCR',KEYS[1])) 1 counter#",
  'MULTI;INCR counter#;HSET hash f# v;EXEC',
];

const COUNT = 256;

/** Whether the caller belongs to the layers above the storage engine and the network. */
function isCalledForCommands(): boolean {
  const callers = getCallSites(6).map(({ scriptName }) => scriptName);
  const caller = callers.find((name) => name.startsWith('file:') && name !== import.meta.url);
  const path = caller?.split('/src/').at(-1) ?? '';
  if (path.startsWith('node/transport/')) return path.endsWith('/responder.ts');
  return /^(base|commands|datatypes|keyspace|leader|node|replication|server)\//.test(path);
}

/** Counts the promises that those layers make on all nodes while a pipeline runs. */
async function countPromises(client: RedisClient, command: string): Promise<number> {
  const commands = Array.from({ length: COUNT }, (_, at) => {
    return command
      .replaceAll('#', String(at))
      .split(';')
      .map((each) => each.split(' '));
  }).flat();
  let promises = 0;
  const replies = client.sendTogether(commands);
  const stop = promiseHooks.onInit(() => {
    if (isCalledForCommands()) promises++;
  });
  await s.world.settle(replies).finally(() => stop());
  for (const reply of await replies) ok(!(reply instanceof ReplyError), `${command}: ${reply}`);
  return promises;
}

for (const node of ['n1', 'n2']) {
  test(`a single command through ${node} makes no promise of its own`, async () => {
    const client = await s.connect(node, 'PING');
    // A new connection runs only a few commands at once.
    await countPromises(client, 'INCR counter');
    const costly: string[] = [];
    for (const command of EVERYDAY) {
      const promises = await countPromises(client, command);
      if (promises >= COUNT) costly.push(`${command}: ${promises}`);
    }
    deepEqual(costly, []);
    await s.send(client, 'CONFIG', 'SET', 'notify-keyspace-events', 'KA');
    const withEvents = await countPromises(client, 'INCR counter#');
    await s.send(client, 'CONFIG', 'SET', 'notify-keyspace-events', '');
    ok(withEvents < COUNT, `${withEvents} promises with keyspace events`);
    ok((await countPromises(client, 'LCS plain# other')) >= COUNT, 'promises are noticed');
    client.close();
  });
}

test('recording the effects of commands changes no reply and no statistics', async () => {
  const commands = [
    ...EVERYDAY.filter((command) => !command.startsWith('XADD')),
    ...['INCR hash', 'LPUSH counter x', 'INCRBY counter x', 'SET counter 1 NX XX', 'HGET none f'],
    ...['SET counter 5 GET', 'APPEND counter 0', 'PERSIST counter', 'ZRANGE zset 0 -1 WITHSCORES'],
  ].map((command) => command.replaceAll('#', '1'));
  const results: Value[][] = [];
  for (const events of ['', 'KEA']) {
    await s.run('n2', 'FLUSHALL');
    await s.send('n2', 'CONFIG', 'SET', 'notify-keyspace-events', events);
    await s.run('n2', 'CONFIG RESETSTAT');
    const replies = await s.pipeline('n2', ...commands);
    const info = String(await s.run('n2', 'INFO stats commandstats errorstats'));
    const counts = info.match(/^keyspace_\w+:\d+|^cmdstat_\w+:calls=\d+|failed_calls=\d+/gm);
    results.push([...replies.map((reply) => JSON.stringify(reply)), ...(counts ?? [])]);
  }
  await s.send('n2', 'CONFIG', 'SET', 'notify-keyspace-events', '');
  deepEqual(results[0], results[1]);
  match(String(results[0]), /keyspace_hits:[1-9].*keyspace_misses:[1-9].*cmdstat_hset:calls=1/);
});

test('single commands keep their order behind a script that the leader declines', async () => {
  const script = "EVAL redis.call('OBJECT','IDLETIME',KEYS[1])redis.call('RPUSH',KEYS[1],'b') 1 o";
  const commands = ['RPUSH o a', script, 'RPUSH o c', 'INCR n', 'RPUSH o d', 'LRANGE o 0 -1'];
  const replies = await s.pipeline('n2', ...commands);
  deepEqual(replies.slice(2, 5), [3, 1, 4]);
  equal(String(replies[5]), 'a,b,c,d');
});

test('without a majority, commands on strings run directly and in order', async () => {
  const five = await QueueScenario.start(5);
  const [first, ...others] = five.cluster.holders('0/{c}') as [string, ...string[]];
  equal(await five.run(first, 'INCR {c}'), 1);
  for (const name of others) five.cluster.crash(name);
  await five.world.runFor(10_000);
  const replies = await five.pipeline(
    first,
    'INCR {c}',
    'INCRBY {c} 5',
    'HSET {c}h f v',
    'DECR {c}',
  );
  deepEqual([replies[0], replies[1], replies[3]], [2, 7, 6]);
  ok(replies[2] instanceof ReplyError);
});
