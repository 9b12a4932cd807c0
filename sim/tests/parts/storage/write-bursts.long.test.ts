// Checks that clients that write faster than the disks can flush are slowed down without errors.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../src/cluster/node/node.ts';
import { RedisCluster } from '../../../cluster/redis-cluster.ts';
import { membersFrom, PageScenario } from '../../../scenarios/test-page-scenario.ts';
import { SimWorld } from '../../../world/sim-host.ts';

const OPTIONS = { storage: { memtableBytesMax: 32_768, sealedMax: 2 }, antiEntropyMs: 3_600_000 };
/** The size of each client's values. Only the first size takes the fast path. */
const VALUE_BYTES = [12_000, 20_000, 20_000];
const WRITES_PER_CLIENT = 20;

test('pipelines of large values wait for flushes', async () => {
  const world = new SimWorld(1);
  const cluster = await RedisCluster.started(world, 3, OPTIONS);
  for (const name of cluster.names) world.node(name).directory.setPace({ syncMs: 10 });
  const clients = VALUE_BYTES.map((bytes) => ({ client: cluster.connect('n1'), bytes }));
  const replies = clients.flatMap(({ client, bytes }, number) => {
    return Array.from({ length: WRITES_PER_CLIENT }, (_, index) => {
      return client.send('SET', `${number}:${index}`, 'x'.repeat(bytes)).then(String, String);
    });
  });
  assert.deepEqual([...new Set(await world.settle(Promise.all(replies), 60_000))], ['OK']);
  for (const name of cluster.names) {
    const { writesRefused } = (cluster.node(name) as Node).metrics().engine;
    assert.ok(writesRefused > 0, `the memtables of ${name} were full`);
  }
  for (const { client } of clients) client.close();
  await world.settle(cluster.closeAll());
});

test('a coordinator admits no writes while its own commit log is far behind', async () => {
  const world = new SimWorld(1);
  const cluster = await RedisCluster.started(world, 3, { storage: {}, antiEntropyMs: 3_600_000 });
  // The two other replicas acknowledge each write, so no client waits for this disk.
  world.node('n1').directory.setPace({ syncMs: 100 });
  const node = cluster.node('n1') as Node;
  const [client, reader] = [cluster.connect('n1'), cluster.connect('n1')];
  const value = 'x'.repeat(1_000_000);
  const syncedBytes = () => node.metrics().engine.logBytesWritten;
  const syncedBefore = syncedBytes();
  let backlogMax = 0;
  for (let count = 1; count <= 20; count++) {
    assert.equal(await world.settle(client.send('SET', `${count}`, value), 60_000), 'OK');
    backlogMax = Math.max(backlogMax, count * value.length - (syncedBytes() - syncedBefore));
    assert.equal(await world.settle(reader.send('EXISTS', 'other')), 0);
  }
  assert.ok(backlogMax > 5e6 && backlogMax < 11e6, `${backlogMax} bytes have waited for a sync`);
  for (const each of [client, reader]) each.close();
  await world.settle(cluster.closeAll());
});

test('a node serves its clients while other nodes fill its slow commit log', async () => {
  const world = new SimWorld(1);
  const cluster = await RedisCluster.started(world, 3, { storage: {}, antiEntropyMs: 3_600_000 });
  world.node('n1').directory.setPace({ syncMs: 5_000 });
  const [client, loader] = [cluster.connect('n1'), cluster.connect('n2')];
  const value = 'x'.repeat(1_000_000);
  for (let count = 0; count < 14; count++) {
    assert.equal(await world.settle(loader.send('SET', `${count}`, value)), 'OK');
  }
  for (let count = 0; count < 3; count++) {
    assert.equal(await world.settle(client.send('SET', 'small', `${count}`), 60_000), 'OK');
  }
  world.node('n1').directory.setPace({ syncMs: 1 });
  for (const each of [client, loader]) each.close();
  await world.settle(cluster.closeAll(), 60_000);
});

test('reads neither fail nor wait while writes are stalled', async () => {
  const world = new SimWorld(1);
  const cluster = await RedisCluster.started(world, 3, OPTIONS);
  const readers = cluster.names.map((name) => cluster.connect(name));
  await world.settle(Promise.all(readers.map((reader) => reader.send('SET', 'read', 'value'))));
  await world.runFor(1_000);
  for (const name of cluster.names) world.node(name).directory.setPace({ syncMs: 150 });
  const writers = Array.from({ length: 700 }, () => cluster.connect('n1'));
  for (const [number, writer] of writers.entries()) {
    for (let i = 0; i < 2; i++)
      writer.request(['SET', `${number}:${i}`, 'x'.repeat(400)], () => {});
  }
  const node = cluster.node('n1') as Node;
  const replies: string[] = [];
  let [fullRounds, lateRounds] = [0, 0];
  for (let round = 1; round <= 100; round++) {
    fullRounds += Number(node.gate.isFull('write'));
    for (const reader of readers) reader.request(['GET', 'read'], (got) => replies.push(`${got}`));
    await world.runFor(20);
    lateRounds += Number(replies.length < round * readers.length);
  }
  assert.ok(node.metrics().engine.writesRefused > 0, 'the memtables were full');
  assert.ok(fullRounds >= 10, `writes held all permits in ${fullRounds} rounds`);
  assert.deepEqual([lateRounds, ...new Set(replies)], [0, 'value']);
  for (const name of cluster.names) world.node(name).directory.setPace({ syncMs: 1 });
  for (const each of [...readers, ...writers]) each.close();
  await world.settle(cluster.closeAll(), 60_000);
});

test('a log entry that is larger than all memtables is applied, also after a restart', async () => {
  const scenario = await PageScenario.begin(1, OPTIONS);
  const members = membersFrom(0, 1_000);
  await scenario.add('n1', 'z', members);
  await scenario.crash('n1');
  await scenario.start('n1');
  await scenario.expect('n1', 'z', members);
});
