// Tests the safety checks of operations that remove nodes: permanent removal must preserve the
// number of copies, and a restart must preserve quorums.

import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import type { Address } from '../../../../../../src/base/ids.ts';
import { RESERVATION_MS } from '../../../../../../src/cluster/node/control/members/stop-reservations.ts';
import type { Node } from '../../../../../../src/cluster/node/node.ts';
import { copiesOf } from '../../../../../../src/cluster/topology/keyspace-copies.ts';
import type { ClusterMember } from '../../../../../../src/cluster/topology/topology.ts';
import { DEFAULT_KEYSPACE } from '../../../../../../src/dynamo/protocol/keyspace.ts';
import { SimCluster } from '../../../../../cluster/cluster.ts';
import { SimWorld } from '../../../../../world/sim-host.ts';

const WAIT_MS = 60_000;
const UNCONFIRMED = { code: 'CONFIRMATION_REQUIRED' };

async function startCluster(size: number, keyspace = DEFAULT_KEYSPACE) {
  const world = new SimWorld(1);
  const options = { keyspaces: [keyspace], storage: {}, antiEntropyMs: 10_000 };
  const cluster = new SimCluster(world, size, options);
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  const node = (name: string) => cluster.node(name) as Node;
  const isStable = (each: Node) =>
    each.cluster.status().members.every(({ health }) => {
      return health.state === 'alive' && health.epoch > 0 && !health.load.isRebuilding;
    });
  const waitUntilStable = () => world.runUntil(() => cluster.running().every(isStable), WAIT_MS);
  await waitUntilStable();
  const settle = <Result>(promise: Promise<Result>) => world.settle(promise, WAIT_MS);
  const warningKinds = (name: string) =>
    node(name)
      .conditions()
      .map(({ kind }) => kind);
  return { cluster, node, settle, untilCalm: waitUntilStable, warningKinds, world };
}

test('one of three nodes leaves only if the loss of a copy is confirmed', async () => {
  const { node, settle, warningKinds, world } = await startCluster(3);
  const { members } = node('n1');
  const consequence = /^keys would keep 2 of 3 copies, .*no node could fail$/;
  match((await settle(members.preview({ remove: 'n3' }))).copyLoss.join(), consequence);
  await rejects(settle(members.leave('n3', { isLost: false })), {
    ...UNCONFIRMED,
    message: consequence,
  });
  equal(node('n1').topology.epoch, 1);

  equal((await settle(members.leave('n3', { isLost: false, isConfirmed: true }))).kind, 'decided');
  await rejects(settle(members.leave('n2', { isLost: false })), /1 of 3 copies/);
  await world.runUntil(() => node('n1').cluster.status().members.length === 2, WAIT_MS);
  deepEqual(warningKinds('n1'), ['copies-given-up']);
});

test('if two of four nodes request to leave concurrently, one is rejected', async () => {
  const { node, settle } = await startCluster(4);
  const leaves = ['n3', 'n4'].map((name) => node(name).members.leave(name, { isLost: false }));
  const outcomes = await settle(Promise.allSettled(leaves));
  const results = outcomes.map((each) =>
    each.status === 'fulfilled' ? each.value.kind : each.reason.code,
  );
  deepEqual(results.sort(), ['CONFIRMATION_REQUIRED', 'decided']);
});

test('same-host replacement, node loss and recovery all require confirmation', async () => {
  const { cluster, node, settle, warningKinds, world } = await startCluster(3);
  const { members, topology } = node('n1');
  const { number, ...template } = topology.members[0] as ClusterMember;
  const newcomer = { ...template, id: cluster.idOf('n4'), name: 'n4', host: 'n2' };
  const keyspaces = copiesOf(topology.configured);
  await rejects(settle(members.join({ ...newcomer, keyspaces, replace: 'n3' })), UNCONFIRMED);
  await rejects(settle(members.setCapacity('n3', 1e-9)), { code: 'PLACEMENT_IMPOSSIBLE' });

  cluster.crash('n3');
  await world.runUntil(() => members.isAnyMissing);
  await rejects(settle(members.leave('n3', { isLost: true })), UNCONFIRMED);
  cluster.crash('n2');
  await world.runUntil(() => !cluster.wouldSendTo('n1', 'n2'));
  await rejects(settle(members.recover(['n2', 'n3'])), { ...UNCONFIRMED, message: /1 of 3/ });
  await settle(members.recover(['n2', 'n3'], { isConfirmed: true }));
  ok(warningKinds('n1').includes('copies-given-up'));
});

test('the last copy of a slot is not declared lost without a confirmation', async () => {
  const { cluster, node, settle, world } = await startCluster(3, {
    ...DEFAULT_KEYSPACE,
    ...{ n: 1, r: 1, w: 1 },
  });
  cluster.crash('n3');
  await world.runUntil(() => node('n1').members.isAnyMissing);
  const message = /^keys in \d+ slots would lose all their copies$/;
  await rejects(settle(node('n1').members.leave('n3', { isLost: true })), { message });
});

test('exactly one of three concurrent stop reservations is granted', async () => {
  const {
    cluster,
    node,
    settle,
    untilCalm: waitUntilStable,
    warningKinds,
    world,
  } = await startCluster(3);
  const reserveAll = async (names: readonly string[]) => {
    const advice = await settle(
      Promise.all(names.map((name) => node(name).members.reserveStop(name))),
    );
    return names.filter((_, index) => advice[index]?.isSafe);
  };
  const [first, ...more] = (await reserveAll(cluster.names)) as [string];
  deepEqual([typeof first, more], ['string', []]);
  const others = cluster.names.filter((name) => name !== first);
  deepEqual(await reserveAll(others), []);
  deepEqual(await reserveAll([first]), [first], 'repeating the request is harmless');

  await settle(cluster.stop(first));
  world.node(first).wipeDisk();
  await world.runFor(10_000);
  await settle(cluster.start(first));
  await world.runUntil(() => warningKinds(others[0] as string).includes('rebuilding'), WAIT_MS);
  await waitUntilStable();
  const [second, ...rest] = await reserveAll(others);
  deepEqual([typeof second, rest], ['string', []], 'the restart has ended the reservation');

  deepEqual(await reserveAll([first]), []);
  await world.runFor(RESERVATION_MS);
  deepEqual(await reserveAll([first]), [first], 'an unused reservation expires');
});

test('a member with a stalled link keeps its name, and its vote prevents a recovery', async () => {
  const { cluster, node, settle, world } = await startCluster(3);
  const { members, topology } = node('n1');
  const outageOf = (index: number) => node('n1').cluster.status().members[index]?.outage;
  cluster.crash('n3');
  world.network.loseLargeFrames('n1', 'n2');
  await world.runUntil(() => outageOf(1)?.cause === 'mtu', WAIT_MS);

  await rejects(settle(members.recover(['n3'], { isConfirmed: true })), /enough voters/);
  const { number, ...stalled } = topology.members[1] as ClusterMember;
  const namesake = { ...stalled, peerAddress: 'n4:9000' as Address };
  const keyspaces = copiesOf(topology.configured);
  await rejects(settle(members.join({ ...namesake, keyspaces })), /already has a node "n2"/);
});
