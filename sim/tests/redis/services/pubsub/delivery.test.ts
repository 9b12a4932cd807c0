// Tests that a subscriber on any node gets each message and each event exactly once, and gets no
// event of a write that had no effect.

import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { RedisScenario } from '../../../../scenarios/test-scenario.ts';

/** Subscribes on each node, and returns a function that lists what each subscriber has received. */
async function subscribeEverywhere(s: RedisScenario, channel: string) {
  const subscribers: Awaited<ReturnType<RedisScenario['connect']>>[] = [];
  for (const name of s.cluster.names)
    subscribers.push(await s.connect(name, `SUBSCRIBE ${channel}`));
  return async () => {
    await s.world.runFor(200);
    return subscribers.map(({ pushes }) => pushes.map((push) => push[2]));
  };
}

test('the subscribers of all nodes get a message once, also from a script', async () => {
  const s = await RedisScenario.begin();
  const listReceived = await subscribeEverywhere(s, 'news');
  equal(await s.send('n1', 'PUBLISH', 'news', 'plain'), 3);
  const script = "redis.call('INCR', KEYS[1]) redis.call('PUBLISH', 'news', ARGV[1])";
  for (const name of s.cluster.names) await s.send(name, 'EVAL', script, 1, 'counter', name);
  deepEqual(await listReceived(), Array(3).fill(['plain', 'n1', 'n2', 'n3']));
});

test('all subscribers get the event of a write, but not of a refused write', async () => {
  const s = await RedisScenario.begin();
  await s.send('n1', 'CONFIG', 'SET', 'notify-keyspace-events', 'K$');
  const listReceived = await subscribeEverywhere(s, '__keyspace@0__:lock');
  equal(await s.send('n1', 'SET', 'lock', 'first'), 'OK');
  for (const name of s.cluster.names) equal(await s.send(name, 'SET', 'lock', name, 'NX'), null);
  deepEqual(await listReceived(), Array(3).fill(['set']));
});
