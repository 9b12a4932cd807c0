// Background work on a slot with many keys, as a popular hash tag makes it. The tests count the
// entries that all nodes read from their engines.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { thenOrNow } from '../../../../../src/base/maybe-promise.ts';
import { KEY_OVERHEAD_BYTES } from '../../../../../src/dynamo/protocol/size-limit.ts';
import { LogStructuredEngine } from '../../../../../src/parts/storage/log-structured-engine.ts';
import { isThorough } from '../../../../../test/support/inputs/test-repeats.ts';
import type { Word } from '../../../../cluster/redis-client.ts';
import type { RedisClusterOptions } from '../../../../cluster/redis-cluster.ts';
import { CacheScenario, VALUE } from '../../../../scenarios/test-cache-scenario.ts';

const KEYS = 20_000;
/** Many times as many keys as a page of a scan or `SMALL_INDEX` holds. */
const EXPIRING_KEYS = isThorough ? KEYS : 6_000;
const KEY_BYTES = keyOf(0).length + VALUE.length + KEY_OVERHEAD_BYTES;
const ON_DISK = { memtableBytesMax: 512 * 1024 };
/** The index of expiring keys has room for a few hundred keys. */
const SMALL_INDEX = { ...ON_DISK, memoryBytes: 256 * 1024 };

function keyOf(n: number): string {
  return `{jobs}:${String(n).padStart(6, '0')}`;
}

function keysFrom(first: number, length: number): string[] {
  return Array.from({ length }, (_, n) => keyOf(first + n));
}

function begin(options: RedisClusterOptions = {}, nodes = 3): Promise<CacheScenario> {
  return CacheScenario.begin({ storage: ON_DISK, antiEntropyMs: 600_000, ...options }, nodes);
}

async function fill(
  scenario: CacheScenario,
  commandOf: (key: string, n: number) => Word[],
  count = KEYS,
) {
  for (let first = 0; first < count; first += 500) {
    const commands = keysFrom(first, 500).map((key, n) => commandOf(key, first + n));
    for (const reply of await scenario.pipeline('n1', commands)) ok(reply === 'OK' || reply === 1);
    await scenario.world.runFor(50);
  }
}

/**
 * Counts the entries that scans return, from this call to the end of the test. With `delay`, each
 * page arrives late, so that writes happen while it is read.
 */
function countReads(t: TestContext, delay?: () => Promise<void>): { entries: number } {
  const reads = { entries: 0 };
  const { prototype } = LogStructuredEngine;
  const { scan } = prototype;
  prototype.scan = function (range, limits) {
    return thenOrNow(scan.call(this, range, limits), (page) => {
      reads.entries += page.entries.length;
      return delay?.().then(() => page) ?? page;
    });
  };
  t.after(() => {
    prototype.scan = scan;
    t.diagnostic(`${reads.entries} entries read`);
  });
  return reads;
}

/** Sends commands one after the other, until the returned function is called. */
function keepWriting(scenario: CacheScenario, pauseMs: number, commandOf: (n: number) => Word[]) {
  const client = scenario.cluster.connect('n1');
  let isStopped = false;
  const write = async () => {
    let count = 0;
    for (; !isStopped; count++) {
      equal(await client.send(...commandOf(count)), 'OK');
      await scenario.world.sleep(pauseMs);
    }
    return count;
  };
  const writing = write();
  return () => {
    isStopped = true;
    return scenario.world.settle(writing);
  };
}

test('eviction reads a few keys for each victim, and takes old keys', async (t) => {
  const scenario = await begin({}, 1);
  await fill(scenario, (key) => ['SET', key, VALUE]);
  const others = Array.from({ length: 500 }, (_, n) => keyOf(n).replace('{', '('));
  await scenario.write('n1', others);
  const limit = (KEYS + others.length) * KEY_BYTES;
  await scenario.configure('n1', 'maxmemory', limit, 'maxmemory-policy', 'allkeys-lru');
  await scenario.world.runFor(3_000);
  equal(await scenario.info('n1', 'used_memory'), limit);
  const reads = countReads(t);
  for (let round = 0; round < 10; round++) {
    await scenario.write('n1', keysFrom(KEYS + 500 * round, 500));
    await scenario.world.runFor(1_500);
  }
  ok(reads.entries < 15 * 5_000);
  const size = Number(await scenario.send('n1', 'DBSIZE')) * KEY_BYTES;
  equal(await scenario.info('n1', 'used_memory'), size);
  ok(size <= limit && size > 0.97 * limit);
  const recent = [...others, ...keysFrom(KEYS - 2_000, 7_000)];
  equal((await scenario.existingKeys(recent, 'n1')).length, recent.length);
});

test('a volatile policy does not read the slots without expiring keys', async (t) => {
  const scenario = await begin({ storage: SMALL_INDEX }, 1);
  await fill(scenario, (key, n) => {
    return n < 5_000 ? ['SET', key, VALUE, 'EX', 3_600] : ['SET', key.replace('{', '('), VALUE];
  });
  await scenario.configure('n1', 'maxmemory', '1gb', 'maxmemory-policy', 'volatile-lru');
  await scenario.world.runFor(10_000);
  equal(await scenario.info('n1', 'used_memory'), KEYS * KEY_BYTES);
  const reads = countReads(t);
  await scenario.configure('n1', 'maxmemory', (KEYS - 1_000) * KEY_BYTES);
  await scenario.world.runFor(5_000);
  ok(Number(await scenario.send('n1', 'DBSIZE')) <= KEYS - 1_000);
  ok(reads.entries < 15 * 1_000);
});

test('a restarted node counts sizes and expiries exactly while clients write', async (t) => {
  const scenario = await begin({ storage: SMALL_INDEX }, 1);
  await scenario.configure('n1', 'maxmemory', '1gb');
  await fill(scenario, (key) => ['SET', key, VALUE, 'EX', 3_600], EXPIRING_KEYS);
  scenario.cluster.crash('n1');
  await scenario.world.settle(scenario.cluster.start('n1'));
  const reads = countReads(t, () => scenario.world.sleep(30));
  // Each write makes another key longer by one byte, and removes its expiry.
  const stop = keepWriting(scenario, 0, (n) => [
    'SET',
    keyOf((n * 7_919) % EXPIRING_KEYS),
    `${VALUE}!`,
  ]);
  await scenario.send('n1', 'INFO');
  await scenario.world.runFor(EXPIRING_KEYS / 4);
  const written = await stop();
  await scenario.world.runFor(10_000);
  equal(await scenario.info('n1', 'used_memory'), EXPIRING_KEYS * KEY_BYTES + written);
  const keyspace = String(await scenario.send('n1', 'INFO', 'keyspace'));
  equal(Number(/expires=(\d+)/.exec(keyspace)?.[1]), EXPIRING_KEYS - written);
  ok(reads.entries < 2.5 * EXPIRING_KEYS);
});

const EXPIRIES = {
  expired: (key: string, ms: number) => ['SET', key, VALUE, 'PX', ms],
  hexpired: (key: string, ms: number) => ['HSETEX', key, 'PX', ms, 'FIELDS', 1, 'field', VALUE],
};

for (const [event, commandOf] of Object.entries(EXPIRIES)) {
  test(`the event "${event}" of a key outside the index costs one page`, async (t) => {
    const scenario = await begin({ storage: SMALL_INDEX, purgePauseMs: 600_000 }, 1);
    await scenario.configure('n1', 'maxmemory', '1gb', 'notify-keyspace-events', 'EA');
    // Every 400th key expires, each at another time. The other keys outlast the test.
    const lifetimeMsOf = (n: number) => (n % 400 === 0 ? 100_000 + n : 3_600_000);
    await fill(scenario, (key, n) => commandOf(key, lifetimeMsOf(n)), EXPIRING_KEYS);
    const listener = await scenario.connect('n1', `SUBSCRIBE __keyevent@0__:${event}`);
    await scenario.world.runFor(5_000);
    const reads = countReads(t);
    await scenario.world.runFor(130_000);
    deepEqual(
      listener.pushes.map(([, , key]) => String(key)).sort(),
      keysFrom(0, EXPIRING_KEYS).filter((_, n) => n % 400 === 0),
    );
    ok(reads.entries < 2 * EXPIRING_KEYS);
  });
}

test('a flush does not read a slot that is being written, and keeps later writes', async (t) => {
  const scenario = await begin({ antiEntropyMs: 700 });
  await fill(scenario, (key) => ['SET', key, VALUE]);
  const reads = countReads(t);
  const stop = keepWriting(scenario, 0, (n) => ['SET', keyOf(n), 'new']);
  await scenario.world.runFor(50);
  equal(await scenario.send('n2', 'FLUSHDB'), 'OK');
  const written = await stop();
  for (const name of scenario.cluster.names) await scenario.restart(name);
  const values = await scenario.read('n3', keysFrom(0, written));
  const first = values.indexOf('new');
  ok(first > 0 && first < written - 1);
  deepEqual(values.slice(first), new Array(written - first).fill('new'));
  equal(await scenario.send('n3', 'DBSIZE'), written - first);
  ok(reads.entries < KEYS / 5);
});

test('a corrupt slot is rebuilt in a few passes while it is being written', async (t) => {
  const scenario = await begin({ storage: { ...SMALL_INDEX, scrubPeriodMs: 5_000 } });
  const { cluster, world } = scenario;
  await fill(scenario, (key) => ['SET', key, VALUE]);
  await world.runFor(3_000);
  const reads = countReads(t, () => world.sleep(3));
  // The keys sort first, so every listing has passed them when they are written.
  const stop = keepWriting(scenario, 40, (n) => ['SET', `{jobs}${n}`, VALUE]);
  const { directory } = world.node('n2');
  const tables = directory.names().filter((name) => name.startsWith('table-'));
  for (const name of tables) directory.flipBit(name, directory.sizeOf(name) >> 1);
  await world.runUntil(() => cluster.node('n2')?.metrics().damagedSlotsDropped === 1, 30_000);
  await world.runUntil(() => cluster.isRebuilt(), 60_000);
  const written = await stop();
  cluster.crash('n1');
  await world.runFor(5_000);
  equal(await scenario.send('n2', 'DBSIZE'), KEYS + written);
  ok(reads.entries < 12 * KEYS);
});
