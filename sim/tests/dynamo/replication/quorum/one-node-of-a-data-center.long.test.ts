// A data center serves its clients when one of its nodes stops, crashes or hangs.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import {
  type DataCenterOptions,
  NEVER_MS,
  RedisDataCenters,
} from '../../../../cluster/data-centers.ts';

const ROUND_TRIP_MS = 40;

async function start(options: DataCenterOptions): Promise<RedisDataCenters> {
  const sim = new RedisDataCenters(1, {
    link: { delayMs: ROUND_TRIP_MS / 2, bytesPerSecond: 1e7 },
    gossip: 'wan',
    antiEntropyMs: NEVER_MS,
    cluster: { requestMs: 3_000 },
    ...options,
  });
  await sim.start();
  return sim;
}

async function sendAll(sim: RedisDataCenters, name: string, ...commands: string[]) {
  const replies: string[] = [];
  for (const command of commands) replies.push(String(await sim.send(name, ...command.split(' '))));
  return replies;
}

const FAILURES: Record<string, (sim: RedisDataCenters, name: string) => unknown> = {
  stops: (sim, name) => sim.world.settle(sim.cluster.stop(name)),
  crashes: (sim, name) => sim.cluster.crash(name),
  hangs: (sim, name) => sim.world.node(name).pause(),
};

for (const [verb, fail] of Object.entries(FAILURES)) {
  test(`a data center with two copies serves every command when a node ${verb}`, async () => {
    const sim = await start({ sites: { east: 2, west: 2, north: 1 } });
    deepEqual(await sendAll(sim, 'n1', 'SET a 1', 'HSET h f 1'), ['OK', '1']);
    await fail(sim, 'n2');
    for (const round of [2, 3]) {
      const commands = ['GET a', `SET a ${round}`, 'GET a', 'INCR n', 'HINCRBY h f 1', 'KEYS a'];
      const expected = [round - 1, 'OK', round, round - 1, round, 'a'].map(String);
      deepEqual(await sendAll(sim, 'n1', ...commands), expected);
      await sim.world.runFor(4_000);
    }
    equal(sim.node('n1').served().writes, 'all');
  });
}

test('the node that was away reads what its neighbour wrote, although that is down', async () => {
  const sim = await start({ sites: { east: 2, west: 2, north: 1 } });
  await sim.cutOff(['n2'], 'crash');
  equal(await sim.send('n1', 'SET', 'a', 'new'), 'OK');
  sim.cluster.crash('n1');
  await sim.world.settle(sim.cluster.start('n2'));
  await sim.world.runUntil(() => sim.node('n2').membersAlive === 4);
  deepEqual(await sendAll(sim, 'n2', 'GET a'), ['new']);
});

test('a node without a copy is served when one of the two local copies is down', async () => {
  const keyspace = { n: 5, copies: { east: 2, west: 3 }, isSloppy: false };
  const sim = await start({ sites: { east: 3, west: 3 }, keyspace });
  await sim.cutOff(['n3'], 'crash');
  for (const name of ['n1', 'n2']) {
    for (const key of 'abcdefgh') {
      deepEqual(await sendAll(sim, name, `SET ${key} ${name}`, `GET ${key}`), ['OK', name]);
    }
  }
});

/** Returns the virtual time until an INCR succeeds, and until the hung leader is down. */
async function measureFailover(sites: Record<string, number>, gossip: 'lan' | 'wan') {
  const sim = await start({ sites, gossip });
  await sendAll(sim, 'n1', 'INCR n', 'INCR n');
  const leader = sim.in('east').find((name) => sim.node(name).metrics().groupsLed === 1) as string;
  const other = sim.in('east').find((name) => name !== leader) as string;
  const { world } = sim;
  world.node(leader).pause();
  const fromMs = world.nowMs;
  equal(await sim.send(other, 'INCR', 'n'), 3);
  const servedMs = world.nowMs - fromMs;
  await world.runUntil(() => sim.node(other).membersAlive < sim.cluster.names.length);
  return { servedMs, downMs: world.nowMs - fromMs };
}

test('a distant data center does not prolong the failover of a hung leader', async () => {
  const alone = await measureFailover({ east: 3 }, 'lan');
  for (const sites of [
    { east: 3, west: 1 },
    { east: 3, west: 3 },
  ]) {
    const { downMs, servedMs } = await measureFailover(sites, 'wan');
    const figures = JSON.stringify({ alone, sites, servedMs, downMs });
    // The majority includes a distant node, so the election and the write cross the link.
    ok(servedMs < alone.servedMs + 8 * ROUND_TRIP_MS, figures);
    ok(downMs < alone.downMs + 500, figures);
  }
});
