// Tests that a subscriber either gets every message or is disconnected, and that it is not
// disconnected if it cannot have missed one.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { sha1Of } from '../../../../../src/redis/commands/scripts/script-cache.ts';
import { PROBE_INTERVAL_MS } from '../../../../../src/redis/services/pubsub/detours.ts';
import { BACKLOG_BYTES_MAX } from '../../../../../src/redis/services/pubsub/outgoing-stream.ts';
import { MINORITY_MS } from '../../../../../src/redis/services/pubsub/separations.ts';
import { type RedisClient, ReplyError, type Word } from '../../../../cluster/redis-client.ts';
import { QueueScenario } from '../../../../scenarios/test-queue-scenario.ts';
import { RedisScenario } from '../../../../scenarios/test-scenario.ts';

const COUNT = "local n = redis.call('INCR', KEYS[1]) redis.call('PUBLISH', 'news', n) return n";
const WITH_EVENTS = { server: { notifyKeyspaceEvents: 'KA' } };
/** Long enough for the nodes to notice a failure, and to get over it. */
const RECOVERY_MS = 10_000;

function textsOf({ pushes }: RedisClient): string[] {
  return pushes.map((push) => String(push.at(-1)));
}

function countUpTo(count: number): string[] {
  return Array.from({ length: count }, (_, index) => String(index + 1));
}

function expectAll(subscriber: RedisClient, texts: readonly string[]): void {
  deepEqual([subscriber.isClosed, textsOf(subscriber)], [false, texts]);
}

/** Publishes the next number of a counter through a node, until the connection is closed. */
function keepCounting(s: RedisScenario, node: string): RedisClient {
  const client = s.cluster.connect(node);
  void (async () => {
    while (!client.isClosed) {
      await client.send('EVAL', COUNT, 1, 'counter');
      await s.world.sleep(60);
    }
  })();
  return client;
}

for (const how of ['both ways', 'one way']) {
  test(`messages take a detour around a link that is cut ${how}`, async () => {
    const s = await RedisScenario.begin();
    const subscriber = await s.connect('n2', 'SUBSCRIBE news');
    const client = await s.connect('n1');
    const counts = [];
    for (const text of countUpTo(60)) {
      if (text === '5') s.world.network.cut('n1', 'n2');
      if (text === '5' && how === 'both ways') s.world.network.cut('n2', 'n1');
      if (text === '40') s.world.network.healAll();
      counts.push(await s.send(client, 'PUBLISH', 'news', text));
      await s.world.runFor(200);
    }
    expectAll(subscriber, countUpTo(60));
    deepEqual(counts.slice(20), Array(40).fill(1));
  });
}

test('scripts on both ends of a cut link keep their order', async () => {
  const s = await RedisScenario.begin();
  const subscriber = await s.connect('n3', 'SUBSCRIBE news');
  const clients = [keepCounting(s, 'n2'), keepCounting(s, 'n3')];
  await s.world.runFor(200);
  s.world.network.partition(['n2'], ['n3']);
  await s.world.runFor(RECOVERY_MS);
  for (const client of clients) client.close();
  await s.world.runFor(1_000);
  expectAll(subscriber, countUpTo(Number(await s.send('n1', 'GET', 'counter'))));
});

test('lost, repeated and reordered frames change nothing for a subscriber', async () => {
  const s = await RedisScenario.begin();
  const subscriber = await s.connect('n2', 'SUBSCRIBE news');
  const quality = { delayMsMean: 5, lossChance: 0.05, duplicateChance: 0.2, reorderChance: 0.3 };
  s.world.network.setLink('n1', 'n2', quality);
  s.world.network.setLink('n2', 'n1', quality);
  const client = s.cluster.connect('n1');
  for (const text of countUpTo(200)) {
    void client.send('PUBLISH', 'news', text);
    await s.world.runFor(2);
  }
  await s.world.runFor(3 * RECOVERY_MS);
  expectAll(subscriber, countUpTo(200));
});

test('a node that was frozen gets its messages late, or disconnects its subscribers', async () => {
  for (const bytes of [1, BACKLOG_BYTES_MAX / 2]) {
    const s = await RedisScenario.begin();
    const frozen = await s.connect('n3', 'SUBSCRIBE news');
    const other = await s.connect('n2', 'SUBSCRIBE news');
    const texts = ['a', 'b', 'c'].map((letter) => letter.repeat(bytes));
    s.world.node('n3').pause();
    await s.world.runUntil(() => !s.cluster.wouldSendTo('n1', 'n3'));
    for (const text of texts) equal(await s.send('n1', 'PUBLISH', 'news', text), 1);
    await s.world.runFor(RECOVERY_MS);
    s.world.node('n3').resume();
    await s.world.runFor(RECOVERY_MS);
    expectAll(other, texts);
    if (bytes === 1) expectAll(frozen, texts);
    else ok(frozen.isClosed);
  }
});

test('a node that is cut off from the majority disconnects its subscribers', async () => {
  const s = await RedisScenario.begin();
  const cutOff = await s.connect('n3', 'SUBSCRIBE news');
  const other = await s.connect('n2', 'SUBSCRIBE news');
  s.world.network.isolate('n3');
  await s.world.runFor(MINORITY_MS + RECOVERY_MS);
  deepEqual([cutOff.isClosed, other.isClosed], [true, false]);
});

test('a subscriber gets no message after one that has died with its node', async () => {
  const s = await RedisScenario.begin(WITH_EVENTS);
  await s.send('n1', 'EVAL', COUNT, 1, 'counter');
  const subscriber = await s.connect('n3', 'SUBSCRIBE news');
  await s.world.runFor(RECOVERY_MS);
  s.world.network.setLink('n1', 'n2', { delayMsMin: 100 });
  void s.cluster.connect('n2').send('EVAL', COUNT, 1, 'counter');
  // The script counts the subscribers of n2, and is committed. Its result is then on its way.
  await s.world.runFor(150);
  s.cluster.crash('n2');
  equal(await s.send('n1', 'EVAL', COUNT, 1, 'counter'), 3);
  await s.world.runFor(RECOVERY_MS);
  deepEqual([subscriber.isClosed, textsOf(subscriber)], [true, []]);
});

for (const end of ['dies', 'restarts']) {
  test(`a writing node that ${end} disconnects only the subscribers of events`, async () => {
    const s = await RedisScenario.begin(WITH_EVENTS);
    const commands = ['PSUBSCRIBE __keyspace@*', 'PSUBSCRIBE *', 'PSUBSCRIBE n*', 'SUBSCRIBE news'];
    const subscribers: RedisClient[] = [];
    for (const command of commands) subscribers.push(await s.connect('n3', command));
    await s.send('n2', 'SET', 'key', 1);
    if (end === 'restarts') await s.restart('n2');
    else s.cluster.crash('n2');
    await s.world.runFor(RECOVERY_MS);
    deepEqual(
      subscribers.map(({ isClosed }) => isClosed),
      [true, true, false, false],
    );
  });
}

test('a node that dies just before an expiry disconnects the subscribers of events', async () => {
  const s = await RedisScenario.begin(WITH_EVENTS);
  const subscriber = await s.connect('n3', 'PSUBSCRIBE __keyspace@*');
  for (const key of countUpTo(20)) await s.send('n3', 'SET', key, 1, 'PX', 3_000);
  await s.world.runFor(2_900);
  s.cluster.crash('n1');
  await s.world.runFor(RECOVERY_MS);
  ok(subscriber.isClosed);
});

test('a cut link between two primaries repeats no expiry', async () => {
  const s = await RedisScenario.begin(WITH_EVENTS);
  const subscriber = await s.connect('n3', 'PSUBSCRIBE __keyspace@*');
  for (const key of countUpTo(30)) await s.send('n3', 'SET', key, 1, 'PX', RECOVERY_MS);
  s.world.network.cut('n1', 'n2');
  s.world.network.cut('n2', 'n1');
  await s.world.runFor(2 * RECOVERY_MS);
  equal(textsOf(subscriber).filter((text) => text === 'expired').length, 30);
  equal(subscriber.isClosed, false);
});

test('an expiry that a frozen node reports after the next SET is not lost silently', async () => {
  const s = await RedisScenario.begin(WITH_EVENTS);
  const subscriber = await s.connect('n3', 'PSUBSCRIBE __keyspace@*');
  for (const key of countUpTo(20)) await s.send('n3', 'SET', key, 1, 'PX', 200);
  await s.world.runFor(50);
  s.world.node('n1').pause();
  await s.world.runFor(200);
  for (const key of countUpTo(20)) await s.send('n3', 'SET', key, 2);
  await s.world.runFor(1_300);
  s.world.node('n1').resume();
  await s.world.runFor(RECOVERY_MS);
  const expiries = textsOf(subscriber).filter((text) => text === 'expired').length;
  ok(subscriber.isClosed || expiries === 20, `${expiries} expiries arrived`);
});

test('the death of a node that is not publishing disconnects nobody', async () => {
  const s = await RedisScenario.begin(WITH_EVENTS);
  const subscriber = await s.connect('n3', 'SUBSCRIBE news');
  await s.send('n1', 'EVAL', COUNT, 1, 'counter');
  await s.world.runFor(2_000);
  const client = keepCounting(s, 'n2');
  await s.world.runFor(500);
  s.cluster.crash('n1');
  await s.world.runFor(RECOVERY_MS);
  await s.world.settle(s.cluster.start('n1'));
  await s.world.runFor(2_000);
  client.close();
  await s.world.runFor(1_000);
  expectAll(subscriber, countUpTo(Number(await s.send('n2', 'GET', 'counter'))));
});

test('a graceful restart of a publishing node disconnects nobody', async () => {
  const s = await RedisScenario.begin(WITH_EVENTS);
  const subscriber = await s.connect('n3', 'SUBSCRIBE news');
  const listener = await s.connect('n3', 'PSUBSCRIBE __keyspace@*');
  const clients = [keepCounting(s, 'n3')];
  for (const node of ['n1', 'n2']) {
    keepCounting(s, node);
    await s.world.runFor(300);
    await s.world.settle(s.cluster.stop(node));
    await s.world.runFor(2_000);
    await s.world.settle(s.cluster.start(node));
    await s.world.runUntil(() => s.cluster.wouldSendTo(node, 'n3'));
    await s.world.settle(s.cluster.node(node)?.servers.untilSeenAlive());
    clients.push(keepCounting(s, node));
    await s.world.runFor(2_000);
  }
  for (const client of clients) client.close();
  await s.world.runFor(1_000);
  const count = Number(await s.send('n3', 'GET', 'counter'));
  expectAll(subscriber, countUpTo(count));
  expectAll(listener, Array(count).fill('incrby'));
});

test('a restarted node does not deliver the messages from before its subscribers', async () => {
  const s = await RedisScenario.begin();
  s.cluster.crash('n3');
  await s.send('n1', 'PUBLISH', 'news', 'old');
  await s.world.runFor(RECOVERY_MS);
  s.world.network.isolate('n1');
  await s.world.settle(s.cluster.start('n3'));
  const subscriber = await s.connect('n3', 'SUBSCRIBE news');
  s.world.network.rejoin('n1');
  await s.world.runFor(RECOVERY_MS);
  await s.send('n1', 'PUBLISH', 'news', 'new');
  expectAll(subscriber, ['new']);
});

test('an event that arrives after its successor disconnects the subscribers', async () => {
  const s = await RedisScenario.begin(WITH_EVENTS);
  await s.send('n1', 'DEL', 'key');
  const subscriber = await s.connect('n3', 'SUBSCRIBE __keyspace@0__:key');
  await s.world.runFor(2_000);
  // The write reaches n1, but n2 freezes before n3 hears of it.
  s.world.network.cut('n2', 'n3');
  const reply = s.cluster.connect('n2').send('SET', 'key', 1);
  equal(await s.world.settle(reply), 'OK');
  s.world.node('n2').pause();
  equal(await s.send('n1', 'DEL', 'key'), 1);
  await s.world.runUntil(() => subscriber.pushes.length > 0);
  s.world.network.healAll();
  s.world.node('n2').resume();
  await s.world.runFor(RECOVERY_MS);
  deepEqual([subscriber.isClosed, textsOf(subscriber)], [true, ['del']]);
});

test('a write with an unknown outcome disconnects the subscribers of events', async () => {
  const s = await RedisScenario.begin(WITH_EVENTS);
  const subscribers = [
    await s.connect('n2', 'PSUBSCRIBE __keyspace@*'),
    await s.connect('n3', 'PSUBSCRIBE __keyspace@*'),
  ];
  await s.send('n2', 'SET', 'key', 0);
  for (const node of ['n1', 'n3']) s.world.network.cut(node, 'n2');
  const reply = await s.send('n2', 'SET', 'key', 1);
  ok(reply instanceof ReplyError && reply.text.includes('INDETERMINATE'), JSON.stringify(reply));
  await s.world.runFor(10);
  ok(subscribers[0]?.isClosed);
  s.world.network.healAll();
  await s.world.runFor(RECOVERY_MS);
  ok(subscribers[1]?.isClosed);
});

test('a node that dies during a transaction with a publishing script disconnects', async () => {
  const silent = "return redis.call('INCR', KEYS[1])";
  for (const name of ['EVAL', 'EVALSHA', 'FCALL']) {
    for (const text of [COUNT, silent]) {
      const s = await RedisScenario.begin();
      const library = `redis.register_function('count', function(KEYS) ${text} end)`;
      await s.send('n1', 'FUNCTION', 'LOAD', `#!lua name=lib\n${library}`);
      const sha = String(await s.send('n2', 'SCRIPT', 'LOAD', text));
      await s.send('n1', 'EVAL', text, 1, 'counter');
      await s.send('n2', 'FCALL', 'count', 1, 'counter');
      await s.world.runFor(2_000);
      const subscriber = await s.connect('n3', 'SUBSCRIBE news');
      s.world.network.setLink('n1', 'n2', { delayMsMin: 300 });
      const script = { EVAL: text, EVALSHA: sha }[name] ?? 'count';
      const commands = [['MULTI'], [name, script, 1, 'counter'], ['EXEC']];
      void s.cluster.connect('n2').sendTogether(commands);
      while ((await s.send('n1', 'GET', 'counter')) !== '3') await s.world.runFor(20);
      s.cluster.crash('n2');
      await s.world.runFor(RECOVERY_MS);
      equal(subscriber.isClosed, text === COUNT, `${name} ${text}`);
    }
  }
});

const RELAY = "redis.call('INCR', KEYS[1]) redis.call(unpack(ARGV))";
const SILENT = `local run = redis.call
  local function change(command) run(command, KEYS[1], 1) end
  change(#ARGV > 0 and 'INCRBY' or 'DECRBY')`;

function libraryOf(text: string): Word[] {
  const code = `redis.register_function('run', function(KEYS, ARGV) ${text} end)`;
  return ['FUNCTION', 'LOAD', 'REPLACE', `#!lua name=lib\n${code}`];
}

/**
 * Has n2 send the commands, which increment `counter` from 1, and kills it between their commit on
 * n1 and the reply. Returns whether a subscriber of the channel is disconnected.
 */
async function killBeforeReply(s: RedisScenario, commands: readonly Word[][], channel = 'news') {
  await s.world.runFor(2_000);
  const subscriber = await s.connect('n3', `SUBSCRIBE ${channel}`);
  s.world.network.setLink('n1', 'n2', { delayMsMin: 300 });
  void s.cluster.connect('n2').sendTogether(commands);
  while ((await s.send('n1', 'GET', 'counter')) === '1') await s.world.runFor(20);
  s.cluster.crash('n2');
  await s.world.runFor(RECOVERY_MS);
  deepEqual(textsOf(subscriber), []);
  return subscriber.isClosed;
}

for (const name of ['EVAL', 'EVALSHA', 'FCALL']) {
  test(`a lost message of a computed command disconnects after ${name}`, async () => {
    for (const form of ['alone', 'in MULTI', 'silent']) {
      const s = await RedisScenario.begin();
      const text = form === 'silent' ? SILENT : RELAY;
      await s.send('n1', ...libraryOf(text));
      // Only n1 knows the script.
      await s.send('n1', 'EVAL', text, 1, 'counter', 'PING');
      const script = { EVAL: text, EVALSHA: sha1Of(Buffer.from(text)) }[name] ?? 'run';
      const call = [name, script, 1, 'counter', 'PUBLISH', 'news', 'lost'];
      const commands = form === 'in MULTI' ? [['MULTI'], call, ['EXEC']] : [call];
      equal(await killBeforeReply(s, commands), form !== 'silent', form);
    }
  });
}

test('a lost message of a script on the channel of an event disconnects', async () => {
  const s = await RedisScenario.begin();
  const channel = '__keyevent@0__:expired';
  await s.send('n1', 'INCR', 'counter');
  ok(await killBeforeReply(s, [['EVAL', RELAY, 1, 'counter', 'PUBLISH', channel, 1]], channel));
});

test('a node knows that a script is silent after it has sent it inside MULTI', async () => {
  const s = await RedisScenario.begin();
  await s.send('n1', 'DEL', 'counter');
  const wrap = (...words: Word[]) => [['MULTI'], [...words, 1, 'counter', 'up'], ['EXEC']];
  await s.world.settle(s.cluster.connect('n2').sendTogether(wrap('EVAL', SILENT)));
  equal(await killBeforeReply(s, wrap('EVALSHA', sha1Of(Buffer.from(SILENT)))), false);
});

test('a call that is repeated for a new library announces its channels', async () => {
  const s = await RedisScenario.begin();
  await s.send('n1', ...libraryOf(SILENT));
  await s.send('n1', 'INCR', 'counter');
  await s.send('n2', 'FCALL', 'run', 1, 'other', 'up');
  await s.world.runFor(2_000);
  const subscriber = await s.connect('n3', 'SUBSCRIBE news');
  const hasRelay = (name: string) => s.cluster.node(name)?.libraries[0]?.includes(RELAY);
  for (const from of ['n1', 'n3']) s.world.network.setLink(from, 'n2', { delayMsMin: 100 });
  void s.cluster.connect('n1').send(...libraryOf(RELAY));
  await s.world.runUntil(() => hasRelay('n1') === true);
  equal(hasRelay('n2'), false);
  void s.cluster.connect('n2').send('FCALL', 'run', 1, 'counter', 'PUBLISH', 'news', 'lost');
  while ((await s.send('n1', 'GET', 'counter')) === '1') await s.world.runFor(10);
  s.cluster.crash('n2');
  await s.world.runFor(RECOVERY_MS);
  deepEqual([subscriber.isClosed, textsOf(subscriber)], [true, []]);
});

test('a detour leads through a third data center, and lasts until the link works', async () => {
  const s = await QueueScenario.start(5, { dataCenters: ['a', 'a', 'b', 'b', 'c'] });
  const subscriber = await s.connect('n3', 'SUBSCRIBE news');
  const publish = () => s.run('n1', 'PUBLISH news text');
  s.world.network.partition(['n1', 'n2'], ['n3', 'n4']);
  await s.world.runFor(RECOVERY_MS);
  // The direct link may be tried first.
  await publish();
  for (let count = 0; count < 4; count++) {
    await s.world.runFor(count === 0 ? 100 : PROBE_INTERVAL_MS / 2);
    equal(await publish(), 1);
  }
  s.world.network.healAll();
  await s.world.runFor(PROBE_INTERVAL_MS);
  await publish();
  await s.world.runFor(100);
  s.world.network.isolate('n5');
  equal(await publish(), 1);
  expectAll(subscriber, Array(7).fill('text'));
});

for (const separation of ['frozen', 'cut off']) {
  for (const end of ['restarts', 'stops', 'has stopped before']) {
    test(`a node is ${separation} for a short time, and the publishing node ${end}`, async () => {
      const s = await RedisScenario.begin();
      const subscriber = await s.connect('n2', 'SUBSCRIBE news');
      const other = await s.connect('n3', 'SUBSCRIBE news');
      const isLost = end !== 'has stopped before';
      if (!isLost) await s.world.settle(s.cluster.stop('n1'));
      await s.world.runFor(100);
      if (separation === 'frozen') s.world.node('n2').pause();
      s.world.network.isolate('n2');
      await s.world.runUntil(() => !s.cluster.wouldSendTo('n3', 'n2'));
      if (isLost) {
        equal(await s.send('n1', 'PUBLISH', 'news', 'lost'), 1);
        await s.world.settle(s.cluster.stop('n1'));
      }
      if (end !== 'stops') await s.world.settle(s.cluster.start('n1'));
      await s.world.runFor(1_000);
      ok(!subscriber.isClosed, 'the separation alone is too short to disconnect');
      if (separation === 'frozen') s.world.node('n2').resume();
      s.world.network.rejoin('n2');
      await s.world.runFor(RECOVERY_MS);
      deepEqual([subscriber.isClosed, textsOf(subscriber)], [isLost, []]);
      expectAll(other, isLost ? ['lost'] : []);
    });
  }
}

/** Subscribes on n3, and returns a function that lists the commands of the closed connections. */
async function subscribeEach(s: RedisScenario, commands: readonly string[]) {
  const subscribers: RedisClient[] = [];
  for (const command of commands) subscribers.push(await s.connect('n3', command));
  return () => commands.filter((_, index) => subscribers[index]?.isClosed);
}

test('a node that dies disconnects only the subscribers of the channels that it used', async () => {
  const s = await RedisScenario.begin({ server: { notifyKeyspaceEvents: 'KEA' } });
  const affected = [
    ...['SUBSCRIBE lock:7', 'PSUBSCRIBE l*7', 'SUBSCRIBE room:any', 'SSUBSCRIBE orders'],
    ...['SUBSCRIBE __keyspace@0__:user:77', 'SUBSCRIBE __keyevent@0__:set'],
  ];
  const listClosed = await subscribeEach(s, [
    ...affected,
    ...['SUBSCRIBE lock:8', 'PSUBSCRIBE chat*', 'SUBSCRIBE orders', 'SSUBSCRIBE lock:7'],
    ...['SUBSCRIBE __keyspace@0__:config', 'PSUBSCRIBE __keyspace@1__:*'],
    'PSUBSCRIBE __keyevent@*__:expired',
  ]);
  const script = `redis.call('PUBLISH', 'lock:' .. ARGV[1], 1)
    redis.call('PUBLISH', 'room:' .. redis.call('STRLEN', KEYS[1]), 1)`;
  await s.send('n2', 'DEL', 'user:0');
  await s.send('n2', 'EVAL_RO', script, 1, 'user:0', 7);
  const writes = countUpTo(100).map((id) => ['SET', `user:${id}`, 1]);
  const transaction = [['MULTI'], ['INCR', 'user:1'], ['SPUBLISH', 'orders', 1], ['EXEC']];
  await s.world.settle(s.cluster.connect('n2').sendTogether([...writes, ...transaction]));
  await s.world.runFor(20);
  s.cluster.crash('n2');
  await s.world.runFor(RECOVERY_MS);
  deepEqual(listClosed(), affected);
});

test('a node dies when only the node of its subscribers has heard of its channels', async () => {
  const s = await RedisScenario.begin();
  const listClosed = await subscribeEach(s, ['SUBSCRIBE orders', 'SUBSCRIBE chat']);
  const script = "redis.call('INCR', KEYS[1]) redis.call('PUBLISH', ARGV[1], 1)";
  await s.send('n2', 'INCR', 'counter');
  await s.world.runFor(2_000);
  s.world.network.cut('n2', 'n1');
  equal(await s.send('n2', 'EVAL', script, 1, 'counter', 'orders'), null);
  await s.world.runFor(20);
  s.cluster.crash('n2');
  s.world.network.healAll();
  await s.world.runFor(RECOVERY_MS);
  deepEqual(listClosed(), ['SUBSCRIBE orders']);
});

for (const end of ['dies', 'restarts']) {
  test(`a node ${end} when only a third node has heard of its new channels`, async () => {
    const s = await RedisScenario.begin({ server: { notifyKeyspaceEvents: 'K$' } });
    const script = "redis.call('INCR', KEYS[1]) redis.call('PUBLISH', ARGV[1], 1)";
    const affected = ['SUBSCRIBE second', 'SUBSCRIBE __keyspace@1__:new'];
    const listClosed = await subscribeEach(s, [...affected, 'SUBSCRIBE chat']);
    const writer = await s.connect('n2', 'SELECT 1');
    await s.send(writer, 'SET', 'old', 1);
    await s.world.runFor(2_000);
    await s.send('n2', 'EVAL', script, 1, 'counter', 'first');
    await s.world.runFor(50);
    // The last frames to n3 are still on their way when n2 dies.
    s.world.network.cut('n2', 'n3');
    await s.send(writer, 'SET', 'new', 1);
    equal(await s.send('n2', 'EVAL', script, 1, 'counter', 'second'), null);
    s.cluster.crash('n2');
    s.world.network.healAll();
    if (end === 'restarts') await s.world.settle(s.cluster.start('n2'));
    await s.world.runFor(RECOVERY_MS);
    deepEqual(listClosed(), affected);
    const later = await s.connect('n3', 'SUBSCRIBE second');
    await s.world.runFor(RECOVERY_MS);
    equal(later.isClosed, false);
  });
}

test('a publishing node that stays frozen counts as dead', async () => {
  const s = await RedisScenario.begin();
  const listClosed = await subscribeEach(s, ['SUBSCRIBE news', 'SUBSCRIBE chat']);
  keepCounting(s, 'n2');
  await s.world.runFor(1_000);
  s.world.node('n2').pause();
  await s.world.runFor(RECOVERY_MS);
  deepEqual(listClosed(), ['SUBSCRIBE news']);
});

test('a backlog that overflows disconnects only the subscribers of its channels', async () => {
  const s = await RedisScenario.begin();
  const listClosed = await subscribeEach(s, ['SUBSCRIBE news', 'SUBSCRIBE chat']);
  s.world.node('n3').pause();
  await s.world.runUntil(() => !s.cluster.wouldSendTo('n1', 'n3'));
  for (const letter of 'abc')
    await s.send('n1', 'PUBLISH', 'news', letter.repeat(BACKLOG_BYTES_MAX / 2));
  s.world.node('n3').resume();
  await s.world.runFor(RECOVERY_MS);
  deepEqual(listClosed(), ['SUBSCRIBE news']);
});

test('an overtaken transaction disconnects the subscribers of all its channels only', async () => {
  const s = await RedisScenario.begin();
  const script = `${COUNT.replace('return n', '')} redis.call('PUBLISH', 'second', n)`;
  await s.send('n1', 'EVAL', script, 1, 'counter');
  await s.send('n2', 'EVAL', script, 1, 'counter');
  await s.world.runFor(2_000);
  const listClosed = await subscribeEach(s, [
    'SUBSCRIBE news',
    'SUBSCRIBE second',
    'SUBSCRIBE chat',
  ]);
  await s.world.runFor(100);
  // The script is committed, but n2 freezes before n3 hears of it.
  s.world.network.cut('n2', 'n3');
  equal(await s.send('n2', 'EVAL', script, 1, 'counter'), null);
  s.world.node('n2').pause();
  await s.send('n1', 'EVAL', script, 1, 'counter');
  await s.world.runFor(3_000);
  deepEqual(listClosed(), []);
  s.world.network.healAll();
  s.world.node('n2').resume();
  await s.world.runFor(RECOVERY_MS);
  deepEqual(listClosed(), ['SUBSCRIBE news', 'SUBSCRIBE second']);
});
