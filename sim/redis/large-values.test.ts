// Writes of large values share batches, and replace the old values without reading them.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { PutBatch } from '../../src/replication/batch/put-batch.ts';
import { Replica } from '../../src/replication/replica/replica.ts';
import { ValueFiles } from '../../src/storage/values/value-files.ts';
import { PageScenario } from './test-page-scenario.ts';

const KIB = 1024;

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
  const decoded = (['write', 'tryWrite', 'merge'] as const).map((name) => {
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
