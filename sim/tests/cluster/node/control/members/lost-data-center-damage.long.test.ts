// What the survivors of a data center may have only in part: collections and transactions.

import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { withCollections } from '../../../../../../src/cluster/keyspace/slot-reads/collection-parts.ts';
import { encodeObject } from '../../../../../../src/dynamo/causality/object-format.ts';
import { DEFAULT_KEYSPACE } from '../../../../../../src/dynamo/protocol/keyspace.ts';
import { slotOf } from '../../../../../../src/dynamo/ring/slot.ts';
import { NEVER_MS } from '../../../../../cluster/data-centers.ts';
import { FakePeer } from '../../../../../cluster/fake-peer.ts';
import { LossScenario } from '../../../../../scenarios/test-loss-scenario.ts';

const FIELDS = Array.from({ length: 100 }, (_, at) => [`field ${at}`, 'x'.repeat(100)]).flat();

test('a collection without its pages is named, stops no query, and can be replaced', async () => {
  const sim = await LossScenario.begin({ sites: { east: 2, west: 1 }, antiEntropyMs: NEVER_MS });
  const damaged = ['doc:deleted', 'doc:overwritten'];
  equal(await sim.send('n1', ...'FT.CREATE docs PREFIX 1 doc: SCHEMA color TAG'.split(' ')), 'OK');
  equal(await sim.send('n1', 'HSET', 'doc:whole', 'color', 'red', ...FIELDS), 101);
  await sim.world.runFor(1_000);
  await sim.cutOff(['n3'], 'cut');
  for (const key of damaged)
    equal(await sim.send('n1', 'HSET', key, 'color', 'red', ...FIELDS), 101);
  // Read repair can bring a head to a replica that has missed its entry.
  await sim.world.runFor(1_000);
  const { objects } = await sim.world.settle(sim.cluster.durableContents('n1'));
  for (const name of sim.in('east')) sim.cluster.crash(name);
  sim.world.network.healAll();
  const peer = new FakePeer(sim.world, sim.cluster, 'n1');
  for (const [requestId, name] of damaged.entries()) {
    const key = Buffer.from(name);
    const at = { keyspace: DEFAULT_KEYSPACE.number, slot: slotOf(key), key };
    const object = encodeObject(objects.get(`${at.keyspace}/${name}`)!);
    const request = { kind: 'store-copy', ...at, object } as const;
    await sim.world.settle(peer.send('n3', { kind: 'request', requestId, request }));
  }
  await sim.world.runFor(100);
  sim.world.node('n1').crash();
  await sim.giveUp(['east']);
  await sim.finishMigrations();
  match(JSON.stringify(await sim.send('n3', 'HGETALL', 'doc:deleted')), /missing a page/);

  const { snapshots } = sim.node('n3');
  const { id, keyspaces } = await sim.world.settle(snapshots.take('default'));
  const target = { id, name: 'default' };
  const slots = [...damaged, 'doc:whole'].map((key) => slotOf(Buffer.from(key)));
  const request = { slots: slots.sort((a, b) => a - b) };
  const { parts } = await sim.world.settle(snapshots.copies(target, request));
  const read = (onDamaged?: (key: Buffer) => void) => {
    const readChunk = (cursor: Buffer) => snapshots.chunk(target, cursor);
    const all = withCollections(keyspaces[0]!.number, parts, readChunk, onDamaged);
    return sim.world.settle(Array.fromAsync(all));
  };
  const named: string[] = [];
  await read((key) => named.push(String(key)));
  deepEqual(named.sort(), damaged);
  await rejects(read(), /missing a page of the collection "doc:/);
  await sim.world.settle(snapshots.release(id));

  const query = ['FT.SEARCH', 'docs', '@color:{red}', 'NOCONTENT'];
  deepEqual(await sim.send('n3', ...query), [1, 'doc:whole']);
  equal(await sim.send('n3', 'DEL', 'doc:deleted'), 1);
  equal(await sim.send('n3', 'SET', 'doc:overwritten', 'v'), 'OK');
  equal(await sim.send('n3', 'HSET', 'doc:deleted', 'color', 'red', ...FIELDS), 101);
  equal(await sim.send('n3', 'GET', 'doc:overwritten'), 'v');
  equal(((await sim.send('n3', ...query)) as unknown[])[0], 2);
});

test('the keys of a transaction that was open at the loss are logged, and unlocked', async () => {
  const keyspace = { n: 3, copies: { east: 2, west: 1 } };
  const sim = await LossScenario.begin({
    sites: { east: 2, west: 2 },
    keyspace,
    cluster: { gatherBytesMax: 0 },
  });
  const keys = ['n3', 'n4'].map((name) => {
    const candidates = Array.from({ length: 20 }, (_, index) => `key${index}`);
    return candidates.find((key) => sim.cluster.holders(`0/${key}`).includes(name)) as string;
  });
  const script = "redis.call('INCR', KEYS[1]); return redis.call('INCR', KEYS[2])";
  equal(await sim.send('n1', 'EVAL', script, 2, ...keys), 1);
  await sim.world.runFor(1_000);
  // The survivor of the second group gets nothing of the next transaction.
  sim.world.network.partition(['n4'], ['n1', 'n2']);
  equal(await sim.send('n1', 'EVAL', script, 2, ...keys), 2);
  await sim.world.runFor(4);
  await sim.lose('east');
  await sim.giveUp(['east']);
  await sim.finishMigrations();
  const warnings = sim.world.logLines().filter(({ event }) => /may be incomplete/.test(event));
  deepEqual([...new Set(warnings.map(({ fields }) => fields.keys))], [keys[0]]);
  equal(await sim.send('n3', 'DEL', ...keys), 2);
  ok((await sim.send('n4', 'EVAL', script, 2, ...keys)) === 1);
});
