// A repair costs what has changed (replication/repair/incremental-repair.ts). The tests count the
// bytes that all nodes read from their tables, apart from compactions.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { type TestContext, test } from 'node:test';
import type { KeyspaceNumber } from '../../../../../src/base/ids.ts';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import type { Engine } from '../../../../../src/parts/storage/engine.ts';
import { LogStructuredEngine } from '../../../../../src/parts/storage/log-structured-engine.ts';
import { member } from '../../../../cluster/cluster.ts';
import { loseRequests, requestsIn } from '../../../../cluster/led-group.ts';
import type { Word } from '../../../../cluster/redis-client.ts';
import type { RedisClusterOptions } from '../../../../cluster/redis-cluster.ts';
import { CacheScenario } from '../../../../scenarios/test-cache-scenario.ts';

const KEYSPACE = 0 as KeyspaceNumber;
const TAGS = 8;
const KEYS = 2_000;
const VALUE_BYTES = 3_000;
const MISSED = 200;
/** The data does not fit into the cache. */
const STORAGE = { blockCacheBytes: 256 * 1024, scrubPeriodMs: Number.POSITIVE_INFINITY };
const NO_HINTS = { hintLimits: { bytesMax: 0, windowMs: 0 } };
const HOUR_MS = 3_600_000;

function keyOf(kind: string, n: number): string {
  return `{${n % TAGS}}:${kind}:${n}`;
}

/** Returns a value that compression cannot shorten. */
function oldValueOf(n: number): Buffer {
  return createHash('shake256', { outputLength: VALUE_BYTES }).update(String(n)).digest();
}

class Scenario {
  readonly redis: CacheScenario;
  readonly #engines: () => Engine[];
  #bytesBefore = 0;

  constructor(redis: CacheScenario, engines: () => Engine[]) {
    this.redis = redis;
    this.#engines = engines;
  }

  /** Gives each node one table with old keys, and compares them. */
  static async begin(t: TestContext, options: RedisClusterOptions): Promise<Scenario> {
    const { mock } = t.mock.method(LogStructuredEngine.prototype, 'setExpiryHorizon');
    const redis = await CacheScenario.begin({ storage: STORAGE, ...options });
    const scenario = new Scenario(redis, () => mock.calls.map((call) => call.this as Engine));
    await scenario.send(KEYS, (n) => ['SET', keyOf('old', n), oldValueOf(n)]);
    await scenario.flush(redis.cluster.names);
    for (const name of redis.cluster.names) await scenario.repair(name);
    return scenario;
  }

  engineOf(name: string): Engine {
    const { id } = member(name);
    return this.#engines().findLast(({ identity }) => identity.nodeId === id) as Engine;
  }

  async send(count: number, commandOf: (n: number) => Word[]): Promise<void> {
    for (let first = 0; first < count; first += 100) {
      const length = Math.min(100, count - first);
      const commands = Array.from({ length }, (_, n) => commandOf(first + n));
      for (const reply of await this.redis.pipeline('n1', commands)) {
        ok(reply === 'OK' || reply === 1, String(reply));
      }
    }
  }

  /** Writes new keys, and overwrites an old key in each slot. */
  async change(): Promise<void> {
    await this.send(MISSED, (n) => ['SET', keyOf(n < TAGS ? 'old' : 'new', n), 'changed']);
  }

  /** Flushes the memtables, and waits for the compactions that follow. */
  async flush(names: readonly string[]): Promise<void> {
    for (const name of names) this.engineOf(name).snapshot().release();
    await this.redis.world.runFor(10_000);
  }

  async repair(name: string): Promise<void> {
    const { repairScheduler } = this.redis.cluster.node(name) as Node;
    const { id } = repairScheduler.beginRepair({});
    await this.redis.world.runUntil(() => !repairScheduler.findRepair(id)?.isRunning, 60_000);
  }

  async start(name: string): Promise<void> {
    await this.redis.world.settle(this.redis.cluster.start(name));
  }

  /** Writes to all slots until the returned function is called. */
  keepWriting(): () => Promise<void> {
    const { cluster, world } = this.redis;
    const client = cluster.connect('n1');
    let isStopped = false;
    const write = async () => {
      for (let n = 0; !isStopped; n++) {
        equal(await client.send('SET', keyOf('busy', n), 'busy'), 'OK');
        await world.sleep(20);
      }
    };
    const writing = write();
    return () => {
      isStopped = true;
      return world.settle(writing);
    };
  }

  beginCounting(): void {
    this.#bytesBefore = this.#bytesRead;
  }

  /** Waits until the copies are equal, and asserts that this has not read the old data. */
  async assertCheapRepair(t: TestContext): Promise<void> {
    const { cluster, world } = this.redis;
    await world.runFor(15_000);
    const digests = cluster.names.map((name) => this.engineOf(name).digests(KEYSPACE)?.words);
    equal(new Set(digests.map(String)).size, 1, 'the copies are equal');
    const share = (this.#bytesRead - this.#bytesBefore) / (KEYS * VALUE_BYTES);
    t.diagnostic(`the cluster has read ${share.toFixed(3)} times the data of a node`);
    ok(share < 0.2, `the cluster has read ${share} times the data of a node`);
  }

  get #bytesRead(): number {
    const { cluster, world } = this.redis;
    let bytes = 0;
    for (const name of cluster.names) bytes += world.node(name).directory.bytesReadOf('table');
    for (const engine of this.#engines()) bytes -= engine.stats().compactionBytesRead;
    return bytes;
  }
}

test('a killed node catches up from hints and comparisons, under writes', async (t) => {
  const scenario = await Scenario.begin(t, {});
  scenario.redis.cluster.crash('n3');
  await scenario.change();
  await scenario.flush(['n1', 'n2']);
  const stop = scenario.keepWriting();
  scenario.beginCounting();
  await scenario.start('n3');
  await scenario.redis.world.runFor(6_000);
  await stop();
  await scenario.assertCheapRepair(t);
});

test('a stopped node catches up without hints after all nodes have restarted', async (t) => {
  const scenario = await Scenario.begin(t, NO_HINTS);
  const { cluster, world } = scenario.redis;
  await world.settle(cluster.stop('n3'));
  await scenario.change();
  await scenario.flush(['n1', 'n2']);
  for (const name of ['n1', 'n2']) cluster.crash(name);
  scenario.beginCounting();
  for (const name of cluster.names) await scenario.start(name);
  await scenario.assertCheapRepair(t);
});

test('changes that compaction has merged into old tables are found by their blocks', async (t) => {
  const scenario = await Scenario.begin(t, NO_HINTS);
  const { cluster } = scenario.redis;
  // These writes make the next flush large enough for a merge into the last level.
  await scenario.send(KEYS / 2, (n) => ['SET', keyOf('old', n), oldValueOf(-n)]);
  await scenario.flush(['n3']);
  cluster.crash('n3');
  await scenario.change();
  await scenario.flush(['n1', 'n2']);
  const { tablesPerLevel } = scenario.engineOf('n1').stats();
  equal(tablesPerLevel.slice(0, -1).filter(Boolean).length, 0, 'all is in the last level');
  await scenario.start('n3');
  scenario.beginCounting();
  await scenario.assertCheapRepair(t);
});

test('routine comparisons under writes repair lost copies', async (t) => {
  const scenario = await Scenario.begin(t, NO_HINTS);
  const { world } = scenario.redis;
  scenario.beginCounting();
  const stop = scenario.keepWriting();
  let count = 0;
  const endLoss = loseRequests(world, ({ kind }, _, to) => {
    return kind === 'store-many' && to === 'n3' && ++count % 100 === 0;
  });
  await world.runFor(15_000);
  endLoss();
  await stop();
  const repairs = scenario.redis.cluster.running().map(({ repairScheduler }) => repairScheduler);
  ok(repairs.some(({ counters }) => counters.slotsRepaired > 0));
  await scenario.assertCheapRepair(t);
});

test("an operator's repair reads only the changes", async (t) => {
  const scenario = await Scenario.begin(t, { ...NO_HINTS, antiEntropyMs: HOUR_MS });
  scenario.redis.cluster.crash('n3');
  await scenario.change();
  await scenario.start('n3');
  await scenario.redis.world.runFor(3_000);
  scenario.beginCounting();
  await scenario.repair('n3');
  await scenario.assertCheapRepair(t);
});

test('the repairs of a purge read only the changes', async (t) => {
  const options = { ...NO_HINTS, antiEntropyMs: HOUR_MS, purgePauseMs: 500 };
  const scenario = await Scenario.begin(t, options);
  scenario.redis.cluster.crash('n3');
  await scenario.change();
  await scenario.send(TAGS, (n) => ['DEL', keyOf('old', TAGS + n)]);
  scenario.beginCounting();
  await scenario.start('n3');
  await scenario.assertCheapRepair(t);
  equal(scenario.redis.cluster.node('n1')?.metrics().purging.erased, TAGS);
});

test('the comparisons after a transfer list only changes, whoever has missed them', async (t) => {
  const scenario = await Scenario.begin(t, { ...NO_HINTS, antiEntropyMs: HOUR_MS });
  const { cluster, world } = scenario.redis;
  cluster.crash('n2');
  await scenario.change();
  await scenario.start('n2');
  await world.runFor(3_000);
  cluster.crash('n3');
  world.node('n3').directory.wipe();
  let count = 0;
  const kinds = new Set<string>();
  loseRequests(world, ({ kind }, _, to) => {
    kinds.add(kind);
    return kind === 'store-many' && to === 'n3' && ++count % 10 === 0;
  });
  const stop = scenario.keepWriting();
  await scenario.start('n3');
  await world.runUntil(() => cluster.isRebuilt(), 60_000);
  await stop();
  deepEqual([kinds.has('compare-changes'), kinds.has('compare-ranges')], [true, false]);
  const keys = Array.from({ length: MISSED }, (_, n) => keyOf(n < TAGS ? 'old' : 'new', n));
  cluster.crash('n1');
  deepEqual(new Set(await scenario.redis.read('n3', keys)), new Set(['changed']));
});

test('a slot that is too small for a table is filled in few frames, and only once', async (t) => {
  const scenario = await Scenario.begin(t, { transferEntriesMin: Infinity });
  const { cluster, world } = scenario.redis;
  cluster.crash('n3');
  world.node('n3').directory.wipe();
  const fetches = { frames: 0, keys: 0 };
  world.network.onFrame = (_from, _to, frame) => {
    const { length } = requestsIn(frame).filter(({ kind }) => kind === 'read-object');
    fetches.frames += Math.sign(length);
    fetches.keys += length;
  };
  await scenario.start('n3');
  await world.runUntil(() => cluster.isRebuilt(), 60_000);
  equal(fetches.keys, KEYS);
  ok(fetches.frames < KEYS / 5, `${fetches.frames} frames`);
});
