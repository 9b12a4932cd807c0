// The ways in which a copy changes apart from a successful put or an entry. Once a node has shown
// such a change, no node may return the earlier state. n1 holds the lease.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { ItemReader } from '../../../../../src/dynamo/protocol/messages/batch-items.ts';
import { LATEST } from '../../../../cluster/cluster.ts';
import { loseRequests, requestsIn } from '../../../../cluster/led-group.ts';
import { ReplyError } from '../../../../cluster/redis-client.ts';
import { LeaseScenario } from '../../../../scenarios/test-lease-scenario.ts';

/** A link with this delay keeps a message from the holder for a while, and keeps the lease. */
const SLOW_LINK_MS = 40;
const KEY = { keyspace: LATEST, key: Buffer.from('k') };
const PUT = { kind: 'put', value: Buffer.from('2'), expiresAt: 0 } as const;

test('a grantor shows its write with W = 3 after the revocation', async () => {
  const s = await LeaseScenario.held();
  s.delay('n2', 'n1', SLOW_LINK_MS);
  void s.node('n2').write({ ...KEY, change: PUT, w: 3 });
  await s.world.runFor(5);
  equal(await s.run('n2', 'GET k'), '2');
  equal(await s.run('n1', 'GET k'), '2');
});

test('a grantor flushes after the revocation', async () => {
  const s = await LeaseScenario.held();
  s.world.network.onFrame = (_from, _to, frame) => {
    if (requestsIn(frame).some(({ kind }) => kind === 'flush')) s.delay('n2', 'n1', SLOW_LINK_MS);
  };
  void s.cluster.connect('n2').send('FLUSHDB');
  while ((await s.run('n3', 'GET k')) !== null) await s.world.runFor(1);
  equal(await s.run('n1', 'GET k'), null);
});

test('a grantor shows its eviction when the holder has it', async () => {
  const s = await LeaseScenario.start();
  await s.run('n1', 'CONFIG SET maxmemory-policy allkeys-lru');
  await s.run('n1', 'CONFIG SET maxmemory 100000');
  s.keepReading('n1');
  await s.untilHeld('n1');
  let evicted: { node: string; key: string } | undefined;
  // Clients write through n1, so the copies that a grantor sends are the tombstones of evictions.
  s.world.network.onFrame = (node, to, frame) => {
    const request = requestsIn(frame).find(({ kind }) => kind === 'store-many');
    if (to !== 'n1' || request?.kind !== 'store-many' || evicted !== undefined) return;
    const reader = new ItemReader(LATEST, request.items);
    ok(reader.next());
    evicted = { node, key: reader.key.view().toString() };
    s.delay(node, 'n1', SLOW_LINK_MS);
  };
  const writer = s.cluster.connect('n1');
  for (let at = 0; at < 200; at++) void writer.send('SET', `key${at}`, 'x'.repeat(1_000));
  await s.world.runUntil(() => evicted !== undefined, 10_000);
  ok(evicted !== undefined);
  equal(await s.run(evicted.node, `GET ${evicted.key}`), null);
  deepEqual(await s.read('n1', `GET ${evicted.key}`), { reply: null, isLocal: true });
});

test('the holder does not show its failed put without repairing a grantor', async () => {
  const s = await LeaseScenario.held('n1', { hintLimits: { bytesMax: 0, windowMs: 0 } });
  const heal = loseRequests(s.world, ({ kind }) => kind.startsWith('store-'));
  ok((await s.run('n1', 'SET k 2')) instanceof ReplyError);
  heal();
  equal(await s.run('n1', 'GET k'), '2');
  await s.world.runFor(10);
  s.cluster.crash('n1');
  equal(await s.run('n2', 'GET k'), '2');
});

test('a read with R = 1 does not spread a put that the holder lacks', async () => {
  const s = await LeaseScenario.held();
  loseRequests(s.world, ({ kind }, from, to) => {
    return kind === 'store-many' && ['n3 n2', 'n2 n1'].includes(`${from} ${to}`);
  });
  const written = await s.world.settle(s.node('n3').write({ ...KEY, change: PUT }));
  ok(written.kind === 'ok');
  void s.cluster.connect('n2').send('SET', 'k', '3');
  await s.world.runFor(2);
  // n2 lacks the first write, so it asks the other replicas, which lack its tentative put.
  const read = s.node('n2').get({ ...KEY, r: 1, after: written.context });
  equal((await s.world.settle(read)).kind, 'found');
  await s.world.runFor(2);
  s.delay('n3', 'n1', 5);
  const shown = await s.run('n3', 'GET k');
  ok(Number(await s.run('n1', 'GET k')) >= Number(shown));
});
