// Tests when a node redirects a cluster client, and that no command overtakes a redirected command.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber } from '../../../../src/base/ids.ts';
import type { Node } from '../../../../src/cluster/node/node.ts';
import { slotOf } from '../../../../src/dynamo/ring/slot.ts';
import { type RedisClient, ReplyError, type Value } from '../../../cluster/redis-client.ts';
import { RedisCluster, type RedisClusterOptions } from '../../../cluster/redis-cluster.ts';
import { SimWorld } from '../../../world/sim-host.ts';

const KEYS = Array.from({ length: 200 }, (_, i) => `{k${i}}`);

/** The clients of n1. */
class Scenario {
  readonly cluster: RedisCluster;
  readonly world: SimWorld;

  constructor(cluster: RedisCluster) {
    this.cluster = cluster;
    this.world = cluster.world;
  }

  static async start(size: number, options?: RedisClusterOptions): Promise<Scenario> {
    return new Scenario(await RedisCluster.started(new SimWorld(1), size, options));
  }

  route(key: string) {
    const node = this.cluster.node('n1') as Node;
    return node.cluster.route(0 as KeyspaceNumber, slotOf(Buffer.from(key)));
  }

  findForeignKeys() {
    return KEYS.filter((key) => !this.route(key).isLocal) as [string, string, ...string[]];
  }

  async connect(...lines: readonly string[]): Promise<RedisClient> {
    const client = this.cluster.connect('n1');
    await this.send(client, ...lines);
    return client;
  }

  /** Sends one chunk after a pause. Returns the replies, and of an error its first word. */
  async send(client: RedisClient, ...lines: readonly string[]): Promise<string> {
    await this.world.runFor(5);
    return show(await this.world.settle(client.sendTogether(lines.map((line) => line.split(' ')))));
  }

  /** Sends a command every 5 ms without awaiting its reply. */
  async stream(client: RedisClient, line: string, count: number): Promise<string[]> {
    const replies: Promise<Value>[] = [];
    for (let i = 0; i < count; i++) {
      await this.world.runFor(5);
      replies.push(client.send(...line.split(' ')));
    }
    return show(await this.world.settle(Promise.all(replies))).split(' ');
  }
}

function show(replies: readonly Value[]): string {
  return replies.map((reply) => (reply instanceof ReplyError ? reply.word : `${reply}`)).join(' ');
}

test('no command overtakes a redirected command of its slot', async () => {
  const s = await Scenario.start(4);
  const [key, other] = s.findForeignKeys();
  const local = KEYS.find((each) => s.route(each).isLocal);
  for (const hint of ['CLUSTER SLOTS', 'CLUSTER SHARDS', 'READONLY', 'ASKING']) {
    const client = await s.connect(hint, `GET ${local}`);
    const pipeline = [`SET ${key} old`, `SET ${local} 1`, `SET ${key} new`, `INCR ${key}2`, 'PING'];
    equal(await s.send(client, ...pipeline), 'MOVED OK MOVED MOVED PONG', hint);
    // The rest of the pipeline is delayed on its way.
    await s.world.runFor(1_000);
    equal(await s.send(client, `DEL ${key}`, `GET ${key}`), 'MOVED MOVED');
    equal(await s.send(client, `MSET ${local} 2 ${other} 2`), 'OK');
    equal(await s.send(client, `MSET ${local} 3 ${key} 3`, `SET ${local} 4`), 'MOVED MOVED');
  }
  const standalone = await s.connect('CLUSTER NODES', 'CLUSTER INFO');
  equal(await s.send(standalone, `GET ${key}`, `GET ${local}`), 'null 2');
});

test('a redirect aborts its own transaction and no other', async () => {
  const s = await Scenario.start(4);
  const [key] = s.findForeignKeys();
  const local = KEYS.find((each) => s.route(each).isLocal);
  const served = ['MULTI', `INCR ${local}`, 'EXEC'];
  const aborted = ['MULTI', `INCR ${local}`, `INCR ${key}`, 'EXEC'];
  const pipeline = [`SET ${local} 0`, ...served, `INCR ${key}`, ...served, ...aborted, ...served];
  equal(
    await s.send(await s.connect('READONLY'), ...pipeline),
    'OK OK QUEUED 1 MOVED OK QUEUED 2 OK QUEUED MOVED EXECABORT OK QUEUED 3',
  );
});

test('a client that does not follow a redirect is served', async (t) => {
  const s = await Scenario.start(4);
  const [key] = s.findForeignKeys();
  const write = `SET ${key} 1`;

  await t.test('after ASKING', async () => {
    const client = await s.connect('KV.CLUSTER', 'READONLY', 'CLIENT CAPA redirect');
    equal(await s.send(client, write, write, 'ASKING', write, write), 'MOVED MOVED OK OK OK');
  });

  await t.test('after several delayed retries, but not in a stream of equal commands', async () => {
    const client = await s.connect('READONLY');
    deepEqual(await s.stream(client, write, 11), new Array(11).fill('MOVED'));
    for (const expected of ['MOVED MOVED', 'MOVED MOVED', 'OK OK', 'OK OK']) {
      await s.world.runFor(100);
      equal(await s.send(client, write, write), expected);
    }
  });

  await t.test('after three immediate retries, as behind a load balancer', async () => {
    const client = await s.connect('READONLY');
    for (const expected of ['MOVED MOVED', 'MOVED MOVED', 'MOVED MOVED', 'OK OK']) {
      equal(await s.send(client, write, write), expected);
    }
  });

  await t.test('after a minute if its connection is never idle', async () => {
    const client = await s.connect('READONLY', write);
    void client.send('BLPOP', KEYS.find((each) => s.route(each).isLocal) as string, 61);
    await s.world.runFor(60_000);
    equal(await s.send(client, write), 'OK');
  });

  await t.test('after ten seconds, until the slot has another target', async () => {
    const client = await s.connect('READONLY', write);
    await s.world.runFor(10_000);
    equal(await s.send(client, write), 'OK');
    const { name } = s.route(key).target;
    s.cluster.crash(name);
    await s.world.runUntil(() => s.route(key).target.name !== name);
    const reply = await s.world.settle(client.send('GET', key));
    const { clientAddress } = s.route(key).target;
    deepEqual(reply, new ReplyError(`MOVED ${slotOf(Buffer.from(key))} ${clientAddress}`));
  });
});

test('a node with redirect = "forward" sends no MOVED', async () => {
  const s = await Scenario.start(4, { server: { redirect: 'forward' } });
  equal(await s.send(await s.connect('READONLY'), `GET ${s.findForeignKeys()[0]}`), 'null');
});

test('a client that is recognized by its keys is redirected where it can follow', async () => {
  const s = await Scenario.start(3);
  s.cluster.crash('n2');
  await s.world.runFor(15_000);
  const own = KEYS.filter((key) => s.route(key).target.name === 'n1');
  const reads = own.map((key) => `GET ${key}`);
  const unnamed = await s.connect(...reads);
  const glide = await s.connect('CLIENT SETINFO LIB-NAME GlideJS', 'READONLY', ...reads);
  const ioredis = await s.connect('CLIENT SETINFO LIB-NAME ioredis', ...reads);
  const declared = await s.connect('CLUSTER SLOTS', ...reads);
  const python = await s.connect('COMMAND', ...reads);
  const steady = await s.connect(...reads);
  const large = await s.connect(...reads);
  const greeting = ['CLIENT SETINFO LIB-NAME ioredis', 'CLUSTER INFO'];
  const standalone = await s.connect(...greeting, ...reads.slice(0, 20));
  // n1 gives slots back but keeps their replicas, so its fast path could serve them.
  await s.world.settle(s.cluster.start('n2'));
  await s.world.runFor(15_000);
  const [a, b, c] = own.filter((key) => s.route(key).target.name === 'n2');
  ok(c !== undefined);
  equal(await s.send(unnamed, `SET ${a} 0`), 'OK', 'the owners may still change');
  await s.world.runFor(1_000);

  equal(await s.send(standalone, `SET ${a} 0`), 'OK');
  equal(await s.send(large, `SET ${a} ${'x'.repeat(20_000)}`), 'MOVED');
  for (const expected of ['MOVED', 'OK']) {
    await s.world.runFor(100);
    equal(await s.send(large, `SET ${a} 0`), expected, 'the client cannot reach the target');
  }
  ok((await s.stream(steady, `GET ${a}`, 200)).slice(0, -1).includes('MOVED'));

  for (const client of [unnamed, glide]) {
    equal(await s.send(client, `SET ${a} 1`, `SET ${a} 2`), 'OK OK');
    await s.world.runFor(5);
    const firstRead = client.send('SET', c, 1);
    await s.world.runFor(4);
    equal(show(await s.world.settle(Promise.all([firstRead, client.send('GET', c)]))), 'OK 1');
    equal(await s.send(client, 'MULTI'), 'OK');
    equal(await s.send(client, `SET ${a} 3`), 'QUEUED');
    equal(await s.send(client, 'EXEC'), 'OK');
    equal(await s.send(client, `SET ${a} 4`), 'MOVED');
    equal(await s.send(client, `SET ${a} 5`, `SET ${b} 5`), 'MOVED OK');
  }

  equal(await s.send(ioredis, `SET ${a} 1`, `SET ${b} 1`), 'OK OK');
  equal(await s.send(ioredis, `SET ${a} 1`, 'PING'), 'OK PONG');
  equal(await s.send(ioredis, `SET ${a} 2`, `INCR ${a}2`), 'MOVED MOVED');
  equal(await s.send(ioredis, 'MULTI', `INCR ${b}`, 'EXEC'), 'OK MOVED EXECABORT');
  equal(await s.send(python, `SET ${a} 2`, `SET ${b} 2`), 'MOVED MOVED');
  equal(await s.send(declared, `SET ${a} 2`, `SET ${b} 2`), 'MOVED MOVED');

  await s.world.settle(s.cluster.stop('n2'));
  await s.world.runUntil(() => s.route(c).target.name === 'n1');
  equal(await s.send(declared, `GET ${a}`), '1', 'the slot has returned');
});

test('a standalone client that reads listed keys is never redirected', async () => {
  const s = await Scenario.start(3);
  s.cluster.crash('n2');
  await s.world.runFor(15_000);
  const keys = Array.from({ length: 4_000 }, (_, i) => `user:${i}`);
  const own = keys.filter((key) => s.route(key).target.name === 'n1');
  const read = (listed: readonly string[]) => listed.map((key) => `TTL ${key}`);
  const { owners } = (s.cluster.node('n1') as Node).cluster.status();
  // The longest run of this node's keys in the order of SCAN, sorted by name.
  const runs = Map.groupBy(own, (key) =>
    owners.findIndex(({ to }) => slotOf(Buffer.from(key)) <= to),
  );
  const page = [...runs.values()].reduce((a, b) => (a.length > b.length ? a : b)).sort();
  ok(page.length > 80);
  const scattered = read(own.slice(0, 100));
  const standalone = [
    await s.connect(...read(page)),
    await s.connect('SCAN 0', ...scattered),
    await s.connect('KEYS user:*', ...scattered),
  ];
  const writes = own.slice(0, 100).map((key) => `SET ${key} 1`);
  const clustered = [await s.connect(...scattered), await s.connect('SCAN 0', ...writes)];
  await s.world.settle(s.cluster.start('n2'));
  await s.world.runFor(15_000);
  const probe = `STRLEN ${own.findLast((key) => s.route(key).target.name === 'n2')}`;
  await s.send(clustered[0] as RedisClient, probe);
  await s.world.runFor(1_000);
  for (const client of standalone) equal(await s.send(client, probe), '0');
  for (const client of clustered) equal(await s.send(client, probe), 'MOVED');
});
