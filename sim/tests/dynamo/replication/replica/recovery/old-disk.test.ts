// Tests a disk that is replaced by an older backup, taken after a clean stop. No peer tells the
// node that it wrote more after the backup. None of its new writes may claim to have seen those
// lost writes, or be mistaken for one of them.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../../src/cluster/node/node.ts';
import { LATEST, SIBLINGS, SimCluster } from '../../../../../cluster/cluster.ts';
import { hideRollbacks } from '../../../../../cluster/led-group.ts';
import { PlainPipeline } from '../../../../../workloads/plain-pipeline.ts';
import { SimWorld } from '../../../../../world/sim-host.ts';

const KEY = 'k';

class Scenario {
  readonly world = new SimWorld(3);
  readonly cluster = new SimCluster(this.world, 5);

  async start(...names: readonly string[]): Promise<void> {
    await this.world.settle(Promise.all(names.map((name) => this.cluster.start(name))));
    await this.waitForMembers(this.cluster.running().length, ...names);
  }

  /** Waits until each of `names` sees `count` members alive. */
  waitForMembers(count: number, ...names: readonly string[]): Promise<void> {
    const isSeen = (name: string) => this.cluster.node(name)?.membersAlive === count;
    return this.world.runUntil(() => names.every(isSeen));
  }

  /** Writes with an empty context. */
  async put(name: string, key: string, value: string): Promise<void> {
    const change = { kind: 'put', value: Buffer.from(value), expiresAt: 0 } as const;
    const request = { keyspace: SIBLINGS, key: Buffer.from(key), change, context: [] };
    const node = this.cluster.node(name) as Node;
    const outcome = await this.world.settle(node.write(request), 5_000);
    assert.ok(outcome.kind === 'ok', `${value}: ${outcome.kind}`);
    await this.world.settle(outcome.receipt.settled);
  }

  async values(name: string): Promise<string[]> {
    const request = { keyspace: SIBLINGS, key: Buffer.from(KEY), r: 3 };
    const read = await this.world.settle((this.cluster.node(name) as Node).get(request), 5_000);
    return read.kind === 'found' ? read.values.map(({ value }) => `${value}`).toSorted() : [];
  }
}

test('a node on an old disk does not supersede the writes that it has lost', async () => {
  const scenario = new Scenario();
  const { world, cluster } = scenario;
  hideRollbacks(world);
  await scenario.start(...cluster.names);
  await world.runUntil(() => cluster.isRebuilt(), 60_000);
  const [first, ...others] = cluster.holders(`${SIBLINGS}/${KEY}`) as [string, ...string[]];
  await world.settle(cluster.stop(first));
  const copy = world.node(first).directory.backup();
  await scenario.start(first);
  await scenario.put(first, KEY, 'forgotten');
  await world.settle(cluster.stop(first));
  // Let time pass, because incarnation numbers have a resolution of one second.
  await world.runFor(5_000);
  world.node(first).directory.restore(copy);
  // Partition the node so that no primary can send it the lost write, and advance its counter past
  // the counter of that write.
  world.network.partition([first], others);
  await world.settle(cluster.start(first));
  await scenario.waitForMembers(3, first);
  for (const n of [1, 2, 3]) await scenario.put(first, `{${KEY}}${n}`, `other ${n}`);
  await scenario.put(first, KEY, 'new');
  world.network.healAll();
  await scenario.waitForMembers(5, ...cluster.names);
  await world.runFor(5_000);
  for (const name of others) assert.deepEqual(await scenario.values(name), ['forgotten', 'new']);
});

test('a write that repeats an old dot after a clock rollback is not acknowledged', async () => {
  const world = new SimWorld(3);
  hideRollbacks(world);
  const cluster = new SimCluster(world, 3, { storage: {}, antiEntropyMs: 3_600_000 });
  const start = async (...names: readonly string[]) => {
    await world.settle(Promise.all(names.map((name) => cluster.start(name))));
    const isReady = (node: Node) => node.membersAlive === 3;
    await world.runUntil(() => cluster.running().every(isReady) && cluster.isRebuilt());
  };
  const put = async (value: string) => {
    const pipeline = new PlainPipeline(cluster.node('n1') as Node);
    assert.ok(pipeline.put(LATEST, KEY, value));
    await world.settle(pipeline.done());
    const [response] = pipeline.replies;
    return response?.kind === 'corrected' ? response.outcome.kind : response?.kind;
  };
  await start(...cluster.names);
  await world.settle(cluster.stop('n1'));
  const copy = world.node('n1').directory.backup();
  const startedMs = world.nowMs;
  await start('n1');
  for (const value of ['first', 'second']) assert.equal(await put(value), 'written');
  await world.settle(cluster.stop('n1'));
  world.node('n1').directory.restore(copy);
  // Set the clock back so that the node starts the same incarnation again.
  world.node('n1').quartz.setSkew(startedMs - world.nowMs);
  await start('n1');
  assert.equal(await put('lost'), 'indeterminate');
  const change = { kind: 'put', value: Buffer.from('new'), expiresAt: 0 } as const;
  const request = { keyspace: LATEST, key: Buffer.from(KEY), change };
  const again = await world.settle((cluster.node('n1') as Node).write(request), 5_000);
  assert.equal(again.kind, 'ok');
  await world.settle(cluster.closeAll());
});
