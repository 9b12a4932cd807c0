// The autoscaler on simulated nodes: what it concludes from their load, and which node may act.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { formatCondition } from '../../../../../../src/cluster/node/conditions/condition.ts';
import type {
  Machines,
  MachineTarget,
} from '../../../../../../src/cluster/node/control/scaling/machines.ts';
import { isPresent } from '../../../../../../src/cluster/topology/topology.ts';
import { DEFAULT_KEYSPACE } from '../../../../../../src/dynamo/protocol/keyspace.ts';
import { type Saboteur, SimCluster } from '../../../../../cluster/cluster.ts';
import type { RedisClient } from '../../../../../cluster/redis-client.ts';
import { PartitionScenario } from '../../../../../scenarios/test-partition-scenario.ts';
import { SimWorld } from '../../../../../world/sim-host.ts';

/**
 * A fake machine provider that records each scaling request, and whether the requesting node had
 * the latest topology.
 */
class RecordingMachines implements Machines {
  readonly problem = undefined;
  requests: { readonly target: MachineTarget; readonly isLatest: boolean }[] = [];

  chooseLeaver(members: readonly string[]): string | undefined {
    return members.at(-1);
  }

  reconcile(target: MachineTarget | undefined, isLatest: () => Promise<boolean>): void {
    if (target === undefined) return;
    isLatest().then((isSure) => this.requests.push({ target, isLatest: isSure }));
  }

  async close(): Promise<void> {}
}

// A node that is cut off from the cluster considers itself the controller. It must not scale the
// machines, because it would stop the machines of members that it does not know.
test('an isolated node cannot confirm which machines should exist', async () => {
  const world = new SimWorld(1);
  const machines = new RecordingMachines();
  const rules = { min: 3, max: 9, upAfterMs: 60_000, downAfterMs: 600_000 };
  const cluster = new SimCluster(world, 3, { scaling: { rules, machines } });
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  await world.runUntil(() => machines.requests.some(({ isLatest }) => isLatest), 60_000);
  world.network.isolate('n3');
  await world.runFor(20_000);
  await world.settle(cluster.join('n4'));
  machines.requests = [];
  await world.runFor(30_000);
  const orders = (isSure: boolean) => {
    const some = machines.requests.filter(({ isLatest }) => isLatest === isSure);
    return [...new Set(some.map(({ target }) => target.present.toSorted().join(' ')))];
  };
  deepEqual(orders(true), ['n1 n2 n3 n4']);
  deepEqual(orders(false), ['n1 n2 n3'], 'n3 considers itself the controller');
  world.network.rejoin('n3');
  await world.runUntil(() => cluster.wouldSendTo('n3', 'n1') && cluster.wouldSendTo('n3', 'n2'));
  machines.requests = [];
  await world.runFor(30_000);
  ok(machines.requests.length > 0);
  deepEqual(orders(false), []);
  await world.settle(cluster.closeAll());
});

test('the autoscaler counts and removes whole machines', async () => {
  const world = new SimWorld(1);
  const machines = new RecordingMachines();
  const rules = { min: 2, max: 9, upAfterMs: 1_000, downAfterMs: 1_000 };
  const keyspaces = [{ ...DEFAULT_KEYSPACE, n: 1, r: 1, w: 1 }];
  const options = { keyspaces, storage: {}, antiEntropyMs: 10_000, scaling: { rules, machines } };
  const cluster = new SimCluster(world, 2, options);
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  for (const name of ['n1~2', 'n2~2']) ok(await world.settle(cluster.join(name)));
  await world.runUntil(() => cluster.topology.wanted !== undefined, 60_000);
  deepEqual([cluster.node('n1')?.scale.nodes, cluster.topology.wanted], [2, 2]);

  for (const node of cluster.running()) node.setScaleRange({ min: 1, max: 1 });
  await world.runUntil(() => machines.requests.at(-1)?.target.nodes === 1, 120_000);
  const { gone, present } = (machines.requests.at(-1) as { target: MachineTarget }).target;
  const names = cluster.topology.members.filter(isPresent).map(({ name }) => name);
  deepEqual([gone.length, names.sort()], [1, [present[0], `${present[0]}~2`]]);
});

/** Returns a cluster of three nodes that has ordered two more, of which n4 has just joined. */
async function startPartlyGrownCluster() {
  const world = new SimWorld(1);
  const rules = { min: 5, max: 5, upAfterMs: 60_000, downAfterMs: 600_000 };
  const cluster = new SimCluster(world, 3, {
    keyspaces: [DEFAULT_KEYSPACE],
    storage: {},
    antiEntropyMs: 10_000,
    scaling: { rules },
  });
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  await world.runUntil(() => cluster.topology.wanted === 5, 60_000);
  ok(await world.settle(cluster.join('n4')));
  const countOwners = () => new Set(cluster.topology.placement.owners).size;
  return { cluster, countOwners, world };
}

test('nodes that are ordered together get their slots in one migration', async () => {
  const { cluster, countOwners, world } = await startPartlyGrownCluster();
  await world.runFor(10_000);
  deepEqual([countOwners(), cluster.topology.placement.moving], [3, undefined]);
  ok(await world.settle(cluster.join('n5')));
  await world.runUntil(() => countOwners() > 3, 60_000);
  equal(countOwners(), 5);
});

test('the processes of an ordered machine get their slots in one migration', async () => {
  const { cluster, countOwners, world } = await startPartlyGrownCluster();
  for (const name of ['n1~2', 'n2~2', 'n3~2', 'n4~2']) ok(await world.settle(cluster.join(name)));
  const isAtRest = () => cluster.topology.placement.moving === undefined;
  await world.runUntil(() => countOwners() === 8 && isAtRest(), 120_000);
  ok(await world.settle(cluster.join('n5')));
  await world.runFor(5_000);
  deepEqual([countOwners(), isAtRest()], [8, true]);
  ok(await world.settle(cluster.join('n5~2')));
  await world.runUntil(() => countOwners() > 8, 60_000);
  equal(countOwners(), 10);
});

test('a node gets its slots even if another ordered node never joins', async () => {
  const { countOwners, world } = await startPartlyGrownCluster();
  await world.runFor(40_000);
  equal(countOwners(), 4);
});

const QUICK_RULES = { min: 3, max: 9, upAfterMs: 2_000, downAfterMs: 600_000 };

/** Makes every event loop seem busy all the time, however many nodes there are. */
const alwaysBusy: Saboteur = (host) => {
  const { clock } = host;
  const get = (_: unknown, name: keyof typeof clock) => {
    return clock[name === 'busyMs' ? 'monotonicMs' : name]?.bind(clock);
  };
  return { ...host, clock: new Proxy<typeof clock>(clock, { get }) };
};

function startBusyCluster(max = QUICK_RULES.max): Promise<PartitionScenario> {
  const scaling = { rules: { ...QUICK_RULES, max } };
  return PartitionScenario.start(3, { scaling, saboteur: alwaysBusy, antiEntropyMs: 5_000 });
}

/** Sends 20 commands a second through n2, with the key that `keyOf` returns. */
async function sendFor(
  scenario: PartitionScenario,
  seconds: number,
  keyOf: (n: number) => string,
  commands = ['GET', 'INCR'],
) {
  const client = await scenario.connect('n2');
  for (let n = 0; n < 20 * seconds; n++) {
    void client.send(commands[n % commands.length]!, keyOf(n));
    await scenario.world.runFor(50);
  }
}

/** Returns the distinct advice that `kvorum status` would show on the running nodes. */
function adviceOf({ cluster }: PartitionScenario): string {
  const messages = cluster.running().map((node) => {
    const advice = node.conditions().find(({ kind }) => kind === 'scaling');
    return advice === undefined ? 'none' : formatCondition(advice);
  });
  return [...new Set(messages.map((each) => each.replaceAll(/\d+ %/g, 'X %')))].join('\n');
}

/** Returns the name of the first voter, which is the controller while it is up. */
function findController({ topology: { members, voters } }: SimCluster): string {
  return members[voters[0]?.member ?? 0]?.name as string;
}

test('a hot key or unpartitioned keyspace adds no nodes, and all nodes say why', async () => {
  const scenario = await startBusyCluster();
  await sendFor(scenario, 15, () => 'foo');
  match(adviceOf(scenario), /^more nodes will not .* slot 12182 of keyspace "default": split .*$/);
  await scenario.transfer('n1');
  await sendFor(scenario, 10, (n) => `key${n}`);
  match(adviceOf(scenario), /^more .* "default", which is not partitioned: .*spread default$/);
  equal(scenario.cluster.topology.wanted, 3);

  await scenario.setPartition('slots');
  await sendFor(scenario, 5, (n) => `key${n}`);
  equal(adviceOf(scenario), 'none');
  equal(scenario.cluster.topology.wanted, 6, 'the remedy has made more nodes useful');
});

test('a keyspace that overloads its nodes spreads, and the cluster then grows', async () => {
  const scenario = await startBusyCluster();
  await scenario.transfer('n1');
  scenario.startPolicy();
  await sendFor(scenario, 15, (n) => `key${n}`, ['GET']);
  equal(scenario.reports('n1')[0]?.reason, 'load');
  ok(scenario.cluster.topology.wanted! > 4, 'an unpartitioned keyspace would add one node at most');
});

/** Starts three nodes, of which n2 seems overloaded. */
async function startWithBusyNode(othersBusy: number): Promise<PartitionScenario> {
  const options = { scaling: { rules: QUICK_RULES }, antiEntropyMs: 5_000 };
  const scenario = await PartitionScenario.start(3, options);
  for (const name of scenario.cluster.names) {
    scenario.world.node(name).quartz.setBusy(name === 'n2' ? 1 : othersBusy);
  }
  return scenario;
}

test('clients that all use one node add no nodes, and all nodes say why', async () => {
  const scenario = await startWithBusyNode(0.75);
  await sendFor(scenario, 20, (n) => `key${n}`, ['GET']);
  match(adviceOf(scenario), /^more nodes will not relieve n2, .*: connect the clients to all .*$/);
  equal(scenario.cluster.topology.wanted, 3);
});

for (const command of ['GET', 'KV.GET']) {
  test(`the ${command}s of Kvorum's client add nodes, although it uses one home node`, async () => {
    const scenario = await startWithBusyNode(0.75);
    const client = await scenario.connect('n2', 'KV.CLUSTER');
    for (let n = 0; n < 400 && !(scenario.cluster.topology.wanted! > 3); n++) {
      void client.send(command, `key${n}`);
      await scenario.world.runFor(50);
    }
    ok(scenario.cluster.topology.wanted! > 3, adviceOf(scenario));
  });
}

test('a cluster of N nodes grows if cluster clients overload its only leader', async () => {
  const scenario = await startWithBusyNode(0.3);
  const { cluster, world } = scenario;
  await world.runFor(15_000);
  equal(cluster.topology.wanted, 3, 'a busy node alone adds no nodes');
  scenario.startPolicy();
  const clients = new Map<string, RedisClient>();
  for (const name of cluster.names)
    clients.set(name, await scenario.connect(name, 'CLUSTER SLOTS'));
  for (let n = 0; n < 4_000 && cluster.topology.wanted === 3; n++) {
    const [owner = ''] = cluster.readers(`0/key${n}`)[0] ?? [];
    void clients.get(owner)?.send('INCR', `key${n}`);
    if (n % 30 === 0) await world.runFor(100);
  }
  ok(cluster.topology.wanted! > 4, 'the step fits the load of the leader, not the mean');
});

test('no controller adds more nodes after a step that has not lowered the load', async () => {
  const scenario = await startBusyCluster(4);
  const { cluster, world } = scenario;
  await world.runUntil(() => cluster.topology.wanted === 4, 60_000);
  ok(await world.settle(cluster.join('n4')));
  for (const node of cluster.running()) node.setScaleRange({ min: 3, max: 9 });
  await world.runFor(25_000);
  const advice = /^growing from 3 to 4 nodes did not lower their load .*$/;
  match(adviceOf(scenario), advice);

  const controller = findController(cluster);
  await scenario.restart(controller);
  cluster.node(controller)?.setScaleRange({ min: 3, max: 9 });
  await world.runFor(25_000);
  match(adviceOf(scenario), advice);
  equal(cluster.topology.wanted, 4);
});

test('all nodes say why the autoscaler does not act', async () => {
  const { cluster, world } = await startBusyCluster(3);
  const reasonsOf = () => {
    const reasons = cluster.running().map(({ scale }) => scale.why?.replace(/\d+ %/, 'X %'));
    return [...new Set(reasons)].join('\n');
  };
  await world.runFor(15_000);
  match(reasonsOf(), /^event loops are busy X % .*, but the maximum of 3 nodes is reached$/);
  const controller = findController(cluster);
  cluster.crash(controller);
  await world.runFor(15_000);
  equal(reasonsOf(), `it waits while ${controller} is down`);
});
