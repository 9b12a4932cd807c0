// Tests that deleted and expired keys are purged when all primaries are up, and are not resurrected
// by old copies that appear afterwards (replication/tombstone-gc).

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { EMPTY_VECTOR } from '../../../../../src/dynamo/causality/version-vector.ts';
import { isThorough } from '../../../../../test/support/inputs/test-repeats.ts';
import { LATEST, type Saboteur, SIBLINGS, SimCluster } from '../../../../cluster/cluster.ts';
import { FrameReplay, hidingWatermarks } from '../../../../oracles/canaries.ts';
import { WALL_MS_AT_START } from '../../../../world/sim-clock.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const HOUR_MS = 3_600_000;

class Scenario {
  readonly world = new SimWorld(1);
  readonly cluster: SimCluster;

  constructor(saboteur?: Saboteur) {
    this.cluster = new SimCluster(this.world, 3, saboteur === undefined ? {} : { saboteur });
  }

  async begin(): Promise<this> {
    for (const name of this.cluster.names) await this.start(name);
    const isFull = (node: Node) => node.metrics().slotsRebuilding === 0;
    await this.world.runUntil(() => this.cluster.running().every(isFull));
    return this;
  }

  node(name: string): Node {
    return this.cluster.node(name) as Node;
  }

  async start(name: string): Promise<void> {
    await this.world.settle(this.cluster.start(name));
    const { length } = this.cluster.running();
    await this.world.runUntil(() =>
      this.cluster.running().every((node) => node.membersAlive === length),
    );
  }

  async stop(name: string): Promise<void> {
    await this.world.settle(this.cluster.stop(name));
    const { length } = this.cluster.running();
    await this.world.runUntil(() =>
      this.cluster.running().every((node) => node.membersAlive === length),
    );
  }

  async put(name: string, value: string, expiresAt = 0, keyspace = SIBLINGS): Promise<string> {
    const change = { kind: 'put', value: Buffer.from(value), expiresAt } as const;
    const request = { keyspace, key: Buffer.from('k'), change };
    return (await this.world.settle(this.node(name).write(request), 5_000)).kind;
  }

  async delete(name: string): Promise<void> {
    const change = { kind: 'delete' } as const;
    const request = { keyspace: SIBLINGS, key: Buffer.from('k'), change };
    const outcome = await this.world.settle(this.node(name).write(request), 5_000);
    assert.equal(outcome.kind, 'ok');
  }

  async values(name: string, r = 2): Promise<string[]> {
    const request = { keyspace: SIBLINGS, key: Buffer.from('k'), r };
    const read = await this.world.settle(this.node(name).get(request), 5_000);
    assert.notEqual(read.kind, 'no-answer');
    return read.kind === 'found' ? read.values.map(({ value }) => `${value}`) : [];
  }

  async waitForPurge(): Promise<void> {
    await this.world.runUntil(
      () => this.cluster.running().every((node) => node.metrics().purging.slots === 0),
      60_000,
    );
  }

  /** Returns the names of all objects on each disk. */
  async disks(): Promise<string[][]> {
    await this.world.settle(this.cluster.closeAll());
    const found: string[][] = [];
    for (const name of this.cluster.names) {
      const { objects } = await this.world.settle(this.cluster.contents(name));
      found.push([...objects.keys()]);
    }
    return found;
  }
}

test('a deleted key is purged from every disk', async () => {
  const scenario = await new Scenario().begin();
  await scenario.put('n1', 'v');
  await scenario.delete('n2');
  await scenario.waitForPurge();
  assert.deepEqual(await scenario.values('n3'), []);
  assert.ok(scenario.cluster.running().every((node) => node.metrics().purging.erased === 1));
  assert.deepEqual(await scenario.disks(), [[], [], []]);
});

test('while a primary is down tombstones stay, and metrics say why', async () => {
  const scenario = await new Scenario().begin();
  await scenario.put('n1', 'old');
  await scenario.stop('n3');
  await scenario.delete('n1');
  await scenario.world.runFor(HOUR_MS / 60);
  for (const name of ['n1', 'n2']) {
    const { purging, purgeWaits } = scenario.node(name).metrics();
    assert.deepEqual([purging.erased, [...purgeWaits]], [0, [['n3', 1]]]);
  }
  await scenario.start('n3');
  await scenario.waitForPurge();
  for (const name of scenario.cluster.names) assert.deepEqual(await scenario.values(name, 1), []);
  assert.deepEqual(await scenario.disks(), [[], [], []]);
});

test('a key that is written again is not purged', async () => {
  const scenario = await new Scenario().begin();
  await scenario.put('n1', 'v');
  await scenario.delete('n2');
  await scenario.waitForPurge();
  assert.equal(await scenario.put('n3', 'again'), 'ok');
  await scenario.world.runFor(10_000);
  for (const name of scenario.cluster.names)
    assert.deepEqual(await scenario.values(name, 1), ['again']);
});

/** Runs `action`, then restores the node's disk to its state before `action`. */
async function withDiskRollback(scenario: Scenario, name: string, action: () => Promise<void>) {
  await scenario.world.runFor(100);
  await scenario.stop(name);
  const backup = scenario.world.node(name).directory.backup();
  await scenario.start(name);
  await action();
  await scenario.stop(name);
  scenario.world.node(name).directory.restore(backup);
  await scenario.start(name);
}

/**
 * Returns the result of a read after the disk of n3 was restored to its state before the delete.
 */
async function valuesAfterRestoring(saboteur?: Saboteur): Promise<string[]> {
  const scenario = await new Scenario(saboteur).begin();
  await scenario.put('n1', 'old');
  await withDiskRollback(scenario, 'n3', async () => {
    await scenario.delete('n1');
    await scenario.waitForPurge();
  });
  return await scenario.values('n3', 2);
}

test('a disk restored from before the delete does not resurrect the value', async () => {
  assert.deepEqual(await valuesAfterRestoring(), []);
  // The canary: without purge watermarks for absent keys, the old value comes back.
  assert.deepEqual(await valuesAfterRestoring(hidingWatermarks), ['old']);
});

test('a node with a disk from before the delete is repaired and accepts writes', async () => {
  const scenario = await new Scenario().begin();
  await scenario.put('n3', 'old');
  await withDiskRollback(scenario, 'n3', async () => {
    await scenario.put('n3', 'older than the delete');
    await scenario.delete('n3');
    await scenario.waitForPurge();
  });
  // The node would reuse dots that the watermarks cover, so it continues as a new actor.
  while ((await scenario.put('n3', 'new')) !== 'ok');
  await scenario.world.runFor(1_000);
  for (const name of scenario.cluster.names)
    assert.deepEqual(await scenario.values(name, 2), ['new']);
});

test('copies that arrive after the purge are covered by the watermark', async () => {
  const echo = new FrameReplay();
  const scenario = await new Scenario((host, name) => {
    return name === 'n2' ? echo.saboteur(host) : host;
  }).begin();
  await scenario.put('n1', 'old');
  await scenario.delete('n1');
  await scenario.waitForPurge();
  echo.replay();
  await scenario.world.runFor(5_000);
  assert.deepEqual(await scenario.values('n2', 1), []);
  assert.deepEqual(await scenario.disks(), [[], [], []]);
});

test('a node with a new disk ignores watermarks of an earlier purge', async () => {
  const echo = new FrameReplay();
  const scenario = await new Scenario((host, name) => {
    return name === 'n3' ? echo.saboteur(host) : host;
  }).begin();
  // n2 leads the purge, as the first primary of the key.
  await scenario.put('n1', 'v');
  await scenario.delete('n1');
  await scenario.waitForPurge();
  const raised = () => scenario.node('n3').metrics().purging.watermarksRaised;
  assert.equal(raised(), 1);
  await scenario.stop('n3');
  scenario.world.node('n3').wipeDisk();
  await scenario.start('n3');
  echo.replay();
  // Wait less than the pause before a purge, because n3 receives the tombstone again and
  // would purge it again.
  await scenario.world.runFor(100);
  assert.equal(raised(), 0);
});

test('expired values are purged; a clock that is ahead purges none early', async () => {
  const scenario = await new Scenario().begin();
  const nowMs = () => Math.floor(WALL_MS_AT_START + scenario.world.nowMs);
  scenario.world.node('n1').quartz.setSkew(2 * HOUR_MS);
  await scenario.put('n2', 'an hour', nowMs() + HOUR_MS);
  await scenario.put('n2', 'a second', nowMs() + 1_000, LATEST);
  await scenario.world.runFor(30_000);
  assert.deepEqual(await scenario.values('n2', 2), ['an hour']);
  await scenario.stop('n1');
  await scenario.start('n1');
  await scenario.world.runFor(30_000);
  assert.deepEqual(await scenario.disks(), Array(3).fill([`${SIBLINGS}/k`]));
});

test('no value comes back if the leader of a purge crashes at any moment', async () => {
  for (let diesAfterMs = 0; diesAfterMs < 12; diesAfterMs += isThorough ? 1 : 5) {
    const scenario = await new Scenario().begin();
    await scenario.put('n1', 'v');
    await scenario.delete('n1');
    // The first purge begins about 200 ms after the delete.
    await scenario.world.runFor(195 + diesAfterMs);
    const victim = scenario.cluster.names[diesAfterMs % 3] as string;
    scenario.cluster.crash(victim);
    await scenario.world.runFor(3_000);
    for (const name of scenario.cluster.names) {
      if (name !== victim) assert.deepEqual(await scenario.values(name), []);
    }
    await scenario.start(victim);
    await scenario.waitForPurge();
    assert.deepEqual(await scenario.values(victim), []);
    assert.deepEqual(await scenario.disks(), [[], [], []]);
  }
});

test('a listing does not show keys that only a stale node still has, and repairs it', async () => {
  const scenario = await new Scenario().begin();
  await scenario.put('n1', 'old');
  await withDiskRollback(scenario, 'n3', async () => {
    await scenario.delete('n1');
    await scenario.waitForPurge();
  });
  const from = { slot: 0 } as never;
  const page = await scenario.world.settle(
    scenario.node('n3').listKeys({ keyspace: SIBLINGS, from, count: 100_000 }),
    10_000,
  );
  assert.deepEqual(page.kind === 'page' && page.keys, []);
  await scenario.world.runFor(1_000);
  assert.deepEqual(await scenario.values('n3', 1), []);
});

test('a purged key is absent until the next write', async () => {
  const scenario = await new Scenario().begin();
  await scenario.put('n1', 'old');
  await scenario.delete('n1');
  await scenario.waitForPurge();
  const change = { kind: 'put', value: Buffer.from('first'), expiresAt: 0 } as const;
  const request = {
    keyspace: SIBLINGS,
    key: Buffer.from('k'),
    change,
    condition: 'absent',
  } as const;
  const outcome = await scenario.world.settle(scenario.node('n2').write(request), 5_000);
  assert.equal(outcome.kind, 'ok');
  const again = { ...request, context: EMPTY_VECTOR };
  const refused = await scenario.world.settle(scenario.node('n3').write(again), 5_000);
  assert.equal(refused.kind, 'condition-failed');
});

test('expired keys in many slots are purged concurrently', async () => {
  const scenario = await new Scenario().begin();
  const { world } = scenario;
  const node = scenario.node('n1');
  const expiresAt = node.wallMs() + 3_000;
  const change = { kind: 'put', value: Buffer.from('v'), expiresAt } as const;
  for (let i = 0; i < 200; i++) {
    const request = { keyspace: LATEST, key: Buffer.from(`k${i}`), change };
    assert.equal((await world.settle(Promise.resolve(node.write(request)))).kind, 'ok');
  }
  await world.runUntil(() => node.metrics().purging.erased > 0, 10_000);
  const startMs = world.nowMs;
  await world.runUntil(() => node.metrics().purging.erased >= 100, 20_000);
  const tookMs = world.nowMs - startMs;
  assert.ok(tookMs < 700, `${Math.round(tookMs)} ms`);
  await world.settle(scenario.cluster.closeAll());
});
