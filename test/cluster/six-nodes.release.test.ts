// Collections on six nodes with three copies, where half of the nodes do not have a given key.
// Database 0 is partitioned. Database 2 is gathered. Every feature
// meets a small and a large collection of each type, and queues run while the members change.

import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import type { StatusPage } from '../../src/server/http/admin/status-routes.ts';
import type { RespValue } from '../../src/tools/client/reply-parser.ts';
import type { ConnectionOptions, RespConnection } from '../../src/tools/client/resp-connection.ts';
import { QueueLoad } from '../support/clients/queue-load.ts';
import {
  type RunningCluster,
  type RunningNode,
  runKvorum,
  startCluster,
} from '../support/cluster-fixture.ts';
import {
  call,
  decodeReply,
  readCollection,
  SAMPLES,
  type Word,
  writeSample,
} from '../support/sample-collections.ts';
import { until } from '../support/until.ts';

const NODES = 6;
const PARTITIONED = 0;
const GATHERED = 2;
const SPARE = 3;
const LONG_WAIT = { everyMs: 250, msMax: 240_000 };
const QUEUES = [
  ...['a', 'b', 'c', 'd'].map((name) => ({ database: PARTITIONED, prefix: `{${name}}` })),
  ...['e', 'f'].map((name) => ({ database: GATHERED, prefix: name })),
];

let cluster: RunningCluster;
/** Maps the key of each sample to its content. */
const contents = new Map<string, unknown[]>();
/** The indexes of the nodes that are members and running. */
const liveNodes = new Set(Array.from({ length: NODES }, (_, index) => index));
let connectionCount = 0;
let loadCount = 0;

test('collections on six nodes', async (t) => {
  cluster = await startCluster({ nodes: NODES, owner: t });
  await t.test('commands span slots, and an operator gathers a keyspace', gatherKeyspace);
  await t.test('every node lists and reads the collections', writeAndList);
  await t.test('commands with several keys work through every node', useSeveralKeys);
  await t.test('RENAME, COPY, MOVE, DUMP and RESTORE', transferKeys);
  await t.test('events, tracking and expiry reach other nodes', notifyOtherNodes);
  await t.test('ACL categories apply on the leader', checkCategories);
  await t.test('explain, and commands over HTTP', useHttp);
  await t.test('eviction removes whole collections', evictCollections);
  await t.test('export, import, backup and restore', copyKeyspaces);
  await t.test('queues go on while three nodes are killed in turn', killNodes);
  await t.test('queues go on while a node joins and another leaves', changeMembers);
  await t.test('a node rebuilds its collections on a new disk', rebuildNode);
  await t.test('requests are rejected without a majority', loseMajority);
});

async function gatherKeyspace(t: TestContext): Promise<void> {
  const redis = await connect(t, GATHERED);
  equal(await call(redis, 'LMOVE', 'a', 'b', 'LEFT', 'LEFT'), null);
  await kvorum('keyspace', 'spread', `${PARTITIONED}`);
  await kvorum('keyspace', 'gather', `${GATHERED}`, '--wait');
  match(await kvorum('status'), /is not partitioned and stays on .*an operator/);
}

async function writeAndList(t: TestContext): Promise<void> {
  for (const database of [PARTITIONED, GATHERED]) {
    for (const sample of SAMPLES) {
      const redis = await connect(t, database);
      await writeSample(redis, sample);
      contents.set(sample.key, await readCollection(redis, sample.key));
    }
    for (const _ of liveNodes) {
      const redis = await connect(t, database);
      await checkSamples(redis);
      equal(await call(redis, 'DBSIZE'), SAMPLES.length);
      deepEqual(await scan(redis), [...contents.keys()].sort());
      deepEqual(await scan(redis, 'TYPE', 'zset'), ['zset:1500', 'zset:3']);
    }
  }
  for (const { key, type, size } of SAMPLES) {
    const [actualType, elements] = contents.get(key) as [string, unknown[]];
    deepEqual([actualType, elements.length], [type, type === 'zset' ? 2 * size : size]);
  }
}

async function useSeveralKeys(t: TestContext): Promise<void> {
  for (const _ of liveNodes) {
    const [redis, other] = [await connect(t, GATHERED), await connect(t, GATHERED)];
    equal(await call(redis, 'SDIFFSTORE', 'x', 'set:1500', 'set:3'), 1_497);
    equal(await call(redis, 'ZUNIONSTORE', 'y', 2, 'zset:1500', 'x'), 1_500);
    equal(await call(redis, 'ZRANGESTORE', 'x', 'y', 0, 999), 1_000);
    equal(await call(redis, 'SORT', 'list:1500', 'ALPHA', 'STORE', 'y'), 1_500);
    equal(await call(redis, 'DEL', 'x', 'y'), 2);
    const popped = call(other, 'BLPOP', 'x', 'y', 0);
    const moved = call(await connect(t, GATHERED), 'BLMOVE', 'z', 'y', 'LEFT', 'LEFT', 0);
    await call(redis, 'RPUSH', 'z', 'job');
    deepEqual([await moved, await popped], ['job', ['y', 'job']]);
    await call(redis, 'WATCH', 'x', 'hash:1500');
    await call(other, 'SADD', 'x', 1);
    await Promise.all([call(redis, 'MULTI'), call(redis, 'LPUSH', 'y', 1)]);
    deepEqual([await call(redis, 'EXEC'), await call(redis, 'DEL', 'x', 'y')], [null, 1]);
  }
}

async function transferKeys(t: TestContext): Promise<void> {
  for (const database of [PARTITIONED, GATHERED]) {
    for (const { key } of SAMPLES) {
      const redis = await connect(t, database);
      const tag = database === PARTITIONED ? `{${key}}` : '';
      equal(await call(redis, 'COPY', key, `${tag}copy`), 1);
      await call(redis, 'RENAME', `${tag}copy`, `${tag}renamed`);
      const dump = (await redis.send('DUMP', `${tag}renamed`)) as Buffer;
      await call(redis, 'RESTORE', 'restored', 0, dump);
      equal(await call(redis, 'MOVE', 'restored', SPARE), 1);
      equal(await call(redis, 'DEL', `${tag}copy`, `${tag}renamed`, 'restored'), 1);
      await call(redis, 'SELECT', SPARE);
      deepEqual(await readCollection(redis, 'restored'), contents.get(key));
      await call(redis, 'DEL', 'restored');
    }
  }
}

async function notifyOtherNodes(t: TestContext): Promise<void> {
  const pushes: string[] = [];
  const onPush = (push: RespValue) => pushes.push(String(decodeReply(push)));
  const options = { protocol: 3, onPush, confirmsByPush: true } as const;
  const listener = await connect(t, PARTITIONED, options);
  await call(listener, 'CONFIG', 'SET', 'notify-keyspace-events', 'KA');
  await call(listener, 'CLIENT', 'TRACKING', 'ON');
  await call(listener, 'PSUBSCRIBE', '__keyspace@0__:*');
  const changes = {
    hash: ['HSET', 'new', 1],
    set: ['SADD', 'new'],
    zset: ['ZADD', 1, 'new'],
    list: ['LPUSH', 'new'],
    stream: ['XADD', '*', 'new', 1],
  };
  for (const sample of SAMPLES) {
    const redis = await connect(t, PARTITIONED);
    const key = `{${sample.key}}copy`;
    const [command, ...words] = changes[sample.type] as [string, ...Word[]];
    await call(redis, 'COPY', sample.key, key);
    await call(listener, 'TYPE', key);
    await call(redis, command, key, ...words);
    await until(`${key} is invalidated`, () => pushes.includes(`invalidate,${key}`));
    await call(redis, 'PEXPIRE', key, 50);
    const prefix = `pmessage,__keyspace@0__:*,__keyspace@0__:${key},`;
    const events = () => pushes.filter((push) => push.startsWith(prefix)).sort();
    const expected = ['copy_to', command.toLowerCase(), 'expire', 'expired'];
    await until(`all events of ${key} have arrived`, () => events().length >= expected.length);
    deepEqual(events(), expected.map((event) => `${prefix}${event}`).sort());
    equal(await call(redis, 'EXISTS', key), 0);
  }
  await call(listener, 'CONFIG', 'SET', 'notify-keyspace-events', '');
}

async function checkCategories(t: TestContext): Promise<void> {
  const rules = ['on', '>secret', '~*:3', '+@connection', '+@scripting', '+@list', '-@blocking'];
  await call(await connect(t, PARTITIONED), 'ACL', 'SETUSER', 'lists', ...rules);
  for (const _ of liveNodes) {
    const redis = await connect(t, GATHERED);
    await until('the user is known', async () => {
      return (await redis.send('AUTH', 'lists', 'secret')) === 'OK';
    });
    const script = (...words: Word[]) => {
      return call(redis, 'EVAL', 'return redis.call(unpack(ARGV))', 0, ...words);
    };
    deepEqual([await call(redis, 'LLEN', 'list:3'), await script('LLEN', 'list:3')], [3, 3]);
    await rejects(call(redis, 'BLPOP', 'list:3', 0), /NOPERM/);
    await rejects(call(redis, 'HLEN', 'hash:3'), /NOPERM/);
    await rejects(script('HLEN', 'hash:3'), /can't run this command|no permissions/);
    await rejects(script('LLEN', 'list:1500'), /can't access|No permissions/);
  }
}

async function useHttp(t: TestContext): Promise<void> {
  const headers = { authorization: 'Bearer any' };
  for (const index of liveNodes) {
    const body = '[["RPUSH","{h}a","x"],["LMOVE","{h}a","{h}b","LEFT","LEFT"],["LPOP","{h}b"]]';
    for (const path of ['pipeline', 'multi-exec']) {
      const url = `${nodeAt(index).httpUrl}/redis/${path}`;
      const response = await fetch(url, { method: 'POST', headers, body });
      deepEqual(await response.json(), [{ result: 1 }, { result: 'x' }, { result: 'x' }]);
    }
    const response = await fetch(`${nodeAt(index).httpUrl}/redis/xlen/stream:1500`, { headers });
    deepEqual(await response.json(), { result: 1_500 });
    const explained = await call(await connect(t, PARTITIONED), 'KV.EXPLAIN', 'list:1500');
    match(String(explained), /type list, length 1500/);
  }
}

async function evictCollections(t: TestContext): Promise<void> {
  const limit = ['--maxmemory', '1mb', '--maxmemory-policy', 'allkeys-lru'];
  await kvorum('keyspace', 'create', 'cache', ...limit);
  const redis = await connect(t, 'cache');
  const copies = Array.from({ length: 4 }, (_, round) => {
    return SAMPLES.map((sample) => ({ ...sample, key: `${round}/${sample.key}` }));
  }).flat();
  const dumps = new Map<string, Buffer>();
  const source = await connect(t, PARTITIONED);
  for (const { key } of SAMPLES) dumps.set(key, (await source.send('DUMP', key)) as Buffer);
  for (const { key } of copies) await call(redis, 'RESTORE', key, 0, dumps.get(key.slice(2)) ?? '');
  await until('keys are evicted', async () => Number(await call(redis, 'DBSIZE')) < copies.length);
  await kvorum('keyspace', 'alter', 'cache', '--maxmemory', '0');
  const remaining = await scan(redis);
  ok(remaining.length > 0);
  for (const key of remaining) {
    deepEqual(await readCollection(redis, key), contents.get(key.slice(2)));
  }
  await kvorum('keyspace', 'drop', 'cache', '--yes');
}

async function copyKeyspaces(t: TestContext): Promise<void> {
  const [file, backups] = [join(cluster.directory, 'keys.jsonl'), join(cluster.directory, 'saved')];
  await kvorum('export', file);
  await kvorum('backup', backups);
  for (const command of [
    ['import', file],
    ['restore', backups],
  ]) {
    await call(await connect(t, PARTITIONED), 'FLUSHALL');
    equal(await call(await connect(t, PARTITIONED), 'EXISTS', ...contents.keys()), 0);
    await kvorum(...command);
    await checkBothDatabases(t);
  }
}

async function killNodes(t: TestContext): Promise<void> {
  await underLoad(t, async (load) => {
    for (const index of await findReplicas(t, GATHERED)) {
      await cluster.kill(index);
      await load.untilProgress();
      await restart(index);
      await load.untilProgress();
    }
  });
}

async function changeMembers(t: TestContext): Promise<void> {
  await underLoad(t, async () => {
    const { name } = await cluster.join();
    liveNodes.add(NODES);
    await until(`${name} has its slots`, () => isSettled(NODES), LONG_WAIT);
    const [leaver] = (await findReplicas(t, GATHERED)) as [number];
    liveNodes.delete(leaver);
    await kvorum('leave', nodeAt(leaver).name);
    await until(
      'the node has left',
      async () => {
        const { members, moves } = await fetchStatus(NODES);
        return moves === undefined && members.length === NODES;
      },
      LONG_WAIT,
    );
    await cluster.kill(leaver, 'SIGTERM');
  });
}

async function rebuildNode(t: TestContext): Promise<void> {
  const [index, other] = (await findReplicas(t, GATHERED)) as [number, number];
  await underLoad(t, async () => {
    await cluster.kill(index);
    await rm(nodeAt(index).directory, { recursive: true });
    await cluster.restart(index);
    await until('the node is rebuilt', () => isSettled(index), LONG_WAIT);
  });
  await cluster.kill(other);
  liveNodes.delete(other);
  await checkBothDatabases(t);
  await restart(other);
}

async function loseMajority(t: TestContext): Promise<void> {
  const victims = (await findReplicas(t, GATHERED)).slice(0, 2);
  for (const index of victims) liveNodes.delete(index);
  const waiter = call(await connect(t, GATHERED), 'BLPOP', 'x', 'y', 0);
  const rejected = rejects(waiter, /NOREPLICAS|INDETERMINATE/);
  await Promise.all(victims.map((index) => cluster.kill(index)));
  for (const index of liveNodes) await nodeAt(index).sees(liveNodes.size);
  for (const _ of liveNodes) {
    const redis = await connect(t, GATHERED);
    await rejects(call(redis, 'HLEN', 'hash:3'), /CLUSTERDOWN.*needs 2 replicas, 1 reachable/);
    for (const command of ['LPOP list:3', 'BLPOP x y 0', 'DEL set:3', 'EXPIRE set:3 1']) {
      await rejects(call(redis, ...command.split(' ')), /NOREPLICAS.*othing was written/);
    }
  }
  await rejected;
  for (const index of victims) await restart(index);
  await checkBothDatabases(t);
}

/** Runs the queues during `work`. No job may be lost, and no node may reply with an error. */
async function underLoad(t: TestContext, work: (load: QueueLoad) => Promise<void>): Promise<void> {
  loadCount += 1;
  const queues = QUEUES.map((queue) => ({ ...queue, prefix: `${queue.prefix}${loadCount}` }));
  const load = new QueueLoad(cluster, queues);
  t.after(() => load.stop());
  await load.untilProgress();
  await work(load);
  await load.untilProgress();
  const jobs = await load.finish(pickNode());
  t.diagnostic(`${jobs} jobs; the slowest push took ${Math.round(load.slowestPushMs)} ms`);
  await checkBothDatabases(t);
  deepEqual(load.errors, []);
}

/** Restarts a node, and waits until all nodes have noticed that. */
async function restart(index: number): Promise<void> {
  await cluster.restart(index);
  liveNodes.add(index);
  for (const each of liveNodes) await nodeAt(each).sees(liveNodes.size);
}

async function checkBothDatabases(t: TestContext): Promise<void> {
  for (const database of [PARTITIONED, GATHERED]) await checkSamples(await connect(t, database));
}

async function checkSamples(redis: RespConnection): Promise<void> {
  for (const [key, content] of contents) deepEqual(await readCollection(redis, key), content, key);
}

async function scan(redis: RespConnection, ...options: Word[]): Promise<string[]> {
  const keys: string[] = [];
  let cursor = '0';
  do {
    const reply = (await call(redis, 'SCAN', cursor, ...options)) as [string, string[]];
    cursor = reply[0];
    keys.push(...reply[1]);
  } while (cursor !== '0');
  return keys.sort();
}

/** Returns the indexes of the nodes that store a gathered database. */
async function findReplicas(t: TestContext, database: number): Promise<number[]> {
  const text = String(await call(await connect(t, database), 'KV.EXPLAIN', 'list:3'));
  const indexes = [...text.matchAll(/^n(\d+): /gm)].map(([, number]) => Number(number) - 1);
  equal(indexes.length, 3, text);
  return indexes;
}

async function fetchStatus(index: number): Promise<StatusPage> {
  return (await (await fetch(`${nodeAt(index).httpUrl}/v1/status`)).json()) as StatusPage;
}

async function isSettled(index: number): Promise<boolean> {
  const { members, moves, slotsRefilling } = await fetchStatus(index);
  return moves === undefined && slotsRefilling === 0 && members.every(({ slots }) => slots > 0);
}

function nodeAt(index: number): RunningNode {
  return cluster.nodes[index] as RunningNode;
}

/** Returns each live node in turn. */
function pickNode(): number {
  return [...liveNodes][connectionCount++ % liveNodes.size] as number;
}

async function connect(t: TestContext, keyspace: number | string, options?: ConnectionOptions) {
  const connection = await cluster.connect(pickNode(), options);
  t.after(() => connection.close());
  await call(connection, 'SELECT', keyspace);
  return connection;
}

async function kvorum(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await runKvorum([...args, '--url', nodeAt(pickNode()).url]);
  ok(code === 0, `kvorum ${args.join(' ')} ended with ${code}: ${stdout}${stderr}`);
  return stdout;
}
