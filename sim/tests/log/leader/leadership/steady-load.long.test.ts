// At a low, steady rate, each entry carries the commit of its predecessor
// (leader/leadership/held-commit.ts). The tests count what such commands cost, and check that
// nobody who needs a write waits for the next entry.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { requestsIn } from '../../../../cluster/led-group.ts';
import { type RedisClient, ReplyError, type Word } from '../../../../cluster/redis-client.ts';
import { CostScenario } from '../../../../scenarios/test-cost-scenario.ts';
import { FeedConsumer } from '../../../../workloads/feed-consumer.ts';

/** The series before each observation has its last commit held for about five times as long. */
const PROMPT_MS = 10;

const s = await CostScenario.start(3);
const { cluster, world } = s;
world.network.setQuality({ delayMsMin: 0.25, delayMsMean: 0, tailChance: 0 });
for (const name of cluster.names) {
  const { directory } = world.node(name);
  directory.randomLatencyMs = (meanMs) => meanMs;
  directory.setPace({ readMs: 0, appendMs: 0, syncMs: 0.5 });
}
const clients = cluster.names.map((name) => cluster.connect(name));
let keyCount = 0;
// n1 leads.
await s.send('n1', 'INCR', 'first');

const incr = (key: string) => ['INCR', key];

/** Sends commands for new keys through all nodes, at random times. */
async function sendSteadily(command: (key: string) => Word[], count: number, perSecond: number) {
  for (let sent = 0; sent < count; sent++) {
    await world.sleep(world.random.exponential(1_000 / perSecond));
    const client = clients[sent % clients.length] as RedisClient;
    ok(!((await client.send(...command(`key${keyCount++}`))) instanceof ReplyError));
  }
}

/** Ends a series with the command, and returns how long `observe` then takes. */
async function timeAfterSeries(words: readonly Word[], observe: () => Promise<unknown>) {
  await sendSteadily(incr, 40, 100);
  await clients[0]?.send(...words);
  const fromMs = world.nowMs;
  await observe();
  return world.nowMs - fromMs;
}

const COSTS = [
  { command: incr, perSecond: 50, frames: 5.8, syncs: 3.4 },
  { command: incr, perSecond: 20, frames: 6.5, syncs: 4 },
  { command: (key: string) => ['HSET', key, 'field', 1], perSecond: 50, frames: 5.8, syncs: 3.4 },
  { command: (key: string) => ['SET', key, 'value'], perSecond: 50, frames: 4.1, syncs: 3.3 },
  { command: (key: string) => ['GET', key], perSecond: 50, frames: 2.1, syncs: 0 },
];

for (const { command, frames, perSecond, syncs } of COSTS) {
  test(`${command('')[0]} at ${perSecond} a second has few frames and syncs`, async (t) => {
    const COUNT = 150;
    await world.runFor(300);
    await world.settle(sendSteadily(command, 40, perSecond));
    const costs = await s.costsOf(() => world.settle(sendSteadily(command, COUNT, perSecond)));
    const meanOf = (kind: 'frames' | 'syncs') => {
      return [...costs.values()].reduce((sum, cost) => sum + cost[kind], 0) / COUNT;
    };
    const report = `${meanOf('frames').toFixed(2)} frames and ${meanOf('syncs').toFixed(2)} syncs`;
    t.diagnostic(report);
    ok(meanOf('frames') <= frames && meanOf('syncs') <= syncs, report);
  });
}

test('a request for a key that was just written does not wait for the next entry', async (t) => {
  const cases = [
    { write: ['INCR', 'counter'], request: ['GET', 'counter'] },
    { write: ['INCR', 'counter'], request: ['MGET', 'counter', 'other'] },
    { write: ['INCR', 'counter'], request: ['SET', 'counter', 1] },
    { write: ['HINCRBY', 'hash', 'field', 1], request: ['HGET', 'hash', 'field'] },
  ];
  for (const { request, write } of cases) {
    const times = [];
    for (const client of clients) {
      times.push(await world.settle(timeAfterSeries(write, () => client.send(...request))));
    }
    t.diagnostic(`${request[0]}: ${times.map((ms) => ms.toFixed(1)).join(', ')} ms`);
    ok(Math.max(...times) < PROMPT_MS, `${request[0]} has taken ${times} ms`);
  }
});

test('a client that reads each of its writes rarely has to ask for the commit', async () => {
  const client = clients[1] as RedisClient;
  const COUNT = 100;
  let requests = 0;
  world.network.onFrame = (from, _to, frame) => {
    const isRequest = requestsIn(frame).some(({ kind }) => kind === 'log-progress');
    if (isRequest && from === 'n2') requests += 1;
  };
  for (let count = 0; count < COUNT; count++) {
    const counted = await s.send(client, 'INCR', 'read');
    await world.runFor(10);
    equal(await s.send(client, 'GET', 'read'), `${counted}`);
  }
  world.network.onFrame = undefined;
  ok(requests > 0 && requests <= 6, `${requests} of ${COUNT} reads have asked`);
});

test('a blocked client does not wait for the next entry', async (t) => {
  for (const name of cluster.names) {
    const popping = cluster.connect(name).send('BLPOP', 'list', 0);
    const tookMs = await world.settle(timeAfterSeries(['RPUSH', 'list', 'job'], () => popping));
    t.diagnostic(`${tookMs.toFixed(1)} ms`);
    deepEqual(await popping, ['list', 'job']);
    ok(tookMs < PROMPT_MS, `the pop has taken ${tookMs} ms`);
  }
});

test('the feed does not wait for the next entry', async (t) => {
  const consumer = new FeedConsumer(cluster, { from: 'now', prefix: Buffer.from('fed') });
  await world.settle(consumer.catchUp('n2'));
  const tookMs = await world.settle(timeAfterSeries(incr('fed'), () => consumer.readPage('n2')));
  t.diagnostic(`${tookMs.toFixed(1)} ms`);
  deepEqual(consumer.copy.get('fed'), ['1']);
  ok(tookMs < PROMPT_MS, `the page has taken ${tookMs} ms`);
});

test('the cache of a client is invalidated without a wait for the next entry', async (t) => {
  const caching = await s.connect('n2', 'HELLO 3', 'CLIENT TRACKING ON');
  equal(await s.send(caching, 'GET', 'cached'), null);
  const invalidated = new Promise((resolve) => {
    caching.onPush = resolve;
  });
  const tookMs = await world.settle(timeAfterSeries(incr('cached'), () => invalidated));
  t.diagnostic(`${tookMs.toFixed(1)} ms`);
  ok(tookMs < PROMPT_MS, `the invalidation has taken ${tookMs} ms`);
});
