// Tests that the routine events of another node cost a subscriber neither its connection nor a
// message, whatever has published the message.

import { deepEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { type RedisClient, ReplyError, type Word } from '../../../../cluster/redis-client.ts';
import { CacheScenario, KEY_BYTES, keysNamed } from '../../../../scenarios/test-cache-scenario.ts';
import { QueueScenario } from '../../../../scenarios/test-queue-scenario.ts';

const COUNT = "local n = redis.call('INCR', KEYS[1]) redis.call('PUBLISH', 'count', n) return n";
const LIMIT = "if redis.call('INCR', KEYS[1]) == 1 then redis.call('PEXPIRE', KEYS[1], 200) end";
const CHANGE_MS = 60_000;

/** Clients on all nodes that publish in every way, and subscribers on n1. */
class Traffic {
  readonly #s: QueueScenario;
  readonly #subscribers = new Map<string, RedisClient>();
  readonly #clients: Promise<void>[] = [];
  /** The texts that each channel must have received. */
  readonly #acknowledged = new Map<string, string[]>();
  readonly #errors: string[] = [];
  #isOver = false;
  #count = 0;

  constructor(s: QueueScenario) {
    this.#s = s;
  }

  async start(): Promise<void> {
    const channels = ['count', 'plain', 'multi', 'unused', '__keyspace@0__:limit'];
    for (const channel of [
      ...channels,
      ...['set', 'hexpired'].map((each) => `__keyevent@0__:${each}`),
    ]) {
      this.#subscribers.set(channel, await this.#s.connect('n1', `SUBSCRIBE ${channel}`));
    }
    for (const node of this.#s.cluster.names) this.addClients(node);
  }

  addClients(node: string): void {
    const repeat = (channel: string | undefined, commandsOf: (text: string) => Word[][]) => {
      this.#clients.push(this.#repeat(node, channel, commandsOf));
    };
    repeat(undefined, () => [['EVAL', COUNT, 1, 'counter']]);
    repeat(undefined, () => [['EVAL', LIMIT, 1, 'limit']]);
    repeat(undefined, () => [['RPUSH', 'jobs', 1]]);
    repeat(undefined, () => [['BLPOP', 'jobs', 0.5]]);
    repeat('plain', (text) => [['PUBLISH', 'plain', text]]);
    repeat('multi', (text) => [
      ['MULTI'],
      ['SADD', 'set', 1],
      ['PUBLISH', 'multi', text],
      ['EXEC'],
    ]);
    repeat('__keyevent@0__:set', (text) => [['SET', text, 1]]);
    repeat('__keyevent@0__:hexpired', (text) => [
      ...[['MULTI'], ['HSET', text, 'field', 1]],
      ...[['HPEXPIRE', text, 300, 'FIELDS', 1, 'field'], ['EXEC']],
    ]);
  }

  async #repeat(node: string, channel: string | undefined, commandsOf: (text: string) => Word[][]) {
    const client = this.#s.cluster.connect(node);
    while (!this.#isOver && !client.isClosed) {
      const text = `${node}:${this.#count++}`;
      const reply = (await client.sendTogether(commandsOf(text))).at(-1);
      if (reply instanceof ReplyError) {
        if (node === 'n1') this.#errors.push(`${commandsOf(text)}: ${reply.text}`);
      } else if (channel !== undefined && !client.isClosed) {
        this.#acknowledged.set(channel, [...(this.#acknowledged.get(channel) ?? []), text]);
      }
      await this.#s.world.sleep(100 + (this.#count % 7) * 20);
    }
  }

  async expectNoGap(): Promise<void> {
    this.#isOver = true;
    await this.#s.world.settle(Promise.all(this.#clients));
    await this.#s.world.runFor(5_000);
    const closed = [...this.#subscribers].filter(([, { isClosed }]) => isClosed);
    deepEqual(
      { closed: closed.map(([name]) => name), errors: this.#errors },
      { closed: [], errors: [] },
    );
    const length = Number(await this.#s.run('n1', 'GET counter'));
    deepEqual(
      this.#textsOf('count'),
      Array.from({ length }, (_, index) => String(index + 1)),
    );
    for (const [channel, texts] of this.#acknowledged) {
      const counts = Map.groupBy(this.#textsOf(channel), (text) => text);
      deepEqual(
        texts.filter((text) => counts.get(text)?.length !== 1),
        [],
        channel,
      );
    }
    ok(this.#textsOf('__keyspace@0__:limit').includes('expired'));
  }

  #textsOf(channel: string): string[] {
    return (this.#subscribers.get(channel) as RedisClient).pushes.map((push) =>
      String(push.at(-1)),
    );
  }
}

async function start() {
  const s = await QueueScenario.start(3, {
    requestMs: 3_000,
    server: { notifyKeyspaceEvents: 'KEA' },
  });
  s.world.network.setQuality({ delayMsMin: 0.2, delayMsMean: 1 });
  const traffic = new Traffic(s);
  await traffic.start();
  await s.world.runFor(1_000);
  return { s, traffic };
}

test('other nodes restart in order', async () => {
  const { s, traffic } = await start();
  for (const node of ['n2', 'n3']) {
    await s.world.settle(s.cluster.stop(node));
    await s.world.runFor(3_000);
    await s.world.settle(s.cluster.start(node));
    await s.world.runUntil(() => s.cluster.wouldSendTo(node, 'n1'));
    await s.world.settle(s.cluster.node(node)?.servers.untilSeenAlive());
    traffic.addClients(node);
    await s.world.runFor(2_000);
  }
  await traffic.expectNoGap();
});

test('other nodes pause for up to two seconds', async () => {
  const { s, traffic } = await start();
  for (const pauseMs of [1_200, 2_000]) {
    for (const node of s.cluster.names.slice(1)) {
      s.world.node(node).pause();
      await s.world.runFor(pauseMs);
      s.world.node(node).resume();
      await s.world.runFor(1_530);
    }
  }
  await traffic.expectNoGap();
});

test('a node joins, and another node leaves and stops later', async () => {
  const { s, traffic } = await start();
  await s.world.settle(s.cluster.join('n4', { replaces: 'n3' }));
  await s.world.runFor(1_000);
  traffic.addClients('n4');
  await s.world.pollUntil(() => s.cluster.node('n1')?.servers.others.length === 2, CHANGE_MS);
  await s.world.runFor(4_000);
  await s.world.settle(s.cluster.stop('n3'));
  await s.world.runFor(2_000);
  await traffic.expectNoGap();
});

test('a subscriber stays connected while all other nodes are stopped', async () => {
  const s = await QueueScenario.start(3);
  const subscriber = await s.connect('n1', 'SUBSCRIBE news');
  for (const node of ['n2', 'n3']) await s.world.settle(s.cluster.stop(node));
  await s.world.runFor(10_000);
  deepEqual([await s.run('n1', 'PUBLISH news text'), subscriber.isClosed], [1, false]);
});

test('a node that has left disconnects its subscribers, which no other node sends to', async () => {
  const s = await QueueScenario.start(3);
  const idle = await s.connect('n3', 'SUBSCRIBE unused');
  const subscriber = await s.connect('n3', 'SUBSCRIBE news');
  await s.world.settle(s.cluster.join('n4', { replaces: 'n3' }));
  const hasLeft = (node: string) => {
    const { members } = s.cluster.node(node)!.topology;
    return members.some(({ membership }) => membership === 'gone');
  };
  await s.world.runUntil(() => hasLeft('n1') && hasLeft('n3'), CHANGE_MS);
  await s.run('n1', 'PUBLISH news first');
  await s.run('n3', 'PUBLISH news second');
  await s.world.runFor(1_000);
  deepEqual([subscriber.pushes, subscriber.isClosed, idle.isClosed], [[], true, true]);
});

test('each evicted key is reported although its leader stops meanwhile', async () => {
  const s = await CacheScenario.begin({ server: { notifyKeyspaceEvents: 'Ee' } });
  const subscriber = await s.connect('n3', 'SUBSCRIBE __keyevent@0__:evicted');
  const keys = keysNamed('a', 1_000);
  await s.write('n3', keys);
  s.world.network.setQuality({ delayMsMin: 30, delayMsMean: 35 });
  await s.configure('n3', 'maxmemory-policy', 'allkeys-random', 'maxmemory', 50 * KEY_BYTES);
  await s.world.runUntil(() => subscriber.pushes.length > 0);
  const countBefore = subscriber.pushes.length;
  await s.world.settle(s.cluster.stop('n1'));
  await s.world.runFor(10_000);
  const left = new Set(await s.existingKeys(keys));
  const evicted = keys.filter((key) => !left.has(key));
  ok(countBefore < evicted.length / 2, 'the node has stopped during the evictions');
  const reported = Map.groupBy(subscriber.pushes, (push) => push[2]);
  deepEqual(
    evicted.filter((key) => reported.get(key)?.length !== 1),
    [],
  );
  ok(!subscriber.isClosed);
});
