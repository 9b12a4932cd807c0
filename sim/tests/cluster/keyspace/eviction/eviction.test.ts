// Tests size limits and eviction as Redis clients see them. The runs with faults are in
// eviction.long.test.ts.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber } from '../../../../../src/base/ids.ts';
import { DEFAULT_KEYSPACE, type Keyspace } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { KEYSPACES } from '../../../../cluster/cluster.ts';
import { loseRequests } from '../../../../cluster/led-group.ts';
import {
  CacheScenario,
  KEY_BYTES,
  keysNamed,
  VALUE,
} from '../../../../scenarios/test-cache-scenario.ts';

const OOM = /^OOM command not allowed when used memory > 'maxmemory'\./;

test('the size limit survives restarts and reaches returning and new nodes', async () => {
  const story = await CacheScenario.begin();
  story.cluster.crash('n3');
  await story.configure('n2', 'maxmemory', '1g', 'maxmemory-policy', 'AllKeys-LFU');
  await story.configure('n1', 'maxmemory-samples', 10);
  for (const name of ['n1', 'n2']) story.cluster.crash(name);
  await story.world.settle(Promise.all(story.cluster.names.map((n) => story.cluster.start(n))));
  await story.world.runFor(2_000);
  ok(await story.world.settle(story.cluster.join('n4')));
  await story.world.runFor(2_000);
  for (const name of story.cluster.names) {
    deepEqual(await story.send(name, 'CONFIG', 'GET', 'maxmemory*'), [
      ...['maxmemory', '1000000000', 'maxmemory-policy', 'allkeys-lfu'],
      ...['maxmemory-samples', '10'],
    ]);
  }
});

test('CONFIG SET replaces a change that its node has missed, even with a later time', async () => {
  const story = await CacheScenario.begin();
  const other = story.cluster.node('n2')!;
  const timeMs = other.wallMs() + 60_000;
  other.servers.settings.merge([{ name: 'maxmemory', value: '1000', timeMs }]);
  await story.configure('n1', 'maxmemory', 2_000);
  for (const name of story.cluster.names) {
    deepEqual(await story.send(name, 'CONFIG', 'GET', 'maxmemory'), ['maxmemory', '2000']);
  }
});

const ABSENCES: Record<string, (story: CacheScenario) => () => void> = {
  paused: ({ world }) => {
    world.node('n3').pause();
    return () => world.node('n3').resume();
  },
  'cut off': ({ world }) => {
    world.network.isolate('n3');
    return () => world.network.rejoin('n3');
  },
  'sent only copies': ({ world }) => {
    loseRequests(world, ({ kind }, from, to) => {
      return [from, to].includes('n3') && ['exchange-usage', 'ask-server'].includes(kind);
    });
    return () => undefined;
  },
};

for (const [absence, begin] of Object.entries(ABSENCES)) {
  test(`a node that was ${absence} evicts nothing under an outdated limit`, async () => {
    const story = await CacheScenario.begin();
    await story.configure('n1', 'maxmemory', 30 * KEY_BYTES, 'maxmemory-policy', 'allkeys-lru');
    await story.world.runFor(2_000);
    const end = begin(story);
    await story.world.runFor(5_300);
    await story.configure('n1', 'maxmemory', 1_000 * KEY_BYTES);
    const keys = keysNamed('k', 300);
    await story.write('n1', keys);
    end();
    await story.world.runFor(3_000);
    deepEqual(await story.existingKeys(keys), keys);
  });
}

test('noeviction rejects new data until keys are deleted, expire or are flushed', async () => {
  const story = await CacheScenario.begin();
  await story.configure('n1', 'maxmemory', 20 * KEY_BYTES);
  const keys = keysNamed('k', 20);
  await story.write('n1', keys);
  await story.world.runFor(100);
  equal(await story.info('n2', 'used_memory'), 20 * KEY_BYTES);
  const script = "return redis.call('SET', KEYS[1], 'x')";
  for (const words of ['SET a b', 'INCR a', 'APPEND a b', 'MSET a b', 'SETEX a 9 b']) {
    match(await story.errorOf('n2', ...words.split(' ')), OOM);
  }
  match(await story.errorOf('n3', 'EVAL', script, 1, 'a'), OOM);
  equal(await story.send('n3', 'EVAL', "return redis.call('GET', KEYS[1])", 1, 'k0001'), VALUE);
  const client = await story.connect('n3', 'MULTI');
  match(await story.errorOf(client, 'SET', 'a', 'b'), OOM);
  match(await story.errorOf(client, 'EXEC'), /^EXECABORT/);

  equal(await story.send('n3', 'DEL', 'k0000'), 1);
  equal(await story.send('n1', 'SET', 'k0000', VALUE, 'PX', 500), 'OK');
  match(await story.errorOf('n1', 'SET', 'a', 'b'), OOM);
  await story.world.runFor(2_000);
  await story.write('n2', ['k0000']);
  deepEqual(await story.existingKeys(keys), keys);
  equal(await story.send('n1', 'FLUSHALL'), 'OK');
  await story.write('n3', keys);
  equal(await story.evictedKeys(), 0);
});

test('keys that are read through any node survive a flood of new keys', async () => {
  for (const policy of ['allkeys-lru', 'allkeys-lfu']) {
    const story = await CacheScenario.begin();
    await story.configure('n1', 'maxmemory', 90 * KEY_BYTES, 'maxmemory-policy', policy);
    const hot = keysNamed('h', 20);
    await story.write('n1', hot);
    const flood = keysNamed('f', 200);
    for (let from = 0; from < flood.length; from += 20) {
      await story.read('n2', hot);
      await story.write('n3', flood.slice(from, from + 20));
      await story.world.runFor(30);
    }
    await story.world.runFor(500);
    deepEqual(await story.existingKeys(hot), hot, policy);
    const size = (await story.send('n1', 'DBSIZE')) as number;
    ok(size >= 85 && size <= 90, `${size} keys`);
    equal(await story.evictedKeys(), 220 - size);
  }
});

test('volatile policies evict only keys with an expiry, and then answer OOM', async () => {
  const story = await CacheScenario.begin();
  const lasting = keysNamed('p', 40);
  for (const policy of ['volatile-lru', 'volatile-lfu', 'volatile-random', 'volatile-ttl']) {
    await story.send('n1', 'FLUSHALL');
    await story.configure('n1', 'maxmemory', 40 * KEY_BYTES, 'maxmemory-policy', policy);
    const [late, soon] = [keysNamed('l', 8), keysNamed('s', 40)];
    await story.write('n1', lasting.slice(0, 10));
    await story.write('n1', late, 'EX', 9_000);
    await story.write('n2', soon, 'EX', 100);
    await story.world.runFor(300);
    ok((await story.info('n3', 'used_memory')) <= 40 * KEY_BYTES, policy);
    if (policy === 'volatile-ttl') deepEqual(await story.existingKeys(late), late);
    await story.write('n1', lasting.slice(10));
    await story.world.runFor(300);
    match(await story.errorOf('n2', 'SET', 'a', 'b', 'EX', 9), OOM);
    deepEqual(await story.existingKeys([...lasting, ...late, ...soon]), lasting, policy);
  }
});

test('a volatile policy spares the lasting keys in a slot with expiring keys', async () => {
  const story = await CacheScenario.begin();
  await story.configure('n1', 'maxmemory', 40 * KEY_BYTES, 'maxmemory-policy', 'volatile-lru');
  const lasting = keysNamed('{t}p', 10);
  const expiring = keysNamed('{t}s', 50);
  await story.write('n1', lasting);
  await story.world.runFor(5_000);
  await story.write('n1', expiring, 'EX', 100);
  await story.world.runFor(300);
  ok((await story.existingKeys(expiring)).length < expiring.length);
  deepEqual(await story.existingKeys(lasting), lasting);
});

test('expired keys make room before any live key is evicted', async () => {
  const story = await CacheScenario.begin();
  await story.configure('n1', 'maxmemory', 100 * KEY_BYTES, 'maxmemory-policy', 'allkeys-lru');
  const live = keysNamed('k', 90);
  await story.write('n1', live.slice(0, 40));
  await story.write('n1', keysNamed('x', 55), 'PX', 20);
  await story.world.runFor(25);
  await story.write('n2', live.slice(40));
  await story.world.runFor(500);
  deepEqual(await story.existingKeys(live), live);
});

test('maxmemory does not affect other keyspaces, which may have their own limits', async () => {
  const keyspace = (number: number, name: string, own: Partial<Keyspace> = {}): Keyspace => {
    return { ...DEFAULT_KEYSPACE, number: number as KeyspaceNumber, name, ...own };
  };
  const sizeLimit = { bytes: 30 * KEY_BYTES, policy: 'allkeys-random', samples: 5 } as const;
  const story = await CacheScenario.begin({
    keyspaces: [
      ...KEYSPACES,
      keyspace(2, 'locks', { isLinearizable: true, isSloppy: false }),
      keyspace(3, 'orders'),
      keyspace(4, 'pages', { sizeLimit }),
      keyspace(5, '5'),
    ],
  });
  const clients = [];
  for (const number of [0, 1, 2, 3, 4, 5]) {
    clients.push(await story.connect('n1', `SELECT ${number}`));
    await story.write(clients[number]!, keysNamed('k', 60));
  }
  await story.configure('n2', 'maxmemory', 90 * KEY_BYTES, 'maxmemory-policy', 'allkeys-lru');
  await story.world.runFor(2_000);
  const sizes: number[] = [];
  for (const client of clients) sizes.push((await story.send(client, 'DBSIZE')) as number);
  const [first = 0, siblings = 0, locks, orders, pages = 0, plain = 0] = sizes;
  deepEqual([locks, orders, plain], [60, 60, 60]);
  ok(pages >= 26 && pages <= 30, `${sizes}`);
  ok(first + siblings >= 26 && first + siblings <= 30, `${sizes}`);
});

for (const [command, valueBytes, count] of [
  ['SET', 100_000, 2],
  ['APPEND', 100_000, 2],
  ['SET', 15_000, 12],
] as const) {
  test(`concurrent ${command}s of ${valueBytes} bytes stay close to a small limit`, async () => {
    const story = await CacheScenario.begin();
    const { cluster, world } = story;
    const limit = 1024 * 1024;
    await story.configure('n1', 'maxmemory', limit, 'maxmemory-policy', 'allkeys-lru');
    const value = Buffer.alloc(valueBytes, 'v');
    const writes = [...'abcdefghijklmnop'].flatMap((letter, at) => {
      const client = cluster.connect(`n${1 + (at % 3)}`);
      return keysNamed(letter, count).map((key) => client.send(command, key, value));
    });
    let replies: unknown[] | undefined;
    void Promise.all(writes).then((all) => (replies = all));
    let peakBytes = 0;
    await world.runUntil(() => {
      const used = cluster.names.map((name) => cluster.node(name)?.limits.statuses()[0].usedBytes);
      peakBytes = Math.max(peakBytes, ...(used as number[]));
      return replies !== undefined;
    });
    deepEqual(new Set(replies), new Set([command === 'SET' ? 'OK' : valueBytes]));
    const boundBytes = limit + 512 * 1024 + 2 * cluster.names.length * (valueBytes + 37);
    ok(peakBytes > limit && peakBytes <= boundBytes, `${peakBytes} bytes`);
  });
}

test('a write that holds the room may wait for an earlier write of its connection', async () => {
  // With the order by key, APPEND takes the room while INCR still waits for SET.
  for (const order of ['connection', 'key'] as const) {
    const story = await CacheScenario.begin({ keyspaces: [{ ...DEFAULT_KEYSPACE, order }] });
    await story.configure('n1', 'maxmemory', 1024 * 1024, 'maxmemory-policy', 'allkeys-lru');
    const value = Buffer.alloc(600_000);
    const commands = [
      ['SET', 'a', 5],
      ['INCR', 'a'],
      ['APPEND', 'b', value],
    ];
    const client = story.cluster.connect('n1');
    const replies: unknown[] = [];
    for (const words of commands) client.request(words, (reply) => replies.push(reply));
    await story.world.runFor(1_000);
    deepEqual(replies, ['OK', 6, value.length], order);
  }
});

test('an eviction loses to a write that its node has not received', async () => {
  const story = await CacheScenario.begin({ antiEntropyMs: 5_000 });
  const keys = keysNamed('k', 60);
  await story.write('n1', keys, 'EX', 9_000);
  await story.configure('n1', 'maxmemory', 80 * KEY_BYTES, 'maxmemory-policy', 'volatile-lru');
  story.world.network.isolate('n1');
  await story.world.runFor(8_000);
  // The majority makes the keys permanent. Then n1, whose copies still have an expiry, evicts them.
  await story.write('n2', keys);
  await story.world.runFor(1_000);
  await story.configure('n1', 'maxmemory', 10 * KEY_BYTES);
  await story.world.runFor(3_000);
  ok((await story.info('n1', 'evicted_keys')) >= 50);
  story.world.network.rejoin('n1');
  await story.world.runFor(10_000);
  deepEqual(await story.existingKeys(keys), keys);
});

test('evictions invalidate client caches, and OBJECT reports idle time and frequency', async () => {
  const story = await CacheScenario.begin();
  await story.configure('n1', 'maxmemory-policy', 'allkeys-lru');
  await story.write('n1', ['k']);
  await story.world.runFor(3_100);
  equal(await story.send('n2', 'EXISTS', 'k'), 1);
  await story.read(await story.connect('n1', 'CLIENT NO-TOUCH ON'), ['k']);
  // A sharded channel has nothing to do with the key of the same name.
  await story.connect('n1', 'SPUBLISH k message', 'SUNSUBSCRIBE k');
  await story.world.runFor(100);
  for (const name of story.cluster.names)
    equal(await story.send(name, 'OBJECT', 'IDLETIME', 'k'), 3);
  const caching = await story.connect('n3', 'HELLO 3', 'CLIENT TRACKING ON', 'GET k');
  await story.world.runFor(100);
  for (const name of story.cluster.names)
    equal(await story.send(name, 'OBJECT', 'IDLETIME', 'k'), 0);
  await story.configure('n1', 'maxmemory-policy', 'allkeys-lfu');
  await story.read('n2', Array(200).fill('k'));
  await story.world.runFor(100);
  ok(((await story.send('n1', 'OBJECT', 'FREQ', 'k')) as number) > 7);
  await story.configure('n1', 'maxmemory', 1);
  await story.world.runFor(500);
  deepEqual(caching.pushes, [['invalidate', ['k']]]);
});
