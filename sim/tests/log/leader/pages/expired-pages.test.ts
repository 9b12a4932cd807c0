// The sweeper replaces an expired head with a tombstone, sometimes before the replicas have looked
// for expired keys. The key must get its event all the same.

import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import { PageScenario } from '../../../../scenarios/test-page-scenario.ts';

const KEYS = Array.from({ length: 60 }, (_, at) => `list:${at}`);
const LONG = '.'.repeat(5_000);

test('each collection with pages gets one `expired` event', async () => {
  const scenario = await PageScenario.begin(3);
  const { cluster, world } = scenario;
  await scenario.send('n1', 'CONFIG', 'SET', 'notify-keyspace-events', 'Ex');
  const subscriber = cluster.connect('n2');
  const expired: string[] = [];
  await world.settle(subscriber.send('HELLO', 3));
  subscriber.onPush = ([kind, , key]) => {
    if (kind === 'message') expired.push(String(key));
  };
  void subscriber.send('SUBSCRIBE', '__keyevent@0__:expired');
  // The sweeper ticks each second from the first page on, and the replicas check every 100 ms from
  // the subscription on. So some key expires between a check and the next tick.
  await world.runFor(60);
  for (const key of KEYS) await scenario.send('n1', 'RPUSH', key, LONG);
  for (const [at, key] of KEYS.entries()) await scenario.send('n1', 'PEXPIRE', key, 500 + 20 * at);
  await world.runFor(3_000);
  deepEqual(expired.toSorted(), KEYS.toSorted());
});
