// Tests eviction on six nodes while one node crashes and returns and another node joins. Clients
// write keys with an expiry through all nodes and make some of them permanent. Whenever the cluster
// is idle, the oracle checks for these violations:
//
//   lost        a permanent key is missing, or a key is missing of which no eviction was announced
//   back        a key is there although its eviction was announced after its last write
//   twice       an eviction was announced twice for one write
//   size        the keys exceed the limit, or stay far below it
//   miscounted  INFO differs from the announcements, or from the keys that exist

import { deepEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { seedsFrom } from '../../../../../test/support/inputs/test-repeats.ts';
import { TINY_STORAGE } from '../../../../cluster/cluster.ts';
import type { RedisClient } from '../../../../cluster/redis-client.ts';
import {
  CacheScenario,
  KEY_BYTES,
  keysNamed,
  VALUE,
} from '../../../../scenarios/test-cache-scenario.ts';

const LIMIT_KEYS = 150;
const KEYS_PER_STEP = 10;

class EvictionOracle {
  readonly #scenario: CacheScenario;
  readonly #subscriber: RedisClient;
  readonly #unused = keysNamed('k', 9_999);
  readonly #volatile = new Set<string>();
  readonly #permanent = new Set<string>();
  /** Keys with a write whose outcome is unknown. */
  readonly #keysWithUnknownOutcome = new Set<string>();
  /** Number of evictions that nodes had counted before they crashed. */
  #countedBefore = 0;

  constructor(story: CacheScenario, subscriber: RedisClient) {
    this.#scenario = story;
    this.#subscriber = subscriber;
  }

  /**
   * Writes new keys with an expiry. Each step also rewrites the next eviction candidate without an
   * expiry.
   */
  async flood(steps: number): Promise<void> {
    const { cluster, world } = this.#scenario;
    for (let step = 0; step < steps; step++) {
      const up = cluster.names.filter((name) => cluster.node(name) !== undefined);
      const evicted = new Set(this.#announced());
      const [oldest] = this.#volatile.difference(evicted);
      const commands = this.#unused.splice(0, KEYS_PER_STEP).map((key) => {
        return ['SET', key, VALUE, 'EX', '9000'];
      });
      if (oldest !== undefined) commands.push(['SET', oldest, VALUE]);
      const replies = await this.#scenario.pipeline(up[step % up.length] as string, commands);
      for (const [at, [, key = '', , expiry]] of commands.entries()) {
        this.#volatile.delete(key);
        if (replies[at] !== 'OK') this.#keysWithUnknownOutcome.add(key);
        else (expiry === undefined ? this.#permanent : this.#volatile).add(key);
      }
      await world.runFor(40);
    }
  }

  /**
   * Crashes a node. Call this only while the cluster is idle, because the node's unsent eviction
   * events are lost in the crash.
   */
  async crash(name: string): Promise<void> {
    this.#countedBefore += await this.#scenario.info(name, 'evicted_keys');
    this.#scenario.cluster.crash(name);
  }

  async check(phase: string): Promise<void> {
    const story = this.#scenario;
    await story.world.runFor(3_000);
    const all = [...this.#volatile, ...this.#permanent, ...this.#keysWithUnknownOutcome];
    const present = new Set(await story.existingKeys(all));
    const announced = this.#announced();
    const evicted = new Set(announced);
    const [counted, usedBytes] = [await story.evictedKeys(), await story.info('n2', 'used_memory')];
    const findings = {
      lost: [...this.#volatile.difference(evicted).union(this.#permanent).difference(present)],
      back: [...this.#volatile.intersection(evicted).intersection(present)],
      twice: announced.filter((key, at) => announced.indexOf(key) !== at),
      size: present.size > LIMIT_KEYS || present.size < 0.9 * LIMIT_KEYS ? [present.size] : [],
      miscounted: [
        counted + this.#countedBefore - announced.length,
        usedBytes - present.size * KEY_BYTES,
      ].filter((difference) => difference !== 0),
    };
    deepEqual(
      Object.entries(findings).filter(([, found]) => found.length > 0),
      [],
      `${phase}: ${JSON.stringify(findings)}`,
    );
  }

  #announced(): string[] {
    return this.#subscriber.pushes.map((push) => String(push[2]));
  }
}

test('six nodes enforce the size limit while a node is down and slots migrate', async () => {
  for (const seed of seedsFrom(1, 1)) {
    const storage = { ...TINY_STORAGE, memtableBytesMax: 16_384, segmentBytesMax: 65_536 };
    // Seed 1 avoids keys on disk and frequent purges, which make the run several times slower.
    const options = seed === 1 ? { antiEntropyMs: 5_000 } : { storage, purgePauseMs: 2_000 };
    const story = await CacheScenario.begin(options, 6, seed);
    const { cluster, world } = story;
    await story.configure('n4', 'maxmemory', LIMIT_KEYS * KEY_BYTES);
    await story.configure('n5', 'maxmemory-policy', 'volatile-lru', 'notify-keyspace-events', 'Ee');
    const subscriber = await story.connect('n1', 'SUBSCRIBE __keyevent@0__:evicted');
    const oracle = new EvictionOracle(story, subscriber);
    await oracle.flood(25);
    await oracle.check('all up');
    await oracle.crash('n6');
    await world.runUntil(() => cluster.names.every((name) => !cluster.wouldSendTo(name, 'n6')));
    await oracle.flood(12);
    await oracle.check('one down');
    await world.settle(cluster.start('n6'));
    await oracle.check('returned');
    ok(await world.settle(cluster.join('n7')));
    await world.runUntil(() => cluster.topology.placement.moving !== undefined);
    for (let step = 0; step < 10; step++) {
      await oracle.flood(2);
      await world.runFor(200);
    }
    await world.runUntil(() => cluster.topology.placement.moving === undefined);
    await oracle.check('moved');
  }
});

test('a long pipeline of large values is accepted with a bounded overshoot', async () => {
  const story = await CacheScenario.begin();
  const limit = 2 * 1024 * 1024;
  await story.configure('n1', 'maxmemory', limit, 'maxmemory-policy', 'allkeys-lru');
  const value = 'v'.repeat(15_000);
  const client = story.cluster.connect('n2');
  const keys = keysNamed('k', 600);
  let peakBytes = 0;
  let replies: unknown[] | undefined;
  const commands = keys.map((key) => ['SET', key, value]);
  commands.push(['STRLEN', keys.at(-1) as string]);
  Promise.all(commands.map((words) => client.send(...words))).then((all) => {
    replies = all;
  });
  await story.world.runUntil(() => {
    peakBytes = Math.max(peakBytes, story.cluster.node('n2')?.limits.statuses()[0].usedBytes ?? 0);
    return replies !== undefined;
  });
  deepEqual(replies, [...Array(keys.length).fill('OK'), value.length]);
  const boundBytes = limit + 512 * 1024 + 2 * (value.length + 37);
  ok(peakBytes > limit && peakBytes <= boundBytes, `${peakBytes} bytes`);
});

test('a slot that is too large for a key list loses its oldest keys', async () => {
  const story = await CacheScenario.begin();
  const keys = keysNamed('{tag}'.padEnd(200, '.'), 600);
  for (let from = 0; from < keys.length; from += 100) {
    await story.write('n1', keys.slice(from, from + 100));
    await story.world.runFor(10);
  }
  const keyBytes = KEY_BYTES + 199;
  await story.configure('n1', 'maxmemory', 505 * keyBytes, 'maxmemory-policy', 'allkeys-lru');
  await story.world.runFor(1_000);
  const present = await story.existingKeys(keys);
  ok(present.length >= 495 && present.length <= 505, `${present.length} keys`);
  ok(keys.slice(200).every((key) => present.includes(key)));
});
