// Messages and keyspace events reach the subscribers of all nodes.

import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { RedisScenario } from '../../../../scenarios/test-scenario.ts';

test('an expiry is reported once, even for keys written before events were on', async () => {
  const story = await RedisScenario.begin();
  const subscriber = await story.connect('n3', 'SUBSCRIBE __keyevent@0__:expired');
  const [earlier, later] = ['earlier', 'later'].map((prefix) => {
    return Array.from({ length: 50 }, (_, n) => `${prefix}${n}`);
  }) as [string[], string[]];
  for (const key of earlier) await story.send('n1', 'SET', key, 'x', 'PX', 2_000);
  await story.send('n1', 'CONFIG', 'SET', 'notify-keyspace-events', 'Ex');
  for (const key of later) await story.send('n2', 'SET', key, 'x', 'PX', 500);
  await story.connect('n2', 'SET kept x PX 1000', 'SET prolonged x PX 1000');
  await story.connect('n1', 'PERSIST kept', 'PEXPIRE prolonged 1500');
  await story.world.runFor(3_000);
  const received = subscriber.pushes.map((push) => push[2]);
  deepEqual(received.sort(), [...earlier, ...later, 'prolonged'].sort());
});

test('pub/sub survives a node crash, and the restarted node rejoins', async () => {
  const story = await RedisScenario.begin();
  const subscriber = await story.connect('n1', 'SUBSCRIBE news');
  story.cluster.crash('n3');
  const messages = Array.from({ length: 100 }, (_, n) => String(n));
  for (const message of messages) equal(await story.send('n2', 'PUBLISH', 'news', message), 1);
  await story.restart('n3');
  equal(await story.send('n3', 'PUBLISH', 'news', 'back'), 1);
  await story.world.runFor(10);
  deepEqual(
    subscriber.pushes.map((push) => push[2]),
    [...messages, 'back'],
  );
});
