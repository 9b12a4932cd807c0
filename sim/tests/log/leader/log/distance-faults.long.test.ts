// Clients in all data centers increment counters through the log, while nodes crash and links stop
// or break. It checks the shortcuts of distance.long.test.ts under random schedules.

import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { seedsFrom } from '../../../../../test/support/inputs/test-repeats.ts';
import { RedisDataCenters } from '../../../../cluster/data-centers.ts';
import type { RedisClient } from '../../../../cluster/redis-client.ts';
import { SimRandom } from '../../../../world/sim-random.ts';

const LAYOUTS = [
  { east: 3, west: 3 },
  { east: 2, west: 2, north: 1 },
] as const;
const KEYS = ['a', 'b', 'c'];
const FAULT_COUNT = 6;
/** A script never runs without the log. The second declares only another key of its slot. */
const INCREMENTS = [
  (key: string) => ["return redis.call('INCR', KEYS[1])", 1, `{${key}}`],
  (key: string) => [`return redis.call('INCR', '{${key}}')`, 1, `{${key}}:other`],
];

/** What the clients know about one counter. */
class Counter {
  readonly #replies = new Set<number>();
  highest = 0;
  sentCount = 0;

  /** `floor` is the highest value that any client had seen before the command was sent. */
  noteIncrement(value: number, floor: number): void {
    ok(value > floor && !this.#replies.has(value), `an increment to ${value} has missed a write`);
    this.#replies.add(value);
    this.noteRead(value, floor);
  }

  noteRead(value: number, floor: number): void {
    ok(value >= floor && value <= this.sentCount, `${value} is not from ${floor} to the sum`);
    this.highest = Math.max(this.highest, value);
  }
}

async function useCounter(client: RedisClient, key: string, counter: Counter, random: SimRandom) {
  const floor = counter.highest;
  if (random.chance(0.3)) {
    const read = "return tonumber(redis.call('GET', KEYS[1]) or 0)";
    const value = await client.send('EVAL', read, 1, `{${key}}`);
    if (typeof value === 'number') counter.noteRead(value, floor);
    return;
  }
  counter.sentCount += 1;
  const value = await client.send('EVAL', ...random.pick(INCREMENTS)(key));
  if (typeof value !== 'number') return;
  counter.noteIncrement(value, floor);
  const read = await client.send('GET', `{${key}}`);
  if (read === null || typeof read === 'string')
    ok(Number(read) >= value, 'a GET misses its write');
}

async function causeFault(sim: RedisDataCenters, sites: readonly string[], random: SimRandom) {
  const { cluster, world } = sim;
  const ms = random.between(100, 6_000);
  const fault = random.pick(['crash', 'crash-leader', 'isolate', 'cut', 'flap'] as const);
  const leader = cluster.names.find((name) => sim.node(name).metrics().groupsLed > 0);
  const name = (fault === 'crash' ? undefined : leader) ?? random.pick(cluster.names);
  if (fault === 'flap') return await sim.flap('east', 'west', ms);
  const away = fault === 'cut' ? sim.in(random.pick(sites)) : [name];
  const others = cluster.names.filter((each) => !away.includes(each));
  const isCrash = fault === 'crash' || fault === 'crash-leader';
  if (isCrash) cluster.crash(name);
  else world.network.partition(away, others);
  await world.runFor(ms);
  if (isCrash) await world.settle(cluster.start(name));
  else world.network.healAll();
}

async function run(seed: number, sites: Readonly<Record<string, number>>): Promise<void> {
  const link = { delayMs: 40, bytesPerSecond: 1e7 };
  const options = {
    sites,
    link,
    antiEntropyMs: 20_000,
    storage: {},
    cluster: { requestMs: 2_000 },
  };
  const sim = new RedisDataCenters(seed, options);
  await sim.start();
  const { cluster, world } = sim;
  const random = new SimRandom(seed);
  const counters = new Map(KEYS.map((key) => [key, new Counter()]));
  let isOver = false;
  const clients = cluster.names.map(async (name) => {
    while (!isOver) {
      const client = cluster.connect(name);
      const key = random.pick(KEYS);
      await useCounter(client, key, counters.get(key) as Counter, random);
      client.close();
      await world.sleep(random.between(1, 300));
    }
  });
  const ending = Promise.all(clients);
  // A violation ends the run when it is awaited.
  ending.catch(() => undefined);
  for (let count = 0; count < FAULT_COUNT; count++) {
    await world.runFor(random.between(500, 3_000));
    await causeFault(sim, Object.keys(sites), random);
  }
  isOver = true;
  await world.settle(ending);
  await world.runFor(10_000);
  for (const [key, counter] of counters) {
    ok(counter.highest > 10, 'the clients were served');
    counter.sentCount += 1;
    const value = await sim.send(random.pick(cluster.names), 'INCR', `{${key}}`);
    equal(typeof value, 'number');
    counter.noteIncrement(value as number, counter.highest);
  }
}

for (const sites of LAYOUTS) {
  test(`${Object.values(sites).join(' + ')}: no increment is lost or missed`, async (t) => {
    for (const seed of seedsFrom(1, 1)) await t.test(`seed ${seed}`, () => run(seed, sites));
  });
}
