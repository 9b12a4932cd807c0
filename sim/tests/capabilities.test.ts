// Tests that a node tracks the capabilities of a peer that restarts with a different release.

import { deepEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../src/node/node.ts';
import { CapabilitySet, OWN_CAPABILITIES } from '../../src/protocol/capabilities.ts';
import { isPresent } from '../../src/topology/topology.ts';
import { SimCluster } from '../cluster/cluster.ts';
import { FakePeer } from '../cluster/fake-peer.ts';
import { hideCapability } from '../cluster/hidden-capability.ts';
import { SimWorld } from '../world/sim-host.ts';

const PREVIOUS = CapabilitySet.of([]);

test('a peer gets the frame header of its release, and no reply if that is too old', async () => {
  const world = new SimWorld(1);
  const cluster = new SimCluster(world, 3);
  // A node may return to the previous release until the last node is upgraded.
  hideCapability(world, 'redis-8-commands', new Set(['n2']));
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  await world.runFor(1_000);
  cluster.crash('n3');
  const peer = new FakePeer(world, cluster, 'n3');
  await world.runFor(1_000);
  for (const [requestId, capabilities] of [PREVIOUS, OWN_CAPABILITIES, PREVIOUS].entries()) {
    const message = { kind: 'request', requestId, request: { kind: 'read-clock' } } as const;
    await world.settle(peer.send('n1', message, capabilities));
    await world.runFor(500);
  }
  deepEqual(peer.hadDiskStates, [false, true, false]);

  const message = { kind: 'request', requestId: 3, request: { kind: 'read-clock' } } as const;
  await world.settle(peer.send('n1', message, CapabilitySet.decode(Buffer.of(0x1f))));
  await world.runFor(500);
  deepEqual(peer.hadDiskStates, [false, true, false]);
  ok(JSON.stringify(world.logLines()).includes('upgrade all nodes to 13e39e46 first'));
});

test('the last member of the previous release learns that it has left', async () => {
  const world = new SimWorld(1);
  const cluster = new SimCluster(world, 4);
  hideCapability(world, 'redis-8-commands', new Set(['n4']));
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  await world.runFor(2_000);
  const [first, last] = ['n1', 'n4'].map((name) => cluster.node(name)) as [Node, Node];
  await world.settle(first.members.leave('n4', { isLost: false }));
  const knowsOfLeave = ({ topology }: Node) => !topology.members.every(isPresent);
  await world.runUntil(() => knowsOfLeave(first), 120_000);
  await world.runFor(10_000);
  ok(knowsOfLeave(last));
  ok(first.members.isUpgraded);
  ok(!JSON.stringify(world.logLines()).includes('frame of a stranger refused'));
});
