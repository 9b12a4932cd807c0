// Tests what clients see while NTP slews or steps the clocks, and after machines wake up.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { RedisCluster } from '../../../../cluster/redis-cluster.ts';
import { decideFirstTopology } from '../../../../runs/spread-keyspaces.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const HOUR_MS = 3_600_000;
const PUSH_SCRIPT = "return redis.call('RPUSH', KEYS[1], 'v')";
/** Background work would only slow these tests down. */
const QUIET = { storage: {}, antiEntropyMs: 600_000, purgePauseMs: 600_000 };

interface Shape {
  readonly size: number;
  /** Whether the last node has crashed. */
  readonly hasNodeDown?: boolean;
  readonly requestMs?: number;
}

class Scenario {
  readonly world: SimWorld;
  readonly cluster: RedisCluster;
  /** The nodes that are up. */
  readonly names: readonly string[];

  constructor(cluster: RedisCluster, names: readonly string[]) {
    this.world = cluster.world;
    this.cluster = cluster;
    this.names = names;
  }

  static async begin({ size, hasNodeDown, ...options }: Shape): Promise<Scenario> {
    const cluster = await RedisCluster.started(new SimWorld(size), size, { ...QUIET, ...options });
    if (size > 1) await decideFirstTopology(cluster);
    await cluster.world.runFor(1_000);
    if (!hasNodeDown) return new Scenario(cluster, cluster.names);
    cluster.crash(cluster.names.at(-1)!);
    await cluster.world.runFor(4_000);
    return new Scenario(cluster, cluster.names.slice(0, -1));
  }

  send(name: string, ...words: (string | number)[]) {
    return this.world.settle(this.cluster.connect(name).send(...words));
  }

  stepAll(ms: number): void {
    for (const name of this.cluster.names) this.world.node(name).quartz.jump(ms);
  }

  /** Takes a lock, and checks that it ends on all nodes within `errorMs` of its time. */
  async checkLock(name: string, { errorMs, lifeMs }: { errorMs: number; lifeMs: number }) {
    equal(await this.send(name, 'SET', 'lock', name, 'NX', 'PX', lifeMs), 'OK');
    await this.world.runFor(lifeMs - errorMs);
    for (const each of this.names) equal(await this.send(each, 'GET', 'lock'), name, each);
    await this.world.runFor(2 * errorMs);
    for (const each of this.names) equal(await this.send(each, 'GET', 'lock'), null, each);
  }

  /** Returns the greatest distance between cluster time on any node and the clock of `name`. */
  distanceMs(name = 'n1'): number {
    const clockMs = this.world.node(name).quartz.wallMs();
    return Math.max(...this.cluster.running().map((node) => Math.abs(node.wallMs() - clockMs)));
  }

  listClockProblems(): string[] {
    const conditions = this.cluster.running().flatMap((node) => node.conditions());
    return conditions.filter(({ kind }) => kind === 'clock').map(({ problem }) => problem);
  }
}

function describe({ size, hasNodeDown }: Shape): string {
  const nodes = size === 1 ? 'one node' : `${size} nodes`;
  return `${nodes}${hasNodeDown ? ', one down' : ''}`;
}

const CLUSTERS: readonly Shape[] = [
  { size: 2 },
  { size: 3 },
  { size: 3, hasNodeDown: true },
  { size: 6, hasNodeDown: true },
];

for (const shape of CLUSTERS) {
  test(`a lock lasts its time while NTP slews a clock: ${describe(shape)}`, async () => {
    const scenario = await Scenario.begin(shape);
    const { quartz } = scenario.world.node('n2');
    const errorMs = 150;
    for (const wrongMs of [-1_000, 1_000]) {
      quartz.jump(wrongMs);
      await scenario.world.runFor(1_000);
      const lifeMs = quartz.slew(-wrongMs);
      await scenario.checkLock(wrongMs < 0 ? 'n1' : 'n2', { lifeMs, errorMs });
    }
    await scenario.checkLock('n1', { lifeMs: quartz.slew(1_000), errorMs });
    ok(scenario.distanceMs() < errorMs, `${scenario.distanceMs()} ms`);
  });
}

for (const shape of [{ size: 1 }, ...CLUSTERS]) {
  test(`after a sleep, old keys are gone and a new lock lasts: ${describe(shape)}`, async () => {
    const scenario = await Scenario.begin(shape);
    const { names, world } = scenario;
    for (const sleptMs of [5_000, HOUR_MS]) {
      equal(await scenario.send('n1', 'SET', 'token', 'valid', 'PX', sleptMs - 1_000), 'OK');
      equal(await scenario.send('n1', 'SET', 'session', 'valid', 'PX', sleptMs + 9_000), 'OK');
      for (const name of names) world.node(name).suspend();
      await world.runFor(sleptMs);
      for (const name of names) world.node(name).wake();
      const reads = names.map((name) => scenario.cluster.connect(name).send('GET', 'token'));
      await scenario.checkLock('n1', { lifeMs: 4_000, errorMs: 100 });
      deepEqual(await Promise.all(reads), Array(names.length).fill(null));
      equal(await scenario.send('n1', 'GET', 'session'), 'valid');
      deepEqual(scenario.listClockProblems(), []);
    }
  });
}

test('a machine that wakes up among running machines uses their time at once', async () => {
  const scenario = await Scenario.begin({ size: 3 });
  const { cluster, world } = scenario;
  const client = cluster.connect('n3');
  equal(await world.settle(client.send('SET', 'token', 'valid', 'PX', 10_000)), 'OK');
  world.node('n3').suspend();
  await world.runFor(20_000);
  world.node('n3').wake();
  const replies = [client.send('SET', 'fresh', 'v', 'PX', 5_000), client.send('GET', 'token')];
  deepEqual(await world.settle(Promise.all(replies)), ['OK', null]);
  ok(Number(await scenario.send('n1', 'PTTL', 'fresh')) > 4_000);
});

test('a new leader accepts the writes of a machine that has slept for a moment', async () => {
  const scenario = await Scenario.begin({ size: 3, requestMs: 5_000 });
  const { names, world } = scenario;
  let length = 0;
  const push = async (name: string) => {
    equal(await scenario.send(name, 'EVAL', PUSH_SCRIPT, 1, 'list'), ++length);
  };
  // By an old reading of the leader's clock, a write seems to be older than the election.
  for (const sleeper of [...names, ...names]) {
    for (const name of names) await push(name);
    world.node(sleeper).suspend();
    await world.runFor(1_500);
    await push(names.find((name) => name !== sleeper)!);
    world.node(sleeper).wake();
    const wokenMs = world.nowMs;
    await push(sleeper);
    ok(world.nowMs - wokenMs < 300, `${sleeper}: ${world.nowMs - wokenMs} ms`);
  }
});

test('a write whose client times out during an inquiry overwrites no newer value', async () => {
  const scenario = await Scenario.begin({ size: 3 });
  const { cluster, world } = scenario;
  const client = cluster.connect('n1');
  equal(await world.settle(client.send('SET', 'k', 'first')), 'OK');
  world.node('n3').pause();
  world.node('n1').quartz.jump(5_000);
  client.send('SET', 'k', 'abandoned').catch(() => 'closed');
  await world.runFor(1_000);
  client.close();
  equal(await scenario.send('n2', 'SET', 'k', 'newer'), 'OK');
  ok(cluster.node('n1')!.clockInquiry !== undefined);
  await world.runFor(2_000);
  equal(await scenario.send('n2', 'GET', 'k'), 'newer');
});

test('a jump of one clock delays its clients by a round trip, and moves nothing', async () => {
  for (const shape of [{ size: 3 }, { size: 3, hasNodeDown: true }]) {
    const scenario = await Scenario.begin(shape);
    const { cluster, world } = scenario;
    world.node('n2').quartz.jump(HOUR_MS);
    ok(cluster.node('n2')!.clockInquiry !== undefined);
    const askedMs = world.nowMs;
    equal(await scenario.send('n2', 'PING'), 'PONG');
    ok(world.nowMs - askedMs < 30, `${world.nowMs - askedMs} ms`);
    await scenario.checkLock('n2', { lifeMs: 3_000, errorMs: 50 });
    ok(scenario.distanceMs() < 20);
  }
});

test('a node that reaches no member serves again after a jump of its clock', async () => {
  const scenario = await Scenario.begin({ size: 3 });
  const { world } = scenario;
  world.network.isolate('n2');
  world.node('n2').quartz.jump(HOUR_MS);
  const askedMs = world.nowMs;
  equal(await scenario.send('n2', 'PING'), 'PONG');
  ok(world.nowMs - askedMs < 2_100 && scenario.distanceMs() < 20);
});

for (const size of [1, 3]) {
  test(`cluster time returns to ${size} clocks that step back, and no key does`, async () => {
    const scenario = await Scenario.begin({ size });
    const { world } = scenario;
    equal(await scenario.send('n1', 'SET', 'token', 'valid', 'PX', 100), 'OK');
    await world.runFor(200);
    scenario.stepAll(-7_000);
    for (let second = 0; second < 60; second += 3) {
      equal(await scenario.send('n1', 'GET', 'token'), null);
      await world.runFor(3_000);
    }
    ok(scenario.distanceMs() < 5, `${scenario.distanceMs()} ms`);
    deepEqual(scenario.listClockProblems(), []);
  });
}

for (const size of [1, 3]) {
  test(`Unix times follow ${size} clocks that go back a year, and no key returns`, async () => {
    const scenario = await Scenario.begin({ size });
    const { names, world } = scenario;
    const send = scenario.send.bind(scenario, names.at(-1)!);
    await send('SET', 'token', 'valid', 'PX', 100);
    await send('RPUSH', 'list', 'a');
    const dump = (await send('DUMP', 'list')) as string;
    await world.runFor(200);
    scenario.stepAll(-365 * 24 * HOUR_MS);
    await world.runFor(size === 1 ? 0 : 4_000);
    const nowMs = world.node('n1').quartz.wallMs();
    const [seconds] = (await send('TIME')) as string[];
    ok(Math.abs(1_000 * Number(seconds) - nowMs) < 1_100);

    const endMs = nowMs + 5_000;
    await send('SET', 'set', 'v', 'PXAT', endMs);
    await send('MSETEX', 1, 'msetex', 'v', 'PXAT', endMs);
    await send('INCREX', 'increx', 'PXAT', endMs);
    await send('GETEX', 'increx', 'PXAT', endMs);
    await send('PEXPIREAT', 'list', endMs);
    await send('RESTORE', 'restored', endMs, dump, 'ABSTTL');
    await send('HSETEX', 'hash', 'PXAT', endMs, 'FIELDS', 1, 'f', 'v');
    const keys = ['set', 'msetex', 'increx', 'list', 'restored'];
    const endsMs = [await send('HPEXPIRETIME', 'hash', 'FIELDS', 1, 'f')].flat();
    for (const key of keys) endsMs.push(await send('PEXPIRETIME', key));
    for (const ms of endsMs) ok(Math.abs(Number(ms) - endMs) < 300, `${endsMs} for ${endMs}`);
    await world.runFor(endMs - 200 - world.node('n1').quartz.wallMs());
    equal(await send('EXISTS', 'token', 'hash', ...keys), 6);
    await world.runFor(1_200);
    equal(await send('EXISTS', 'token', 'hash', ...keys), 0);
  });
}

test('a condition explains why cluster time stays apart from the clocks', async () => {
  const scenario = await Scenario.begin({ size: 3 });
  const { cluster, world } = scenario;
  scenario.stepAll(2_000);
  await scenario.checkLock('n1', { lifeMs: 12_000, errorMs: 50 });
  match(scenario.listClockProblems()[0]!, /is 2 s behind the clocks/);

  scenario.stepAll(-HOUR_MS);
  await world.runFor(3_000);
  await world.settle(cluster.stop('n2'));
  await world.settle(cluster.start('n2'));
  await world.runFor(12_000);
  for (const name of cluster.names) equal(await scenario.send(name, 'GET', 'lock'), null);
  equal(scenario.listClockProblems().length, 3);
  match(scenario.listClockProblems()[0]!, /is 60 min ahead of the clocks/);

  for (const name of cluster.names) await world.settle(cluster.stop(name));
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  await world.runFor(1_000);
  ok(scenario.distanceMs() < 20, 'the advice of the condition works');
});

test('a node whose monotonic clock has run far ahead returns to the common time', async () => {
  const scenario = await Scenario.begin({ size: 3 });
  const { quartz } = scenario.world.node('n3');
  equal(await scenario.send('n1', 'SET', 'lock', 'first', 'PX', 30_000), 'OK');
  scenario.world.node('n3').pause();
  await scenario.world.runFor(quartz.slew(HOUR_MS, HOUR_MS) + 1);
  scenario.world.node('n3').resume();
  await scenario.world.runFor(4_000);
  ok(scenario.distanceMs() < 150, `${scenario.distanceMs()} ms`);
  equal(await scenario.send('n3', 'GET', 'lock'), 'first');
});
