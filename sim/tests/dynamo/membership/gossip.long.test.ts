// Tests failure detection in simulated clusters with frozen nodes, cut links and clean shutdowns.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../src/cluster/node/node.ts';
import { seedsFrom } from '../../../../test/support/inputs/test-repeats.ts';
import { type ClusterOptions, LATEST, SimCluster } from '../../../cluster/cluster.ts';
import { SimWorld } from '../../../world/sim-host.ts';

/** Maximum detection time: five missed pings at 500 ms intervals. */
const DETECTION_MS_MAX = 2_500;

async function started(seed: number, options: ClusterOptions = {}) {
  const world = new SimWorld(seed);
  const cluster = new SimCluster(world, 3, options);
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  const sees = (observer: string, states: readonly string[]) => {
    const members = cluster.node(observer)?.cluster.status().members ?? [];
    const byName = members.toSorted((a, b) => (a.name < b.name ? -1 : 1));
    return byName.map(({ health }) => health.state).join() === states.join();
  };
  await world.runUntil(() =>
    cluster.names.every((name) => sees(name, ['alive', 'alive', 'alive'])),
  );
  return { world, cluster, sees };
}

test('peers mark a frozen node down; after resuming, it sees its peers alive', async () => {
  for (const seed of seedsFrom(1, 1)) {
    const { world, cluster, sees } = await started(seed);
    const fromMs = world.nowMs;
    world.node('n3').pause();
    await world.runUntil(() =>
      ['n1', 'n2'].every((name) => sees(name, ['alive', 'alive', 'down'])),
    );
    ok(world.nowMs - fromMs <= DETECTION_MS_MAX, `seed ${seed}: ${world.nowMs - fromMs} ms`);
    await world.runFor(20_000);
    world.node('n3').resume();
    const wrong: string[] = [];
    await world.runUntil(() => {
      if (!sees('n3', ['alive', 'alive', 'alive'])) wrong.push(`${world.nowMs}`);
      return ['n1', 'n2'].every((name) => sees(name, ['alive', 'alive', 'alive']));
    });
    deepEqual(wrong, []);
    await world.settle(cluster.closeAll());
  }
});

test('a cleanly stopped node is reported as left, a crashed node as down', async () => {
  const { world, cluster, sees } = await started(4);
  await world.settle(cluster.stop('n2'));
  await world.runUntil(() => sees('n1', ['alive', 'left', 'alive']));
  cluster.crash('n3');
  await world.runUntil(() => sees('n1', ['alive', 'left', 'down']));
  await world.settle(Promise.all(['n2', 'n3'].map((name) => cluster.start(name))));
  await world.runUntil(() => sees('n1', ['alive', 'alive', 'alive']));
  await world.settle(cluster.closeAll());
});

test('a starting node that others reach first is logged as down only if that lasts', async () => {
  const world = new SimWorld(4);
  const cluster = new SimCluster(world, 3, {});
  const stateOfN3 = () => {
    const members = cluster.node('n1')?.cluster.status().members;
    return members?.find(({ name }) => name === 'n3')?.health.state;
  };
  await world.settle(Promise.all(['n1', 'n2'].map((name) => cluster.start(name))));
  await world.runFor(1_000);
  world.network.partition(['n1'], ['n3']);
  await world.settle(cluster.start('n3'));
  await world.runUntil(() => stateOfN3() === 'down');
  await world.runFor(500);
  const listDowns = () =>
    world.logLines().filter(({ node, event }) => node === 'n1' && event === 'node down');
  deepEqual(listDowns(), []);
  await world.runFor(10_000);
  deepEqual(
    listDowns().map(({ fields }) => fields.member),
    ['n3'],
  );
  await world.settle(cluster.closeAll());
});

test('a stopping node completes the requests that were forwarded to it', async () => {
  const { world, cluster } = await started(8, { storage: {} });
  await world.runUntil(() => cluster.names.every((name) => !cluster.slotsRebuilding(name)));
  const outcomes: Record<string, number> = {};
  const write = async (name: string, i: number) => {
    const change = { kind: 'put', value: Buffer.from('v'), expiresAt: 0 } as const;
    const key = Buffer.from(`k${i}`);
    const request = { keyspace: LATEST, key, change, condition: 'absent' } as const;
    const outcome = await cluster.node(name)?.write(request);
    const { kind } = outcome ?? { kind: 'refused' };
    outcomes[kind] = (outcomes[kind] ?? 0) + 1;
  };
  const writes: Promise<void>[] = [];
  let stopped: Promise<boolean> | undefined;
  for (let i = 0; i < 200; i++) {
    writes.push(write(i % 2 === 0 ? 'n2' : 'n3', i));
    if (i === 100) stopped = cluster.stop('n1');
    await world.runFor(0.1);
  }
  await world.settle(Promise.all([...writes, stopped]));
  deepEqual(outcomes, { ok: 200 });
  await world.settle(cluster.closeAll());
});

test('every node serves within five seconds after a two-minute partition', async () => {
  for (const seed of seedsFrom(5, 1)) {
    const { world, cluster, sees } = await started(seed);
    const change = { kind: 'put', value: Buffer.from('value'), expiresAt: 0 } as const;
    const write = (name: string) => {
      const node = cluster.node(name) as Node;
      return world.settle(node.write({ keyspace: LATEST, key: Buffer.from(name), change }));
    };
    for (const name of cluster.names) equal((await write(name)).kind, 'ok');
    for (const name of cluster.names) world.network.isolate(name);
    await world.runFor(125_000);
    ok(sees('n1', ['alive', 'down', 'down']));
    world.network.healAll();
    await world.runFor(5_000);
    for (const name of cluster.names) equal((await write(name)).kind, 'ok', `seed ${seed} ${name}`);
    await world.settle(cluster.closeAll());
  }
});

test("every node knows its peers' load, and a single node knows its own", async () => {
  const busyAsSeenBy = (node: Node | undefined) => {
    const members = node?.cluster.status().members ?? [];
    return Object.fromEntries(members.map(({ name, health }) => [name, health.load.busyPercent]));
  };
  const { world, cluster } = await started(5);
  for (const [name, share] of [['n1', 0.2] as const, ['n2', 0.9] as const]) {
    world.node(name).quartz.setBusy(share);
  }
  await world.runFor(60_000);
  for (const name of cluster.names) {
    deepEqual(busyAsSeenBy(cluster.node(name)), { n1: 20, n2: 90, n3: 0 }, name);
  }
  await world.settle(cluster.closeAll());

  const small = new SimWorld(5);
  const alone = new SimCluster(small, 1);
  await small.settle(alone.start('n1'));
  small.node('n1').quartz.setBusy(0.7);
  await small.runFor(60_000);
  deepEqual(busyAsSeenBy(alone.node('n1')), { n1: 70 });
  await small.settle(alone.closeAll());
});
