// Tests that a node serves the previous release, and refuses older releases.

import { deepEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { CapabilitySet, OWN_CAPABILITIES } from '../../../src/protocol/wire/capabilities.ts';
import { SimCluster } from '../../cluster/cluster.ts';
import { FakePeer } from '../../cluster/fake-peer.ts';
import { SimWorld } from '../../world/sim-host.ts';

const RELEASE_0_2_0 = CapabilitySet.decode(Buffer.from('ffdfa9d7ffe7', 'hex'));
const RELEASE_0_1_0 = CapabilitySet.decode(Buffer.from('ffdfa9d73f', 'hex'));

test('a peer gets no reply while its release is too old', async () => {
  const world = new SimWorld(1);
  const cluster = new SimCluster(world, 3);
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  await world.runFor(1_000);
  cluster.crash('n3');
  const peer = new FakePeer(world, cluster, 'n3');
  await world.runFor(1_000);
  const releases = [RELEASE_0_2_0, RELEASE_0_1_0, OWN_CAPABILITIES];
  const replyCounts: number[] = [];
  for (const [requestId, capabilities] of releases.entries()) {
    const message = { kind: 'request', requestId, request: { kind: 'read-clock' } } as const;
    await world.settle(peer.send('n1', message, capabilities));
    await world.runFor(500);
    replyCounts.push(peer.replies.splice(0).length);
  }
  deepEqual(replyCounts, [1, 0, 1]);
  ok(JSON.stringify(world.logLines()).includes('upgrade all nodes to 0.2.0 first'));
});
