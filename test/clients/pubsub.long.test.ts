// Tests that messages, keyspace events and invalidations reach popular clients through any
// endpoint. Behaviour that depends on timing or faults is tested in redis/services/pubsub/.

import { deepEqual, equal } from 'node:assert/strict';
import { it } from 'node:test';
import { Redis } from 'ioredis';
import { createClient } from 'redis';
import type { Endpoint } from '../support/cluster-fixture.ts';
import { useSharedCluster } from '../support/shapes/shared-cluster.ts';
import { until } from '../support/until.ts';

it('ioredis and node-redis receive messages published on other nodes', async (t) => {
  const cluster = await useSharedCluster(t);
  const listener = new Redis(cluster.endpoint(0).url);
  const publisher = new Redis(cluster.endpoint(1).url);
  const other = await createClient({ url: cluster.endpoint(2).url }).connect();
  t.after(() => Promise.all([listener.quit(), publisher.quit(), other.close()]));
  const heard: string[] = [];
  listener.on('message', (channel, message) => heard.push(`ioredis ${channel} ${message}`));
  listener.on('pmessage', (pattern, channel, message) => {
    heard.push(`ioredis ${pattern} ${channel} ${message}`);
  });
  await listener.subscribe('news');
  await listener.psubscribe('n?ws');
  await other.subscribe('news', (message, channel) => {
    heard.push(`node-redis ${channel} ${message}`);
  });
  equal(await publisher.publish('news', 'first'), 3);
  equal(await publisher.publish('other', 'unheard'), 0);
  deepEqual(await publisher.pubsub('NUMSUB', 'news'), ['news', 2]);
  deepEqual(await publisher.pubsub('CHANNELS'), ['news']);
  const expected = ['ioredis n?ws news first', 'ioredis news first', 'node-redis news first'];
  await until('all subscribers have received the message', () => heard.length >= 3);
  deepEqual(heard.toSorted(), expected);
});

it('messages keep their order, and shard channels have a separate namespace', async (t) => {
  const cluster = await useSharedCluster(t);
  const heard: string[] = [];
  const onPush = (push: unknown) => heard.push((push as Buffer[]).slice(0, 3).join(' '));
  const listener = await cluster.connect(0, { protocol: 3, onPush });
  const publisher = await cluster.connect(2);
  t.after(() => Promise.all([listener.close(), publisher.close()]));
  // The reply to SSUBSCRIBE arrives as a push message.
  listener.send('SSUBSCRIBE', 'orders').catch(() => undefined);
  await until('the subscription is confirmed', () => heard.length === 1);
  const numbers = Array.from({ length: 2_000 }, (_, n) => n);
  const counts = await Promise.all(numbers.map((n) => publisher.send('SPUBLISH', 'orders', n)));
  equal(await publisher.send('PUBLISH', 'orders', 'x'), 0);
  deepEqual([...new Set(counts)], [1]);
  await until('all messages have arrived', () => heard.length > numbers.length);
  deepEqual(
    heard.slice(1),
    numbers.map((n) => `smessage orders ${n}`),
  );
});

it('a subscriber that does not read is disconnected without affecting others', async (t) => {
  const cluster = await useSharedCluster(t);
  const slowSubscriber = new Redis(cluster.endpoint(0).url, { retryStrategy: () => null });
  const publisher = await cluster.connect(1);
  t.after(() => publisher.close());
  await slowSubscriber.subscribe('flood');
  slowSubscriber.stream.pause();
  const closed = new Promise((resolve) => slowSubscriber.on('close', resolve));
  const message = Buffer.alloc(1024 * 1024);
  // PUBLISH also counts no receiver if the subscriber's node has not responded within a second.
  const isDisconnected = async () => {
    const count = await publisher.send('PUBLISH', 'flood', message);
    return count === 0 && cluster.nodes.some(({ log }) => log.includes('slow-reader-closed'));
  };
  await until('the subscriber is disconnected', isDisconnected, { everyMs: 1 });
  slowSubscriber.stream.resume();
  await closed;
});

/** Subscribes to all keyspace events on one node, and records each event in the form `set k`. */
async function listenerOn({ url }: Endpoint): Promise<{ readonly heard: string[]; close(): void }> {
  const listener = new Redis(url);
  const heard: string[] = [];
  listener.on('pmessage', (_, channel: string, key) => heard.push(`${channel.slice(15)} ${key}`));
  await listener.psubscribe('__keyevent@0__:*');
  return { heard, close: () => listener.disconnect() };
}

it('every node delivers each keyspace event once, whichever node wrote', async (t) => {
  const cluster = await useSharedCluster(t);
  const endpoints = [0, 1, 2].map((index) => cluster.endpoint(index));
  const writers = await Promise.all(endpoints.map(({ url }) => createClient({ url }).connect()));
  t.after(() => Promise.all(writers.map((each) => each.close())));
  type Writer = (typeof writers)[number];
  const [first, second, third] = writers as [Writer, Writer, Writer];
  await first.set('silent', 'x');
  await second.configSet('notify-keyspace-events', 'KEA');
  const listeners = await Promise.all(endpoints.map(listenerOn));
  const expected: string[] = [];
  for (const [index, writer] of writers.entries()) {
    await writer.set(`a${index}`, '1');
    await writer.incr(`a${index}`);
    await writer.multi().append(`a${index}`, 'x').del(`a${index}`).exec();
    expected.push(...['set', 'incrby', 'append', 'del'].map((event) => `${event} a${index}`));
  }
  const at = `${cluster.endpoint(1).httpUrl}/v1/keyspaces/default/keys/web`;
  equal((await fetch(at, { method: 'PUT', body: 'x' })).status, 204);
  equal((await fetch(at, { method: 'DELETE' })).status, 204);
  expected.push('set web', 'del web');
  await first.set('last', 'x');
  expected.push('set last');
  for (const { heard, close } of listeners) {
    await until('all events are received', () => heard.length >= expected.length);
    deepEqual(heard.toSorted(), expected.toSorted());
    close();
  }
  await third.configSet('notify-keyspace-events', '');
  const silent = await listenerOn(cluster.endpoint(0));
  await first.set('silent', 'x');
  await second.publish('__keyevent@0__:end', 'x');
  await until('the end marker is received', () => silent.heard.length > 0);
  deepEqual(silent.heard, ['end x']);
  silent.close();
});

it('the client-side cache of node-redis is invalidated on writes', async (t) => {
  const cluster = await useSharedCluster(t);
  const url = cluster.endpoint(0).url;
  const reader = createClient({ url, RESP: 3, clientSideCache: { ttl: 0, maxEntries: 100 } });
  await reader.connect();
  const writer = await createClient({ url: cluster.endpoint(1).url }).connect();
  t.after(() => Promise.all([reader.close(), writer.close()]));
  for (const value of ['1', '2', '3']) {
    await writer.set('kept', value);
    await until('the new value is read', async () => (await reader.get('kept')) === value);
    equal(await reader.get('kept'), value);
  }
});
