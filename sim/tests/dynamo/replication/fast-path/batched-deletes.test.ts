// Tests that deletes without options take the fast path to the log.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LATEST, SimCluster } from '../../../../cluster/cluster.ts';
import { PlainPipeline } from '../../../../workloads/plain-pipeline.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const KEYS = Array.from({ length: 60 }, (_, i) => `k${i}`);

class Deletes {
  readonly world = new SimWorld(1);
  readonly cluster: SimCluster;

  constructor(size: number) {
    this.cluster = new SimCluster(this.world, size, { storage: {} });
  }

  async start(): Promise<this> {
    const { cluster, world } = this;
    await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
    await world.runUntil(() => cluster.names.every((name) => !cluster.slotsRebuilding(name)));
    await world.runFor(1_000);
    // Warm-up: a node's first delete makes it read the leaders' clocks. n1 becomes a leader.
    for (const name of cluster.names) {
      const pipeline = new PlainPipeline(cluster.node(name)!);
      for (const key of KEYS) pipeline.delete(LATEST, `other-${key}`);
      await world.settle(pipeline.done());
    }
    await world.runFor(100);
    return this;
  }

  async put(name: string, keys: readonly string[], value = 'v'): Promise<void> {
    const pipeline = new PlainPipeline(this.cluster.node(name)!);
    for (const key of keys) assert.ok(pipeline.put(LATEST, key, value), key);
    await this.world.settle(pipeline.done());
  }

  /** Deletes the keys in one pipeline and resolves with the kind of each outcome. */
  async send(name: string, keys: readonly string[]): Promise<string[]> {
    const pipeline = new PlainPipeline(this.cluster.node(name)!);
    for (const key of keys) assert.ok(pipeline.delete(LATEST, key), key);
    await pipeline.done();
    return pipeline.replies.map((each) => (each.kind === 'corrected' ? each.outcome.kind : ''));
  }

  async liveKeys(name: string, keys: readonly string[]): Promise<string[]> {
    const node = this.cluster.node(name)!;
    const reads = keys.map((key) => node.get({ keyspace: LATEST, key: Buffer.from(key) }));
    const outcomes = await this.world.settle(Promise.all(reads));
    return keys.filter((_, i) => outcomes[i]?.kind !== 'missing');
  }

  get unbatched(): number {
    const counts = this.cluster.running().map((node) => node.plain.counters.unbatched);
    return counts.flatMap(Object.values).reduce((sum, count) => sum + count, 0);
  }
}

for (const size of [1, 3, 5]) {
  test(`exactly one concurrent delete finds each value on ${size} nodes`, async () => {
    const deletes = await new Deletes(size).start();
    const { cluster, world } = deletes;
    await deletes.put('n1', KEYS);
    await world.runFor(100);
    const unbatched = deletes.unbatched;
    const first = await world.settle(deletes.send('n1', KEYS));
    assert.deepEqual(new Set(first), new Set(['ok']));
    await world.runFor(50);
    const again = await world.settle(deletes.send('n1', KEYS));
    assert.deepEqual(new Set(again), new Set(['condition-failed']));
    assert.equal(deletes.unbatched, unbatched);
    await deletes.put('n1', KEYS);
    const senders = ['n1', cluster.names.at(-1)!];
    const kinds = await world.settle(Promise.all(senders.map((name) => deletes.send(name, KEYS))));
    for (const [i, key] of KEYS.entries()) {
      assert.deepEqual(kinds.map((each) => each[i]).sort(), ['condition-failed', 'ok'], key);
    }
    assert.deepEqual(await deletes.liveKeys('n1', KEYS), []);
    await world.settle(cluster.closeAll());
  });
}

test('a delete finds an acknowledged value that is missing on its leader', async () => {
  const deletes = await new Deletes(3).start();
  const { cluster, world } = deletes;
  const keys = KEYS;
  world.network.setLink('n2', 'n1', { delayMsMin: 200 });
  await deletes.put('n2', keys);
  assert.deepEqual(new Set(await world.settle(deletes.send('n1', keys))), new Set(['ok']));
  await world.runFor(500);
  assert.deepEqual(await deletes.liveKeys('n3', keys), []);
  await world.settle(cluster.closeAll());
});

for (const lost of ['request', 'reply'] as const) {
  test(`deletes run once if their ${lost} is lost with the leader`, async () => {
    const deletes = await new Deletes(3).start();
    const { cluster, world } = deletes;
    const rewritten = KEYS[0] as string;
    await deletes.put('n2', KEYS);
    const [from, to] = lost === 'request' ? ['n2', 'n1'] : ['n1', 'n2'];
    world.network.setLink(from, to, { delayMsMin: 200 });
    const sending = deletes.send('n2', KEYS);
    await world.runFor(50);
    const change = { kind: 'edit', name: 'append', words: [Buffer.from('later')] } as const;
    await world.settle(
      cluster.node('n3')!.write({ keyspace: LATEST, key: Buffer.from(rewritten), change }),
    );
    cluster.crash('n1');
    world.network.reset('n1', 'n2');
    assert.deepEqual(new Set(await world.settle(sending)), new Set(['ok']));
    // The APPEND survives exactly if the deletes were executed before it.
    assert.deepEqual(await deletes.liveKeys('n3', KEYS), lost === 'reply' ? [rewritten] : []);
    await world.settle(cluster.closeAll());
  });
}
