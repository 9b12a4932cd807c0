// Writes of large values share batches, and replace the old values without reading them.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { LeaderClocks } from '../../../../../src/dynamo/protocol/leader-clocks.ts';
import { TRANSIT_GRACE_MS } from '../../../../../src/dynamo/protocol/peers.ts';
import { ForwardedBatch } from '../../../../../src/dynamo/replication/fast-path/forwarded-batch.ts';
import { PutBatch } from '../../../../../src/dynamo/replication/fast-path/put-batch.ts';
import { Forwarder } from '../../../../../src/dynamo/replication/quorum/forwarder.ts';
import { Replica } from '../../../../../src/dynamo/replication/replica/replica.ts';
import type { StoredSpan } from '../../../../../src/parts/storage/engine.ts';
import { LogStructuredEngine } from '../../../../../src/parts/storage/log-structured-engine.ts';
import { ValueFiles } from '../../../../../src/parts/storage/values/value-files.ts';
import { PageScenario } from '../../../../scenarios/test-page-scenario.ts';

const KIB = 1024;
const REQUEST_MS = 3_000;

test('a SET of a large value is batched, and no replica reads the old value', async (t) => {
  const scenario = await PageScenario.begin(3, { storage: { memtableBytesMax: 256 * KIB } });
  const { cluster, world } = scenario;
  const client = cluster.connect('n1');
  const setAll = async (prefix: string, count: number, value: string) => {
    const commands = Array.from({ length: count }, (_, at) => ['SET', prefix + at, value]);
    deepEqual(await world.settle(client.sendTogether(commands)), Array(count).fill('OK'));
    await world.runFor(100);
  };
  await setAll('a', 20, 'old'.repeat(7 * KIB));
  await setAll('b', 1, 'old'.repeat(341 * KIB));
  // These writes push the others out of the memtables.
  for (let round = 0; round < 5; round++) await setAll('c', 1, '.'.repeat(256 * KIB));
  for (const name of cluster.names) world.node(name).directory.setPace({ memoryShare: 1 });

  const valueReads = t.mock.method(ValueFiles.prototype, 'read').mock;
  const batches = t.mock.method(PutBatch.prototype, 'send').mock;
  const decoded = (['write', 'tryPut', 'merge'] as const).map((name) => {
    return t.mock.method(Replica.prototype, name).mock;
  });
  await setAll('a', 20, 'new'.repeat(7 * KIB));
  await setAll('b', 1, 'new'.repeat(341 * KIB));
  equal(valueReads.callCount(), 0);
  deepEqual(
    decoded.map((calls) => calls.callCount()),
    [0, 0, 0],
  );
  ok(batches.callCount() <= 10, `${batches.callCount()} batches`);

  equal(await scenario.send('n2', 'DBSIZE'), 22);
  ok((await scenario.send('n3', 'GET', 'a7')) === 'new'.repeat(7 * KIB));
  ok((await scenario.send('n2', 'GET', 'b0')) === 'new'.repeat(341 * KIB));
});

test('a GET of a large value uses no peeked bytes after the next call to the engine', async (t) => {
  const scenario = await PageScenario.begin(3, { storage: { memtableBytesMax: 256 * KIB } });
  const value = 'x'.repeat(21 * KIB);
  await scenario.send('n1', 'SET', 'large', value);
  for (let round = 0; round < 5; round++) {
    await scenario.send('n1', 'SET', 'filler', '.'.repeat(256 * KIB));
    await scenario.world.runFor(100);
  }
  for (const name of scenario.cluster.names)
    scenario.world.node(name).directory.setPace({ memoryShare: 1 });
  const engine = LogStructuredEngine.prototype;
  const { get } = engine;
  const peeks = t.mock.method(engine, 'peekPrefix').mock;
  const gets = t.mock.method(
    engine,
    'get',
    function (this: typeof engine, ...args: Parameters<typeof get>) {
      const peeked: StoredSpan | undefined = peeks.calls.at(-1)?.arguments[1];
      peeked?.pointAt(Buffer.alloc(peeked.length));
      return get.apply(this, args);
    },
  );
  ok((await scenario.send('n1', 'GET', 'large')) === value);
  equal(gets.mock.callCount(), 1, 'a replica confirms the version, so the read is not repeated');
});

test('large values count toward the memory of a pipeline', async (t) => {
  const server = { limits: { pipelinedBytesMax: 512 * KIB } };
  const { cluster, world } = await PageScenario.begin(3, { server });
  const added = t.mock.method(PutBatch.prototype, 'add').mock;
  const commands = Array.from({ length: 12 }, (_, at) => ['SET', at, '.'.repeat(64 * KIB)]);
  for (const name of ['n2', 'n3']) world.node(name).directory.setPace({ syncMs: 1_000 });
  const replies = cluster.connect('n1').sendTogether(commands);
  await world.runFor(10);
  equal(added.callCount(), 4);
  for (const name of ['n2', 'n3']) world.node(name).directory.setPace({ syncMs: 1 });
  await world.settle(replies);
  equal(added.callCount(), 12);
});

/** Pipelines SETs of up to 1 MiB, checks the values, and returns how many were forwarded. */
async function setLargeValues(scenario: PageScenario, beforeSending?: () => void) {
  const { cluster, world } = scenario;
  const valueAt = (at: number) => `${at % 10}`.repeat(at < 38 ? 40 * KIB : 1_024 * KIB);
  const commands = Array.from({ length: 40 }, (_, at) => ['SET', `key:${at}`, valueAt(at)]);
  // A node forwards in batches only when it has read the clocks of its peers.
  for (const [, key] of commands) await scenario.send('n1', 'SET', key!, '');
  const { batched, unbatched } = (cluster.node('n1') as Node).plain.counters;
  const [before, unbatchedBefore] = [{ ...batched }, { ...unbatched }];
  beforeSending?.();
  deepEqual(await world.settle(cluster.connect('n1').sendTogether(commands)), Array(40).fill('OK'));
  const forwarded = batched.forwarded - before.forwarded;
  deepEqual([batched.local - before.local + forwarded, unbatched], [40, unbatchedBefore]);
  for (const [, key, value] of commands) ok((await scenario.send('n2', 'GET', key!)) === value);
  return forwarded;
}

test('forwarded SETs of large values share batches', async (t) => {
  const scenario = await PageScenario.begin(6, { requestMs: REQUEST_MS });
  const sent = t.mock.method(LeaderClocks.prototype, 'forward').mock;
  const forwarded = await setLargeValues(scenario, () => sent.resetCalls());
  const batches = sent.calls.filter((call) => call.arguments[1](0).kind === 'coordinate-many');
  ok(forwarded >= 15 && batches.length < forwarded, `${batches.length} for ${forwarded} writes`);
  const budgetsMs = batches.map((call) => call.arguments[2]);
  ok(Math.min(...budgetsMs) > REQUEST_MS + TRANSIT_GRACE_MS, `timeouts of ${budgetsMs} ms`);
});

/** Returns six nodes, and a key whose SETs n1 forwards in batches. */
async function beginForwarding() {
  const scenario = await PageScenario.begin(6, { requestMs: REQUEST_MS });
  const { batched } = scenario.cluster.node('n1')!.plain.counters;
  let count = 0;
  while (batched.forwarded === 0) await scenario.send('n1', 'SET', ++count, '');
  return { scenario, world: scenario.world, key: count };
}

test('a large SET whose batch is late is retried within its transfer time', async (t) => {
  const { scenario, world, key } = await beginForwarding();
  const { send } = ForwardedBatch.prototype;
  const sent = t.mock.method(ForwardedBatch.prototype, 'send', function (this: ForwardedBatch) {
    void world.sleep(REQUEST_MS + 100).then(() => send.call(this));
  }).mock;
  equal(await scenario.send('n1', 'SET', key, '.'.repeat(1_024 * KIB)), 'OK');
  match(await scenario.errorOf('n1', 'SET', key, 'small'), /^NOREPLICAS/);
  equal(sent.callCount(), 2);
});

test('a large SET is retried within its transfer time if the topology has changed', async (t) => {
  const { scenario, world, key } = await beginForwarding();
  const written = t.mock.method(Forwarder.prototype, 'write').mock;
  written.mockImplementationOnce(async () => {
    const changing = scenario.cluster.connect('n2').send('ACL', 'SETUSER', 'new');
    await Promise.all([changing, world.sleep(REQUEST_MS + 100)]);
    return { kind: 'not-applied', got: 0, needed: 2 };
  });
  equal(await scenario.send('n1', 'SET', key, '.'.repeat(1_100 * KIB)), 'OK');
  equal(written.callCount(), 2);
});

test('linearizable SETs of large values are batched', async () => {
  const keyspaces = [{ ...DEFAULT_KEYSPACE, isLinearizable: true, isSloppy: false }];
  await setLargeValues(await PageScenario.begin(3, { keyspaces }));
});

test('forwarded SETs of large values to one key stay in order', async () => {
  const scenario = await PageScenario.begin(6);
  for (const key of ['a', 'b', 'c', 'd']) {
    const values = [600 * KIB, 10, 20 * KIB, 20, 30 * KIB].map((bytes) => '.'.repeat(bytes));
    const commands = values.flatMap((value) => [
      ['SET', key, value],
      ...(value.length > 20 ? [['GET', key]] : []),
    ]);
    const replies = await scenario.world.settle(
      scenario.cluster.connect('n1').sendTogether(commands),
    );
    const lengths = replies.map((reply) => String(reply).length);
    deepEqual(lengths, [2, 600 * KIB, 2, 2, 20 * KIB, 2, 2, 30 * KIB]);
  }
  ok((scenario.cluster.node('n1') as Node).plain.counters.batched.forwarded > 0);
});
