// Tests that whoever gets a message, an event, an invalidation or a line of the feed can read the
// write behind it in its own data center.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { ACTIVE_ACTIVE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { HELD_BYTES_MAX } from '../../../../../src/redis/services/pubsub/held-publications.ts';
import {
  type DataCenterOptions,
  NEVER_MS,
  RedisDataCenters,
} from '../../../../cluster/data-centers.ts';
import type { RedisClient, Value, Word } from '../../../../cluster/redis-client.ts';
import { createNoise } from '../../../../scenarios/test-data-center-scenario.ts';
import { FeedConsumer } from '../../../../workloads/feed-consumer.ts';

const DELAY_MS = 40;
/** A link that needs two seconds for the pages of `KEYS`. */
const BUSY_LINK = { delayMs: DELAY_MS, bytesPerSecond: 300_000 };
const PAGE_BYTES = 30_000;
const KEYS = Array.from({ length: 20 }, (_, at) => `k${at}`);
const WAIT_MS = 30_000;

type Command = readonly Word[];

async function start(options: DataCenterOptions = {}, notifyKeyspaceEvents?: string) {
  const sim = new RedisDataCenters(1, {
    link: BUSY_LINK,
    antiEntropyMs: NEVER_MS,
    cluster: { storage: {}, server: { notifyKeyspaceEvents } },
    ...options,
  });
  await sim.start();
  return sim;
}

function createPage(key: string): string {
  return createNoise(KEYS.indexOf(key), PAGE_BYTES);
}

/** A client in the west that reads each key that it is told of, through another node. */
class Reader {
  readonly client: RedisClient;
  /** The keys in the order of their notices, and those that the read has not found. */
  readonly told: string[] = [];
  readonly missed: string[] = [];
  readonly #sim: RedisDataCenters;
  #readCount = 0;

  constructor(sim: RedisDataCenters, via = sim.in('west').at(-1) as string) {
    this.#sim = sim;
    this.client = sim.cluster.connect(sim.in('west')[0] as string);
    const reader = sim.cluster.connect(via);
    this.client.onPush = async (push) => {
      if (String(push[0]).endsWith('subscribe') || push.at(-1) === null) return;
      for (const key of [push.at(-1)].flat().map(String)) {
        this.told.push(key);
        const value = await reader.send('GET', key);
        if (typeof value !== 'string') this.missed.push(`${key}: ${JSON.stringify(value)}`);
        this.#readCount += 1;
      }
    };
  }

  async send(...commands: readonly Command[]): Promise<this> {
    await this.#sim.world.settle(this.client.sendTogether(commands));
    await this.#sim.world.runFor(500);
    return this;
  }

  /** Waits for the notices of all keys, and asserts that no read has missed its key. */
  async expectAll(keys = KEYS): Promise<void> {
    const isDone = () =>
      new Set(this.told).size === keys.length && this.#readCount === this.told.length;
    await this.#sim.world.runUntil(() => this.client.isClosed || isDone(), WAIT_MS);
    ok(!this.client.isClosed, 'the subscriber is disconnected');
    deepEqual(this.missed, []);
  }
}

function subscribe(sim: RedisDataCenters, channel = 'changed'): Promise<Reader> {
  return new Reader(sim).send(['SUBSCRIBE', channel]);
}

/** Sends the commands of each key over a connection of its own. */
function sendForEach(sim: RedisDataCenters, name: string, list: (key: string) => Command[]) {
  const replies = KEYS.map((key) => sim.cluster.connect(name).sendTogether(list(key)));
  return sim.world.settle(Promise.all(replies)) as Promise<Value[][]>;
}

function writePages(sim: RedisDataCenters, name: string) {
  return sendForEach(sim, name, (key) => [['SET', key, createPage(key)]]);
}

/** Delays the later plain writes of the node by six seconds. */
function fillLink(sim: RedisDataCenters, name: string) {
  return sendForEach(sim, name, (key) => [['SET', `large:${key}`, createNoise(0, 3 * PAGE_BYTES)]]);
}

function writeWords(sim: RedisDataCenters, name: string) {
  return sendForEach(sim, name, (key) => [['SET', key, 'new']]);
}

function publishKeys(sim: RedisDataCenters, name: string) {
  return sendForEach(sim, name, (key) => [['PUBLISH', 'changed', key]]);
}

for (const [name, keyspace] of Object.entries({
  'local-quorum': {},
  'active-active': ACTIVE_ACTIVE,
})) {
  test(`${name}: a message follows the writes of other nodes on a busy link`, async () => {
    const sim = await start({ keyspace });
    const reader = await subscribe(sim);
    await writePages(sim, 'n1');
    const counts = await publishKeys(sim, 'n2');
    deepEqual(new Set(counts.flat()), new Set([1]));
    deepEqual(reader.told, [], 'the replies do not wait for the writes');
    await reader.expectAll();
  });

  test(`${name}: an event follows its write after a cut`, async () => {
    const sim = await start({ keyspace }, 'E$');
    await sim.cutOff(sim.in('west'), 'cut');
    const reader = await subscribe(sim, '__keyevent@0__:set');
    await writeWords(sim, 'n1');
    await sim.world.runFor(2_000);
    await sim.bringBack([], 'cut');
    await reader.expectAll();
  });
}

const ANNOUNCEMENTS: Record<string, (key: string) => Command[]> = {
  pipeline: (key) => [
    ['SET', key, createPage(key)],
    ['SPUBLISH', 'changed', key],
  ],
  transaction: (key) => [
    ['MULTI'],
    ['SET', key, createPage(key)],
    ['SPUBLISH', 'changed', key],
    ['EXEC'],
  ],
  script: (key) => {
    const script = 'redis.call("SET", KEYS[1], ARGV[1]) redis.call("SPUBLISH", "changed", KEYS[1])';
    return [['EVAL', script, 1, key, createPage(key)]];
  },
};

for (const [name, list] of Object.entries(ANNOUNCEMENTS)) {
  test(`the message of a ${name} follows its write, which the east commits alone`, async () => {
    const sim = await start({ sites: { east: 2, west: 1 } });
    await sim.cutOff(sim.in('west'), 'cut');
    const reader = await new Reader(sim).send(['SSUBSCRIBE', 'changed']);
    await sendForEach(sim, 'n1', list);
    await sim.bringBack([], 'cut');
    await reader.expectAll();
  });
}

test('a message follows the logged writes that the west has missed in a cut', async () => {
  const sim = await start({ sites: { east: 3, west: 2 } });
  await sim.cutOff(sim.in('west'), 'cut');
  const reader = await subscribe(sim);
  const replies = await sendForEach(sim, 'n1', (key) => [['SET', key, createPage(key), 'NX']]);
  deepEqual(new Set(replies.flat()), new Set(['OK']));
  await publishKeys(sim, 'n2');
  await sim.world.runFor(4_000);
  await sim.bringBack([], 'cut');
  await reader.expectAll();
});

for (const end of ['crashes', 'stops'] as const) {
  test(`a message follows the writes of a node that ${end} with their hints`, async () => {
    const sim = await start();
    await sim.cutOff(sim.in('west'), 'cut');
    const reader = await subscribe(sim);
    await writeWords(sim, 'n1');
    await publishKeys(sim, 'n2');
    if (end === 'crashes') sim.cluster.crash('n1');
    else await sim.world.settle(sim.cluster.stop('n1'));
    sim.world.network.healAll();
    await reader.expectAll();
  });
}

test('a message follows the writes that a crash has taken from the queue of the link', async () => {
  const sim = await start({ sites: { east: 1, west: 1 } });
  const reader = await subscribe(sim);
  await writePages(sim, 'n1');
  sim.cluster.crash('n1');
  await sim.world.settle(sim.cluster.start('n1'));
  await sim.waitForMembership();
  await publishKeys(sim, 'n1');
  await reader.expectAll();
});

test('a message waits for the replicas whose hints a neighbour takes over', async () => {
  const sim = await start();
  const reader = await subscribe(sim);
  // Only n4 gets the writes, and the reader on n6 cannot ask it.
  sim.world.network.partition(['n1'], ['n5', 'n6']);
  await sim.world.runFor(4_000);
  await writeWords(sim, 'n1');
  await publishKeys(sim, 'n2');
  sim.world.network.partition(['n4'], ['n6']);
  await reader.expectAll();
});

test('a message follows the writes of a third data center', async () => {
  const sim = await start({ sites: { east: 1, west: 1, north: 1 } });
  const reader = await subscribe(sim);
  await writePages(sim, 'n1');
  await publishKeys(sim, 'n3');
  await reader.expectAll();
});

for (const [what, names] of Object.entries({ 'a node of it': ['n1'], it: ['n1', 'n2'] })) {
  test(`a message does not wait for a third data center if ${what} stays down`, async () => {
    const sim = await start({ sites: { east: 2, west: 1, north: 1 } });
    await sim.cutOff(names, 'crash');
    const reader = await subscribe(sim);
    await writeWords(sim, 'n4');
    await publishKeys(sim, 'n4');
    await reader.expectAll();
  });
}

test('the repair after a crash ends although a key is written all the time', async () => {
  const sim = await start();
  const reader = await subscribe(sim);
  await writeWords(sim, 'n2');
  const writer = sim.cluster.connect('n2');
  await sim.cutOff(['n1', 'n5'], 'crash');
  await publishKeys(sim, 'n3');
  for (let elapsedMs = 0; reader.told.length === 0; elapsedMs += 20) {
    ok(elapsedMs < WAIT_MS, 'the messages are still held');
    void writer.send('SET', 'hot', elapsedMs);
    await sim.world.runFor(20);
  }
  await reader.expectAll();
});

test('a rolling restart disconnects nobody, and needs no repair', async () => {
  const sim = await start();
  const reader = await new Reader(sim, 'n4').send(['SUBSCRIBE', 'changed']);
  const announced: string[] = [];
  const announce = async (name: string) => {
    const key = `k${announced.length}`;
    announced.push(key);
    await sim.send(name, 'SET', key, 'new');
    await sim.send(name, 'PUBLISH', 'changed', key);
  };
  for (const name of ['n1', 'n2', 'n5', 'n6']) {
    await announce(name === 'n2' ? 'n2' : 'n1');
    await sim.world.settle(sim.cluster.stop(name));
    await announce('n3');
    await reader.expectAll(announced);
    await sim.bringBack([name], 'crash');
  }
  deepEqual(reader.told, announced);
  equal(sim.crossings.get('east>west compare-digests'), undefined);
});

test('the events of a key keep their order although the earlier event is held', async () => {
  const sim = await start({ sites: { east: 1, west: 1 } }, 'K$g');
  const subscriber = sim.cluster.connect('n2');
  await sim.world.settle(subscriber.send('SUBSCRIBE', '__keyspace@0__:key'));
  await writePages(sim, 'n1');
  await sim.send('n1', 'SET', 'key', 'east', 'EX', 100);
  await sim.world.runFor(1);
  await sim.send('n2', 'SET', 'key', 'west');
  await sim.world.runFor(5_000);
  deepEqual(
    subscriber.pushes.map((push) => push.at(-1)),
    ['set', 'expire', 'set'],
  );
});

test('too many held messages disconnect only their subscribers', async () => {
  const sim = await start({ sites: { east: 1, west: 1 } });
  const [flooded, other] = [await subscribe(sim, 'flood'), await subscribe(sim)];
  await fillLink(sim, 'n1');
  await fillLink(sim, 'n1');
  await writeWords(sim, 'n1');
  // The link compresses these messages to nearly nothing.
  const text = 'x'.repeat(HELD_BYTES_MAX / 32);
  for (let count = 0; count < 32; count++) await sim.send('n1', 'PUBLISH', 'flood', text);
  ok(flooded.client.isClosed);
  await publishKeys(sim, 'n1');
  await other.expectAll();
});

test('messages do not wait if the quorums intersect', async () => {
  const sim = await start({ sites: { east: 2, west: 2 }, keyspace: { w: 'each-quorum' } });
  const reader = await subscribe(sim);
  await sim.send('n1', 'PUBLISH', 'changed', 'key');
  deepEqual(reader.told, ['key']);
});

test('the events of an eviction and an expiry follow their writes', async () => {
  const keyspace = { sizeLimit: { bytes: 1_000_000, policy: 'allkeys-lru', samples: 5 } } as const;
  const sim = await start({ sites: { east: 2, west: 1 }, keyspace }, 'Exe');
  await writeWords(sim, 'n1');
  const subscriber = sim.cluster.connect('n3');
  const reader = sim.cluster.connect('n3');
  await sim.world.settle(subscriber.send('PSUBSCRIBE', '__keyevent@0__:*'));
  const events = new Set<string>();
  const found: string[] = [];
  subscriber.onPush = async ([, , channel, key]) => {
    if ((await reader.send('GET', String(key))) !== null) found.push(String(key));
    events.add(String(channel));
  };
  await fillLink(sim, 'n1');
  await sim.send('n1', 'SET', 'k19', 'brief', 'PX', 100);
  await sim.world.runFor(15_000);
  deepEqual(found, []);
  deepEqual(events, new Set(['__keyevent@0__:evicted', '__keyevent@0__:expired']));
});

test('the event of an eviction follows its write with each-quorum', async () => {
  const sizeLimit = { bytes: 1_000_000, policy: 'allkeys-lru', samples: 5 } as const;
  const keyspace = { sizeLimit, w: 'each-quorum' } as const;
  const sim = await start({ sites: { east: 3, west: 1 }, keyspace }, 'Ee');
  await writeWords(sim, 'n1');
  const subscriber = sim.cluster.connect('n4');
  const reader = sim.cluster.connect('n4');
  await sim.world.settle(subscriber.send('SUBSCRIBE', '__keyevent@0__:evicted'));
  const values: Value[] = [];
  subscriber.onPush = async (push) => void values.push(await reader.send('GET', String(push[2])));
  const large = createNoise(0, 3 * PAGE_BYTES);
  for (const key of KEYS) await sim.put('n1', `large:${key}`, large, 'local-quorum');
  await sim.world.runFor(15_000);
  deepEqual(new Set(values), new Set([null]));
});

for (const mode of [[], ['BCAST']]) {
  test(`the invalidation of TRACKING ON ${mode} follows its write on a busy link`, async () => {
    const sim = await start();
    const reads = KEYS.map((key) => ['GET', key]);
    const reader = await new Reader(sim).send(
      ['HELLO', 3],
      ['CLIENT', 'TRACKING', 'ON', ...mode],
      ...reads,
    );
    await writePages(sim, 'n1');
    await reader.expectAll();
  });
}

test('a line of the feed can be read in the data center of its consumer', async () => {
  const sim = await start({ sites: { east: 3, west: 2 } });
  const consumer = new FeedConsumer(sim.cluster, { prefix: Buffer.from('k') });
  await sim.world.settle(consumer.catchUp('n4'));
  await fillLink(sim, 'n1');
  await writeWords(sim, 'n1');
  await sim.world.settle(consumer.catchUp('n4'));
  deepEqual([...consumer.copy.keys()].sort(), KEYS.toSorted());
  for (const key of KEYS) equal(await sim.send('n5', 'GET', key), 'new');
});
