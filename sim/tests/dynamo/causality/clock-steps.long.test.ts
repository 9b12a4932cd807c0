// Wall clocks step forwards and backwards, by seconds and by days, with no other faults. Clients
// must not notice, because no duration is measured with the wall clock.

import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { ReplyError } from '../../../cluster/redis-client.ts';
import { RedisCluster } from '../../../cluster/redis-cluster.ts';
import { SimWorld } from '../../../world/sim-host.ts';

const STEPS_MS = [5_000, -3_600_000, 48 * 3_600_000];
const KEYS = 4;
/**
 * Uses full-size memtables and infrequent repairs, because background work would only slow these
 * tests down.
 */
const QUIET = { storage: {}, antiEntropyMs: 60_000, purgePauseMs: 60_000 };
const SCRIPT = "return redis.call('INCR', KEYS[1])";

/** Lets all nodes race for locks and counters, and checks every reply. */
async function race(world: SimWorld, cluster: RedisCluster, prefix: string): Promise<void> {
  const clients = cluster.names.map((name) => cluster.connect(name));
  const sendToAll = async (...words: (string | number)[]) => {
    const replies = await world.settle(Promise.all(clients.map((each) => each.send(...words))));
    return replies.map((each) => (each instanceof ReplyError ? each.text : String(each))).sort();
  };
  const numbers = clients.map((_, index) => String(index + 1));
  for (let index = 0; index < KEYS; index++) {
    const key = `${prefix}:${index}`;
    const grants = await sendToAll('SET', `lock:${key}`, 1, 'NX', 'PX', 60_000);
    deepEqual(grants, ['OK', ...Array(clients.length - 1).fill('null')], key);
    deepEqual(await sendToAll('INCR', `counter:${key}`), numbers, key);
    deepEqual(await sendToAll('EVAL', SCRIPT, 1, `script:${key}`), numbers, key);
    deepEqual(await sendToAll('SET', `plain:${key}`, 1), Array(clients.length).fill('OK'), key);
  }
}

test('a clock step causes no rejection, duplicate lock or repeated counter value', async () => {
  const world = new SimWorld(1);
  const cluster = await RedisCluster.started(world, 4, QUIET);
  await race(world, cluster, 'before');
  for (const [index, stepMs] of STEPS_MS.entries()) {
    const { quartz } = world.node(cluster.names[index % cluster.names.length] as string);
    for (const jumpMs of [stepMs, -stepMs]) {
      quartz.jump(jumpMs);
      await race(world, cluster, `${index} at once ${jumpMs}`);
      await world.runFor(2_000);
      await race(world, cluster, `${index} later ${jumpMs}`);
    }
  }
  const lock = cluster.connect('n1').send('GET', 'lock:before:0');
  equal(await world.settle(lock), '1', 'a lock does not expire early');
});

test('the first writes after their leader restarts are not rejected as late', async () => {
  const world = new SimWorld(2);
  const cluster = await RedisCluster.started(world, 3, QUIET);
  await race(world, cluster, 'before');
  cluster.crash('n2');
  await world.settle(cluster.start('n2'));
  await world.runFor(2_000);
  await race(world, cluster, 'after');
});
