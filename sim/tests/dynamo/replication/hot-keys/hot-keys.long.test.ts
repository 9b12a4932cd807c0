// The reads of a hot key share their messages, and its value travels once. They are as fresh as any
// other read. Most tests share one cluster of six nodes, and each test has its own key.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { ByteReader } from '../../../../../src/base/bytes.ts';
import type { KeyspaceNumber } from '../../../../../src/base/ids.ts';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import type { Admission } from '../../../../../src/dynamo/admission/admission.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { ItemReader } from '../../../../../src/dynamo/protocol/messages/batch-items.ts';
import type { Request } from '../../../../../src/dynamo/protocol/messages/messages.ts';
import { readHeader, readMessage } from '../../../../../src/dynamo/protocol/wire/wire.ts';
import { getBatched } from '../../../../../src/dynamo/replication/fast-path/batched-requests.ts';
import { READS_UNTIL_HOT } from '../../../../../src/dynamo/replication/hot-keys/hot-key-cache.ts';
import { ValueFile } from '../../../../../src/parts/storage/values/value-file.ts';
import { KEYSPACES, LATEST, SIBLINGS } from '../../../../cluster/cluster.ts';
import type { Value } from '../../../../cluster/redis-client.ts';
import { RedisCluster, type RedisClusterOptions } from '../../../../cluster/redis-cluster.ts';
import { RedisScenario } from '../../../../scenarios/test-scenario.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const OLD = 'o'.repeat(10_000);
const NEW = 'n'.repeat(10_000);
/** Too large for the response to a batch. */
const HUGE_BYTES = 1_100_000;
const DEPTH = 16;
/** The frames of a request and a reply that carry only versions. */
const EXCHANGE_BYTES_MAX = 300;
const SWAPPED = { ...DEFAULT_KEYSPACE, number: 2 as KeyspaceNumber, name: '2' };
const QUIET = { storage: {}, antiEntropyMs: 3_600_000, purgePauseMs: 3_600_000 };

interface Traffic {
  /** The size of all frames but gossip. */
  bytes: number;
  /** The kind of each request, and for a batch the number of its items. */
  readonly requests: string[];
}

class HotScenario extends RedisScenario {
  static async start(size: number, options: RedisClusterOptions = {}): Promise<HotScenario> {
    const cluster = await RedisCluster.started(new SimWorld(1), size, { ...QUIET, ...options });
    await cluster.world.runFor(2_000);
    return new HotScenario(cluster);
  }

  node(name: string): Node {
    return this.cluster.node(name) as Node;
  }

  /** Returns a node without a replica, and the replicas in the order in which it prefers them. */
  rolesOf(key: string) {
    const { names } = this.cluster;
    const holders = this.cluster.holders(`0/${key}`);
    const outsider = names.find((name) => !holders.includes(name)) as string;
    const cycle = [...names, ...names].slice(names.indexOf(outsider));
    const [source = '', second = '', third = ''] = cycle.filter((name) => holders.includes(name));
    return { outsider, source, second, third };
  }

  /** Writes a key, and makes it hot on a node without a replica. */
  async createHot(key: string, value = OLD) {
    const roles = this.rolesOf(key);
    await this.write(roles.third, 'SET', key, value);
    await this.heat(roles.outsider, 'GET', key);
    return roles;
  }

  async write(name: string, ...words: readonly string[]): Promise<void> {
    await this.send(name, ...words);
    await this.world.runFor(100);
  }

  async heat(name: string, ...words: readonly string[]): Promise<void> {
    for (let count = 0; count <= READS_UNTIL_HOT; count++) await this.send(name, ...words);
    await this.world.runFor(100);
  }

  /** Reads a key many times in one tick, as the HTTP server does for as many requests. */
  async startReads(name: string, key: string, keyspace = LATEST): Promise<string> {
    const request = { keyspace, key: Buffer.from(key) };
    const reads = Array.from({ length: DEPTH }, () => getBatched(this.node(name), request));
    const results = (await Promise.all(reads)).map((outcome) => {
      if (outcome.kind !== 'found') return outcome.kind;
      return outcome.values.map(({ value }) => value.toString('latin1')).join();
    });
    ok(results.every((result) => result === results[0]));
    return results[0] as string;
  }

  expectReads(name: string, key: string, expected: string, keyspace = LATEST): Promise<Traffic> {
    return this.trafficOf(async () => {
      const found = await this.world.settle(this.startReads(name, key, keyspace));
      ok(found === expected, `${name} has read ${found.slice(0, 20)}`);
    });
  }

  async pipeline(name: string, commands: readonly (readonly string[])[]): Promise<Value[]> {
    const client = this.cluster.connect(name);
    const replies = await this.world.settle(client.sendTogether(commands));
    client.close();
    return replies;
  }

  async trafficOf(work: () => Promise<unknown>): Promise<Traffic> {
    const { network } = this.world;
    const { onFrame } = network;
    const traffic: Traffic = { bytes: 0, requests: [] };
    network.onFrame = (from, to, frame) => {
      onFrame?.(from, to, frame);
      const r = new ByteReader(frame);
      for (readHeader(r); r.left > 0;) {
        const message = readMessage(r);
        if (message.kind === 'gossip') return;
        if (message.kind === 'request') traffic.requests.push(describe(message.request));
      }
      traffic.bytes += frame.length;
    };
    await work().finally(() => {
      network.onFrame = onFrame;
    });
    await this.world.runFor(1);
    for (const node of this.cluster.running()) {
      equal((node.metrics().admission as Admission).inFlight, 0, 'all permits are returned');
    }
    return traffic;
  }

  keptBytesOf(name: string): number {
    return this.node(name).metrics().engine.memoryByPart['hot-keys'] ?? 0;
  }
}

function describe(request: Request): string {
  if (request.kind !== 'read-many' && request.kind !== 'compare-many') return request.kind;
  const reader = new ItemReader(request.keyspace, request.items);
  let count = 0;
  while (reader.next()) count += 1;
  return `${request.kind} ${count}`;
}

/** Asserts that only these requests were sent, and that they moved `valueBytes` beside versions. */
function assertTraffic({ bytes, requests }: Traffic, expected: readonly string[], valueBytes = 0) {
  deepEqual(requests, expected);
  const overhead = bytes - valueBytes;
  ok(overhead > 0 && overhead <= expected.length * EXCHANGE_BYTES_MAX, `${bytes} bytes`);
}

const ROUND = ['read-many 1', 'read-many 1'];
let started: Promise<HotScenario> | undefined;
const sixNodes = () => (started ??= HotScenario.start(6, { keyspaces: [...KEYSPACES, SWAPPED] }));

test('concurrent reads of a hot key cost one exchange of versions on every node', async () => {
  const s = await sixNodes();
  await s.createHot('everywhere');
  for (const name of s.cluster.names) {
    await s.heat(name, 'GET', 'everywhere');
    const isReplica = s.cluster.holders('0/everywhere').includes(name);
    const before = s.node(name).metrics().gets.found;
    const traffic = await s.expectReads(name, 'everywhere', OLD);
    assertTraffic(traffic, isReplica ? ['compare-many 1'] : ROUND);
    equal(s.node(name).metrics().gets.found - before, DEPTH);
  }
});

test('no command moves a hot value again', async () => {
  const s = await sixNodes();
  const { outsider } = await s.createHot('{both}1');
  await s.createHot('{both}2', NEW);
  const cases: [string[], Value][] = [
    [['GET', '{both}1'], OLD],
    [
      ['MGET', '{both}1', '{both}2'],
      [OLD, NEW],
    ],
    [['EXISTS', '{both}1'], 1],
  ];
  for (const [command, reply] of cases) {
    const { bytes } = await s.trafficOf(async () => {
      deepEqual(await s.pipeline(outsider, Array(DEPTH).fill(command)), Array(DEPTH).fill(reply));
    });
    ok(bytes < OLD.length / 2, `${command[0]}: ${bytes} bytes`);
  }
});

test('every node reads a hot small hash without the leader, and without moving it', async () => {
  const s = await sixNodes();
  for (const name of s.cluster.names) {
    const value = name.repeat(30);
    const fields = Array.from({ length: 16 }, (_, i) => [`f${i}`, value]).flat();
    await s.write(s.rolesOf('hash').third, 'HSET', 'hash', ...fields);
    deepEqual(await s.send(name, 'HGETALL', 'hash'), fields);
    await s.heat(name, 'HGETALL', 'hash');
    const client = s.cluster.connect(name);
    const readAll = async () => {
      const replies = client.sendTogether(Array(DEPTH).fill(['HGETALL', 'hash']));
      deepEqual(await s.world.settle(replies), Array(DEPTH).fill(fields));
    };
    // A new connection runs few commands at once, until it knows the size of their replies.
    await readAll();
    const traffic = await s.trafficOf(readAll);
    client.close();
    assertTraffic(traffic, s.cluster.holders('0/hash').includes(name) ? ['compare-many 1'] : ROUND);
  }
});

test('a changed value travels once, in the remote read that finds it', async () => {
  const s = await sixNodes();
  const { outsider, third } = await s.createHot('changed');
  await s.write(third, 'SET', 'changed', NEW);
  assertTraffic(await s.expectReads(outsider, 'changed', NEW), ROUND, NEW.length);
  assertTraffic(await s.expectReads(outsider, 'changed', NEW), ROUND);
});

test('a GET does not join a remote read that was sent before it arrived', async () => {
  const s = await sixNodes();
  const { outsider, source, third } = await s.createHot('late');
  const early = s.startReads(outsider, 'late');
  // The replicas answer the remote read, and the node sees their responses only after the next
  // read.
  const { framesSent } = s.node(outsider).metrics().peers;
  await s.world.runUntil(() => s.node(outsider).metrics().peers.framesSent >= framesSent + 2);
  s.world.node(outsider).pause();
  await s.world.runFor(5);
  equal(await s.send(third, 'SET', 'late', NEW), 'OK');
  equal(await s.send(source, 'GET', 'late'), NEW);
  const late = s.startReads(outsider, 'late');
  s.world.node(outsider).resume();
  ok((await s.world.settle(late)) === NEW);
  ok((await s.world.settle(early)) === OLD);
  await s.world.runFor(2_000);
});

test('a pipeline reads its own writes of a hot key', async (t) => {
  const s = await sixNodes();
  const { outsider, source } = await s.createHot('own');
  // A put that the primary declines is retried later than a remote read would read the key.
  for (const { plain } of s.cluster.running()) t.mock.method(plain.forwarded, 'put', () => false);
  for (const name of [outsider, source]) {
    const values = [`${name}a`, `${name}b`];
    const commands = values.flatMap((value) => [
      ['SET', 'own', value],
      ['GET', 'own'],
    ]);
    deepEqual(
      await s.pipeline(name, commands),
      values.flatMap((value) => ['OK', value]),
    );
    await s.world.runFor(100);
  }
});

test('a hot key expires, is deleted, and follows SWAPDB and FLUSHDB', async () => {
  const s = await sixNodes();
  const { outsider, third } = await s.createHot('gone');
  await s.write(third, 'SET', 'gone', OLD, 'PX', '300');
  await s.expectReads(outsider, 'gone', OLD);
  await s.world.runFor(300);
  await s.expectReads(outsider, 'gone', 'missing');
  for (const command of [['DEL', 'gone'], ['FLUSHDB']]) {
    await s.createHot('gone');
    await s.write(third, ...command);
    // Any request starts the periodic readings of the replicas' clocks when they are due.
    await s.send(outsider, 'GET', '{gone}other');
    await s.world.runFor(10);
    const { requests } = await s.expectReads(outsider, 'gone', 'missing');
    deepEqual(requests, ROUND);
  }
  await s.createHot('gone');
  for (const expected of [null, OLD]) {
    equal(await s.send(third, 'SWAPDB', '0', '2'), 'OK');
    equal(await s.send(outsider, 'GET', 'gone'), expected);
  }
  await s.world.runFor(3_000);
});

test('a hot key shows a new sibling, and is another key in another keyspace', async () => {
  const s = await sixNodes();
  const { outsider, third } = await s.createHot('cart');
  const put = async (value: string) => {
    const change = { kind: 'put', value: Buffer.from(value), expiresAt: 0 } as const;
    const request = { keyspace: SIBLINGS, key: Buffer.from('cart'), change, context: [] };
    await s.world.settle(Promise.resolve(s.node(third).write(request)));
    await s.world.runFor(100);
  };
  await put(NEW);
  const both = [LATEST, SIBLINGS].map((keyspace) => s.startReads(outsider, 'cart', keyspace));
  deepEqual(await s.world.settle(Promise.all(both)), [OLD, NEW]);
  await put('milk');
  await s.expectReads(outsider, 'cart', `milk,${NEW}`, SIBLINGS);
  assertTraffic(await s.expectReads(outsider, 'cart', `milk,${NEW}`, SIBLINGS), ROUND);
});

test('a value that is too large for a batch travels once', async () => {
  const s = await sixNodes();
  const { outsider, source, third } = await s.createHot('huge');
  const value = 'h'.repeat(HUGE_BYTES);
  await s.write(third, 'SET', 'huge', value);
  const first = await s.expectReads(outsider, 'huge', value);
  assertTraffic(first, [...ROUND, 'read-object'], HUGE_BYTES);
  assertTraffic(await s.expectReads(outsider, 'huge', value), ROUND);
  ok(s.keptBytesOf(outsider) > HUGE_BYTES);
  await s.heat(source, 'GET', 'huge');
  assertTraffic(await s.expectReads(source, 'huge', value), ['compare-many 1']);
});

test('a stale replica does not confirm a hot key, whose reads are retried together', async () => {
  const s = await sixNodes();
  for (const role of ['outsider', 'source'] as const) {
    const key = `stale ${role}`;
    const roles = await s.createHot(key);
    s.world.network.cut(roles.third, roles.source);
    equal(await s.send(roles.third, 'SET', key, NEW), 'OK');
    const { bytes } = await s.expectReads(roles[role], key, NEW);
    // One transfer repairs the replica, and one answers a node without a replica.
    ok(bytes > NEW.length && bytes < 3 * NEW.length, `${bytes} bytes`);
    s.world.network.healAll();
    await s.world.runFor(3_000);
  }
});

test('a hot key stays current while its slot moves', async () => {
  const s = await sixNodes();
  const { outsider, source, third } = await s.createHot('moving');
  await s.world.settle(s.node(third).members.leave(source, { isLost: false }));
  for (let step = 0; s.cluster.holders('0/moving').includes(source); step++) {
    ok(step < 1_000, 'the slot moves');
    equal(await s.send(third, 'SET', 'moving', `${step}`), 'OK');
    equal(await s.world.settle(s.startReads(outsider, 'moving')), `${step}`);
    await s.world.runFor(50);
  }
});

test('a replica reads a hot value from its value file once for each change', async (t) => {
  const s = await HotScenario.start(1, { storage: { memtableBytesMax: 64 * 1024 } });
  const read = t.mock.method(ValueFile.prototype, 'read');
  for (const value of ['a'.repeat(20_000), 'b'.repeat(100_000), 'c'.repeat(100_000)]) {
    await s.write('n1', 'SET', 'file', value);
    for (const filler of ['x', 'y']) await s.write('n1', 'SET', filler, filler.repeat(70_000));
    await s.world.runFor(500);
    read.mock.resetCalls();
    await s.expectReads('n1', 'file', value);
    await s.heat('n1', 'GET', 'file');
    ok(read.mock.callCount() > 0, 'the value is in a file');
    read.mock.resetCalls();
    await s.expectReads('n1', 'file', value);
    equal(await s.send('n1', 'GET', 'file'), value);
    equal(read.mock.callCount(), 0);
  }
});

test('a hot value travels once if each data center has only one replica', async () => {
  const s = await HotScenario.start(4, { dataCenters: ['a', 'a', 'b', 'c'] });
  const { outsider } = await s.createHot('far');
  assertTraffic(await s.expectReads(outsider, 'far', OLD), ROUND);
});
