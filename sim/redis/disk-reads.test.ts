// Counts what reads of keys on disk cost, and checks that a slow or damaged disk affects only the
// reads that need it.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import type { Node } from '../../src/node/node.ts';
import { SimWorld } from '../world/sim-host.ts';
import { ReplyError, type Word } from './redis-client.ts';
import { RedisCluster } from './redis-cluster.ts';

/** A value of this size fills a block, so no two keys share a read. */
const BLOCK_BYTES = 4_100;
const LARGE_BYTES = 20_000;
const HUGE_BYTES = 70_000;
const MEMTABLE_BYTES = 128 * 1024;
const NEVER_MS = 1e9;

function keysOf(name: string, count: number): string[] {
  return Array.from({ length: count }, (_, index) => `${name}:${index}`);
}

/** Returns a value that tables do not compress. */
function valueFor(key: string, bytes: number): string {
  const hash = createHash('shake256', { outputLength: bytes }).update(key);
  return hash.digest('base64').slice(0, bytes);
}

class ColdCluster {
  readonly world = new SimWorld(1);
  cluster!: RedisCluster;

  static async start(size: number): Promise<ColdCluster> {
    const cold = new ColdCluster();
    const storage = { memtableBytesMax: MEMTABLE_BYTES, blockCacheBytes: 16 << 20 };
    const idle = { antiEntropyMs: 3_600_000, purgePauseMs: 3_600_000 };
    cold.cluster = await RedisCluster.started(cold.world, size, { storage, ...idle });
    return cold;
  }

  async send(name: string, commands: readonly Word[][]): Promise<string[]> {
    const client = this.cluster.connect(name);
    const replies = await this.world.settle(client.sendTogether(commands));
    client.close();
    return replies.flat().map((reply) => (reply instanceof ReplyError ? reply.text : `${reply}`));
  }

  async write(name: string, keys: readonly string[], bytes: number): Promise<void> {
    for (const key of keys) await this.send(name, [['SET', key, valueFor(key, bytes)]]);
  }

  /** Pushes all keys out of the memtables, and sets the share of reads from the page cache. */
  async evict(name: string, memoryShare: number): Promise<void> {
    await this.write(name, keysOf('filler', 70), 15_000);
    await this.world.runFor(2_000);
    for (const each of this.cluster.names) this.disk(each).setPace({ memoryShare });
  }

  disk(name: string) {
    return this.world.node(name).directory;
  }

  /** Sends the commands, and returns their replies and what they cost the whole cluster. */
  async measure(name: string, commands: readonly Word[][]) {
    const before = this.#count();
    const replies = await this.send(name, commands);
    const after = this.#count();
    const costOf = (part: keyof typeof after) => after[part] - before[part];
    return { replies, blocks: costOf('blocks'), values: costOf('values'), left: costOf('left') };
  }

  #count() {
    const sum = (counts: number[]) => counts.reduce((total, count) => total + count, 0);
    const readsOf = (kind: string) => {
      return sum(this.cluster.names.map((name) => this.disk(name).readsOf(kind)));
    };
    const unbatchedOf = ({ plain }: Node) => sum(Object.values(plain.counters.unbatched));
    const left = sum(this.cluster.running().map(unbatchedOf));
    return { blocks: readsOf('table'), values: readsOf('values'), left };
  }
}

const getsOf = (keys: readonly string[]) => keys.map((key) => ['GET', key]);

for (const [cache, memoryShare] of [
  ['warm', 1],
  ['cold', 0],
] as const) {
  test(`with a ${cache} page cache, a read costs a block per replica and one value`, async () => {
    // With four nodes, the first node forwards a quarter of the reads.
    const cold = await ColdCluster.start(4);
    const [small, many, large] = [keysOf('small', 12), keysOf('many', 12), keysOf('large', 12)];
    const [huge, counted] = [keysOf('huge', 4), keysOf('counted', 4)];
    await cold.write('n1', [...small, ...many], BLOCK_BYTES);
    await cold.write('n1', [...large, ...counted], LARGE_BYTES);
    await cold.write('n1', huge, HUGE_BYTES);
    await cold.evict('n1', memoryShare);
    ok(cold.cluster.running().every((node) => node.metrics().engine.flushes >= 4));
    const expect = async (commands: Word[][], keys: string[], bytes: number) => {
      const { replies, blocks, values, left } = await cold.measure('n1', commands);
      ok(replies.join() === keys.map((key) => valueFor(key, bytes)).join(), `${keys[0]}: values`);
      ok(blocks <= 2 * keys.length, `${keys[0]}: ${blocks} blocks`);
      if (bytes === BLOCK_BYTES) ok(blocks > keys.length, `${keys[0]}: only ${blocks} blocks`);
      equal(values, bytes === BLOCK_BYTES ? 0 : keys.length, `${keys[0]}: value reads`);
      if (bytes < HUGE_BYTES) equal(left, 0, `${keys[0]}: unbatched reads`);
    };
    await expect(getsOf(small), small, BLOCK_BYTES);
    await expect([['MGET', ...many]], many, BLOCK_BYTES);
    await expect(getsOf(large), large, LARGE_BYTES);
    await expect(getsOf(huge), huge, HUGE_BYTES);

    const missing = await cold.measure('n1', getsOf(keysOf('missing', 12)));
    deepEqual(missing, { replies: Array(12).fill('null'), blocks: 0, values: 0, left: 0 });

    // The leader reads each value, and the follower that checks it reads none.
    const scripts = counted.map((key) => ['EVAL', 'return #redis.call("GET", KEYS[1])', 1, key]);
    const checked = await cold.measure('n1', scripts);
    deepEqual([checked.replies, checked.values], [Array(4).fill(`${LARGE_BYTES}`), 4]);
  });
}

test('a write that follows a read from the device does not change its result', async () => {
  const cold = await ColdCluster.start(3);
  await cold.write('n1', ['a', 'b'], BLOCK_BYTES);
  await cold.evict('n1', 0);
  cold.disk('n1').setPace({ readMs: 3 });
  const commands = ['GET a', 'SET a new', 'GET a', 'GET b', 'DEL b', 'GET b'];
  const replies = await cold.send(
    'n1',
    commands.map((command) => command.split(' ')),
  );
  const [a, b] = [valueFor('a', BLOCK_BYTES), valueFor('b', BLOCK_BYTES)];
  deepEqual(replies, [a, 'OK', 'new', b, '1', 'null']);
});

test('a read that hangs delays only its own request, which other replicas then serve', async () => {
  const cold = await ColdCluster.start(3);
  await cold.write('n1', ['slow', 'fast'], BLOCK_BYTES);
  await cold.evict('n1', 0);
  const { cluster, world } = cold;
  cold.disk('n1').setPace({ readMs: NEVER_MS });
  const order: string[] = [];
  const read = async (key: string) => {
    equal(String(await cluster.connect('n1').send('GET', key)), valueFor(key, BLOCK_BYTES));
    order.push(key);
  };
  const readsBefore = cold.disk('n1').readsOf('table');
  const slow = read('slow');
  await world.runUntil(() => cold.disk('n1').readsOf('table') > readsBefore);
  cold.disk('n1').setPace({ readMs: 0.1 });
  await world.settle(Promise.all([slow, read('fast')]));
  deepEqual(order, ['fast', 'slow']);
});

test('a replica that cannot load its copy in time confirms nothing', async () => {
  const cold = await ColdCluster.start(3);
  const { cluster, world } = cold;
  world.network.partition(['n1'], ['n2']);
  await cold.write('n2', ['missed'], BLOCK_BYTES);
  await cold.evict('n3', 0);
  await cold.write('n3', ['hot'], 10);
  const { counters } = (cluster.node('n1') as Node).plain;
  const leftBefore = counters.unbatched.replies;
  cold.disk('n3').setPace({ readMs: NEVER_MS });
  const replies = new Map<string, unknown>();
  for (const key of ['missed', 'hot']) {
    cluster.connect('n1').request(['GET', key], (reply) => replies.set(key, reply));
  }
  await world.runUntil(() => replies.has('hot'));
  await world.runFor(100);
  deepEqual([...replies].map(String), [`hot,${valueFor('hot', 10)}`]);
  equal(counters.unbatched.replies - leftBefore, 1);
});

test('a damaged block is never a missing key', async () => {
  const cold = await ColdCluster.start(1);
  const keys = keysOf('key', 4);
  await cold.write('n1', keys, BLOCK_BYTES);
  await cold.evict('n1', 0);
  const disk = cold.disk('n1');
  for (const name of disk.names().filter((each) => each.startsWith('table'))) {
    const offset = disk.bytesOf(name)?.indexOf(valueFor('key:2', BLOCK_BYTES)) ?? -1;
    if (offset >= 0) disk.flipBit(name, offset + 20);
  }
  const replies = await cold.send('n1', getsOf(keys));
  const [damaged = ''] = replies.splice(2, 1);
  match(damaged, /\[NO_ANSWER\]$/);
  deepEqual(
    replies,
    ['key:0', 'key:1', 'key:3'].map((key) => valueFor(key, BLOCK_BYTES)),
  );
});
