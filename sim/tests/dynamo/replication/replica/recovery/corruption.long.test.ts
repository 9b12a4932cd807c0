// Corruption on one disk is repaired automatically: what cannot be read is fetched from other
// nodes, and the corrupt file is removed (replication/repair/corruption-repair.ts).

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../../src/cluster/node/node.ts';
import { FILLING } from '../../../../../../src/cluster/topology/topology.ts';
import { LATEST, SIBLINGS, SimCluster } from '../../../../../cluster/cluster.ts';
import { SimWorld } from '../../../../../world/sim-host.ts';

const KEYS = Array.from({ length: 60 }, (_, i) => `key-${i}`);
const VICTIM = 'n2';

class Scenario {
  readonly world: SimWorld;
  readonly cluster: SimCluster;

  constructor(seed: number) {
    this.world = new SimWorld(seed);
    this.cluster = new SimCluster(this.world, 3);
  }

  /** Starts the cluster, writes the keys and waits until they are in tables on all disks. */
  async begin(): Promise<this> {
    for (const name of this.cluster.names) await this.world.settle(this.cluster.start(name));
    await this.waitForRebuild();
    for (const key of KEYS) {
      const change = { kind: 'put', value: Buffer.from(`value of ${key}`), expiresAt: 0 } as const;
      const request = { keyspace: LATEST, key: Buffer.from(key), change, w: 3 };
      const write = this.node('n1').write(request);
      assert.equal((await this.world.settle(write, 5_000)).kind, 'ok');
    }
    await this.world.runFor(2_000);
    return this;
  }

  get victim(): Node {
    return this.node(VICTIM);
  }

  node(name: string): Node {
    return this.cluster.node(name) as Node;
  }

  async waitForRebuild(): Promise<void> {
    const isFull = (node: Node) => node.metrics().slotsRebuilding === 0;
    await this.world.runUntil(() => this.cluster.running().every(isFull), 60_000);
  }

  async waitForRepair(): Promise<void> {
    const isIntact = () => this.victim.metrics().engine.damaged.length === 0;
    await this.world.runUntil(() => this.victim.metrics().engine.scrub.damageFound > 0, 60_000);
    await this.world.runUntil(isIntact, 60_000);
    await this.waitForRebuild();
  }

  /** Flips one bit in each file whose name has the prefix. */
  flipBits(prefix: string, offsetOf: (size: number) => number): string[] {
    const { directory } = this.world.node(VICTIM);
    const names = directory.names().filter((name) => name.startsWith(prefix));
    for (const name of names) directory.flipBit(name, offsetOf(directory.sizeOf(name)));
    return names;
  }

  async assertAllReadable(r: number): Promise<void> {
    for (const key of KEYS) {
      const request = { keyspace: LATEST, key: Buffer.from(key), r };
      const read = await this.world.settle(this.victim.get(request), 5_000);
      assert.ok(read.kind === 'found', `${key}: ${read.kind}`);
      assert.equal(String(read.values[0]?.value), `value of ${key}`);
    }
  }
}

function isStable({ topology }: Node): boolean {
  return topology.placement.moving === undefined && topology.slotCounts.every((count) => count > 0);
}

/** A small table may begin with its prefix index, which a compaction replaces unread. */
function offsetInData(size: number): number {
  return Math.floor(size / 3);
}

const CORRUPTIONS: [what: string, prefix: string, offset: (size: number) => number][] = [
  ['first blocks of tables', 'table-', () => 30],
  ['data blocks of tables', 'table-', offsetInData],
  ['ends of tables', 'table-', (size) => size - 5],
  ['value files', 'values-', (size) => size - 5],
];

for (const [what, prefix, offset] of CORRUPTIONS) {
  test(`corrupt ${what} are repaired while reads keep working`, async () => {
    const scenario = await new Scenario(1).begin();
    const names = scenario.flipBits(prefix, offset);
    assert.ok(names.length > 0);
    await scenario.assertAllReadable(2);
    const { directory } = scenario.world.node(VICTIM);
    const areGone = () => names.every((name) => !directory.names().includes(name));
    await scenario.world.runUntil(areGone, 60_000);
    await scenario.waitForRepair();
    scenario.cluster.crash('n1');
    scenario.cluster.crash('n3');
    await scenario.assertAllReadable(1);
  });
}

test('nothing is dropped while no other replica of the corrupt data is up', async () => {
  const scenario = await new Scenario(2).begin();
  await scenario.world.settle(scenario.cluster.stop('n1'));
  await scenario.world.settle(scenario.cluster.stop('n3'));
  scenario.flipBits('table-', offsetInData);
  await scenario.world.runFor(20_000);
  const { damagedSlotsDropped, engine } = scenario.victim.metrics();
  assert.ok(damagedSlotsDropped === 0 || engine.damaged.length > 0);
  for (const name of ['n1', 'n3']) await scenario.world.settle(scenario.cluster.start(name));
  await scenario.waitForRepair();
  await scenario.assertAllReadable(2);
});

test('a node whose tables were corrupted while down starts and is repaired', async () => {
  const scenario = await new Scenario(3).begin();
  await scenario.world.settle(scenario.cluster.stop(VICTIM));
  scenario.flipBits('table-', (size) => size - 5);
  await scenario.world.settle(scenario.cluster.start(VICTIM));
  await scenario.waitForRepair();
  scenario.cluster.crash('n1');
  scenario.cluster.crash('n3');
  await scenario.assertAllReadable(1);
});

test('a corrupt slot is repaired even if other nodes have newer versions', async () => {
  const scenario = await new Scenario(4).begin();
  const [key] = KEYS as [string, ...string[]];
  assert.ok(scenario.flipBits('table-', offsetInData).length > 0);
  const change = { kind: 'put', value: Buffer.from('newer'), expiresAt: 0 } as const;
  const write = scenario.node('n1').write({ keyspace: LATEST, key: Buffer.from(key), change });
  assert.equal((await scenario.world.settle(write, 5_000)).kind, 'ok');
  await scenario.waitForRepair();
  const read = scenario.victim.get({ keyspace: LATEST, key: Buffer.from(key), r: 1 });
  const found = await scenario.world.settle(read, 5_000);
  assert.ok(found.kind === 'found');
  assert.equal(String(found.values[0]?.value), 'newer');
});

test('a corrupt node and the receiver of its slots do not wait for each other', async () => {
  const scenario = await new Scenario(6).begin();
  const { cluster, world } = scenario;
  assert.ok(await world.settle(cluster.join('n4')));
  const moving = () => cluster.topology.placement.moving;
  await world.runUntil(() => moving()?.stages.includes(FILLING) === true, 60_000);
  world.network.partition([VICTIM], ['n1', 'n3', 'n4']);
  for (const key of KEYS) {
    const change = { kind: 'put', value: Buffer.from(`value of ${key}`), expiresAt: 0 } as const;
    const write = scenario.node('n1').write({ keyspace: LATEST, key: Buffer.from(key), change });
    assert.equal((await world.settle(write, 5_000)).kind, 'ok');
  }
  assert.ok(scenario.flipBits('table-', offsetInData).length > 0);
  world.network.healAll();
  await scenario.waitForRepair();
  await world.runUntil(() => cluster.running().every(isStable), 120_000);
  await scenario.assertAllReadable(2);
});

test('a node that dropped slots continues as a new actor', async () => {
  const scenario = await new Scenario(5).begin();
  const key = Buffer.from(KEYS[0] as string);
  const actorOfWrite = async () => {
    const change = { kind: 'put', value: Buffer.from('v'), expiresAt: 0 } as const;
    const write = scenario.victim.write({ keyspace: SIBLINGS, key, change });
    const outcome = await scenario.world.settle(write, 5_000);
    assert.ok(outcome.kind === 'ok');
    return outcome.dot.actor;
  };
  const before = await actorOfWrite();
  await scenario.world.runFor(2_000);
  assert.ok(scenario.flipBits('table-', offsetInData).length > 0);
  await scenario.waitForRepair();
  assert.notEqual(await actorOfWrite(), before);
});
