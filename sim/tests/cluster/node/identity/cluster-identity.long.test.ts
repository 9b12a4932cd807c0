// Tests nodes that restart with an empty disk, or with the disk of another cluster that uses the
// same names and addresses.

import { deepEqual, equal, match, notEqual, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { formatCondition } from '../../../../../src/cluster/node/conditions/condition.ts';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { copiesOf } from '../../../../../src/cluster/topology/keyspace-copies.ts';
import type { ClusterMember } from '../../../../../src/cluster/topology/topology.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { SimCluster } from '../../../../cluster/cluster.ts';
import { LINEAR } from '../../../../workloads/linearizable-clients.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const KEYSPACES = [DEFAULT_KEYSPACE, LINEAR];
const WAIT_MS = 60_000;

class Scenario {
  readonly world = new SimWorld(1);
  readonly cluster: SimCluster;

  constructor(founders: number) {
    this.cluster = new SimCluster(this.world, founders, { keyspaces: KEYSPACES, storage: {} });
  }

  /** Starts a cluster of `founders` nodes, adds the `joining` nodes and acquires the lock. */
  static async begin(founders: number, ...joining: string[]): Promise<Scenario> {
    const scenario = new Scenario(founders);
    const { cluster, world } = scenario;
    await scenario.start(...cluster.names);
    await scenario.waitUntilStable();
    for (const name of joining) ok(await world.settle(cluster.join(name), WAIT_MS));
    await scenario.waitUntilStable();
    equal(await scenario.takeLock('n1'), 'ok');
    return scenario;
  }

  node(name: string): Node {
    return this.cluster.node(name) as Node;
  }

  uuidOf(name: string): string | undefined {
    return this.cluster.node(name)?.cluster.status().clusterUuid;
  }

  async start(...names: string[]): Promise<void> {
    for (const name of names) ok(await this.world.settle(this.cluster.start(name)));
  }

  wipe(...names: string[]): void {
    for (const name of names) {
      this.cluster.crash(name);
      this.world.node(name).wipeDisk();
    }
  }

  /**
   * Removes the cluster UUID from a stopped node's directory, to imitate a directory of an earlier
   * release.
   */
  async removeUuid(name: string): Promise<void> {
    const { disk } = this.world.node(name).boot();
    await this.world.settle(disk.remove('cluster').then(() => disk.syncDirectory()));
    this.world.node(name).crash();
  }

  /**
   * Waits until all nodes are up, agree on the UUID, own their share of slots and have finished
   * rebuilding.
   */
  async waitUntilStable(): Promise<void> {
    const { cluster } = this;
    const isStable = (name: string) => {
      const node = cluster.node(name);
      if (node === undefined || this.uuidOf(name) === undefined) return false;
      const { placement, slotCounts } = node.topology;
      const owners = slotCounts.filter((count) => count > 0).length;
      const isPlaced = placement.moving === undefined && owners === cluster.names.length;
      return isPlaced && this.uuidOf(name) === this.uuidOf('n1') && node.served().hasQuorum;
    };
    await this.world.runUntil(() => cluster.names.every(isStable) && cluster.isRebuilt(), WAIT_MS);
  }

  async takeLock(name: string, key = 'lock'): Promise<string> {
    const change = { kind: 'put', value: Buffer.from(name), expiresAt: 0 } as const;
    const request = { keyspace: LINEAR.number, key: Buffer.from(key), change };
    const written = this.node(name).write({ ...request, condition: 'absent' });
    return (await this.world.settle(Promise.resolve(written), 5_000)).kind;
  }

  warningsOf(name: string): string[] {
    return this.node(name)
      .conditions()
      .filter(({ kind }) => kind === 'other-cluster')
      .map(formatCondition);
  }

  /**
   * Asserts that every node rejoins the cluster with this UUID and reports the lock as already
   * held.
   */
  async expectRecovery(uuid: string | undefined): Promise<void> {
    await this.world.runUntil(() => this.uuidOf('n1') === uuid, WAIT_MS);
    await this.waitUntilStable();
    for (const name of this.cluster.names) equal(await this.takeLock(name), 'condition-failed');
  }
}

test('a founder that loses its disk rejoins, after a crash or a clean stop', async () => {
  const scenario = await Scenario.begin(1, 'n2', 'n3');
  const uuid = scenario.uuidOf('n1');
  for (const stopsCleanly of [false, true]) {
    if (stopsCleanly) {
      await scenario.world.settle(scenario.cluster.stop('n1'));
      await scenario.world.runFor(5_000);
      scenario.world.node('n1').wipeDisk();
    } else scenario.wipe('n1');
    await scenario.start('n1');
    notEqual(scenario.uuidOf('n1'), uuid, 'n1 founded a new cluster');
    await scenario.expectRecovery(uuid);
  }
});

test('a wiped founder that accepted writes rejoins if a peer saw it disappear', async () => {
  const scenario = await Scenario.begin(1, 'n2');
  const uuid = scenario.uuidOf('n1');
  scenario.wipe('n1');
  scenario.world.network.isolate('n1');
  await scenario.start('n1');
  equal(await scenario.takeLock('n1', 'meanwhile'), 'ok');
  scenario.world.network.rejoin('n1');
  await scenario.expectRecovery(uuid);
  equal(
    await scenario.takeLock('n2', 'meanwhile'),
    'ok',
    'the writes of the wiped founder do not leak into the cluster',
  );
});

test('two of three listed nodes do not found a new cluster after disk loss', async () => {
  const scenario = await Scenario.begin(3);
  const uuid = scenario.uuidOf('n1');
  await scenario.world.runFor(1_000);
  scenario.wipe('n1', 'n2');
  scenario.world.network.isolate('n3');
  await scenario.start('n1', 'n2');
  await scenario.world.runFor(10_000);
  deepEqual([scenario.uuidOf('n1'), scenario.uuidOf('n2')], [undefined, undefined]);
  scenario.world.network.rejoin('n3');
  await scenario.world.runUntil(() => scenario.uuidOf('n1') === uuid, WAIT_MS);
  notEqual(await scenario.takeLock('n1'), 'ok');
  await scenario.expectRecovery(uuid);
});

test('all listed nodes rebuild from a joined node after losing their disks', async () => {
  const scenario = await Scenario.begin(2, 'n3');
  const uuid = scenario.uuidOf('n1');
  await scenario.world.runFor(1_000);
  scenario.wipe('n1', 'n2');
  await scenario.start('n1', 'n2');
  await scenario.expectRecovery(uuid);
});

test('a node with data that may or may not be a replacement stops serving', async () => {
  const scenario = await Scenario.begin(1, 'n2');
  scenario.cluster.crash('n2');
  scenario.wipe('n1');
  await scenario.start('n1');
  equal(await scenario.takeLock('n1', 'own'), 'ok');
  const uuid = scenario.uuidOf('n1');
  await scenario.start('n2');
  await scenario.world.runFor(10_000);
  ok(scenario.node('n1').foreignClusters.isSuspended);
  equal(scenario.node('n1').served().writes, 'none');
  match(scenario.warningsOf('n1').join(), /^n1 serves no clients.*rename its data directory/);

  for (const name of ['n1', 'n2']) scenario.cluster.crash(name);
  await scenario.start('n1');
  equal(scenario.uuidOf('n1'), uuid);
  equal(await scenario.takeLock('n1', 'own'), 'condition-failed', 'n1 kept its data');
});

test('a directory that was only missing its UUID does not count as a first run', async () => {
  const scenario = await Scenario.begin(1, 'n2');
  const { cluster, world } = scenario;
  scenario.wipe('n1');
  world.network.isolate('n1');
  await scenario.start('n1');
  equal(await scenario.takeLock('n1', 'own'), 'ok');
  await world.settle(cluster.stop('n1'));
  await scenario.removeUuid('n1');
  await scenario.start('n1');
  const uuid = scenario.uuidOf('n1');
  world.network.rejoin('n1');
  await world.runFor(10_000);
  equal(scenario.uuidOf('n1'), uuid);
  ok(scenario.node('n1').foreignClusters.isSuspended);
});

test('a node of a newer cluster with the same names has no effect', async () => {
  const scenario = await Scenario.begin(1);
  const { cluster, world } = scenario;
  const uuid = scenario.uuidOf('n1');
  await world.settle(cluster.stop('n1'));
  const olderDisk = world.node('n1').directory.backup();
  world.node('n1').wipeDisk();
  await world.runFor(5_000);
  await scenario.start('n1');
  ok(await world.settle(cluster.join('n2'), WAIT_MS));
  await scenario.waitUntilStable();

  cluster.crash('n1');
  world.node('n1').directory.restore(olderDisk);
  await scenario.start('n1');
  await world.runFor(10_000);
  deepEqual([scenario.uuidOf('n1'), scenario.node('n1').topology.epoch], [uuid, 1]);
  equal(await scenario.takeLock('n1'), 'condition-failed');
  equal(await scenario.takeLock('n1', 'another'), 'ok');
  match(scenario.warningsOf('n1').join(), /n2:9000 belongs to another cluster/);

  const { topology } = scenario.node('n2');
  const { number, membership, ...n2 } = topology.members[1] as ClusterMember;
  const request = { ...n2, clusterId: topology.clusterId, keyspaces: copiesOf(KEYSPACES) };
  await rejects(scenario.node('n1').members.join(request), { code: 'FOREIGN_DIRECTORY' });
});

test("a listed node with an older cluster's disk is rejected; no node resets", async () => {
  const scenario = await Scenario.begin(3);
  const { cluster, world } = scenario;
  await world.settle(cluster.stop('n3'));
  const olderDisk = world.node('n3').directory.backup();
  scenario.wipe('n1', 'n2');
  world.node('n3').wipeDisk();
  await scenario.start('n1', 'n2', 'n3');
  await scenario.waitUntilStable();
  const uuid = scenario.uuidOf('n1');

  cluster.crash('n3');
  world.node('n3').directory.restore(olderDisk);
  await scenario.start('n3');
  await world.runFor(10_000);
  deepEqual([scenario.uuidOf('n1'), scenario.uuidOf('n2')], [uuid, uuid]);
  notEqual(scenario.uuidOf('n3'), uuid);
  equal(cluster.wouldSendTo('n1', 'n3'), false);
  equal(await scenario.takeLock('n1'), 'ok', 'no key of the other cluster has arrived');
});

test('directories of an earlier release without a UUID agree on a UUID', async () => {
  const scenario = await Scenario.begin(3);
  const { cluster, world } = scenario;
  const uuid = scenario.uuidOf('n1');
  await world.settle(cluster.closeAll());
  for (const name of cluster.names) await scenario.removeUuid(name);
  await scenario.start('n3', 'n2', 'n1');
  await scenario.waitUntilStable();
  notEqual(scenario.uuidOf('n1'), uuid);
  equal(await scenario.takeLock('n2'), 'condition-failed');
});
