// Counts what reads of keys on disk cost, and checks that a slow or damaged disk affects only the
// reads that need it.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import { ByteSpan } from '../../../../../src/base/bytes.ts';
import type { KeyspaceNumber, Slot } from '../../../../../src/base/ids.ts';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { DISK_QUEUE_MS_MAX, DISK_SLOW_MS } from '../../../../../src/dynamo/local-data/key-loads.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { Coordinator } from '../../../../../src/dynamo/replication/coordinator/coordinator.ts';
import { LockFreeGuard } from '../../../../../src/log/leader/locking/lock-free-guard.ts';
import { Proposal } from '../../../../../src/log/leader/proposals/proposal.ts';
import { BatchKeys } from '../../../../../src/log/leader/write-set/batch-keys.ts';
import { WriteSet } from '../../../../../src/log/leader/write-set/write-set.ts';
import { PAGE_NOT_LOADED } from '../../../../../src/parts/datatypes/tree/pages.ts';
import { DEFAULT_RESP_LIMITS } from '../../../../../src/redis/sessions/limits.ts';
import { ReplyError, type Word } from '../../../../cluster/redis-client.ts';
import { RedisCluster } from '../../../../cluster/redis-cluster.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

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

  static async start(size: number, keyspace = DEFAULT_KEYSPACE): Promise<ColdCluster> {
    const cold = new ColdCluster();
    const storage = { memtableBytesMax: MEMTABLE_BYTES, blockCacheBytes: 16 << 20 };
    const idle = { antiEntropyMs: 3_600_000, purgePauseMs: 3_600_000 };
    const options = { storage, keyspaces: [keyspace], ...idle };
    cold.cluster = await RedisCluster.started(cold.world, size, options);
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

  /** Flips a bit of the text in the tables and value files of the node. */
  damage(name: string, text: string): void {
    const disk = this.disk(name);
    const files = disk.names().filter((file) => {
      return /^(table|values)/.test(file) && disk.bytesOf(file)?.includes(text.slice(20, 60));
    });
    ok(files.length > 0, 'the text is on disk');
    for (const file of files) {
      disk.flipBit(file, (disk.bytesOf(file) as Buffer).indexOf(text.slice(20, 60)));
    }
  }

  /** Empties the caches of the node. */
  async restart(name: string): Promise<void> {
    this.cluster.crash(name);
    await this.world.settle(this.cluster.start(name));
  }

  logOf(name: string) {
    return (this.cluster.node(name) as Node).metrics().log;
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
  test(`with a ${cache} page cache, a read costs one block and one value`, async () => {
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
      // For a forwarded read, a second replica reads a block that the page cache has.
      const forwarded = keys.filter((key) => !cold.cluster.holders(`0/${key}`).includes('n1'));
      const blocksMax = keys.length + forwarded.length * memoryShare;
      if (bytes === BLOCK_BYTES) equal(blocks, blocksMax, `${keys[0]}: blocks`);
      else ok(blocks <= (bytes < HUGE_BYTES ? blocksMax : 2 * keys.length), `${blocks} blocks`);
      equal(values, bytes === BLOCK_BYTES ? 0 : keys.length, `${keys[0]}: value reads`);
      if (bytes < HUGE_BYTES) equal(left, 0, `${keys[0]}: unbatched reads`);
    };
    await expect(getsOf(small), small, BLOCK_BYTES);
    await expect([['MGET', ...many]], many, BLOCK_BYTES);
    await expect(getsOf(large), large, LARGE_BYTES);
    await expect(getsOf(huge), huge, HUGE_BYTES);

    const missing = await cold.measure('n1', getsOf(keysOf('missing', 12)));
    deepEqual(missing, { replies: Array(12).fill('null'), blocks: 0, values: 0, left: 0 });

    const own = large.filter((key) => cold.cluster.holders(`0/${key}`).includes('n1'));
    const lengths = await cold.measure(
      'n1',
      own.map((key) => ['STRLEN', key]),
    );
    deepEqual(
      lengths.replies,
      own.map(() => `${LARGE_BYTES}`),
    );
    deepEqual([lengths.values, lengths.left], [0, 0], 'a replica reads no value for its length');

    // The leader reads each value, and the follower that checks it reads none.
    const scripts = counted.map((key) => ['EVAL', 'return #redis.call("GET", KEYS[1])', 1, key]);
    const checked = await cold.measure('n1', scripts);
    deepEqual([checked.replies, checked.values], [Array(4).fill(`${LARGE_BYTES}`), 4]);
  });
}

test('a read of a hash on the device costs one block on three nodes', async () => {
  const cold = await ColdCluster.start(3);
  const keys = keysOf('hash', 12);
  for (const key of keys) {
    await cold.send('n1', [['HSET', key, 'field', key]]);
    await cold.write('n1', [`{${key}}:separator`], BLOCK_BYTES);
  }
  await cold.evict('n1', 0);
  const readsOfPeers = () => cold.disk('n2').readsOf('table') + cold.disk('n3').readsOf('table');
  const before = readsOfPeers();
  const { replies, blocks } = await cold.measure(
    'n1',
    keys.map((key) => ['HGET', key, 'field']),
  );
  deepEqual(replies, keys);
  ok(blocks > 0 && blocks <= keys.length, `${blocks} blocks`);
  equal(readsOfPeers(), before);
});

/**
 * Starts a cluster in which n2 misses the writes of n3. Returns keys on the device that these two
 * nodes store, and that n1 stores only if there are three nodes.
 */
async function startWithStaleReplica(size: number) {
  const cold = await ColdCluster.start(size, { ...DEFAULT_KEYSPACE, isSloppy: false });
  const written = keysOf('key', size === 3 ? 12 : 48);
  await cold.write('n1', written, BLOCK_BYTES);
  cold.world.network.partition(['n2'], ['n3']);
  const keys = written.filter((key) => {
    return size === 3 || !cold.cluster.holders(`0/${key}`).includes('n1');
  });
  const readFromDevice = async () => {
    await cold.evict('n1', 0);
    if (size === 3) return await cold.measure('n2', getsOf(keys));
    // Only n2 and n3 remain for n1 to ask.
    cold.world.network.partition(['n1'], ['n4']);
    await cold.world.runFor(5_000);
    return await cold.measure('n1', getsOf(keys));
  };
  return { cold, keys, readFromDevice };
}

for (const size of [3, 4]) {
  test(`a digest confirms no stale copy on the device, with ${size} nodes`, async () => {
    const { cold, keys, readFromDevice } = await startWithStaleReplica(size);
    await cold.write('n3', keys, BLOCK_BYTES + 1);
    const { replies, left } = await readFromDevice();
    ok(replies.join() === keys.map((key) => valueFor(key, BLOCK_BYTES + 1)).join());
    ok(left > 0, 'the stale replica was asked');
  });

  test(`a read stays in its batch if only its slot differs, with ${size} nodes`, async () => {
    const { cold, keys, readFromDevice } = await startWithStaleReplica(size);
    const neighbours = keys.map((key) => `{${key}}:neighbour`);
    await cold.write('n3', neighbours, BLOCK_BYTES);
    const { blocks, replies, left } = await readFromDevice();
    ok(replies.join() === keys.map((key) => valueFor(key, BLOCK_BYTES)).join());
    ok(blocks > keys.length && blocks <= 2 * keys.length, `${blocks} blocks`);
    equal(left, 0);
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

test('reads that queue for a disk stay on the fast path, unless the disk is slow', async () => {
  const cold = await ColdCluster.start(3);
  const [queued, slow, frozen] = [keysOf('queued', 60), keysOf('slow', 12), keysOf('frozen', 12)];
  await cold.write('n1', [...queued, ...slow, ...frozen], BLOCK_BYTES);
  await cold.evict('n1', 0);
  const read = async (keys: string[]) => {
    const startMs = cold.world.nowMs;
    const { left, replies } = await cold.measure('n1', getsOf(keys));
    ok(replies.join() === keys.map((key) => valueFor(key, BLOCK_BYTES)).join(), 'the values');
    return { left, ms: cold.world.nowMs - startMs };
  };
  cold.disk('n1').setPace({ readMs: 2, readsAtOnce: 1 });
  const { left, ms } = await read(queued);
  ok(left === 0 && ms > 2 * DISK_SLOW_MS, `${left} reads left the fast path in ${ms} ms`);
  cold.disk('n1').setPace({ readMs: 1_000, readsAtOnce: 4 });
  ok((await read(slow)).ms < DISK_QUEUE_MS_MAX / 2, 'other replicas stand in for a slow disk');
  await cold.world.runFor(20_000);
  cold.disk('n1').setPace({ readMs: 0.1 });
  cold.disk('n1').setFault('frozen');
  ok((await read(frozen)).ms < DISK_QUEUE_MS_MAX / 2, 'other replicas stand in for a hung disk');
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
  cold.damage('n1', valueFor('key:2', BLOCK_BYTES));
  const replies = await cold.send('n1', getsOf(keys));
  const [damaged = ''] = replies.splice(2, 1);
  match(damaged, /\[NO_ANSWER\]$/);
  deepEqual(
    replies,
    ['key:0', 'key:1', 'key:3'].map((key) => valueFor(key, BLOCK_BYTES)),
  );
});

test('a leader never takes a damaged block for a missing key or page', async () => {
  const cold = await ColdCluster.start(1);
  await cold.write('n1', ['string'], BLOCK_BYTES);
  const fields = keysOf('field', 40);
  await cold.send('n1', [
    ['HSET', 'hash', ...fields.flatMap((each) => [each, valueFor(each, 200)])],
  ]);
  await cold.evict('n1', 0);
  cold.damage('n1', valueFor('string', BLOCK_BYTES));
  cold.damage('n1', valueFor('field:7', 200));
  await cold.restart('n1');
  for (const command of ['SETNX string x', 'APPEND string x', 'HSETNX hash field:7 x']) {
    const [reply = ''] = await cold.send('n1', [command.split(' ')]);
    match(reply, /\[NOT_ENOUGH_REPLICAS\]$/, command);
  }
  const pipeline = ['INCR a', 'APPEND string x', 'INCR b'].map((command) => command.split(' '));
  const [before, , after] = await cold.send('n1', pipeline);
  deepEqual([before, after], ['1', '1'], 'the other commands of the batch are executed');
});

test('a leader gets a damaged key from its followers', async () => {
  const cold = await ColdCluster.start(3);
  await cold.write('n1', ['string'], BLOCK_BYTES);
  await cold.write('n1', ['large'], LARGE_BYTES);
  await cold.send('n1', [['INCR', 'elected']]);
  await cold.evict('n1', 0);
  cold.damage('n1', valueFor('string', BLOCK_BYTES));
  cold.damage('n1', valueFor('large', LARGE_BYTES));
  const appends = ['string', 'large'].map((key) => ['APPEND', key, 'x']);
  deepEqual(await cold.send('n1', appends), [`${BLOCK_BYTES + 1}`, `${LARGE_BYTES + 1}`]);
  equal(cold.logOf('n1').commands, 3, 'the damaged node has led');
});

test('a leader loads the keys of a batch together, and runs it twice', async () => {
  const cold = await ColdCluster.start(1);
  const keys = keysOf('key', 80);
  await cold.write('n1', keys, BLOCK_BYTES);
  await cold.evict('n1', 0);
  const rerunsBefore = cold.logOf('n1').reruns.disk;
  const appends = keys.map((key) => ['APPEND', key, 'x']);
  const { replies } = await cold.measure('n1', [['MULTI'], ...appends, ['EXEC']]);
  deepEqual(replies.slice(-keys.length), Array(keys.length).fill(`${BLOCK_BYTES + 1}`));
  equal(cold.logOf('n1').reruns.disk - rerunsBefore, 1);
});

for (const [kind, bytes] of [
  ['block', BLOCK_BYTES],
  ['value', LARGE_BYTES],
] as const) {
  test(`a leader's slow read of a ${kind} delays only the clients that need it`, async () => {
    const cold = await ColdCluster.start(3);
    const { cluster, world } = cold;
    await cold.write('n1', ['slow', 'fast'], bytes);
    await cold.send('n1', [['INCR', 'elected']]);
    await cold.evict('n1', 0);
    const disk = cold.disk('n1');
    const order: string[] = [];
    const send = (...commands: string[]) => {
      // The commands of all clients reach the leader in the same messages.
      const client = cluster.connect('n2');
      for (const command of commands) {
        client.request(command.split(' '), (reply) => order.push(`${command}: ${reply}`));
      }
    };
    const file = kind === 'block' ? 'table' : 'values';
    const readsBefore = disk.readsOf(file);
    // Only the read of the value is slow if its block is cached.
    const key = new ByteSpan();
    key.pointAt(Buffer.from('slow'));
    if (kind === 'value') cluster.node('n1')?.plain.prefetch(0 as KeyspaceNumber, key);
    await world.runFor(10);
    // This is a mean, and the read must end before the requests behind it time out.
    disk.setPace({ readMs: 250 });
    send('APPEND slow a', 'INCR count', 'APPEND slow b');
    send('INCR count');
    await world.runUntil(() => disk.readsOf(file) > readsBefore);
    disk.setPace({ readMs: 0.1 });
    await world.runUntil(() => order.length === 1);
    send('APPEND fast a');
    await world.runUntil(() => order.length === 5);
    deepEqual(order, [
      'INCR count: 1',
      `APPEND fast a: ${bytes + 1}`,
      `APPEND slow a: ${bytes + 1}`,
      'INCR count: 2',
      `APPEND slow b: ${bytes + 2}`,
    ]);
  });
}

/** Returns a function that sends a command, and logs its reply in `order`. */
function senderTo(cold: ColdCluster, order: string[]) {
  return (...words: Word[]) => {
    cold.cluster.connect('n1').request(words, (reply) => order.push(`${words[0]}: ${reply}`));
  };
}

test('a blocked command keeps its place during a slow read, and delays nobody', async () => {
  const cold = await ColdCluster.start(1);
  const { world } = cold;
  await cold.send('n1', [['RPUSH', 'target', valueFor('target', 1_500)]]);
  await cold.write('n1', ['padding'], BLOCK_BYTES);
  await cold.evict('n1', 0);
  const order: string[] = [];
  const send = senderTo(cold, order);
  send('BLMOVE', 'queue', 'target', 'LEFT', 'LEFT', 0);
  await world.runFor(10);
  send('BLPOP', 'queue', 0);
  await world.runFor(10);
  const disk = cold.disk('n1');
  const readsBefore = disk.readsOf('table');
  disk.setPace({ readMs: 500 });
  send('RPUSH', 'queue', 'first', 'second');
  await world.runUntil(() => disk.readsOf('table') > readsBefore);
  disk.setPace({ readMs: 0.1 });
  await world.runFor(100);
  send('INCR', 'count');
  await world.runUntil(() => order.length === 4);
  deepEqual(order, ['RPUSH: 2', 'INCR: 1', 'BLMOVE: first', 'BLPOP: queue,second']);
});

test('no command takes the element of a blocked command that waits for a slow read', async () => {
  const cold = await ColdCluster.start(1);
  const { world } = cold;
  await cold.send('n1', [['RPUSH', 'target', valueFor('target', 1_500)]]);
  await cold.write('n1', ['padding'], BLOCK_BYTES);
  await cold.evict('n1', 0);
  const order: string[] = [];
  const send = senderTo(cold, order);
  send('BLMOVE', 'queue', 'target', 'LEFT', 'LEFT', 2);
  await world.runFor(10);
  const disk = cold.disk('n1');
  const readsBefore = disk.readsOf('table');
  disk.setPace({ readMs: 300 });
  send('RPUSH', 'queue', 'first', 'second');
  await world.runUntil(() => disk.readsOf('table') > readsBefore);
  disk.setPace({ readMs: 0.1 });
  await world.runFor(100);
  send('BLPOP', 'queue', 2);
  await world.runUntil(() => order.length === 3);
  deepEqual(order, ['RPUSH: 2', 'BLMOVE: first', 'BLPOP: queue,second']);
});

/** Begins a script that becomes a large transaction, whose commands are repeated one by one. */
const RUN_APART = `redis.call('LCS', KEYS[1], KEYS[1]) redis.call('LLEN', KEYS[1])`;

test('a large transaction keeps no earlier versions of a key that it writes often', async (t) => {
  const cold = await ColdCluster.start(1);
  const puts = t.mock.method(WriteSet.prototype, 'put').mock;
  const script = `${RUN_APART} for i = 1, 100 do redis.call('APPEND', KEYS[1], 'x') end`;
  await cold.send('n1', [['EVAL', script, 1, 'text']]);
  deepEqual(await cold.send('n1', [['STRLEN', 'text']]), ['100']);
  // Each step keeps a version that an undo would restore.
  const { isLarge, undo } = puts.calls.at(-1)!.this as WriteSet;
  deepEqual({ isLarge, steps: undo.length }, { isLarge: true, steps: 1 });
});

for (const { name, keys, warmKeys } of [
  {
    name: 'EXISTS',
    keys: [...Array(DEFAULT_RESP_LIMITS.inFlightMax - 1).fill('{k}a'), '{k}miss', '{k}z'],
    warmKeys: [],
  },
  { name: 'LCS', keys: ['{k}z', '{k}miss'], warmKeys: ['{k}miss'] },
]) {
  test(`a repeated ${name} counts each read once`, async (t) => {
    const cold = await ColdCluster.start(1);
    await cold.write('n1', ['{k}a', '{k}miss', '{k}z'], BLOCK_BYTES);
    await cold.evict('n1', 0);
    await cold.write('n1', warmKeys, 1);
    // The read of one key misses a page, as the expiry of a field may, while {k}z is loading.
    const { get } = BatchKeys.prototype;
    let missCount = 0;
    t.mock.method(BatchKeys.prototype, 'get', function (this: BatchKeys, slot: Slot, key: Buffer) {
      const outcome = get.call(this, slot, key);
      if (`${key}` !== '{k}miss' || this.writeSet.isIncomplete || missCount++ > 0) return outcome;
      this.writeSet.isIncomplete = true;
      throw PAGE_NOT_LOADED;
    });
    const script = `${RUN_APART} redis.call('${name}', unpack(ARGV)) return #ARGV`;
    deepEqual(await cold.send('n1', [['EVAL', script, 1, '{k}', ...keys]]), [`${keys.length}`]);
    const [stats] = await cold.send('n1', [['INFO', 'stats']]);
    equal(Number(/keyspace_hits:(\d+)/.exec(stats as string)?.[1]), keys.length);
  });
}

test('a deferred command waits for a slow read in a batch of its own', async (t) => {
  const cold = await ColdCluster.start(1);
  const { world } = cold;
  await cold.write('n1', ['slow'], BLOCK_BYTES);
  await cold.evict('n1', 0);
  // The command is deferred as if its first run had met the locks of a large transaction.
  t.mock.method(LockFreeGuard.prototype, 'claim').mock.mockImplementationOnce(() => 'locked');
  const defer = t.mock.method(Proposal.prototype, 'refuseAsLarge').mock;
  const disk = cold.disk('n1');
  const readsBefore = disk.readsOf('table');
  const order: string[] = [];
  const send = senderTo(cold, order);
  disk.setPace({ readMs: 500 });
  send('APPEND', 'slow', 'x');
  await world.runUntil(() => disk.readsOf('table') > readsBefore);
  disk.setPace({ readMs: 0.1 });
  await world.runFor(100);
  send('INCR', 'count');
  await world.runUntil(() => order.length === 2);
  deepEqual(order, ['INCR: 1', `APPEND: ${BLOCK_BYTES + 1}`]);
  deepEqual([defer.callCount(), cold.logOf('n1').largeTransactions], [1, 1]);
});

test('a command ends although its reads are slow, and no cache keeps its value', async () => {
  const cold = await ColdCluster.start(1);
  await cold.write('n1', ['large'], LARGE_BYTES);
  await cold.evict('n1', 0);
  cold.disk('n1').setPace({ readMs: 100 });
  deepEqual(await cold.send('n1', [['APPEND', 'large', 'x']]), [`${LARGE_BYTES + 1}`]);
});

test('commands on many cold pages load them together', async () => {
  const cold = await ColdCluster.start(1);
  const members = keysOf('member', 400).map((name) => valueFor(name, 100));
  for (const key of ['read', 'popped']) {
    await cold.send('n1', [['ZADD', key, ...members.flatMap((member, at) => [at, member])]]);
  }
  await cold.evict('n1', 0);
  await cold.restart('n1');
  const scores = members.slice(0, 100).map((member) => ['ZSCORE', 'read', member]);
  const read = await cold.send('n1', [['MULTI'], ...scores, ['EXEC']]);
  deepEqual(read.slice(-100), Object.keys(scores));
  ok(cold.logOf('n1').reruns.disk <= 4, 'the commands of a transaction load their pages together');
  // Each pop finds out which pages it needs only after the pop before it.
  const popped = await cold.send('n1', Array(100).fill(['ZPOPMIN', 'popped']));
  deepEqual(
    popped,
    members.slice(0, 100).flatMap((member, at) => [member, `${at}`]),
  );
});

test('a read that leaves its batch does not wait for the writes of other keys', async (t) => {
  const cold = await ColdCluster.start(3);
  const { cluster, world } = cold;
  await cold.write('n1', ['written'], BLOCK_BYTES);
  await cold.evict('n1', 1);
  world.network.partition(['n1'], ['n2']);
  await cold.write('n2', ['missed'], 10);
  cold.disk('n3').setPace({ memoryShare: 0, readMs: 400 });
  const get = t.mock.method(Coordinator.prototype, 'get').mock;
  const commands = ['SET written x', 'GET written', 'GET missed'].map((each) => each.split(' '));
  const replies = cluster.connect('n1').sendTogether(commands);
  await world.runUntil(() => get.callCount() > 0);
  deepEqual(
    get.calls.map((call) => String(call.arguments[0].key)),
    ['missed'],
    'the read of the written key still waits for its put',
  );
  deepEqual(await world.settle(replies), ['OK', 'x', valueFor('missed', 10)]);
});
