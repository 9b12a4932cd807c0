// Tests that each expiry is reported once, and in order with the other events of its key, while the
// cluster goes through routine events. The replies to the clients tell which events are due.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { OLDEST_RELEASE } from '../../../../../src/base/release.ts';
import { withChangedMember } from '../../../../../src/cluster/topology/steps.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import type { RedisClient, Word } from '../../../../cluster/redis-client.ts';
import type { RedisClusterOptions } from '../../../../cluster/redis-cluster.ts';
import { QueueScenario } from '../../../../scenarios/test-queue-scenario.ts';

/** The node of the clients and the subscriber, which stays up. */
const HOME = 'n3';
const TTL_MS = 230;
const SESSION_MS = 1_500;
const KEYS_PER_PATTERN = 2;
const SETTLED_MS_MAX = 20_000;

/** Uses a key once more, and returns the events that this causes. */
type Pattern = (client: RedisClient, key: string) => Promise<string[]>;

class Workload {
  readonly #s: QueueScenario;
  readonly #subscriber: RedisClient;
  readonly #expected = new Map<string, string[]>();
  readonly #clients: Promise<void>[] = [];
  #isOver = false;

  constructor(s: QueueScenario, subscriber: RedisClient) {
    this.#s = s;
    this.#subscriber = subscriber;
    const patterns: Record<string, Pattern> = {
      counter: (client, key) => this.#grow(client, ['INCR', key], 'incrby'),
      list: (client, key) => this.#grow(client, ['RPUSH', key, 'x'], 'rpush'),
      lock: async (client, key) => {
        const reply = await client.send('SET', key, 1, 'NX', 'PX', TTL_MS);
        return reply === null ? [] : ['expired', 'set', 'expire'];
      },
      cache: async (client, key) => {
        equal(await client.send('SET', key, 1, 'PX', TTL_MS), 'OK');
        await s.world.sleep(TTL_MS);
        return ['expired', 'set', 'expire'];
      },
      // A replica that misses these writes has a version that expires, although the key does not.
      session: async (client, key) => {
        if ((await client.send('PEXPIRE', key, SESSION_MS)) === 0) {
          await client.send('SET', key, 1, 'PX', SESSION_MS);
          return ['expired', 'set', 'expire'];
        }
        await s.world.sleep(TTL_MS);
        return ['expire'];
      },
    };
    for (const [name, pattern] of Object.entries(patterns)) {
      for (let at = 0; at < KEYS_PER_PATTERN; at++) {
        this.#clients.push(this.#repeat(`${name}:${at}`, pattern));
      }
    }
    this.#clients.push(this.#setReminders());
  }

  /** Ends the clients, lets all keys expire, and checks the events. */
  async check(): Promise<void> {
    await this.#s.world.runFor(1_000);
    this.#isOver = true;
    await this.#s.world.settle(Promise.all(this.#clients));
    await this.#s.world.runFor(SESSION_MS + 1_000);
    const received = Map.groupBy(this.#subscriber.pushes, (push) => `${push[2]}`.slice(15));
    ok(!this.#subscriber.isClosed, 'the subscriber stays connected');
    for (const [key, [, ...events]] of this.#expected) {
      const texts = received.get(key)?.map((push) => push[3]);
      deepEqual({ key, texts }, { key, texts: [...events, 'expired'] });
    }
  }

  async #grow(client: RedisClient, words: [string, string, ...Word[]], event: string) {
    const size = await client.send(...words);
    equal(typeof size, 'number');
    if (size !== 1) return [event];
    equal(await client.send('PEXPIRE', words[1], TTL_MS), 1);
    return ['expired', event, 'expire'];
  }

  async #repeat(key: string, pattern: Pattern): Promise<void> {
    const client = this.#s.cluster.connect(HOME);
    const events: string[] = [];
    this.#expected.set(key, events);
    while (!this.#isOver) {
      events.push(...(await pattern(client, key)));
      await this.#s.world.sleep(1 + ((events.length * 7) % 40));
    }
  }

  /** Writes keys that nobody touches again. */
  async #setReminders(): Promise<void> {
    const client = this.#s.cluster.connect(HOME);
    for (let at = 0; !this.#isOver; at++) {
      equal(await client.send('SET', `reminder:${at}`, 1, 'PX', SESSION_MS), 'OK');
      this.#expected.set(`reminder:${at}`, ['expired', 'set', 'expire']);
      await this.#s.world.sleep(60);
    }
  }
}

interface Routine extends RedisClusterOptions {
  readonly size?: number;
  run(s: QueueScenario): Promise<unknown>;
}

async function restart(s: QueueScenario, node: string, whileDown?: () => void): Promise<void> {
  await s.world.settle(s.cluster.stop(node));
  whileDown?.();
  await s.world.runFor(2_000);
  await s.world.settle(s.cluster.start(node));
  await s.world.runFor(2_000);
}

async function pause({ world }: QueueScenario, node: string, ms: number): Promise<void> {
  world.node(node).pause();
  await world.runFor(ms);
  world.node(node).resume();
  await world.runFor(1_000);
}

async function fillDisk({ cluster, world }: QueueScenario, node: string): Promise<void> {
  const { directory } = world.node(node);
  directory.setCapacity(directory.usedBytes());
  await world.pollUntil(() => cluster.node(node)?.metrics().engine.state !== 'open', 30_000);
}

async function awaitMoves({ cluster, world }: QueueScenario): Promise<void> {
  const isSettled = () => {
    const { layouts, members } = cluster.topology;
    return layouts.length === 1 && members.every(({ membership }) => membership !== 'leaving');
  };
  await world.runFor(1_000);
  await world.pollUntil(() => isSettled() && cluster.isRebuilt(), SETTLED_MS_MAX);
}

const ROUTINES: Record<string, Routine> = {
  'nothing happens': { run: (s) => s.world.runFor(2_000) },
  'the keyspace is linearizable': {
    keyspaces: [{ ...DEFAULT_KEYSPACE, isLinearizable: true, isSloppy: false }],
    run: (s) => s.world.runFor(2_000),
  },
  'the cluster runs the previous release': {
    release: OLDEST_RELEASE,
    run: (s) => s.world.runFor(2_000),
  },
  "the leader's clock is behind": {
    async run({ world }) {
      world.node('n1').quartz.jump(-2_000);
      await world.runFor(2_000);
    },
  },
  'the other nodes restart': {
    async run(s) {
      for (const node of ['n1', 'n2']) await restart(s, node);
    },
  },
  'the other nodes pause': {
    async run(s) {
      await pause(s, 'n1', 600);
      await pause(s, 'n2', 2_000);
    },
  },
  'a node rebuilds': {
    async run(s) {
      await restart(s, 'n1', () => s.world.node('n1').wipeDisk());
      await awaitMoves(s);
    },
  },
  'a disk is full': {
    async run(s) {
      await fillDisk(s, 'n1');
      await s.world.runFor(3_000);
      s.world.node('n1').directory.setCapacity(undefined);
      await s.world.runFor(2_000);
    },
  },
  'a node joins': {
    async run(s) {
      ok(await s.world.settle(s.cluster.join('n4')));
      await awaitMoves(s);
    },
  },
  'a node leaves': {
    size: 4,
    async run(s) {
      const id = s.cluster.idOf('n1');
      const to = { membership: 'leaving' } as const;
      await s.world.settle(s.cluster.change((known) => withChangedMember(known, id, to)));
      await awaitMoves(s);
    },
  },
};

for (const [name, { run, size = 3, ...options }] of Object.entries(ROUTINES)) {
  test(`each expiry is reported once and in order while ${name}`, async () => {
    const server = { notifyKeyspaceEvents: 'KA' };
    const s = await QueueScenario.start(size, { server, ...options });
    const workload = new Workload(s, await s.connect(HOME, 'PSUBSCRIBE __keyspace@0__:*'));
    await s.world.runFor(SESSION_MS);
    await run(s);
    await workload.check();
  });
}

test('fields expire on time although their first primary has missed them', async () => {
  const s = await QueueScenario.start(3, { server: { notifyKeyspaceEvents: 'Eh' } });
  const subscriber = await s.connect(HOME, 'SUBSCRIBE __keyevent@0__:hexpired');
  await fillDisk(s, 'n2');
  const keys = Array.from({ length: 20 }, (_, at) => `hash:${at}`);
  for (const key of keys) await s.run(HOME, `HSETEX ${key} PX 500 FIELDS 1 name value`);
  await s.world.runFor(2_500);
  deepEqual(subscriber.pushes.map((push) => push[2]).sort(), keys.sort());
});

test('each hash reports its expired field although the leader stops', async () => {
  const s = await QueueScenario.start(3, { server: { notifyKeyspaceEvents: 'Eh' } });
  const subscriber = await s.connect(HOME, 'SUBSCRIBE __keyevent@0__:hexpired');
  const keys = Array.from({ length: 100 }, (_, at) => `hash:${at}`);
  const writes = keys.map((key, at) => `HSETEX ${key} PX ${500 + 10 * at} FIELDS 1 name value`);
  await s.pipeline(HOME, ...writes);
  // With slow links, the leader always has expiries that are not committed yet.
  s.world.network.setQuality({ delayMsMin: 30, delayMsMean: 35 });
  await s.world.runFor(800);
  await s.world.settle(s.cluster.stop('n1'));
  await s.world.runFor(5_000);
  deepEqual(subscriber.pushes.map((push) => push[2]).sort(), keys.sort());
  equal(subscriber.isClosed, false);
});

const SHAPES: Record<string, Partial<Routine>> = {
  'a single node': { size: 1 },
  'one replica': { keyspaces: [{ ...DEFAULT_KEYSPACE, n: 1, r: 1, w: 1 }] },
  'two replicas': { keyspaces: [{ ...DEFAULT_KEYSPACE, n: 2, r: 1, w: 2 }] },
  'two replicas, of which one stops': {
    keyspaces: [{ ...DEFAULT_KEYSPACE, n: 2, r: 1, w: 2 }],
    run: (s) => s.world.settle(s.cluster.stop('n2')),
  },
  'five nodes, of which one stops and one is full': {
    size: 5,
    async run(s) {
      await fillWithWrites(s, ['n2']);
      await s.world.settle(s.cluster.stop('n3'));
    },
  },
  'full disks on all nodes': { run: (s) => fillWithWrites(s, s.cluster.names) },
};

/** Limits the disks to their content, and writes until the nodes notice that. */
async function fillWithWrites(s: QueueScenario, nodes: readonly string[]): Promise<void> {
  for (const node of nodes) {
    const { directory } = s.world.node(node);
    directory.setCapacity(directory.usedBytes());
  }
  const isOpen = (node: string) => s.cluster.node(node)?.metrics().engine.state === 'open';
  for (let at = 0; nodes.some(isOpen); at++) {
    void s.cluster.connect('n1').send('SET', `filler:${at}`, 'x'.repeat(10_000));
    await s.world.runFor(200);
  }
}

for (const [name, { run, size = 3, ...options }] of Object.entries(SHAPES)) {
  test(`each expiry is reported once with ${name}`, async () => {
    const ttlMs = 8_000;
    const s = await QueueScenario.start(size, {
      server: { notifyKeyspaceEvents: 'Ex' },
      ...options,
    });
    const subscriber = await s.connect('n1', 'SUBSCRIBE __keyevent@0__:expired');
    const keys = Array.from({ length: 40 }, (_, at) => `key:${at}`);
    await s.pipeline('n1', ...keys.map((key) => `SET ${key} 1 PX ${ttlMs}`));
    await s.world.runFor(100);
    await run?.(s);
    deepEqual([...subscriber.pushes], []);
    await s.world.runFor(ttlMs + 1_000);
    deepEqual(subscriber.pushes.map((push) => push[2]).sort(), keys.sort());
    equal(subscriber.isClosed, false);
  });
}
