// Messages in a pipeline: they follow the earlier writes, keep their order among all events, and
// do not hold up the later commands.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { DEFAULT_KEYSPACE } from '../../../../src/dynamo/protocol/keyspace.ts';
import type { RedisClient } from '../../../cluster/redis-client.ts';
import { BY_KEY, defineKeyspace } from '../../../scenarios/test-order-scenario.ts';
import { QueueScenario } from '../../../scenarios/test-queue-scenario.ts';

const LINEARIZABLE = defineKeyspace(6, { isLinearizable: true, isSloppy: false });
const KEYSPACES = [DEFAULT_KEYSPACE, BY_KEY, LINEARIZABLE];
const s = await QueueScenario.start(3, { keyspaces: KEYSPACES });
const withEvents = await QueueScenario.start(3, {
  keyspaces: KEYSPACES,
  server: { notifyKeyspaceEvents: 'EA' },
});
const ROUND_TRIP_MS = 20;
/** Each sequence writes the key ? once, and then sends the message !. */
const SEQUENCES = [
  'SET ? 1; PUBLISH news !',
  'SET ? 1; SPUBLISH news !',
  'GET ?; SET ? 1; PUBLISH news !',
  'INCR ?; PUBLISH news !',
  'MSET ? 1; PUBLISH news !',
  'HSET ? f v; PING; PUBLISH news !',
  "EVAL redis.call('INCR',KEYS[1]) 1 ?; PUBLISH news !",
  'MULTI; SET ? 1; EXEC; PUBLISH news !',
  'MULTI; SET ? 1; PUBLISH news !; EXEC',
];
let keyCount = 0;

function send(client: RedisClient, commands: string) {
  return client.sendTogether(commands.split('; ').map((command) => command.split(' ')));
}

/** Gives each sequence a new key. Returns the commands, and the events and messages in order. */
function fillIn(sequences: readonly string[]) {
  const expected: string[] = [];
  const filled = sequences.map((sequence) => {
    const key = `key${keyCount++}`;
    expected.push(key, `after-${key}`);
    return sequence.replaceAll('?', key).replace('!', `after-${key}`);
  });
  return { commands: filled.join('; '), expected };
}

function subscribe(scenario: QueueScenario, node: string) {
  return scenario.connect(node, 'SUBSCRIBE news', 'SSUBSCRIBE news', 'PSUBSCRIBE __keyevent*');
}

function takeMessages({ pushes }: RedisClient) {
  return pushes.splice(0).map((push) => push.at(-1));
}

test('subscribers get events and messages in the order of the commands', async () => {
  const subscribers = [await subscribe(withEvents, 'n2'), await subscribe(withEvents, 'n3')];
  const script = "EVAL redis.call('INCR',KEYS[1]);redis.call('PUBLISH','news',ARGV[1]) 1 ? !";
  const choices = [...SEQUENCES, script];
  for (const { number } of KEYSPACES) {
    const client = await withEvents.connect('n2', `SELECT ${number}`);
    for (const first of choices) {
      const { commands, expected } = fillIn(choices.flatMap((second) => [first, second]));
      await withEvents.world.settle(send(client, commands));
      await withEvents.world.runFor(10);
      for (const each of subscribers) deepEqual(takeMessages(each), expected, commands);
    }
  }
});

test('a message waits until its write is replicated', async () => {
  const subscriber = await subscribe(s, 'n2');
  const client = await s.connect('n2');
  s.world.network.setQuality({ delayMsMin: ROUND_TRIP_MS / 2 });
  for (const sequence of SEQUENCES) {
    const replies = send(client, fillIn([sequence]).commands);
    await s.world.runFor(ROUND_TRIP_MS - 1);
    deepEqual(takeMessages(subscriber), [], sequence);
    await s.world.settle(replies);
    // The message of a transaction waits a round trip for those of earlier transactions.
    await s.world.runFor(sequence.endsWith('!; EXEC') ? ROUND_TRIP_MS + 5 : 5);
    equal(takeMessages(subscriber).length, 1, sequence);
  }
  subscriber.close();
});

test('writes and messages share their round trips', async () => {
  const pairCount = 100;
  for (const scenario of [s, withEvents]) {
    const { world } = scenario;
    const subscriber = await subscribe(scenario, 'n3');
    world.network.setQuality({ delayMsMin: ROUND_TRIP_MS / 2 });
    for (const database of [0, BY_KEY.number]) {
      const client = await scenario.connect('n2', `SELECT ${database}`, 'INCR first');
      const pipelines = SEQUENCES.map((each) => fillIn(new Array(pairCount).fill(each)).commands);
      for (const commands of [...pipelines, `MULTI; ${pipelines[0]}; EXEC`]) {
        const sinceMs = world.nowMs;
        await world.settle(send(client, commands));
        const roundTrips = (world.nowMs - sinceMs) / ROUND_TRIP_MS;
        ok(roundTrips < pairCount / 4, `${roundTrips} round trips: ${commands.slice(0, 60)}`);
      }
    }
    subscriber.close();
  }
});

test('a closed connection sends the messages of exactly the writes that it has begun', async () => {
  const subscriber = await subscribe(s, 'n2');
  s.world.network.setQuality({ delayMsMin: ROUND_TRIP_MS / 2 });
  for (const [commands, expected] of [
    ['SET a 1; PUBLISH news a; SET b 1; PUBLISH news b', ['a', 'b']],
    ['INCR a; PUBLISH news a; INCR b; PUBLISH news b', ['a', 'b']],
    ['SET a 1; PUBLISH news a; GET b; SET b 1; PUBLISH news b', ['a']],
    ['MGET a b; INCR a; PUBLISH news a', []],
  ] as const) {
    const client = await s.connect('n2');
    const id = await s.send(client, 'CLIENT', 'ID');
    void send(client, commands);
    await s.world.runFor(5);
    equal(await s.run('n2', `CLIENT KILL ID ${id}`), 1);
    await s.world.runFor(300);
    deepEqual(takeMessages(subscriber), expected, commands);
  }
  subscriber.close();
});

test('a message keeps its position around errors, pauses and QUIT', async () => {
  const subscriber = await subscribe(s, 'n2');
  await s.run('n2', 'ACL SETUSER writer on nopass allkeys allcommands &news');
  for (const pauseMs of [0, 100]) {
    const client = await s.connect('n2', 'AUTH writer any');
    await s.run('n2', `CLIENT PAUSE ${pauseMs} WRITE`);
    const commands = 'SET a 1; PUBLISH secret a; PUBLISH news b; QUIT; PUBLISH news c';
    const replies = await s.world.settle(send(client, commands));
    await s.world.runFor(50);
    ok(JSON.stringify(replies[1]).includes('NOPERM'));
    deepEqual([replies[2], replies[3], takeMessages(subscriber)], [1, 'OK', ['b']]);
  }
});

test('CLIENT CACHING applies to the next command, even if that command has to wait', async () => {
  const client = await s.connect('n2', 'HELLO 3', 'CLIENT TRACKING ON OPTIN');
  await s.world.settle(send(client, 'SET cached 1; CLIENT CACHING YES; GET cached; GET other'));
  await s.world.runFor(200);
  await s.run('n1', 'MSET cached 2 other 2');
  await s.world.runFor(200);
  deepEqual([...new Set(takeMessages(client).flat())], ['cached']);
});
