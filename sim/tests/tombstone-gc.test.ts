// Deleted and expired keys are purged when all primaries are up, and do not come back, whatever old
// copies turn up afterwards (replication/tombstone-gc).

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isThorough } from '../../src/base/test-repeats.ts';
import { EMPTY_VECTOR } from '../../src/causality/version-vector.ts';
import type { Node } from '../../src/node/node.ts';
import { LATEST, type Saboteur, SIBLINGS, SimCluster } from '../cluster/cluster.ts';
import { FrameReplay, hidingWatermarks } from '../oracles/canaries.ts';
import { WALL_MS_AT_START } from '../world/sim-clock.ts';
import { SimWorld } from '../world/sim-host.ts';

const HOUR_MS = 3_600_000;

class Story {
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
      this.cluster.running().every((node) => node.metrics().membersAlive === length),
    );
  }

  async stop(name: string): Promise<void> {
    await this.world.settle(this.cluster.stop(name));
    const { length } = this.cluster.running();
    await this.world.runUntil(() =>
      this.cluster.running().every((node) => node.metrics().membersAlive === length),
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

  async forgotten(): Promise<void> {
    await this.world.runUntil(
      () => this.cluster.running().every((node) => node.metrics().purging.slots === 0),
      60_000,
    );
  }

  /** Names of all objects on each disk. */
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
  const story = await new Story().begin();
  await story.put('n1', 'v');
  await story.delete('n2');
  await story.forgotten();
  assert.deepEqual(await story.values('n3'), []);
  assert.ok(story.cluster.running().every((node) => node.metrics().purging.erased === 1));
  assert.deepEqual(await story.disks(), [[], [], []]);
});

test('while a primary is down tombstones stay, and metrics say why', async () => {
  const story = await new Story().begin();
  await story.put('n1', 'old');
  await story.stop('n3');
  await story.delete('n1');
  await story.world.runFor(HOUR_MS / 60);
  for (const name of ['n1', 'n2']) {
    const { purging, purgeWaits } = story.node(name).metrics();
    assert.deepEqual([purging.erased, [...purgeWaits]], [0, [['n3', 1]]]);
  }
  await story.start('n3');
  await story.forgotten();
  for (const name of story.cluster.names) assert.deepEqual(await story.values(name, 1), []);
  assert.deepEqual(await story.disks(), [[], [], []]);
});

test('a key that is written again is not purged', async () => {
  const story = await new Story().begin();
  await story.put('n1', 'v');
  await story.delete('n2');
  await story.forgotten();
  assert.equal(await story.put('n3', 'again'), 'ok');
  await story.world.runFor(10_000);
  for (const name of story.cluster.names) assert.deepEqual(await story.values(name, 1), ['again']);
});

/** Gives a node the disk that it had before `happening`. */
async function restoring(story: Story, name: string, happening: () => Promise<void>) {
  await story.world.runFor(100);
  await story.stop(name);
  const backup = story.world.node(name).directory.backup();
  await story.start(name);
  await happening();
  await story.stop(name);
  story.world.node(name).directory.restore(backup);
  await story.start(name);
}

/** What a read returns after n3 got back the disk from before the delete. */
async function valuesAfterRestoring(saboteur?: Saboteur): Promise<string[]> {
  const story = await new Story(saboteur).begin();
  await story.put('n1', 'old');
  await restoring(story, 'n3', async () => {
    await story.delete('n1');
    await story.forgotten();
  });
  return await story.values('n3', 2);
}

test('a disk from before the delete brings nothing back', async () => {
  assert.deepEqual(await valuesAfterRestoring(), []);
  // The canary: without purge watermarks for absent keys, the old value comes back.
  assert.deepEqual(await valuesAfterRestoring(hidingWatermarks), ['old']);
});

test('a node with a disk from before the delete is repaired by reads and writes on', async () => {
  const story = await new Story().begin();
  await story.put('n3', 'old');
  await restoring(story, 'n3', async () => {
    await story.put('n3', 'older than the delete');
    await story.delete('n3');
    await story.forgotten();
  });
  // The node would reuse dots that the watermarks cover, so it continues as a new actor.
  while ((await story.put('n3', 'new')) !== 'ok');
  await story.world.runFor(1_000);
  for (const name of story.cluster.names) assert.deepEqual(await story.values(name, 2), ['new']);
});

test('copies that arrive after the purge are covered by the watermark', async () => {
  const echo = new FrameReplay();
  const story = await new Story((host, name) => {
    return name === 'n2' ? echo.saboteur(host) : host;
  }).begin();
  await story.put('n1', 'old');
  await story.delete('n1');
  await story.forgotten();
  echo.replay();
  await story.world.runFor(5_000);
  assert.deepEqual(await story.values('n2', 1), []);
  assert.deepEqual(await story.disks(), [[], [], []]);
});

test('a node with a new disk takes no watermark of an earlier purge round', async () => {
  const echo = new FrameReplay();
  const story = await new Story((host, name) => {
    return name === 'n3' ? echo.saboteur(host) : host;
  }).begin();
  // n2 leads the purge round, as the first primary of the key.
  await story.put('n1', 'v');
  await story.delete('n1');
  await story.forgotten();
  const raised = () => story.node('n3').metrics().purging.watermarksRaised;
  assert.equal(raised(), 1);
  await story.stop('n3');
  story.world.node('n3').wipeDisk();
  await story.start('n3');
  echo.replay();
  // Less than the pause before a purge round: n3 gets the tombstone again, and it is purged again.
  await story.world.runFor(100);
  assert.equal(raised(), 0);
});

test('expired values are purged; a clock that is ahead purges none early', async () => {
  const story = await new Story().begin();
  const nowMs = () => Math.floor(WALL_MS_AT_START + story.world.nowMs);
  story.world.node('n1').quartz.setSkew(2 * HOUR_MS);
  await story.put('n2', 'an hour', nowMs() + HOUR_MS);
  await story.put('n2', 'a second', nowMs() + 1_000, LATEST);
  await story.world.runFor(30_000);
  assert.deepEqual(await story.values('n2', 2), ['an hour']);
  await story.stop('n1');
  await story.start('n1');
  await story.world.runFor(30_000);
  assert.deepEqual(await story.disks(), Array(3).fill([`${SIBLINGS}/k`]));
});

test('no value comes back if the leader of a purge round crashes at any moment', async () => {
  for (let diesAfterMs = 0; diesAfterMs < 12; diesAfterMs += isThorough ? 1 : 5) {
    const story = await new Story().begin();
    await story.put('n1', 'v');
    await story.delete('n1');
    // The first purge round begins some 200 ms after the delete.
    await story.world.runFor(195 + diesAfterMs);
    const victim = story.cluster.names[diesAfterMs % 3] as string;
    story.cluster.crash(victim);
    await story.world.runFor(3_000);
    for (const name of story.cluster.names) {
      if (name !== victim) assert.deepEqual(await story.values(name), []);
    }
    await story.start(victim);
    await story.forgotten();
    assert.deepEqual(await story.values(victim), []);
    assert.deepEqual(await story.disks(), [[], [], []]);
  }
});

test('a listing does not show keys that only a stale node still has, and repairs it', async () => {
  const story = await new Story().begin();
  await story.put('n1', 'old');
  await restoring(story, 'n3', async () => {
    await story.delete('n1');
    await story.forgotten();
  });
  const from = { slot: 0, hash: 0 } as never;
  const page = await story.world.settle(
    story.node('n3').listKeys({ keyspace: SIBLINGS, from, count: 100_000 }),
    10_000,
  );
  assert.deepEqual(page.kind === 'page' && page.keys, []);
  await story.world.runFor(1_000);
  assert.deepEqual(await story.values('n3', 1), []);
});

test('a purged key is absent until the next write', async () => {
  const story = await new Story().begin();
  await story.put('n1', 'old');
  await story.delete('n1');
  await story.forgotten();
  const change = { kind: 'put', value: Buffer.from('first'), expiresAt: 0 } as const;
  const request = {
    keyspace: SIBLINGS,
    key: Buffer.from('k'),
    change,
    condition: 'absent',
  } as const;
  const outcome = await story.world.settle(story.node('n2').write(request), 5_000);
  assert.equal(outcome.kind, 'ok');
  const again = { ...request, context: EMPTY_VECTOR };
  const refused = await story.world.settle(story.node('n3').write(again), 5_000);
  assert.equal(refused.kind, 'condition-failed');
});

test('what expires in many slots at once is purged in several of them at a time', async () => {
  const story = await new Story().begin();
  const { world } = story;
  const node = story.node('n1');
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
  await world.settle(story.cluster.closeAll());
});
