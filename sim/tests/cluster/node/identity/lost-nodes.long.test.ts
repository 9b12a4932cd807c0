// The nodes of a data center that was given up: they return, or their disks are cloned.

import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { planClone } from '../../../../../src/cluster/node/identity/clone.ts';
import { member } from '../../../../cluster/cluster.ts';
import { DaemonCluster } from '../../../../cluster/daemon-cluster.ts';
import type { RedisClusterOptions } from '../../../../cluster/redis-cluster.ts';
import { LossScenario } from '../../../../scenarios/test-loss-scenario.ts';

class DaemonLoss extends LossScenario {
  declare readonly cluster: DaemonCluster;

  protected override createCluster(size: number, options: RedisClusterOptions): DaemonCluster {
    return new DaemonCluster(this.world, size, options);
  }
}

const EAST = ['n1', 'n2'];

async function begin(): Promise<DaemonLoss> {
  const sim = new DaemonLoss(1, { sites: { east: 2, west: 1 } });
  await sim.start();
  equal(await sim.send('n1', 'HSET', 'h', 'before', '1'), 1);
  await sim.world.runFor(1_000);
  return sim;
}

async function expectRefusal(sim: DaemonLoss): Promise<void> {
  const { epoch } = sim.node('n3').topology;
  await sim.world.runUntil(() => sim.cluster.refusals.length === EAST.length, 30_000);
  for (const refusal of sim.cluster.refusals) match(refusal, /has declared it lost/);
  for (const name of EAST)
    match(JSON.stringify(await sim.send(name, 'SET', 'late', 'v')), /declared it lost/);
  await sim.world.runFor(3_000);
  equal(sim.node('n3').topology.epoch, epoch);
  match(JSON.stringify(sim.node('n3').conditions()), /n1 has tried to return/);
  await sim.useAllTypes('n3', 'afterwards');
}

test('lost nodes that have decided later topologies end when they meet a survivor', async () => {
  const sim = await begin();
  await sim.cutOff(EAST, 'cut');
  await sim.giveUp(['east']);
  await sim.finishMigrations();
  for (let count = 0; count < 3; count++) {
    equal((await sim.world.settle(sim.node('n1').members.settleRequests())).kind, 'decided');
  }
  equal(await sim.send('n1', 'HSET', 'h', 'before', 'stale'), 0);
  sim.world.network.healAll();
  await expectRefusal(sim);
  // Even without a survivor in reach, the node does not start again.
  sim.world.network.partition(EAST, ['n3']);
  sim.cluster.crash('n1');
  equal(await sim.world.settle(sim.cluster.start('n1')).catch(() => false), false);
});

test('lost nodes that return with empty disks are refused too', async () => {
  const sim = await begin();
  await sim.lose('east');
  await sim.giveUp(['east']);
  await sim.finishMigrations();
  for (const name of EAST) sim.world.node(name).wipeDisk();
  await sim.world.settle(Promise.all(EAST.map((name) => sim.cluster.start(name))));
  await expectRefusal(sim);
});

test('two sides that have given each other up both go on', async () => {
  const sim = await begin();
  await sim.cutOff(EAST, 'cut');
  await sim.giveUp(['east']);
  await sim.world.settle(sim.node('n1').members.giveUpDataCenters(['west'], { isConfirmed: true }));
  sim.world.network.healAll();
  await sim.world.runFor(10_000);
  deepEqual(sim.cluster.refusals, []);
  await sim.useAllTypes('n3', 'west');
  await sim.useAllTypes('n1', 'east');
});

test('a node that has joined the lost side brings no lost member back', async () => {
  const sim = await LossScenario.begin({ sites: { east: 1, west: 2 } });
  const { network } = sim.world;
  await sim.cutOff(['n1'], 'cut');
  network.partition(['n4'], ['n2', 'n3']);
  await sim.giveUp(['east']);
  await sim.finishMigrations();
  const { epoch } = sim.node('n2').topology;
  // The other side gets a later epoch, in which n2 is still a member.
  const confirmation = { isConfirmed: true, stopped: ['n2'] };
  await sim.world.settle(sim.node('n1').members.recover(['n3'], confirmation));
  ok(await sim.world.settle(sim.cluster.join('n4', { dataCenter: 'east' }, sim.node('n1'))));
  network.healAll();
  await sim.world.runFor(10_000);
  equal(sim.node('n2').topology.epoch, epoch);
});

test('a clone of the disks of one data center drops the other data center', async () => {
  const sim = await begin();
  for (const name of sim.cluster.names) sim.cluster.crash(name);
  const options = { machines: [member('n3')], locateProcess: () => undefined, isForced: false };
  const planning = planClone(sim.world.node('n3').boot(), options);
  await sim.world.settle(planning.then((plan) => plan?.apply()));
  sim.world.node('n3').crash();
  ok(await sim.world.settle(sim.cluster.start('n3')));
  await sim.finishMigrations();
  await sim.useAllTypes('n3', 'cloned');
  await rejects(sim.giveUp(['west']), /n3 is alive/);
});
