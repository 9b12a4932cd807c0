// Tests that subscribers stay connected while another data center is away, and that they are still
// disconnected if they have missed a message.

import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { BACKLOG_BYTES_MAX } from '../../../../../src/redis/services/pubsub/outgoing-stream.ts';
import { NEVER_MS, RedisDataCenters } from '../../../../cluster/data-centers.ts';
import type { RedisClient } from '../../../../cluster/redis-client.ts';

/** Long enough for the nodes to notice a failure, and for every guard to strike. */
const SETTLE_MS = 25_000;

async function start(sites: Record<string, number>, notifyKeyspaceEvents?: string) {
  const sim = new RedisDataCenters(1, {
    sites,
    link: { delayMs: 40 },
    gossip: 'wan',
    antiEntropyMs: NEVER_MS,
    cluster: { storage: {}, server: { notifyKeyspaceEvents } },
  });
  await sim.start();
  // Like real clocks, these advance between two readings in the same tick.
  for (const name of sim.cluster.names) sim.world.node(name).processor.stepMs = 0.001;
  return sim;
}

async function subscribe(sim: RedisDataCenters, node: string, channel: string) {
  const subscriber = sim.cluster.connect(node);
  await sim.world.settle(subscriber.send('SUBSCRIBE', channel));
  await sim.world.runFor(1_000);
  return subscriber;
}

/** Cuts a data center off from all others, and waits until that is noticed. */
async function cut(sim: RedisDataCenters, site: string): Promise<void> {
  sim.world.network.partition(sim.in(site), sim.outside(site));
  await sim.world.runFor(SETTLE_MS);
}

async function heal(sim: RedisDataCenters): Promise<void> {
  sim.world.network.healAll();
  await sim.world.runFor(SETTLE_MS);
}

function stateOf({ isClosed, pushes }: RedisClient): string {
  return isClosed ? 'closed' : pushes.map((push) => push.at(-1)).join();
}

for (const sites of [
  { east: 3, west: 3 },
  { east: 3, west: 2 },
  { east: 2, west: 1 },
]) {
  const layout = Object.values(sites).join(' + ');
  test(`${layout}: subscribers get their own side during a cut, and the other later`, async () => {
    const sim = await start(sites);
    const subscribers: RedisClient[] = [];
    for (const site of ['east', 'west']) {
      subscribers.push(await subscribe(sim, sim.in(site)[0] as string, 'news'));
    }
    await cut(sim, 'west');
    for (const site of ['east', 'west']) {
      equal(await sim.send(sim.in(site).at(-1) as string, 'PUBLISH', 'news', site), 1);
    }
    await sim.world.runFor(100);
    deepEqual(subscribers.map(stateOf), ['east', 'west']);
    await heal(sim);
    deepEqual(subscribers.map(stateOf), ['east,west', 'west,east']);
  });
}

test('subscribers stay when one of two data centers returns before the other', async () => {
  const sim = await start({ east: 1, west: 1, north: 1 });
  const subscriber = await subscribe(sim, 'n1', 'news');
  await cut(sim, 'east');
  await sim.send('n3', 'PUBLISH', 'news', 'north');
  sim.world.network.healAll();
  await cut(sim, 'north');
  equal(stateOf(subscriber), '');
  await heal(sim);
  equal(stateOf(subscriber), 'north');
});

test('a near node that restarts during a cut disconnects nobody', async () => {
  const sim = await start({ east: 3, west: 3 });
  const subscriber = await subscribe(sim, 'n1', 'news');
  await cut(sim, 'west');
  sim.cluster.crash('n2');
  await sim.world.runFor(SETTLE_MS);
  await sim.world.settle(sim.cluster.start('n2'));
  await sim.world.runFor(5_000);
  await sim.send('n2', 'PUBLISH', 'news', 'back');
  await sim.world.runFor(100);
  equal(stateOf(subscriber), 'back');
});

for (const end of ['dies', 'restarts']) {
  test(`a far node that ${end} with the messages of a cut disconnects`, async () => {
    const sim = await start({ east: 2, west: 1 });
    const subscriber = await subscribe(sim, 'n3', 'news');
    await cut(sim, 'west');
    await sim.send('n1', 'PUBLISH', 'news', 'lost');
    sim.cluster.crash('n1');
    if (end === 'restarts') await sim.world.settle(sim.cluster.start('n1'));
    equal(stateOf(subscriber), '');
    await heal(sim);
    equal(stateOf(subscriber), 'closed');
  });
}

test('a backlog that overflows during a cut disconnects only its subscribers', async () => {
  const sim = await start({ east: 2, west: 1 });
  const subscribers = [await subscribe(sim, 'n3', 'news'), await subscribe(sim, 'n3', 'chat')];
  await cut(sim, 'west');
  for (const letter of 'abc') {
    await sim.send('n1', 'PUBLISH', 'news', letter.repeat(BACKLOG_BYTES_MAX / 2));
  }
  await sim.send('n1', 'PUBLISH', 'chat', 'kept');
  await heal(sim);
  deepEqual(subscribers.map(stateOf), ['closed', 'kept']);
});

test('a data center with too few replicas for expiries disconnects their subscribers', async () => {
  const sim = await start({ east: 2, west: 1 }, 'Ex');
  const expired = '__keyevent@0__:expired';
  const subscribers = [
    await subscribe(sim, 'n1', expired),
    await subscribe(sim, 'n3', expired),
    await subscribe(sim, 'n3', 'news'),
  ];
  await cut(sim, 'west');
  await sim.send('n2', 'SET', 'key', 1, 'PX', 100);
  await sim.world.runFor(2_000);
  deepEqual(subscribers.map(stateOf), ['key', 'closed', '']);
});

test('a node that is also cut off from its own data center disconnects', async () => {
  const sim = await start({ east: 2, west: 1 });
  const subscriber = await subscribe(sim, 'n1', 'news');
  sim.world.network.isolate('n1');
  await sim.world.runFor(SETTLE_MS);
  equal(stateOf(subscriber), 'closed');
});
