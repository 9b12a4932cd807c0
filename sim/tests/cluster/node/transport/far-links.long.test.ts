// Tests the flow control between data centers, on links with a delay and a bandwidth.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { ByteReader } from '../../../../../src/base/bytes.ts';
import { QUEUE_BYTES_MAX } from '../../../../../src/cluster/node/transport/far/far-link.ts';
import { DEFERRED_MS_MAX } from '../../../../../src/cluster/node/transport/far/far-links.ts';
import type { ConsistencyLevel } from '../../../../../src/dynamo/protocol/consistency-level.ts';
import { readHeader } from '../../../../../src/dynamo/protocol/wire/wire.ts';
import { LATEST } from '../../../../cluster/cluster.ts';
import {
  type DataCenterOptions,
  NEVER_MS,
  RedisDataCenters,
  requestKindsOf,
} from '../../../../cluster/data-centers.ts';
import { SimRandom } from '../../../../world/sim-random.ts';

const KB = 1_000;
const LINK = { delayMs: 75, bytesPerSecond: 100 * KB };

function randomBytesOf(seed: number, length: number): Buffer {
  return new SimRandom(seed).bytes(length);
}

async function start(options: DataCenterOptions = {}) {
  const defaults = { sites: { east: 1, west: 3 }, link: LINK, gossip: 'wan', storage: {} } as const;
  const sim = new RedisDataCenters(1, { ...defaults, antiEntropyMs: NEVER_MS, ...options });
  await sim.start();
  await sim.world.runFor(2_000);
  sim.crossings.clear();
  return sim;
}

/** Writes values that cannot be compressed at n1, and returns the replies. */
async function writeSteadily(sim: RedisDataCenters, load: { count: number; everyMs: number }) {
  const client = sim.cluster.connect('n1');
  const replies = [];
  for (let key = 0; key < load.count; key++) {
    replies.push(client.send('SET', `key-${key}`, randomBytesOf(key, 10 * KB)));
    await sim.world.runFor(load.everyMs);
  }
  return new Set(await sim.world.settle(Promise.all(replies)));
}

function linkOf(sim: RedisDataCenters) {
  const [link] = sim.node('n1').metrics().dataCenterLinks;
  ok(link !== undefined);
  return link;
}

/** Waits until the west has everything, and returns how often `bytes` have crossed by then. */
async function countCrossings(sim: RedisDataCenters, fromBytes: number, bytes: number) {
  const isDone = () => linkOf(sim).lagMs === 0 && sim.node('n1').metrics().hintsPending.size === 0;
  await sim.world.pollUntil(isDone, 120_000);
  await sim.world.runFor(3_000);
  return (sim.link('east', 'west').bytesCrossed - fromBytes) / bytes;
}

function put(sim: RedisDataCenters, key: string, value: Buffer, w: ConsistencyLevel) {
  const change = { kind: 'put', value, expiresAt: 0 } as const;
  return sim.node('n1').write({ keyspace: LATEST, key: Buffer.from(key), change, w });
}

test('a half-full link that stops for two seconds carries each write once', async () => {
  const sim = await start();
  const fromBytes = sim.link('east', 'west').bytesCrossed;
  const { geography } = sim.world.network;
  sim.world.after(2_000, 'the link stops', () => geography.stop('east', 'west'));
  sim.world.after(4_000, 'the link resumes', () => geography.resume('east', 'west'));
  deepEqual(await writeSteadily(sim, { count: 50, everyMs: 200 }), new Set(['OK']));
  ok(linkOf(sim).queuedBytes < 30 * KB, `${linkOf(sim).queuedBytes} bytes are queued`);
  deepEqual([...sim.crossings.keys()], ['east>west relay']);
  equal(sim.crossings.get('east>west relay'), 50);
  equal(sim.node('n1').metrics().hints.kept, 0);
  ok((await countCrossings(sim, fromBytes, 500 * KB)) < 1.3);
});

test('a burst waits in the node, not in its sockets, and crosses once', async () => {
  const sim = await start();
  const link = sim.link('east', 'west');
  const fromBytes = link.bytesCrossed;
  deepEqual(await writeSteadily(sim, { count: 80, everyMs: 1 }), new Set(['OK']));
  ok(linkOf(sim).queuedBytes > 700 * KB);
  ok(link.bytesQueued < 130 * KB, `${link.bytesQueued} bytes are in the sockets`);
  // A write that needs the other data center passes the backlog.
  const urgent = await sim.world.settle(put(sim, 'urgent', Buffer.from('v'), 'each-quorum'));
  ok(urgent.kind === 'ok' || urgent.kind === 'indeterminate');
  await sim.world.runFor(1_000);
  equal(await sim.value('n2', 'urgent'), 'v');
  equal(await sim.value('n2', 'key-79'), undefined);
  const crossings = await countCrossings(sim, fromBytes, 800 * KB);
  ok(crossings < 1.15, `the burst has crossed ${crossings} times`);
  equal(sim.node('n1').metrics().peers.relaysRepeated, 0);
});

test('writes that wait too long become hints without being sent', async () => {
  const sites = { east: 1, west: 3 };
  const sim = await start({ sites, keyspace: { n: 2, copies: { east: 1, west: 1 } } });
  const fromBytes = sim.link('east', 'west').bytesCrossed;
  const count = (1.5 * DEFERRED_MS_MAX) / 100;
  deepEqual(await writeSteadily(sim, { count, everyMs: 1 }), new Set(['OK']));
  const crossings = await countCrossings(sim, fromBytes, count * 10 * KB);
  ok(sim.node('n1').metrics().hints.kept > 0);
  ok(crossings < 1.3, `the burst has crossed ${crossings} times`);
  equal(sim.crossings.get('east>west store-hints'), undefined);
  equal(sim.crossings.get('east>west store-hint'), undefined);
});

test('a write that times out while it is under way does not also become a hint', async () => {
  const sim = await start();
  const fromBytes = sim.link('east', 'west').bytesCrossed;
  const outcome = put(sim, 'key', randomBytesOf(1, 300 * KB), 'each-quorum');
  equal((await sim.world.settle(outcome)).kind, 'indeterminate');
  ok(linkOf(sim).queuedBytes > 0);
  ok((await countCrossings(sim, fromBytes, 300 * KB)) < 1.15);
  equal(sim.node('n1').metrics().hints.kept, 0);
  equal(await sim.send('n3', 'STRLEN', 'key'), 300 * KB);
});

test('a queued write keeps the epoch by which it was routed', async () => {
  const sim = await start({ sites: { east: 1, west: 2 } });
  const node = sim.node('n1');
  const { epoch } = node.topology;
  await writeSteadily(sim, { count: 60, everyMs: 1 });
  void node.changeLibraries(() => ['#!lua name=unused']);
  await sim.world.runUntil(() => node.topology.epoch > epoch);
  const epochs = new Set<number>();
  sim.world.network.onFrame = (from, _, frame) => {
    if (from !== 'n1' || !requestKindsOf(frame).includes('relay')) return;
    epochs.add(readHeader(new ByteReader(frame)).epoch);
  };
  await sim.world.pollUntil(() => linkOf(sim).lagMs === 0, 20_000);
  deepEqual([...epochs], [epoch]);
});

test('values are compressed', async () => {
  const sim = await start({ sites: { east: 1, west: 1 } });
  const fromBytes = linkOf(sim).bytesSent;
  const value = 'a sentence that repeats. '.repeat(4_000);
  equal(await sim.send('n1', 'SET', 'key', value), 'OK');
  await sim.world.runFor(2_000);
  equal(await sim.value('n2', 'key'), value);
  const share = (linkOf(sim).bytesSent - fromBytes) / value.length;
  ok(share < 0.3, `the link has carried ${share} of the value`);
});

test('the queue of a stopped link is bounded, and near clients do not notice', async () => {
  const sim = await start({ sites: { east: 1, west: 1 }, link: { delayMs: 75 } });
  const value = randomBytesOf(1, 1_000 * KB);
  sim.world.network.geography.stop('east', 'west');
  for (let key = 0; key < 22; key++) equal(await sim.send('n1', 'SET', `key-${key}`, value), 'OK');
  await sim.world.runFor(100);
  ok(linkOf(sim).queuedBytes < QUEUE_BYTES_MAX.deferred + 2 * value.length);
  ok(sim.link('east', 'west').bytesQueued < value.length);
  ok(sim.node('n1').metrics().hints.kept >= 4);
  sim.world.network.geography.resume('east', 'west');
  await sim.world.pollUntil(() => linkOf(sim).lagMs === 0, 60_000);
  equal(await sim.send('n2', 'STRLEN', 'key-21'), value.length);
});

test('a node that stops leaves hints for the writes in its queue', async () => {
  const sim = await start({ link: { ...LINK, bytesPerSecond: 50 * KB } });
  const client = sim.cluster.connect('n1');
  const keys = Array.from({ length: 600 }, (_, key) => `key-${key}`);
  const replies = keys.map((key, seed) => client.send('SET', key, randomBytesOf(seed, KB)));
  await sim.world.settle(Promise.all(replies));
  client.close();
  await sim.world.settle(sim.cluster.stop('n1'));
  sim.link('east', 'west').quality = { delayMs: LINK.delayMs };
  await sim.world.settle(sim.cluster.start('n1'));
  await sim.world.pollUntil(() => sim.node('n1').metrics().hintsPending.size === 0, 60_000);
  for (const key of keys) ok((await sim.value('n3', key, 'one')) !== undefined, `${key} is lost`);
});

test('the writes of a client pass the hints that wait for the link', async () => {
  const sim = await start({ sites: { east: 1, west: 1 }, cluster: { requestMs: 3_000 } });
  await sim.cutOff(['n2'], 'crash');
  for (let key = 0; key < 3; key++) {
    equal(await sim.send('n1', 'SET', `missed-${key}`, randomBytesOf(key, 500 * KB)), 'OK');
  }
  await sim.bringBack(['n2'], 'crash');
  const link = sim.link('east', 'west');
  await sim.world.runUntil(() => linkOf(sim).queuedBytes > 400 * KB);
  for (let key = 0; key < 5; key++) {
    const fromBytes = link.bytesCrossed;
    const outcome = put(sim, `key-${key}`, Buffer.from('v'), 'each-quorum');
    equal((await sim.world.settle(outcome)).kind, 'ok');
    const aheadBytes = link.bytesCrossed - fromBytes;
    ok(aheadBytes < 100 * KB, `${aheadBytes} bytes have crossed before the write`);
  }
  ok(sim.node('n1').metrics().hintsPending.size > 0);
});

test('a delegate stays until it hangs, and then its relays take another', async () => {
  const sim = await start();
  const delegates: string[] = [];
  sim.world.network.onFrame = (from, to, frame) => {
    const isRelay = from === 'n1' && requestKindsOf(frame).includes('relay');
    if (isRelay && delegates.at(-1) !== to) delegates.push(to);
  };
  await writeSteadily(sim, { count: 30, everyMs: 1 });
  await sim.world.runFor(1_000);
  const [first = ''] = delegates;
  sim.world.node(first).pause();
  await sim.world.pollUntil(() => linkOf(sim).lagMs === 0, 20_000);
  equal(delegates.length, 2);
  await sim.world.runFor(100);
  for (const name of sim.in('west').filter((each) => each !== first)) {
    for (let key = 0; key < 30; key++) ok(await sim.value(name, `key-${key}`, 'one'));
  }
});

test('a delegate that reaches no neighbor is bypassed, and then replaced', async () => {
  const sim = await start({ cluster: { requestMs: 3_000 } });
  const delegates: string[] = [];
  sim.world.network.onFrame = (from, to, frame) => {
    if (from === 'n1' && requestKindsOf(frame).includes('relay')) delegates.push(to);
  };
  equal((await sim.put('n1', 'key', 'a', 'all')).kind, 'ok');
  const [first = ''] = delegates;
  const neighbors = sim.in('west').filter((name) => name !== first);
  sim.world.network.partition([first], neighbors);
  equal((await sim.put('n1', 'key', 'b', 'all')).kind, 'ok');
  equal(sim.node('n1').metrics().peers.relaysRepeated, 2);
  equal((await sim.put('n1', 'key', 'c', 'each-quorum')).kind, 'ok');
  equal(sim.node('n1').metrics().peers.relaysRepeated, 2);
  deepEqual(
    delegates.map((name) => name === first),
    [true, true, false],
  );
});

test('idle data centers exchange less than 5 KB/s, and notice a stalled link', async () => {
  const sim = await start({ sites: { east: 3, west: 3 }, antiEntropyMs: 10_000 });
  equal(await sim.send('n4', 'INCR', 'counter'), 1);
  const countBytes = () =>
    sim.link('east', 'west').bytesCrossed + sim.link('west', 'east').bytesCrossed;
  const fromBytes = countBytes();
  await sim.world.runFor(60_000);
  const bytesPerSecond = (countBytes() - fromBytes) / 60;
  ok(bytesPerSecond < 4.5 * KB, `${bytesPerSecond} bytes cross in a second`);
  for (const from of sim.in('east')) {
    for (const to of sim.in('west')) sim.world.network.loseLargeFrames(from, to, 9_000);
  }
  const isNoticed = (name: string) => sim.node(name).membersAlive === 3;
  await sim.world.pollUntil(() => sim.cluster.names.every(isNoticed), 70_000);
});
