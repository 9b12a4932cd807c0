// Tests that the keyspace events of an active-active keyspace do not depend on another data center.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { ACTIVE_ACTIVE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { NEVER_MS, RedisDataCenters } from '../../../../cluster/data-centers.ts';
import type { RedisClient } from '../../../../cluster/redis-client.ts';

const DELAY_MS = 40;
/** Long enough for the nodes to notice a failure, and for every guard to strike. */
const SETTLE_MS = 25_000;

async function start(classes: string, sites = { east: 3, west: 3 }) {
  const sim = new RedisDataCenters(1, {
    sites,
    keyspace: ACTIVE_ACTIVE,
    link: { delayMs: DELAY_MS },
    gossip: 'wan',
    antiEntropyMs: NEVER_MS,
    cluster: { storage: {}, server: { notifyKeyspaceEvents: classes } },
  });
  await sim.start();
  return sim;
}

async function subscribe(sim: RedisDataCenters, node: string, channel: string) {
  const subscriber = sim.cluster.connect(node);
  await sim.world.settle(subscriber.send('SUBSCRIBE', channel));
  await sim.world.runFor(1_000);
  return subscriber;
}

function stateOf({ isClosed, pushes }: RedisClient): string {
  return isClosed ? 'closed' : pushes.map((push) => push.at(-1)).join();
}

test('events reach near subscribers at once, also when a cut begins and during it', async () => {
  const sim = await start('KA');
  const subscribers = [
    await subscribe(sim, 'n1', '__keyspace@0__:cart'),
    await subscribe(sim, 'n4', '__keyspace@0__:cart'),
  ];
  const expectAfter = async (ms: number, ...expected: string[]) => {
    await sim.world.runFor(ms);
    deepEqual(subscribers.map(stateOf), expected);
  };
  equal(await sim.send('n2', 'SADD', 'cart', 'tea'), 1);
  await expectAfter(DELAY_MS / 2, 'sadd', '');
  // A far event waits until the other side has confirmed that its write has crossed.
  await expectAfter(4 * DELAY_MS, 'sadd', 'sadd');
  equal(await sim.send('n5', 'SADD', 'cart', 'jam'), 1);
  await expectAfter(5 * DELAY_MS, 'sadd,sadd', 'sadd,sadd');

  sim.world.network.partition(sim.in('east'), sim.in('west'));
  equal(await sim.send('n2', 'SREM', 'cart', 'tea'), 1);
  await expectAfter(DELAY_MS / 2, 'sadd,sadd,srem', 'sadd,sadd');
  await sim.world.runFor(SETTLE_MS);
  equal(await sim.send('n5', 'EXPIRE', 'cart', 1_000), 1);
  await expectAfter(DELAY_MS / 2, 'sadd,sadd,srem', 'sadd,sadd,expire');
  sim.world.network.healAll();
  await expectAfter(SETTLE_MS, 'sadd,sadd,srem,expire', 'sadd,sadd,expire,srem');
});

test('each side of a cut reports its own expiries once, even a minority', async () => {
  const sim = await start('Ex', { east: 3, west: 2 });
  const subscribers = [
    await subscribe(sim, 'n1', '__keyevent@0__:expired'),
    await subscribe(sim, 'n4', '__keyevent@0__:expired'),
  ];
  await sim.send('n2', 'HSET', 'session', 'user', 'ada');
  await sim.send('n5', 'HSET', 'session', 'page', 'home');
  await sim.send('n2', 'PEXPIRE', 'session', 3_000);
  await sim.send('n2', 'SET', 'extended', 1, 'PX', 3_200);
  await sim.world.runFor(2_000);
  sim.world.network.partition(sim.in('east'), sim.in('west'));
  await sim.send('n5', 'PERSIST', 'extended');
  await sim.world.runFor(1_700);
  deepEqual(subscribers.map(stateOf), ['session,extended', 'session']);
  await sim.world.runFor(SETTLE_MS);
  sim.world.network.healAll();
  await sim.world.runFor(SETTLE_MS);
  deepEqual(subscribers.map(stateOf), ['session,extended', 'session']);
});

test('a far node that dies while it publishes events disconnects their subscribers', async () => {
  const sim = await start('KA');
  const affected = await subscribe(sim, 'n1', '__keyspace@0__:cart');
  const other = await subscribe(sim, 'n1', '__keyspace@0__:other');
  await sim.send('n5', 'SADD', 'cart', 'jam');
  await sim.world.runFor(2 * DELAY_MS);
  sim.cluster.crash('n5');
  await sim.world.runFor(SETTLE_MS);
  ok(affected.isClosed);
  ok(!other.isClosed);
});
