// Tests that the operations on a node apply to all processes of its machine.

import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import type { Address } from '../../../../../../src/base/ids.ts';
import { machineOf } from '../../../../../../src/base/process-names.ts';
import { formatCondition } from '../../../../../../src/cluster/node/conditions/condition.ts';
import type { Node } from '../../../../../../src/cluster/node/node.ts';
import { DEFAULT_KEYSPACE } from '../../../../../../src/dynamo/protocol/keyspace.ts';
import { SimCluster } from '../../../../../cluster/cluster.ts';
import { SimWorld } from '../../../../../world/sim-host.ts';

const WAIT_MS = 120_000;
const OPTIONS = { keyspaces: [DEFAULT_KEYSPACE], storage: {}, antiEntropyMs: 10_000 };

async function startMachines(count: number, processes: readonly string[]) {
  const world = new SimWorld(1);
  const cluster = new SimCluster(world, count, OPTIONS);
  const settle = <Result>(promise: Promise<Result>) => world.settle(promise, WAIT_MS);
  const node = (name: string) => cluster.node(name) as Node;
  await settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  for (const name of processes) ok(await settle(cluster.join(name)));
  const isSettled = (each: Node) => {
    const { placement, slotCounts } = each.topology;
    return placement.moving === undefined && !slotCounts.includes(0) && !each.members.isAnyMissing;
  };
  await world.runUntil(() => cluster.running().every(isSettled), WAIT_MS);
  return { cluster, node, settle, world };
}

test('the processes of a machine share no key, stop together and are lost together', async () => {
  const { cluster, node, settle, world } = await startMachines(3, ['n1~2', 'n2~2']);
  const { members, topology } = node('n3');
  for (const { primaries } of topology.layouts[0]?.listsOf(DEFAULT_KEYSPACE) ?? []) {
    const machines = primaries.map((index) => machineOf(topology.members[index]?.name ?? ''));
    deepEqual(machines.sort(), ['n1', 'n2', 'n3']);
  }
  await world.runUntil(() => members.adviceToStop('n1').isSafe, WAIT_MS);

  // A machine is alive, and can reserve a stop, as long as any of its processes runs.
  cluster.crash('n1');
  await world.runUntil(() => !cluster.wouldSendTo('n3', 'n1'));
  ok((await settle(members.reserveStop('n1'))).isSafe);
  const lost = { isLost: true, isConfirmed: true };
  await rejects(settle(members.leave('n1', lost)), /n1 is alive, so it cannot be declared lost/);
  await rejects(settle(members.leave('n1~2', lost)), /n1~2 is only a process of n1/);
  await settle(cluster.start('n1'));
  await world.runUntil(() => node('n3').metrics().health.get('n1')?.state === 'alive', WAIT_MS);
  match(members.adviceToStop('n2').why ?? '', /^n1, n1~2 may stop at any moment/);

  for (const name of ['n1', 'n1~2']) cluster.crash(name);
  await world.runUntil(() => !['n1', 'n1~2'].some((name) => cluster.wouldSendTo('n3', name)));
  equal((await settle(members.leave('n1', lost))).kind, 'decided');
  const states = members.report().members.filter(({ state }) => state === 'lost');
  deepEqual(states.map(({ name }) => name).sort(), ['n1', 'n1~2']);
});

test('a single machine that gives up a process has lost no copy', async () => {
  const { node, settle, world } = await startMachines(1, ['n1~2']);
  equal((await settle(node('n1~2').members.retireProcess())).kind, 'decided');
  await world.runUntil(() => node('n1').cluster.status().members.length === 1, WAIT_MS);
  deepEqual(node('n1').conditions(), []);
});

test('all nodes name the remedy if a machine runs without some of its processes', async () => {
  const { cluster, node, world } = await startMachines(3, ['n1~2', 'n1~3']);
  const warningsOf = (name: string) => {
    const warnings = node(name).conditions();
    return warnings.flatMap((each) =>
      each.kind === 'missing-process' ? formatCondition(each) : [],
    );
  };
  for (const name of ['n1~2', 'n1~3']) cluster.crash(name);
  await world.runFor(10_000);
  deepEqual(warningsOf('n2'), [], 'the supervisor may still restart them');
  await world.runFor(15_000);
  for (const name of ['n1', 'n2']) {
    match(warningsOf(name).join(), /^n1 runs without n1~2, n1~3: .* with --processes 3, /);
  }
  cluster.crash('n1');
  await world.runUntil(() => !cluster.wouldSendTo('n2', 'n1'));
  deepEqual(warningsOf('n2'), [], 'the whole machine is down');
});

// A machine with several processes advertises another Redis port than its member list has.
test('a node that has lost its disk announces that it has its listed address again', async () => {
  const world = new SimWorld(1);
  const [httpAddress, peerAddress] = ['n1:8000' as Address, 'n1:9000' as Address];
  const addresses = { n1: { clientAddress: 'n1:7010' as Address, httpAddress, peerAddress } };
  const cluster = new SimCluster(world, 3, { ...OPTIONS, addresses });
  const untilAnnounced = () => {
    const isAnnounced = () => {
      const known = cluster.node('n2')?.topology.members.find(({ name }) => name === 'n1');
      return known?.clientAddress === addresses.n1.clientAddress;
    };
    return world.runUntil(isAnnounced, WAIT_MS);
  };
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  await untilAnnounced();
  cluster.crash('n1');
  world.node('n1').wipeDisk();
  addresses.n1 = { ...addresses.n1, clientAddress: 'n1:7000' as Address };
  await world.settle(cluster.start('n1'));
  await untilAnnounced();
});
