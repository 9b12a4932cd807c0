// Tests that each node strips expired values independently. Stripping must free disk space while a
// replica is down, and must not change anything that clients see.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../../src/cluster/node/node.ts';
import type { Change } from '../../../../../../src/dynamo/protocol/request.ts';
import { LATEST, SimCluster, TINY_STORAGE } from '../../../../../cluster/cluster.ts';
import { SimWorld } from '../../../../../world/sim-host.ts';

const KEYS = Array.from({ length: 12 }, (_, index) => `{a}${index}`);
const VALUE_BYTES = 600;
const HOUR_MS = 3_600_000;

class Scene {
  readonly world = new SimWorld(1);
  readonly cluster = new SimCluster(this.world, 3, {
    storage: { ...TINY_STORAGE, largeValueBytes: 2 * VALUE_BYTES },
    antiEntropyMs: 3_000,
  });

  static async started(): Promise<Scene> {
    const scene = new Scene();
    const { cluster, world } = scene;
    await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
    await world.runFor(2_000);
    return scene;
  }

  node(name: string): Node {
    return this.cluster.node(name) as Node;
  }

  async write(key: string, change: Change): Promise<void> {
    const request = { keyspace: LATEST, key: Buffer.from(key), change };
    assert.equal((await this.world.settle(this.node('n1').write(request), 10_000)).kind, 'ok');
  }

  async putAll(text: string, ttlMs: number): Promise<void> {
    const expiresAt = ttlMs === 0 ? 0 : this.node('n1').wallMs() + ttlMs;
    const value = Buffer.alloc(VALUE_BYTES, text);
    for (const key of KEYS) await this.write(key, { kind: 'put', value, expiresAt });
  }

  /** Returns the keys that reads through the node find, and asserts that each value is complete. */
  async found(name: string): Promise<string[]> {
    const found: string[] = [];
    for (const key of KEYS) {
      const get = async () => this.node(name).get({ keyspace: LATEST, key: Buffer.from(key) });
      const read = await this.world.settle(get(), 10_000);
      if (read.kind === 'missing') continue;
      assert.equal(read.kind === 'found' && read.values[0]?.value.length, VALUE_BYTES);
      found.push(key);
    }
    return found;
  }

  strippedBytes(name: string): number {
    return this.node(name).metrics().engine.expiredBytesStripped;
  }
}

test('values are stripped while a replica is down; its old copies do not return', async () => {
  const scene = await Scene.started();
  const { cluster, world } = scene;
  await scene.putAll('old', 0);
  await world.settle(cluster.stop('n3'));
  await world.runFor(500);
  const expired: string[] = [];
  for (const node of cluster.running())
    node.servers.setExpiryListener(({ key }) => expired.push(`${key}`));
  await scene.putAll('new', 3_000);
  const [renewed, ...others] = KEYS as [string, ...string[]];
  await scene.write(renewed, { kind: 'expire', expiresAt: scene.node('n1').wallMs() + HOUR_MS });
  const half = (KEYS.length * VALUE_BYTES) / 2;
  await world.runUntil(() => ['n1', 'n2'].every((n) => scene.strippedBytes(n) > half), 30_000);
  assert.deepEqual(await scene.found('n2'), [renewed]);
  assert.deepEqual(expired.toSorted(), [...others, ...others].toSorted(), 'both replicas report');
  assert.equal(await world.settle(scene.node('n1').countKeys(LATEST)), 1);

  await world.settle(cluster.start('n3'));
  await world.runFor(1_000);
  assert.deepEqual(await scene.found('n3'), [renewed]);
  const erased = () => cluster.running().map((node) => node.metrics().purging.erased);
  await world.runUntil(() => erased().every((count) => count >= others.length), 60_000);
  assert.deepEqual(await scene.found('n3'), [renewed]);
  assert.equal(await world.settle(scene.node('n3').countKeys(LATEST)), 1);
  assert.equal(expired.length, 2 * others.length, 'a stub causes no further report');
});

test('a node whose clock is ahead strips nothing, even if it restarts alone', async () => {
  const scene = await Scene.started();
  const { cluster, world } = scene;
  await scene.putAll('alive', HOUR_MS / 2);
  world.node('n1').quartz.jump(HOUR_MS);
  await world.runFor(3_000);
  assert.equal(scene.strippedBytes('n1'), 0);
  for (const name of cluster.names) cluster.crash(name);
  await world.settle(cluster.start('n1'));
  await world.runFor(5_000);
  assert.equal(scene.strippedBytes('n1'), 0);
  await world.settle(cluster.start('n2'));
  await world.runFor(5_000);
  assert.equal(scene.strippedBytes('n1'), 0);
  assert.deepEqual(await scene.found('n1'), KEYS);
});

test('a node that restarts while a member is down strips values', async () => {
  const scene = await Scene.started();
  const { cluster, world } = scene;
  await world.settle(cluster.stop('n3'));
  await scene.putAll('expiring', 100);
  cluster.crash('n1');
  await world.settle(cluster.start('n1'));
  await world.runUntil(() => scene.strippedBytes('n1') > 0, 30_000);
});
