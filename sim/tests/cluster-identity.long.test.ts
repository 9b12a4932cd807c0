// Tests nodes that restart with an empty disk, or with the disk of another cluster that uses the
// same names and addresses.

import { deepEqual, equal, match, notEqual, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../src/node/node.ts';
import { DEFAULT_KEYSPACE } from '../../src/protocol/keyspace.ts';
import { copiesOf } from '../../src/topology/keyspace-copies.ts';
import type { ClusterMember } from '../../src/topology/topology.ts';
import { SimCluster } from '../cluster/cluster.ts';
import { LINEAR } from '../workloads/linearizable-clients.ts';
import { SimWorld } from '../world/sim-host.ts';

const KEYSPACES = [DEFAULT_KEYSPACE, LINEAR];
const WAIT_MS = 60_000;

class Story {
  readonly world = new SimWorld(1);
  readonly cluster: SimCluster;

  constructor(founders: number) {
    this.cluster = new SimCluster(this.world, founders, { keyspaces: KEYSPACES, storage: {} });
  }

  /** Starts a cluster of `founders` nodes, adds the `joining` nodes and acquires the lock. */
  static async begin(founders: number, ...joining: string[]): Promise<Story> {
    const story = new Story(founders);
    const { cluster, world } = story;
    await story.start(...cluster.names);
    await story.untilAtRest();
    for (const name of joining) ok(await world.settle(cluster.join(name), WAIT_MS));
    await story.untilAtRest();
    equal(await story.takeLock('n1'), 'ok');
    return story;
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
  async untilAtRest(): Promise<void> {
    const { cluster } = this;
    const isAtRest = (name: string) => {
      const node = cluster.node(name);
      if (node === undefined || this.uuidOf(name) === undefined) return false;
      const { placement, slotCounts } = node.topology;
      const owners = slotCounts.filter((count) => count > 0).length;
      const isPlaced = placement.moving === undefined && owners === cluster.names.length;
      return isPlaced && this.uuidOf(name) === this.uuidOf('n1') && node.served().hasQuorum;
    };
    await this.world.runUntil(() => cluster.names.every(isAtRest) && cluster.isRebuilt(), WAIT_MS);
  }

  async takeLock(name: string, key = 'lock'): Promise<string> {
    const change = { kind: 'put', value: Buffer.from(name), expiresAt: 0 } as const;
    const request = { keyspace: LINEAR.number, key: Buffer.from(key), change };
    const written = this.node(name).write({ ...request, condition: 'absent' });
    return (await this.world.settle(Promise.resolve(written), 5_000)).kind;
  }

  warningsOf(name: string): string[] {
    return this.node(name)
      .warnings()
      .filter(({ kind }) => kind === 'other-cluster')
      .map(({ message }) => message);
  }

  /**
   * Asserts that every node rejoins the cluster with this UUID and reports the lock as already
   * held.
   */
  async expectRecovery(uuid: string | undefined): Promise<void> {
    await this.world.runUntil(() => this.uuidOf('n1') === uuid, WAIT_MS);
    await this.untilAtRest();
    for (const name of this.cluster.names) equal(await this.takeLock(name), 'condition-failed');
  }
}

test('a founder that loses its disk rejoins, after a crash or a clean stop', async () => {
  const story = await Story.begin(1, 'n2', 'n3');
  const uuid = story.uuidOf('n1');
  for (const saysGoodbye of [false, true]) {
    if (saysGoodbye) {
      await story.world.settle(story.cluster.stop('n1'));
      await story.world.runFor(5_000);
      story.world.node('n1').wipeDisk();
    } else story.wipe('n1');
    await story.start('n1');
    notEqual(story.uuidOf('n1'), uuid, 'it has founded another cluster');
    await story.expectRecovery(uuid);
  }
});

test('a wiped founder that accepted writes rejoins if a peer saw it disappear', async () => {
  const story = await Story.begin(1, 'n2');
  const uuid = story.uuidOf('n1');
  story.wipe('n1');
  story.world.network.isolate('n1');
  await story.start('n1');
  equal(await story.takeLock('n1', 'meanwhile'), 'ok');
  story.world.network.rejoin('n1');
  await story.expectRecovery(uuid);
  equal(await story.takeLock('n2', 'meanwhile'), 'ok', 'its writes do not leak into the cluster');
});

test('two of three listed nodes do not found a new cluster after disk loss', async () => {
  const story = await Story.begin(3);
  const uuid = story.uuidOf('n1');
  await story.world.runFor(1_000);
  story.wipe('n1', 'n2');
  story.world.network.isolate('n3');
  await story.start('n1', 'n2');
  await story.world.runFor(10_000);
  deepEqual([story.uuidOf('n1'), story.uuidOf('n2')], [undefined, undefined]);
  story.world.network.rejoin('n3');
  await story.world.runUntil(() => story.uuidOf('n1') === uuid, WAIT_MS);
  notEqual(await story.takeLock('n1'), 'ok');
  await story.expectRecovery(uuid);
});

test('all listed nodes rebuild from a joined node after losing their disks', async () => {
  const story = await Story.begin(2, 'n3');
  const uuid = story.uuidOf('n1');
  await story.world.runFor(1_000);
  story.wipe('n1', 'n2');
  await story.start('n1', 'n2');
  await story.expectRecovery(uuid);
});

test('a node with data that may or may not be a replacement stops serving', async () => {
  const story = await Story.begin(1, 'n2');
  story.cluster.crash('n2');
  story.wipe('n1');
  await story.start('n1');
  equal(await story.takeLock('n1', 'own'), 'ok');
  const uuid = story.uuidOf('n1');
  await story.start('n2');
  await story.world.runFor(10_000);
  ok(story.node('n1').foreignClusters.isSuspended);
  equal(story.node('n1').served().writes, 'none');
  match(story.warningsOf('n1').join(), /^n1 serves no clients.*rename its data directory/);

  for (const name of ['n1', 'n2']) story.cluster.crash(name);
  await story.start('n1');
  equal(story.uuidOf('n1'), uuid);
  equal(await story.takeLock('n1', 'own'), 'condition-failed', 'it has kept its data');
});

test('a directory that was only missing its UUID does not count as a first run', async () => {
  const story = await Story.begin(1, 'n2');
  const { cluster, world } = story;
  story.wipe('n1');
  world.network.isolate('n1');
  await story.start('n1');
  equal(await story.takeLock('n1', 'own'), 'ok');
  await world.settle(cluster.stop('n1'));
  await story.removeUuid('n1');
  await story.start('n1');
  const uuid = story.uuidOf('n1');
  world.network.rejoin('n1');
  await world.runFor(10_000);
  equal(story.uuidOf('n1'), uuid);
  ok(story.node('n1').foreignClusters.isSuspended);
});

test('a node of a newer cluster with the same names has no effect', async () => {
  const story = await Story.begin(1);
  const { cluster, world } = story;
  const uuid = story.uuidOf('n1');
  await world.settle(cluster.stop('n1'));
  const olderDisk = world.node('n1').directory.backup();
  world.node('n1').wipeDisk();
  await world.runFor(5_000);
  await story.start('n1');
  ok(await world.settle(cluster.join('n2'), WAIT_MS));
  await story.untilAtRest();

  cluster.crash('n1');
  world.node('n1').directory.restore(olderDisk);
  await story.start('n1');
  await world.runFor(10_000);
  deepEqual([story.uuidOf('n1'), story.node('n1').topology.epoch], [uuid, 1]);
  equal(await story.takeLock('n1'), 'condition-failed');
  equal(await story.takeLock('n1', 'another'), 'ok');
  match(story.warningsOf('n1').join(), /n2:9000 belongs to another cluster/);

  const { topology } = story.node('n2');
  const { number, membership, ...n2 } = topology.members[1] as ClusterMember;
  const request = { ...n2, clusterId: topology.clusterId, keyspaces: copiesOf(KEYSPACES) };
  await rejects(story.node('n1').members.join(request), { code: 'FOREIGN_DIRECTORY' });
});

test("a listed node with an older cluster's disk is rejected; no node resets", async () => {
  const story = await Story.begin(3);
  const { cluster, world } = story;
  await world.settle(cluster.stop('n3'));
  const olderDisk = world.node('n3').directory.backup();
  story.wipe('n1', 'n2');
  world.node('n3').wipeDisk();
  await story.start('n1', 'n2', 'n3');
  await story.untilAtRest();
  const uuid = story.uuidOf('n1');

  cluster.crash('n3');
  world.node('n3').directory.restore(olderDisk);
  await story.start('n3');
  await world.runFor(10_000);
  deepEqual([story.uuidOf('n1'), story.uuidOf('n2')], [uuid, uuid]);
  notEqual(story.uuidOf('n3'), uuid);
  equal(cluster.wouldAsk('n1', 'n3'), false);
  equal(await story.takeLock('n1'), 'ok', 'no key of the other cluster has arrived');
});

test('directories of an earlier release without a UUID agree on a UUID', async () => {
  const story = await Story.begin(3);
  const { cluster, world } = story;
  const uuid = story.uuidOf('n1');
  await world.settle(cluster.closeAll());
  for (const name of cluster.names) await story.removeUuid(name);
  await story.start('n3', 'n2', 'n1');
  await story.untilAtRest();
  notEqual(story.uuidOf('n1'), uuid);
  equal(await story.takeLock('n2'), 'condition-failed');
});
