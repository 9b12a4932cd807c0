// Tests that a limit which makes a node refuse requests has a condition, for as long as it does.

import { deepEqual, equal, match } from 'node:assert/strict';
import { test } from 'node:test';
import { findDefinitionLimits } from '../../../../../src/cluster/node/assembly/definition-limits.ts';
import { CURSORS_MAX } from '../../../../../src/redis/server-state/open-cursors.ts';
import type { RespServer } from '../../../../../src/server/resp/resp-server.ts';
import { findServerConditions } from '../../../../../src/tools/daemon/process-conditions.ts';
import type { RedisCluster } from '../../../../cluster/redis-cluster.ts';
import { NOTICED_MS } from '../../../../oracles/health-oracle.ts';
import { RedisScenario } from '../../../../scenarios/test-scenario.ts';
import { beginSearch, queryOf, UPKEEP_MS } from '../../../../scenarios/test-search-scenario.ts';

const MIB = 1024 * 1024;
const VECTORS = 'SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 8192 DISTANCE_METRIC L2'.split(' ');

/** Checks that every node lists exactly these conditions, each as its kind and its name. */
function checkConditions(cluster: RedisCluster, expected: readonly string[]): void {
  for (const node of cluster.running()) {
    deepEqual(
      node
        .conditions()
        .map(({ kind, name }) => `${kind} ${name}`)
        .sort(),
      expected,
    );
  }
}

test('all nodes name an index that is nearly full or full, until it is not', async () => {
  const search = await beginSearch(3, { storage: { memoryBytes: 6 * MIB } });
  const { cluster, figuresOf, nodeOf, scenario, world } = search;
  const keys: string[] = [];
  const addVector = async () => {
    keys.push(`v:${keys.length}`);
    await scenario.send('n1', 'HSET', keys.at(-1) as string, 'v', Buffer.alloc(4 * 8192));
    return await scenario.send('n2', ...queryOf('*', 'large'));
  };
  const check = async (expected: readonly string[], problem?: RegExp) => {
    await world.runFor(UPKEEP_MS + NOTICED_MS);
    checkConditions(cluster, expected);
    for (const name of problem === undefined ? [] : cluster.names) {
      const condition = nodeOf(name)
        .conditions()
        .find((each) => each.name === 'n2');
      match(condition?.problem ?? '', problem as RegExp);
      match(condition?.advice ?? '', /^raise --memory, .*drop an index$/);
    }
  };
  const onAllNodes = (kind: string) => cluster.names.map((name) => `${kind} ${name}`);
  const findShare = () => figuresOf('n2').memoryBytes / figuresOf('n2').memoryBytesMax;
  await scenario.send('n2', 'FT.CREATE', 'large', 'PREFIX', 1, 'v:', ...VECTORS);
  while (findShare() < 0.7) await addVector();
  await check([]);
  while (findShare() < 0.8) await addVector();
  await check(
    onAllNodes('index-nearly-full'),
    /indexes of n2 are nearly full, and the largest is large/,
  );
  while (Array.isArray(await addVector()));
  await check(onAllNodes('index-full'), /the index large does not fit into n2/);
  await scenario.send('n1', 'DEL', ...keys.splice(10));
  // A node without queries tries the index again after this time.
  await world.runFor(30_000);
  await check([]);
  while (Array.isArray(await addVector()));
  await check(onAllNodes('index-full'));
  equal(await scenario.send('n3', 'FT.DROPINDEX', 'large'), 'OK');
  await check([]);
});

test('all nodes list a maxmemory that rejects writes, but not one that evicts', async () => {
  const scenario = await RedisScenario.begin({});
  const { cluster, world } = scenario;
  const configure = async (...words: readonly (string | number)[]) => {
    equal(await scenario.send('n1', 'CONFIG', 'SET', ...words), 'OK');
    await world.runFor(5_000);
  };
  await configure('maxmemory', 10_000);
  await scenario.send('n1', 'SET', 'large', '.'.repeat(20_000));
  await world.runFor(5_000);
  match(JSON.stringify(await scenario.send('n2', 'SET', 'small', 1)), /OOM/);
  checkConditions(cluster, ['maxmemory databases']);
  await scenario.send('n3', 'DEL', 'large');
  await world.runFor(5_000);
  checkConditions(cluster, []);
  await scenario.send('n1', 'SET', 'large', '.'.repeat(20_000));
  await configure('maxmemory-policy', 'allkeys-lru');
  checkConditions(cluster, []);
});

test('a node lists the limits that its clients share, while they are nearly reached', async () => {
  const scenario = await RedisScenario.begin({});
  const { info } = scenario.cluster.server('n1') as RespServer;
  const listKinds = () => findServerConditions('n1', info).map(({ kind }) => kind);
  const subscriber = await scenario.connect('n1');
  const patterns = Array.from({ length: 1_900 }, (_, at) => `*${at}*`);
  await scenario.send(subscriber, 'PSUBSCRIBE', ...patterns);
  deepEqual(listKinds(), ['subscription-limit']);
  await scenario.send(subscriber, 'PUNSUBSCRIBE', ...patterns);

  const script = { sha: '', luaFrom: 0, flags: [], isLoaded: true, isSlow: false, overrunCount: 0 };
  info.scripts.known.add({ ...script, text: Buffer.alloc(60 * MIB) });
  deepEqual(listKinds(), ['script-limit']);
  await scenario.send('n1', 'SCRIPT', 'FLUSH');

  const { commandMemory, resultMemory, transactionMemory } = info;
  commandMemory.take(commandMemory.bytesMax);
  deepEqual(listKinds(), ['command-limit']);
  commandMemory.take(-commandMemory.bytesMax);
  transactionMemory.take(transactionMemory.bytesMax);
  resultMemory.takeForCursor(resultMemory.cursorBytesMax);
  deepEqual(listKinds(), ['transaction-limit', 'result-limit']);
  transactionMemory.take(-transactionMemory.bytesMax);
  resultMemory.takeForCursor(-resultMemory.cursorBytesMax);
  deepEqual(listKinds(), []);
});

test('a node lists cursors that are near their number, until they expire', async () => {
  const { cluster, scenario, world } = await beginSearch(1);
  const { info } = cluster.server('n1') as RespServer;
  const listKinds = () => findServerConditions('n1', info).map(({ kind }) => kind);
  const open = 'FT.AGGREGATE docs * WITHCURSOR COUNT 1 MAXIDLE 60000'.split(' ');
  await scenario.sendAll('n1', Array(CURSORS_MAX).fill(open));
  match(await scenario.errorOf('n1', ...open), /open cursors of this index/);
  deepEqual(listKinds(), ['result-limit']);
  await world.runFor(61_000);
  deepEqual(listKinds(), []);
});

test('a node names the index whose lag has refused a query, for a minute', async (t) => {
  const { cluster, find, nodeOf, scenario, world } = await beginSearch(1);
  const { info } = cluster.server('n1') as RespServer;
  await find('n1');
  const { feed } = nodeOf('n1');
  const step = feed.step.bind(feed);
  const { promise: released, resolve: release } = Promise.withResolvers<void>();
  t.mock.method(feed, 'step', async function* (...args: Parameters<typeof step>) {
    await released;
    return yield* step(...args);
  });
  const reply = cluster.connect('n1').send(...queryOf('*'));
  for (let count = 0; count < 50; count++) {
    await scenario.send('n1', 'HSET', 'doc:1', 'size', count);
    await world.runFor(100);
  }
  match(JSON.stringify(await world.settle(reply)), /OVERLOADED/);
  const [condition, ...others] = findServerConditions('n1', info);
  deepEqual([condition?.kind, others], ['index-lag', []]);
  match(condition?.problem ?? '', /the index docs on node n1/);
  release();
  await world.runFor(60_000);
  deepEqual(findServerConditions('n1', info), []);
});

test('definitions and consumers near their limits are a note', async () => {
  const scenario = await RedisScenario.begin({});
  const rule = `~${'k'.repeat(240 * 1024)}`;
  equal(await scenario.send('n1', 'ACL', 'SETUSER', 'large', rule), 'OK');
  await scenario.world.runFor(5_000);
  checkConditions(scenario.cluster, ['definition-limit users']);
  equal(await scenario.send('n1', 'ACL', 'DELUSER', 'large'), 1);
  await scenario.world.runFor(5_000);
  checkConditions(scenario.cluster, []);

  const consumers = Array.from({ length: 256 }, (_, id) => {
    return {
      id,
      name: `reader ${id}`,
      user: 'default',
      database: 0,
      retentionMs: 1,
      registeredMs: 0,
    };
  });
  const indexes = [{ database: 0, words: [rule] }];
  const conditions = findDefinitionLimits({ consumers, indexes, libraries: [rule], users: [] });
  deepEqual(
    conditions.map(({ name }) => name),
    ['function libraries', 'index definitions', 'consumers'],
  );
});
