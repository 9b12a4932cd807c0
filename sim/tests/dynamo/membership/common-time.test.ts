// Tests a cluster in which one node's clock is off by an hour. Keys must expire on time on every
// node, and no live key may be purged. All nodes, including the skewed node, must name that node in
// a warning. Smaller faults of one clock must not shorten a time to live either.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { DEFAULT_KEYSPACE } from '../../../../src/dynamo/protocol/keyspace.ts';
import { LATEST, SimCluster } from '../../../cluster/cluster.ts';
import { RedisCluster } from '../../../cluster/redis-cluster.ts';
import { decideFirstTopology } from '../../../runs/spread-keyspaces.ts';
import { WALL_MS_AT_START } from '../../../world/sim-clock.ts';
import { SimWorld } from '../../../world/sim-host.ts';

const HOUR_MS = 3_600_000;
const KEY = Buffer.from('k');

class Scenario {
  readonly world: SimWorld;
  readonly cluster: SimCluster;
  readonly warnings: string[] = [];

  constructor(size: number, copies = 3) {
    const hear = (line: { node: string; event: string; fields: object }) => {
      if (!line.event.startsWith('clock')) return;
      this.warnings.push(`${line.node}: ${line.event}, ${(line.fields as { of: string }).of}`);
    };
    this.world = new SimWorld(size, { hear });
    const keyspaces = [{ ...DEFAULT_KEYSPACE, n: copies, r: 1, w: copies }];
    this.cluster = new SimCluster(this.world, size, { keyspaces });
  }

  async start(names = this.cluster.names): Promise<void> {
    await this.world.settle(Promise.all(names.map((name) => this.cluster.start(name))));
    await this.world.runFor(1_000);
  }

  /** Writes the key as the servers do for `SET k v EX seconds`. */
  async set(name: string, seconds: number): Promise<void> {
    const node = this.cluster.node(name);
    ok(node !== undefined);
    const expiresAt = node.wallMs() + seconds * 1_000;
    const change = { kind: 'put', value: Buffer.from('v'), expiresAt } as const;
    const outcome = await this.world.settle(node.write({ keyspace: LATEST, key: KEY, change }));
    equal(outcome.kind, 'ok');
  }

  /** Reads the key through each running node and returns the outcome kinds. */
  async replies(): Promise<string> {
    const reads = this.cluster.running().map((node) => node.get({ keyspace: LATEST, key: KEY }));
    return (await this.world.settle(Promise.all(reads))).map(({ kind }) => kind).join(' ');
  }
}

test('a clock that is off by an hour does not affect expiry', async () => {
  for (const skewMs of [HOUR_MS, -HOUR_MS]) {
    const scenario = new Scenario(3);
    const { world, cluster } = scenario;
    world.node('n2').quartz.setSkew(skewMs);
    await scenario.start();
    for (const writer of cluster.names) {
      await scenario.set(writer, 8);
      equal(await scenario.replies(), 'found found found', writer);
      await world.runFor(6_000);
      equal(await scenario.replies(), 'found found found', writer);
      await world.runFor(4_000);
      equal(await scenario.replies(), 'missing missing missing', writer);
    }
    const warned = cluster.names.map((name) => `${name}: clock differs, n2`);
    deepEqual(scenario.warnings.toSorted(), warned, 'each node warns about n2 exactly once');
    const named = cluster.running().map((node) =>
      node
        .conditions()
        .map((each) => each.name)
        .join(),
    );
    deepEqual(named, ['n2', 'n2', 'n2']);
    await world.settle(cluster.closeAll());
  }
});

test('a clock jump on a running node does not hide keys, even briefly', async () => {
  const scenario = new Scenario(3);
  await scenario.start();
  await scenario.set('n1', 60);
  scenario.world.node('n3').quartz.jump(HOUR_MS);
  equal(await scenario.replies(), 'found found found');
  await scenario.world.settle(scenario.cluster.closeAll());
});

test('a node that starts alone with a wrong clock purges nothing', async () => {
  const scenario = new Scenario(2, 1);
  const { world, cluster } = scenario;
  await scenario.start();
  await scenario.set('n1', 600);
  await world.settle(cluster.stop('n1'));
  await world.settle(cluster.stop('n2'));
  for (const name of cluster.names) world.node(name).quartz.setSkew(HOUR_MS);
  // Run each node alone in turn, because the test does not know which node has the only copy.
  for (const name of cluster.names) {
    await scenario.start([name]);
    await world.runFor(30_000);
    await world.settle(cluster.stop(name));
  }
  for (const name of cluster.names) world.node(name).quartz.setSkew(0);
  await scenario.start();
  equal(await scenario.replies(), 'found found');
  await world.settle(cluster.closeAll());
});

for (const size of [2, 3]) {
  test(`a lock lasts its time while one of ${size} clocks steps and restarts`, async () => {
    const world = new SimWorld(size);
    const cluster = await RedisCluster.started(world, size, { storage: {} });
    const send = (name: string, ...words: (string | number)[]) => {
      return world.settle(cluster.connect(name).send(...words));
    };
    await decideFirstTopology(cluster);
    for (const [index, skewMs] of [2_500, -2_500, HOUR_MS, -HOUR_MS].entries()) {
      const wrong = cluster.names[index % size]!;
      const { quartz } = world.node(wrong);
      quartz.setSkew(skewMs);
      await world.runFor(3_000);
      const askedMs = world.nowMs;
      equal(await send(wrong, 'SET', 'lock', 'first', 'NX', 'PX', 8_000), 'OK');
      const grantedMs = world.nowMs;
      await world.settle(cluster.stop(wrong));
      quartz.setSkew(-skewMs);
      await world.settle(cluster.start(wrong));
      await world.runFor(askedMs + 7_950 - world.nowMs);
      for (const name of cluster.names) {
        equal(await send(name, 'GET', 'lock'), 'first', `${skewMs} ms, ${name}`);
        const script = "return redis.call('TIME')[1] * 1000";
        const [seconds] = (await send(name, 'TIME')) as string[];
        const id = String(await send(name, 'XADD', `log${index}${name}`, '*', 'a', 'b'));
        const shownMs = [1_000 * Number(seconds), await send(name, 'EVAL', script, 1, 'lock')];
        for (const timeMs of [...shownMs, id.split('-')[0]]) {
          ok(Math.abs(Number(timeMs) + 500 - WALL_MS_AT_START - world.nowMs) < 600, `${timeMs}`);
        }
      }
      await world.runFor(Math.max(0, grantedMs + 8_020 - world.nowMs));
      for (const name of cluster.names) equal(await send(name, 'GET', 'lock'), null);
      quartz.setSkew(0);
    }
    await world.settle(cluster.closeAll());
  });
}

test('a time to live runs on while the whole cluster is stopped', async () => {
  const scenario = new Scenario(3);
  const { world, cluster } = scenario;
  await scenario.start();
  await scenario.set('n1', 3_660);
  for (const name of cluster.names) await world.settle(cluster.stop(name));
  await world.runFor(HOUR_MS);
  world.node('n1').quartz.setSkew(-24 * HOUR_MS);
  await scenario.start();
  await world.runFor(50_000);
  equal(await scenario.replies(), 'found found found');
  await world.runFor(10_000);
  equal(await scenario.replies(), 'missing missing missing');
  await world.settle(cluster.closeAll());
});

test('one wrong date does not set the time if two of three nodes restart first', async () => {
  for (const [beforeMs, afterMs] of [
    [0, -HOUR_MS],
    [0, HOUR_MS],
    [HOUR_MS, HOUR_MS],
  ] as const) {
    const scenario = new Scenario(3);
    const { world, cluster } = scenario;
    world.node('n3').quartz.setSkew(beforeMs);
    await scenario.start();
    await scenario.set('n3', 1);
    for (const name of cluster.names) await world.settle(cluster.stop(name));
    world.node('n3').quartz.setSkew(afterMs);
    await scenario.start(['n2', 'n3']);
    await world.runFor(4_000);
    for (const node of cluster.running()) {
      const aheadMs = node.wallMs() - WALL_MS_AT_START - world.nowMs;
      ok(node.knowsClusterTime && Math.abs(aheadMs) < 100, `${beforeMs}, ${afterMs}: ${aheadMs}`);
    }
    await world.settle(cluster.closeAll());
  }
});
