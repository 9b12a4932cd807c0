import { deepEqual, equal, notEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { SimWorld } from '../world/sim-host.ts';
import { CONNECTION_LOST, NOT_SENT } from './redis-client.ts';
import { RedisCluster } from './redis-cluster.ts';

const RANDOM_SCRIPT = "return redis.call('SET', KEYS[1], math.random(1000000000))";

async function runSession(seed: number) {
  const world = new SimWorld(seed);
  const cluster = await RedisCluster.started(world, 3);
  const [one, other] = [cluster.connect('n1'), cluster.connect('n2')];
  const subscriber = cluster.connect('n3');
  await world.settle(subscriber.send('SUBSCRIBE', 'news', 'sport'));
  const commands = [['MULTI'], ['INCR', 'n'], ['EXEC'], ['EVAL', RANDOM_SCRIPT, 1, 'drawn']];
  const replies = await world.settle(Promise.all(commands.map((words) => one.send(...words))));
  deepEqual(replies, ['OK', 'QUEUED', [1], 'OK']);
  equal(await world.settle(other.send('PUBLISH', 'news', 'hello')), 1);
  const drawn = await world.settle(other.send('GET', 'drawn'));
  deepEqual(subscriber.pushes, [['message', 'news', 'hello']]);
  await world.settle(cluster.closeAll());
  await world.runFor(10);
  ok(one.isClosed);
  return { drawn, hash: world.traceHash() };
}

test('the same seed gives the same replies and the same trace', async () => {
  const first = await runSession(1);
  deepEqual(await runSession(1), first);
  notEqual((await runSession(2)).drawn, first.drawn);
});

test('a client waits for a paused node, detects a crash and reconnects', async () => {
  const world = new SimWorld(3);
  const cluster = await RedisCluster.started(world, 3);
  const client = cluster.connect('n1');
  equal(await world.settle(client.send('SET', 'k', 'v')), 'OK');
  world.node('n1').pause();
  const unanswered = client.send('PING');
  await world.runFor(100);
  cluster.crash('n1');
  equal(await world.settle(unanswered), CONNECTION_LOST);
  equal(await world.settle(client.send('PING')), NOT_SENT);
  ok(cluster.connect('n1').isClosed);
  await world.settle(cluster.start('n1'));
  await world.runFor(2_000);
  equal(await world.settle(cluster.connect('n1').send('GET', 'k')), 'v');
});

test('a single node, which reads without waiting, sends a reply of several parts', async () => {
  const world = new SimWorld(4);
  const client = (await RedisCluster.started(world, 1)).connect('n1');
  await world.settle(client.send('SET', 'g', 'v'));
  const replies: unknown[] = [];
  for (const words of [['MGET', ...'abcdefg'], ['PING']]) {
    void client.send(...words).then((reply) => replies.push(reply));
  }
  await world.runFor(100);
  deepEqual(replies, [[...Array(6).fill(null), 'v'], 'PONG']);
});

test('large replies of the fast path reach the socket before further commands run', async () => {
  const world = new SimWorld(4);
  const cluster = await RedisCluster.started(world, 1, { storage: {} });
  const client = cluster.connect('n1');
  await world.settle(client.send('SET', 'k', 'v'.repeat(256 * 1024)));
  let [replyCount, sentBytes, largestWrite] = [0, 0, 0];
  for (let count = 0; count < 48; count++) client.request(['GET', 'k'], () => replyCount++);
  await world.runUntil(() => {
    const bytesOut = cluster.server('n1')?.info.counters.bytesOut ?? 0;
    largestWrite = Math.max(largestWrite, bytesOut - sentBytes);
    sentBytes = bytesOut;
    return replyCount === 48;
  });
  ok(largestWrite < 5 * 1024 * 1024, `${largestWrite} bytes were sent at once`);
});
