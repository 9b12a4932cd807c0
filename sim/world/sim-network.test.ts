import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { type Endpoint, FRAME_BYTES_MAX, type Host } from '../../src/base/host/host.ts';
import { QUEUED_BYTES_MAX } from '../../src/base/host/network/outgoing-connection.ts';
import type { Address } from '../../src/base/ids.ts';
import { Listener, networkContract } from '../../test/support/host/network.contract.ts';
import { SimWorld } from './sim-host.ts';

networkContract('sim network', (body) => {
  const world = new SimWorld(1);
  const [here, there] = [world.node('n1').boot(), world.node('n2').boot()];
  return world.settle(
    body({
      here: here.network,
      there: there.network,
      hereAddress: 'n1:0' as Address,
      thereAddress: 'n2:0' as Address,
      clock: here.clock,
    }),
  );
});

interface Peer {
  readonly host: Host;
  readonly heard: Listener;
  readonly endpoint: Endpoint;
}

async function startPeer(world: SimWorld, name: string): Promise<Peer> {
  const host = world.node(name).boot();
  const heard = new Listener();
  const opened = host.network.open(`${name}:7000` as Address, heard);
  return { host, heard, endpoint: await world.settle(opened) };
}

async function twoPeers(seed: number): Promise<{ world: SimWorld; one: Peer; two: Peer }> {
  const world = new SimWorld(seed);
  return { world, one: await startPeer(world, 'n1'), two: await startPeer(world, 'n2') };
}

test('a frame that is too large blocks its connection, but no other', async () => {
  const { world, one, two } = await twoPeers(1);
  const { address } = two.endpoint;
  const heardLengths = () => two.heard.frames.map(({ length }) => length);
  world.network.loseLargeFrames('n1', 'n2');
  for (const bytes of [1_400, 1_401, 1]) one.endpoint.send(address, Buffer.alloc(bytes));
  one.endpoint.send(address, Buffer.alloc(2), 'gossip');
  await world.runFor(1_000);
  deepEqual(heardLengths(), [1_400, 2]);
  ok(one.endpoint.reconnect(address, 'data', 0));
  for (const bytes of [3, 5_000, 4]) one.endpoint.send(address, Buffer.alloc(bytes));
  await world.runFor(1_000);
  deepEqual(heardLengths(), [1_400, 2, 3]);
  world.network.carryLargeFrames('n1', 'n2');
  await world.runFor(2_000);
  deepEqual(heardLengths(), [1_400, 2, 3, 5_000, 4]);
  deepEqual(one.heard.lost, []);
});

test('a one-way cut is silent and leaves the reverse direction open', async () => {
  const { world, one, two } = await twoPeers(1);
  world.network.cut('n1', 'n2');
  one.endpoint.send(two.endpoint.address, Buffer.from('lost'));
  two.endpoint.send(one.endpoint.address, Buffer.from('heard'));
  await world.runFor(1000);
  deepEqual([one.heard.frames.map(String), two.heard.frames], [['heard'], []]);
  deepEqual([one.heard.lost, two.heard.lost], [[], []]);
  world.network.heal('n1', 'n2');
  one.endpoint.send(two.endpoint.address, Buffer.from('healed'));
  await world.runFor(1000);
  deepEqual(two.heard.frames.map(String), ['healed']);
});

test('a partition drops the frames that are in flight', async () => {
  const { world, one, two } = await twoPeers(1);
  one.endpoint.send(two.endpoint.address, Buffer.from('too late'));
  world.network.partition(['n1'], ['n2', 'n3']);
  await world.runFor(1000);
  equal(two.heard.frames.length, 0);
});

test('frames caught in a cut may arrive after it, in order', async () => {
  const { world, one, two } = await twoPeers(1);
  const send = (text: string) => one.endpoint.send(two.endpoint.address, Buffer.from(text));
  world.network.setQuality({ isLikeTcp: true });
  send('before');
  await world.runFor(10);
  send('on its way');
  world.network.cut('n1', 'n2');
  await world.runFor(10);
  send('during');
  await world.runFor(3_000);
  deepEqual(two.heard.frames.map(String), ['before']);
  world.network.heal('n1', 'n2');
  send('after');
  await world.runFor(4_000);
  deepEqual(two.heard.frames.map(String), ['before', 'on its way', 'during', 'after']);
});

test('a connection reset loses in-flight frames and notifies both ends', async () => {
  const { world, one, two } = await twoPeers(1);
  const send = (text: string) => one.endpoint.send(two.endpoint.address, Buffer.from(text));
  two.endpoint.send(one.endpoint.address, Buffer.from('hello'));
  send('before');
  await world.runFor(10);
  send('on its way');
  world.network.reset('n1', 'n2');
  deepEqual([one.heard.lost.length, two.heard.lost.length], [1, 1]);
  send('after');
  await world.runFor(10);
  deepEqual(two.heard.frames.map(String), ['before', 'after']);
});

test('a restarted node receives nothing that was sent to its previous process', async () => {
  const { world, one, two } = await twoPeers(1);
  world.network.setQuality({ isLikeTcp: true, delayMsMin: 500 });
  one.endpoint.send(two.endpoint.address, Buffer.from('old'));
  await world.runFor(10);
  world.node('n2').crash();
  const again = await startPeer(world, 'n2');
  await world.runFor(1_000);
  deepEqual([again.heard.frames, one.heard.lost.length], [[], 1]);
  one.endpoint.send(again.endpoint.address, Buffer.from('new'));
  await world.runFor(1_000);
  deepEqual(again.heard.frames.map(String), ['new']);
});

test('an isolated node receives nothing until it rejoins', async () => {
  const { world, one, two } = await twoPeers(1);
  world.network.isolate('n2');
  one.endpoint.send(two.endpoint.address, Buffer.from('lost'));
  await world.runFor(100);
  world.network.rejoin('n2');
  one.endpoint.send(two.endpoint.address, Buffer.from('heard'));
  await world.runFor(100);
  deepEqual(two.heard.frames.map(String), ['heard']);
});

test('a crash is noticed by connected peers, but not across a cut', async () => {
  for (const isCut of [false, true]) {
    const { world, one, two } = await twoPeers(1);
    one.endpoint.send(two.endpoint.address, Buffer.from('hello'));
    await world.runFor(10);
    if (isCut) world.network.cut('n2', 'n1');
    world.node('n2').crash();
    await world.runFor(10);
    deepEqual(one.heard.lost, isCut ? [] : [two.endpoint.address]);
  }
});

test('frames to a paused node arrive when it resumes', async () => {
  const { world, one, two } = await twoPeers(1);
  world.node('n2').pause();
  for (const text of ['a', 'b', 'c']) one.endpoint.send(two.endpoint.address, Buffer.from(text));
  await world.runFor(1000);
  equal(two.heard.frames.length, 0);
  world.node('n2').resume();
  await world.runFor(1);
  deepEqual(two.heard.frames.map(String), ['a', 'b', 'c']);
});

test('a bad link loses, duplicates, delays and reorders frames as configured', async () => {
  const { world, one, two } = await twoPeers(1);
  const sent = 2000;
  world.network.setLink('n1', 'n2', {
    lossChance: 0.1,
    duplicateChance: 0.2,
    reorderChance: 0.5,
    tailChance: 0.1,
    tailMs: 100,
  });
  for (let n = 0; n < sent; n++) one.endpoint.send(two.endpoint.address, Buffer.from(String(n)));
  await world.runFor(1000);
  const order = two.heard.frames.map(Number);
  const distinct = new Set(order).size;
  ok(Math.abs(distinct / sent - 0.9) < 0.03, `${distinct} of ${sent} arrived`);
  ok(Math.abs(order.length / distinct - 1.2) < 0.05, `${order.length - distinct} doubles`);
  const overtaken = order.filter((n, index) => n < (order[index - 1] ?? 0)).length;
  ok(overtaken > 100, `${overtaken} out of order`);
});

test('a good link keeps the order', async () => {
  const { world, one, two } = await twoPeers(1);
  for (let n = 0; n < 500; n++) one.endpoint.send(two.endpoint.address, Buffer.from(String(n)));
  await world.runFor(1000);
  deepEqual(
    two.heard.frames.map(Number),
    Array.from({ length: 500 }, (_, n) => n),
  );
});

test('a receiver that keeps the view of a frame finds it overwritten', async () => {
  const world = new SimWorld(1);
  const kept: Buffer[] = [];
  const host = world.node('n1').boot();
  const receiver = { onFrame: (frame: Buffer) => void kept.push(frame), onLost: () => undefined };
  await world.settle(host.network.open('n1:7000' as Address, receiver));
  const two = await startPeer(world, 'n2');
  two.endpoint.send('n1:7000' as Address, Buffer.from('view'));
  await world.runFor(10);
  equal(kept.length, 1);
  ok(!kept[0]?.equals(Buffer.from('view')));
});

/** Starts n1 and n2 in the east and n3 in the west, 50 ms and 100 bytes per millisecond apart. */
async function distantPeers() {
  const { world, one, two } = await twoPeers(1);
  const { geography } = world.network;
  geography.place('n1', 'east');
  geography.place('n2', 'east');
  geography.place('n3', 'west');
  geography.separate({ delayMs: 50, bytesPerSecond: 100_000 });
  const far = await startPeer(world, 'n3');
  const heardLengths = () => far.heard.frames.map(({ length }) => length);
  return { world, one, two, far, heardLengths, link: geography.link('east', 'west') };
}

test('connections share the bandwidth of a long link, in each direction', async () => {
  const { world, one, two, far, heardLengths, link } = await distantPeers();
  for (const { endpoint } of [one, two]) endpoint.send(far.endpoint.address, Buffer.alloc(50_000));
  one.endpoint.send(far.endpoint.address, Buffer.alloc(1));
  one.endpoint.send(far.endpoint.address, Buffer.alloc(2), 'gossip');
  one.endpoint.send(two.endpoint.address, Buffer.alloc(3));
  far.endpoint.send(one.endpoint.address, Buffer.alloc(4));
  equal(link.bytesQueued, 100_003);
  await world.runFor(49);
  deepEqual([two.heard.frames.length, one.heard.frames.length], [1, 0]);
  await world.runFor(951);
  deepEqual([heardLengths(), one.heard.frames.length], [[2], 1]);
  await world.runFor(60);
  deepEqual(heardLengths(), [2, 50_000, 1, 50_000]);
  deepEqual([link.bytesCrossed, link.bytesQueued], [100_003, 0]);
});

test('a stopped long link keeps its connections, and then carries their backlog', async () => {
  const { world, one, two, far, heardLengths, link } = await distantPeers();
  one.endpoint.send(far.endpoint.address, Buffer.alloc(1));
  await world.runFor(100);
  link.stop();
  one.endpoint.send(far.endpoint.address, Buffer.alloc(2));
  two.endpoint.send(far.endpoint.address, Buffer.alloc(3));
  await world.runFor(5_000);
  deepEqual([heardLengths(), link.bytesQueued], [[1], 2]);
  deepEqual([one.heard.lost, two.heard.lost], [[], [far.endpoint.address]], 'n2 cannot connect');
  link.resume();
  await world.runFor(100);
  deepEqual(heardLengths(), [1, 2]);
});

test('the backlog of a connection ends with it, and is limited', async () => {
  const { world, one, two, far, heardLengths, link } = await distantPeers();
  const { address } = far.endpoint;
  for (const { endpoint } of [one, two]) endpoint.send(address, Buffer.alloc(50_000));
  ok(one.endpoint.reconnect(address, 'data', 0));
  world.node('n2').crash();
  equal(link.bytesQueued, 0);
  const largest = Buffer.alloc(FRAME_BYTES_MAX);
  for (let count = 0; count < 4; count++) one.endpoint.send(address, largest);
  equal(link.bytesQueued, QUEUED_BYTES_MAX);
  one.endpoint.send(address, Buffer.alloc(1));
  await world.runFor(1_000);
  deepEqual([heardLengths(), link.bytesQueued, one.heard.lost], [[], 0, [address]]);
});
