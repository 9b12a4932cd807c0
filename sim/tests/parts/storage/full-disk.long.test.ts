// Tests disks that clients have filled: deletes and expiry free space, and writes resume
// automatically.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../src/cluster/node/node.ts';
import type { WriteRequest } from '../../../../src/dynamo/protocol/request.ts';
import { LATEST, SimCluster } from '../../../cluster/cluster.ts';
import { SimWorld } from '../../../world/sim-host.ts';
import { SimRandom } from '../../../world/sim-random.ts';

const CAPACITY = 350_000;
const RESERVED = 100_000;
const VALUE_BYTES = 1_000;
const EXPIRES_AFTER_MS = 15_000;

class Scenario {
  readonly world = new SimWorld(5);
  readonly cluster = new SimCluster(this.world, 3, {
    storage: {
      memtableBytesMax: 8_000,
      tableBytesTarget: 4_000,
      segmentBytesMax: 16_000,
      reserve: { kind: 'bytes', bytes: RESERVED },
    },
  });
  readonly #random = new SimRandom('values');

  async start(): Promise<void> {
    for (const name of this.cluster.names) await this.startNode(name);
  }

  /** Starts a node, and waits until all running nodes see each other. */
  async startNode(name: string): Promise<void> {
    const { cluster, world } = this;
    assert.ok(await world.settle(cluster.start(name)), `${name} starts`);
    const { length } = cluster.running();
    const isSeen = () => cluster.running().every((node) => node.membersAlive === length);
    await world.runUntil(isSeen);
  }

  /** Starts all nodes, writes until a write is rejected, and returns the number of keys written. */
  async fill(expiresAt = 0): Promise<number> {
    const { cluster, world } = this;
    for (const name of cluster.names) world.node(name).directory.setCapacity(CAPACITY);
    await this.start();
    let keyCount = 0;
    while (await this.put(`key-${keyCount}`, expiresAt)) keyCount += 1;
    assert.ok(keyCount > 150, `${keyCount} keys`);
    return keyCount;
  }

  /** Writes a random value and returns whether the write was accepted. */
  async put(key: string, expiresAt = 0): Promise<boolean> {
    const value = this.#random.bytes(VALUE_BYTES);
    const kind = await this.write({
      keyspace: LATEST,
      key: Buffer.from(key),
      change: { kind: 'put', value, expiresAt },
    });
    await this.world.runFor(4);
    return kind === 'ok';
  }

  async write(request: WriteRequest): Promise<string> {
    const node = this.cluster.node('n1') as Node;
    return (await this.world.settle(Promise.resolve(node.write(request)), 5_000)).kind;
  }

  get states(): string[] {
    return this.cluster.running().map((node) => node.metrics().engine.state);
  }

  /**
   * Asserts that every node accepts writes again within `withinMs`, and that at least a tenth of
   * the original number of writes succeed.
   */
  async assertWritesResume(keyCount: number, withinMs: number): Promise<void> {
    for (let ms = 0; this.states.some((state) => state !== 'open'); ms += 500) {
      assert.ok(ms < withinMs, `${this.states} after ${ms} ms`);
      await this.world.runFor(500);
    }
    for (let i = 0; i < keyCount / 10; i++)
      assert.ok(await this.put(`more-${i}`), `${i} of ${keyCount}`);
  }
}

test('keys can be deleted on full disks, after which writes resume', async () => {
  const scenario = new Scenario();
  const keyCount = await scenario.fill();
  for (let i = 0; i < keyCount; i += 3) {
    const key = Buffer.from(`key-${i}`);
    const kind = await scenario.write({ keyspace: LATEST, key, change: { kind: 'delete' } });
    assert.equal(kind, 'ok', `key-${i} of ${keyCount}`);
  }
  await scenario.assertWritesResume(keyCount, 60_000);
});

test('disks that are full of expired keys accept writes again', async () => {
  const scenario = new Scenario();
  const keyCount = await scenario.fill(
    scenario.world.node('n1').quartz.wallMs() + EXPIRES_AFTER_MS,
  );
  await scenario.assertWritesResume(keyCount, 3 * EXPIRES_AFTER_MS);
  // One primary leads the purge of a slot, because concurrent purges would cancel each other.
  for (const node of scenario.cluster.running()) {
    const { erased, watermarksRaised } = node.metrics().purging;
    assert.ok(watermarksRaised <= erased, `${watermarksRaised} rounds for ${erased} keys`);
  }
});

test('expired keys are purged even when the disk is too full for deletes', async () => {
  const scenario = new Scenario();
  const { cluster, world } = scenario;
  await scenario.start();
  assert.ok(await scenario.put('key', world.node('n1').quartz.wallMs() + 3_000));
  for (const name of cluster.names) {
    const { directory } = world.node(name);
    directory.setCapacity(directory.usedBytes() + 0.4 * RESERVED);
  }
  await world.runFor(1_500);
  const key = Buffer.from('key');
  const deleted = await scenario.write({ keyspace: LATEST, key, change: { kind: 'delete' } });
  assert.equal(deleted, 'not-applied');
  const isPurged = (node: Node) => node.metrics().purging.erased === 1;
  await world.runUntil(() => cluster.running().every(isPurged), 10_000);
});

test('a flush frees full disks immediately', async () => {
  const scenario = new Scenario();
  const keyCount = await scenario.fill();
  const node = scenario.cluster.node('n2') as Node;
  assert.ok(await scenario.world.settle(node.flush(LATEST), 10_000));
  await scenario.assertWritesResume(keyCount, 10_000);
});

test('a node starts on a full disk, serves reads, and writes once space is free', async () => {
  const scenario = new Scenario();
  const { cluster, world } = scenario;
  await scenario.start();
  for (let i = 0; i < 10; i++) assert.ok(await scenario.put(`key-${i}`));
  const { directory } = world.node('n1');
  const before = cluster.node('n1')?.metrics().engine.state;
  for (const end of ['stop', 'crash'] as const) {
    await world.settle(Promise.resolve(cluster[end]('n1')));
    directory.setCapacity(directory.usedBytes());
    await scenario.startNode('n1');
    assert.deepEqual([before, scenario.states[0]], ['open', 'disk-full']);
    const request = { keyspace: LATEST, key: Buffer.from('key-7'), r: 1 };
    const read = await world.settle(Promise.resolve((cluster.node('n1') as Node).get(request)));
    assert.equal(read.kind, 'found');
    await world.runFor(5_000);
    assert.equal(scenario.states[0], 'disk-full');
    directory.setCapacity(undefined);
    await world.runUntil(() => scenario.states[0] === 'open', 5_000);
    assert.ok(await scenario.put(`after ${end}`));
  }
  assert.ok(await world.settle((cluster.node('n2') as Node).flush(LATEST), 20_000));
});
