// Tests that fast-path requests stay batched in every cluster state: on a node that is not a
// replica of the key, while a replica is down or being rebuilt, while slots migrate, and across
// data centers.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import type { Admission } from '../../../../../src/dynamo/admission/admission.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { CoordinatedWrites } from '../../../../../src/dynamo/replication/coordinator/coordinated-writes.ts';
import { AntiEntropy } from '../../../../../src/dynamo/replication/repair/anti-entropy.ts';
import { HintDelivery } from '../../../../../src/dynamo/replication/repair/hint-delivery.ts';
import { type ClusterOptions, LATEST, SimCluster } from '../../../../cluster/cluster.ts';
import { SimDataCenters } from '../../../../cluster/data-centers.ts';
import { writeSetsOf } from '../../../../oracles/topology-history.ts';
import { PlainPipeline, type PlainResponse } from '../../../../workloads/plain-pipeline.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const KEYS = Array.from({ length: 200 }, (_, i) => `k${i}`);
/** Disables anti-entropy, so that only the requests themselves replicate data. */
const QUIET: ClusterOptions = { storage: {}, keyspaces: [DEFAULT_KEYSPACE], antiEntropyMs: 1e9 };

class Fixture {
  readonly world: SimWorld;
  readonly cluster: SimCluster;

  constructor(world: SimWorld, cluster: SimCluster) {
    this.world = world;
    this.cluster = cluster;
  }

  static async start(size: number, options: ClusterOptions = {}): Promise<Fixture> {
    const world = new SimWorld(1);
    const cluster = new SimCluster(world, size, { ...QUIET, ...options });
    await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
    await world.runUntil(() => cluster.isRebuilt());
    await world.runFor(2_000);
    const fixture = new Fixture(world, cluster);
    await fixture.warmUp();
    return fixture;
  }

  get n1(): Node {
    return this.cluster.node('n1') as Node;
  }

  /** Sends initial reads, because a node's first requests make it read its peers' clocks. */
  async warmUp(node = this.n1): Promise<void> {
    const pipeline = new PlainPipeline(node);
    for (const key of KEYS) pipeline.get(LATEST, key);
    await this.world.settle(pipeline.done());
    await this.world.runFor(200);
  }

  /** Writes all keys in one pipeline, and returns the answers. */
  async putAll(value: string, node = this.n1): Promise<readonly PlainResponse[]> {
    const pipeline = new PlainPipeline(node);
    for (const key of KEYS) assert.ok(pipeline.put(LATEST, key, value), key);
    await this.world.settle(pipeline.done());
    assert.deepEqual(new Set(pipeline.replies.map(resultOf)), new Set(['ok']));
    return pipeline.replies;
  }

  async expectAll(value: string, node = this.n1): Promise<void> {
    const pipeline = new PlainPipeline(node);
    for (const key of KEYS) assert.ok(pipeline.get(LATEST, key), key);
    await this.world.settle(pipeline.done());
    assert.deepEqual(new Set(pipeline.replies.map(resultOf)), new Set([value]));
  }

  /** Runs `work` and asserts that no node handled an unbatched request in the meantime. */
  async assertBatched(work: () => Promise<unknown>): Promise<void> {
    const read = () => this.cluster.running().map((node) => ({ ...node.plain.counters.unbatched }));
    const before = read();
    await work();
    assert.deepEqual(read(), before);
  }

  replicasOf(key: string): string[] {
    return this.cluster.holders(`${LATEST}/${key}`);
  }

  /** Returns a key of which n1 is not a replica, and the node to which n1 forwards that key. */
  async findForwarded(): Promise<{ key: string; coordinator: string }> {
    const key = KEYS.find((each) => !this.replicasOf(each).includes('n1')) as string;
    const pipeline = new PlainPipeline(this.n1);
    assert.ok(pipeline.put(LATEST, key, 'first'));
    await this.world.settle(pipeline.done());
    await this.world.runFor(100);
    return { key, coordinator: this.cluster.writerOf(expectWritten(pipeline.replies[0]).dot) };
  }

  async read(key: string): Promise<string> {
    const reading = this.n1.get({ keyspace: LATEST, key: Buffer.from(key), r: 'all' });
    return resultOf({
      kind: 'corrected',
      outcome: await this.world.settle(Promise.resolve(reading)),
    });
  }

  countHints(): number {
    const pending = this.cluster.running().flatMap((node) => [...node.metrics().hintsPending]);
    return pending.reduce((sum, [, { count }]) => sum + count, 0);
  }
}

/** Returns the value that was read or, if there is none, the kind of the outcome. */
function resultOf(response: PlainResponse): string {
  if (response.kind === 'written') return 'ok';
  if (response.kind === 'value') return response.value ?? 'missing';
  const { outcome } = response;
  return outcome.kind === 'found' ? String(outcome.values[0]?.value) : outcome.kind;
}

function expectWritten(response: PlainResponse | undefined) {
  if (response?.kind === 'written') return response;
  assert.ok(response?.kind === 'corrected' && response.outcome.kind === 'ok');
  return response.outcome;
}

test('requests for keys that a node does not replicate are batched', async (t) => {
  const fixture = await Fixture.start(6);
  const { cluster, n1, world } = fixture;

  await t.test('they use few frames, have receipts and count on the receiving node', async () => {
    const counted = () => {
      return cluster.running().map((node) => node.metrics().gets.found + node.metrics().writes.ok);
    };
    const [frames, forwarded] = [
      n1.metrics().peers.framesSent,
      n1.plain.counters.batched.forwarded,
    ];
    await fixture.assertBatched(async () => {
      for (const [index, response] of (await fixture.putAll('a')).entries()) {
        const names = expectWritten(response).receipt.nodes.map((id) => cluster.nameOf(id));
        const holders = fixture.replicasOf(KEYS[index] as string);
        assert.ok(names.length >= 2 && names.every((name) => holders.includes(name)), `${names}`);
      }
      await world.runFor(100);
      await fixture.expectAll('a');
    });
    const foreign = KEYS.filter((key) => !fixture.replicasOf(key).includes('n1'));
    assert.ok(foreign.length > 50);
    assert.equal(n1.plain.counters.batched.forwarded - forwarded, 2 * foreign.length);
    assert.ok(n1.metrics().peers.framesSent - frames <= 12);
    assert.deepEqual(counted(), [400, 0, 0, 0, 0, 0]);
    for (const node of cluster.running()) {
      const { inFlight, inFlightBytes } = node.metrics().admission as Admission;
      assert.deepEqual([inFlight, inFlightBytes], [0, 0]);
    }
  });

  const { key, coordinator } = await fixture.findForwarded();

  await t.test('no request overtakes a put that the coordinator declines', async () => {
    const pipeline = new PlainPipeline(n1);
    const { forwarded } = (cluster.node(coordinator) as Node).plain;
    t.mock.method(forwarded, 'put').mock.mockImplementationOnce(() => false);
    for (const value of ['x', 'y', 'z']) assert.ok(pipeline.put(LATEST, key, value));
    assert.ok(pipeline.get(LATEST, key));
    await world.settle(pipeline.done());
    assert.deepEqual(pipeline.replies.map(resultOf), ['ok', 'ok', 'ok', 'z']);
    assert.equal(await fixture.read(key), 'z');
  });

  await t.test('a put is applied once if the network duplicates its frame', async () => {
    const coordinated = (cluster.node(coordinator) as Node).plain.copies.written;
    const before = coordinated.counter;
    world.network.setLink('n1', coordinator, { duplicateChance: 1 });
    const pipeline = new PlainPipeline(n1);
    assert.ok(pipeline.put(LATEST, key, 'once'));
    await world.settle(pipeline.done());
    await world.runFor(100);
    world.network.setLink('n1', coordinator, {});
    assert.equal(coordinated.counter, expectWritten(pipeline.replies[0]).dot.counter);
    assert.ok(coordinated.counter > before);
  });

  await t.test(
    'reads bypass a frozen coordinator, and a put sent to it is never retried',
    async () => {
      const pipeline = new PlainPipeline(n1);
      const reader = new PlainPipeline(n1);
      const fromMs = world.nowMs;
      world.node(coordinator).pause();
      assert.ok(pipeline.put(LATEST, key, 'late'));
      await fixture.assertBatched(async () => {
        assert.ok(reader.get(LATEST, key));
        await world.settle(reader.done());
      });
      assert.deepEqual(reader.replies.map(resultOf), ['once']);
      assert.ok(world.nowMs - fromMs < 200, `${world.nowMs - fromMs} ms`);
      await world.settle(pipeline.done());
      assert.deepEqual(pipeline.replies.map(resultOf), ['indeterminate']);
      // The batch reaches the coordinator only after its client has given up.
      world.node(coordinator).resume();
      await world.runFor(5_000);
      assert.equal(await fixture.read(key), 'once');
    },
  );

  await t.test('a put is resent if its coordinator has restarted unnoticed', async () => {
    await fixture.warmUp();
    cluster.crash(coordinator);
    await world.settle(cluster.start(coordinator));
    await world.runFor(3_000);
    const pipeline = new PlainPipeline(n1);
    assert.ok(pipeline.put(LATEST, key, 'again'));
    await world.settle(pipeline.done());
    assert.deepEqual(pipeline.replies.map(resultOf), ['ok']);
    assert.equal(await fixture.read(key), 'again');
  });
});

test('a non-replica reads what is durable on a quorum', async (t) => {
  const fixture = await Fixture.start(6);
  const { cluster, n1, world } = fixture;
  const { key, coordinator: first } = await fixture.findForwarded();
  const others = fixture.replicasOf(key).filter((name) => name !== first);
  const put = (value: string) => {
    const change = { kind: 'put', value: Buffer.from(value), expiresAt: 0 } as const;
    return cluster
      .node(others[0] as string)
      ?.write({ keyspace: LATEST, key: Buffer.from(key), change });
  };
  const get = async () => {
    const pipeline = new PlainPipeline(n1);
    assert.ok(pipeline.get(LATEST, key));
    await world.settle(pipeline.done());
    return pipeline.replies[0] as PlainResponse;
  };

  await t.test('it gets the same context and dot as an unbatched read', async () => {
    const single = await world.settle(n1.get({ keyspace: LATEST, key: Buffer.from(key) }));
    const response = await get();
    assert.ok(response.kind === 'corrected' && response.outcome.kind === 'found');
    assert.ok(single.kind === 'found');
    assert.deepEqual(response.outcome.context, single.context);
    assert.deepEqual(response.outcome.values, single.values);
    assert.equal(response.outcome.receipt.nodes.length, 2);
  });

  await t.test('it does not return the value of a replica that missed a write', async () => {
    world.network.setLink(others[0] as string, first, { delayMsMin: 300 });
    assert.equal((await world.settle(put('second')))?.kind, 'ok');
    assert.equal(resultOf(await get()), 'second');
    world.network.setLink(others[0] as string, first, {});
    await world.runFor(2_000);
  });

  await t.test('it does not return a value before the value is durable', async () => {
    const disks = fixture.replicasOf(key).map((name) => world.node(name).directory);
    for (const disk of disks) disk.setFault('frozen');
    world.after(300, 'thaw', () => {
      for (const disk of disks) disk.setFault(undefined);
    });
    const fromMs = world.nowMs;
    const writing = put('third');
    await world.runFor(10);
    const local = cluster.node(first)?.get({ keyspace: LATEST, key: Buffer.from(key), r: 1 });
    const localMs = Promise.resolve(local).then(() => world.nowMs - fromMs);
    assert.equal(resultOf(await get()), 'third');
    assert.ok(world.nowMs - fromMs > 100, `${world.nowMs - fromMs} ms`);
    assert.ok((await world.settle(localMs)) > 100, 'a read of a single replica waits too');
    await world.settle(writing);
    await world.runFor(5_000);
  });

  await t.test('it does not trust a miss on a replica that lost its disk', async () => {
    const [writer, wiped] = others as [string, string];
    const fresh = `{${key}}fresh`;
    const change = { kind: 'put', value: Buffer.from('v'), expiresAt: 0 } as const;
    world.network.setLink(writer, first, { delayMsMin: 600_000 });
    const writing = cluster
      .node(writer)
      ?.write({ keyspace: LATEST, key: Buffer.from(fresh), change });
    assert.equal((await world.settle(writing))?.kind, 'ok');
    for (const name of others) cluster.crash(name);
    world.node(wiped).wipeDisk();
    await world.settle(cluster.start(wiped));
    await world.runUntil(
      () => cluster.wouldSendTo('n1', wiped) && !cluster.wouldSendTo('n1', writer),
    );
    await fixture.warmUp();
    const pipeline = new PlainPipeline(n1);
    assert.ok(pipeline.get(LATEST, fresh));
    await world.settle(pipeline.done());
    assert.deepEqual(pipeline.replies.map(resultOf), ['no-answer']);
  });
});

test('fallbacks of a down replica get batches with hints and count towards W', async () => {
  const fixture = await Fixture.start(6, { keyspaces: [{ ...DEFAULT_KEYSPACE, w: 3 }] });
  const { cluster, world } = fixture;
  cluster.crash('n2');
  await world.runUntil(() => cluster.names.every((name) => !cluster.wouldSendTo(name, 'n2')));
  for (const node of cluster.running()) await fixture.warmUp(node);
  const affected = KEYS.filter((key) => fixture.replicasOf(key).includes('n2'));
  const fallbacksOfBatch = new Map<string, readonly string[]>();
  await fixture.assertBatched(async () => {
    for (const [index, response] of (await fixture.putAll('a')).entries()) {
      const { nodes, fallbacks } = expectWritten(response).receipt;
      assert.equal(nodes.length, 3);
      fallbacksOfBatch.set(KEYS[index] as string, fallbacks);
    }
    await fixture.expectAll('a');
  });
  assert.equal(fixture.countHints(), affected.length);
  // An unbatched write chooses the same fallback.
  for (const key of affected.slice(0, 30)) {
    const change = { kind: 'put', value: Buffer.from('a'), expiresAt: 0 } as const;
    const writing = fixture.n1.write({ keyspace: LATEST, key: Buffer.from(key), change });
    const outcome = await world.settle(Promise.resolve(writing));
    assert.deepEqual(outcome.kind === 'ok' && outcome.receipt.fallbacks, fallbacksOfBatch.get(key));
  }
  const countBatches = () => {
    return cluster.running().reduce((sum, node) => sum + node.metrics().peers.batchesSent, 0);
  };
  const batchesBefore = countBatches();
  await world.settle(cluster.start('n2'));
  await world.runUntil(() => fixture.countHints() === 0);
  const batches = countBatches() - batchesBefore;
  assert.ok(batches > 0 && batches < affected.length / 2, `${batches} batches of hints`);
  await world.runFor(1_000);
  for (const node of cluster.running()) await fixture.warmUp(node);
  await fixture.assertBatched(() => fixture.expectAll('a', cluster.node('n2')));
});

test('a batch counts a fallback only with durable hints, and prefers a slow primary', async () => {
  const fixture = await Fixture.start(4);
  const { cluster, n1, world } = fixture;
  const key = KEYS.find((each) => !fixture.replicasOf(each).includes('n4')) as string;
  const put = async () => {
    const pipeline = new PlainPipeline(n1);
    const fromMs = world.nowMs;
    assert.ok(pipeline.put(LATEST, key, 'v'));
    await world.settle(pipeline.done());
    const names = expectWritten(pipeline.replies[0]).receipt.nodes.map((id) => cluster.nameOf(id));
    return { names: names.toSorted(), tookMs: world.nowMs - fromMs };
  };
  cluster.crash('n2');
  await world.runUntil(() => !cluster.wouldSendTo('n1', 'n2'));
  await fixture.warmUp();
  world.network.setLink('n1', 'n3', { delayMsMin: 50 });
  assert.deepEqual((await put()).names, ['n1', 'n3', 'n4']);
  world.network.setLink('n1', 'n3', { delayMsMin: 900 });
  const impatient = await put();
  assert.deepEqual(impatient.names, ['n1', 'n4']);
  assert.ok(impatient.tookMs < 300, `${impatient.tookMs} ms`);
  world.node('n4').directory.setPace({ syncMs: 1e9 });
  assert.deepEqual((await put()).names, ['n1', 'n3']);
});

test('a fallback that rejects a batch is replaced by the next, or by local hints', async () => {
  const fixture = await Fixture.start(5, { hintLimits: { bytesMax: 200, windowMs: 1e9 } });
  const { cluster, world } = fixture;
  cluster.crash('n2');
  await world.runUntil(() => cluster.names.every((name) => !cluster.wouldSendTo(name, 'n2')));
  await fixture.warmUp();
  await fixture.assertBatched(async () => {
    for (const value of ['a', 'b']) await fixture.putAll(value);
    await world.runFor(100);
  });
  assert.ok(cluster.running().every((node) => node.metrics().hints.refused > 0));
});

test('while slots move, batches need a quorum on both sides', async () => {
  const fixture = await Fixture.start(3, { antiEntropyMs: 700 });
  const { cluster, n1, world } = fixture;
  await fixture.putAll('a');
  await world.settle(cluster.join('n4'));
  const isMoving = (key: string) => fixture.replicasOf(key).length === 4;
  let [rounds, moving] = [0, 0];
  await world.runUntil(() => cluster.wouldSendTo('n1', 'n4') && KEYS.some(isMoving));
  while (cluster.topology.placement.moving !== undefined) {
    const value = `v${rounds++}`;
    const pipeline = new PlainPipeline(n1);
    const keys = KEYS.filter(isMoving);
    const sides = keys.map((key) => cluster.readers(`${LATEST}/${key}`));
    const isCurrent = n1.topology.epoch === cluster.topology.epoch;
    const receipts: string[][] = [];
    const watched = new PlainPipeline(n1, (index, response) => {
      receipts[index] = expectWritten(response).receipt.nodes.map((id) => cluster.nameOf(id));
    });
    const accepted = keys.filter((key) => isCurrent && watched.put(LATEST, key, value));
    await world.settle(watched.done());
    for (const [index, key] of accepted.entries()) {
      for (const side of sides[keys.indexOf(key)] ?? []) {
        const copies = side.filter((name) => receipts[index]?.includes(name));
        assert.ok(
          copies.length >= 2,
          `${key} was written to ${receipts[index]} but is read from ${side}`,
        );
      }
    }
    const read = accepted.filter((key) => pipeline.get(LATEST, key));
    await world.settle(pipeline.done());
    assert.deepEqual(
      pipeline.replies.map(resultOf),
      read.map(() => value),
    );
    moving += accepted.length;
    await world.runFor(100);
  }
  const alone = Object.values(n1.plain.counters.unbatched).reduce((sum, count) => sum + count);
  assert.ok(
    moving > 200 && alone < moving / 4,
    `${alone} requests were unbatched, ${moving} puts were batched`,
  );
});

test('a batch of a moving slot waits for a quorum of its slow new primaries', async () => {
  const fixture = await Fixture.start(3);
  const { cluster, n1, world } = fixture;
  await fixture.putAll('a');
  await world.settle(cluster.join('n4'));
  const movesFromN2 = (key: string) => {
    const [, next] = writeSetsOf(n1.topology, `${LATEST}/${key}`);
    return next?.toSorted().join() === 'n1,n3,n4';
  };
  await world.runUntil(() => cluster.wouldSendTo('n1', 'n4') && KEYS.some(movesFromN2));
  // The first two copies, on n1 and n2, are a quorum of the old primaries only.
  const slow = ['n3', 'n4'];
  for (const name of slow) world.network.setLink('n1', name, { delayMsMin: 50 });
  let copies: string[] = [];
  const pipeline = new PlainPipeline(n1, (_, response) => {
    copies = expectWritten(response).receipt.nodes.map((id) => cluster.nameOf(id));
  });
  await fixture.assertBatched(() => {
    assert.ok(pipeline.put(LATEST, KEYS.find(movesFromN2) as string, 'b'));
    return world.settle(pipeline.done());
  });
  const hasNewQuorum = slow.some((name) => copies.includes(name));
  assert.ok(hasNewQuorum, `the put was acknowledged with copies on ${copies}`);
});

test('deletes of moving slots are batched, and only one of two finds the value', async () => {
  const fixture = await Fixture.start(3, { antiEntropyMs: 700 });
  const { cluster, world } = fixture;
  await fixture.warmUp(cluster.node('n2'));
  await world.settle(cluster.join('n4'));
  const isMoving = (key: string) => fixture.replicasOf(key).length === 4;
  const countUnbatched = () => {
    const counts = cluster
      .running()
      .flatMap(({ plain }) => Object.values(plain.counters.unbatched));
    return counts.reduce((sum, count) => sum + count);
  };
  let [batched, unbatched] = [0, 0];
  await world.runUntil(() => cluster.wouldSendTo('n1', 'n4') && KEYS.some(isMoving));
  while (cluster.topology.placement.moving !== undefined) {
    const keys = KEYS.filter(isMoving).slice(0, 20);
    const change = { kind: 'put', value: Buffer.from('v'), expiresAt: 0 } as const;
    const writes = keys.map((key) => ({ keyspace: LATEST, key: Buffer.from(key), change }));
    await world.settle(Promise.all(writes.map((write) => fixture.n1.write(write))));
    await world.runFor(20);
    const before = countUnbatched();
    const results = keys.map((): string[] => []);
    const deleting = ['n1', 'n2'].map((name) => {
      const accepted: number[] = [];
      const pipeline = new PlainPipeline(cluster.node(name) as Node, (index, response) => {
        results[accepted[index] as number]?.push(resultOf(response));
      });
      for (const [at, key] of keys.entries()) if (pipeline.delete(LATEST, key)) accepted.push(at);
      batched += accepted.length;
      return pipeline.done();
    });
    await world.settle(Promise.all(deleting));
    unbatched += countUnbatched() - before;
    for (const each of results.filter(({ length }) => length === 2)) {
      assert.deepEqual(each.toSorted(), ['condition-failed', 'ok']);
    }
    await world.runFor(50);
  }
  assert.ok(batched > 200 && unbatched < batched / 4, `${unbatched} unbatched, ${batched} batched`);
});

test('a rebuilding replica reads a quorum only for puts that missed a write', async (t) => {
  // Without hinted handoff and anti-entropy, n1 stays stale and n3 keeps rebuilding.
  t.mock.method(HintDelivery.prototype, 'start', () => undefined);
  const fixture = await Fixture.start(3);
  const { cluster, world } = fixture;
  t.mock.method(AntiEntropy.prototype, 'start', () => undefined);
  cluster.crash('n1');
  const change = { kind: 'put', value: Buffer.from('old'), expiresAt: 0 } as const;
  const writing = cluster.node('n2')?.write({ keyspace: LATEST, key: Buffer.from('k7'), change });
  assert.equal((await world.settle(writing))?.kind, 'ok');
  cluster.crash('n3');
  world.node('n3').wipeDisk();
  await world.settle(Promise.all([cluster.start('n1'), cluster.start('n3')]));
  await world.runFor(3_000);
  // The copies of n1 reach n2 before n3 compares them.
  world.network.setLink('n1', 'n3', { delayMsMin: 10 });
  const learn = t.mock.method(CoordinatedWrites.prototype, 'learn');
  await fixture.putAll('new');
  await world.runFor(200);
  assert.ok((cluster.slotsRebuilding('n3') as number) > 0);
  const learned = learn.mock.calls.map((call) => String(call.arguments[1].key));
  assert.deepEqual([...new Set(learned)], ['k7']);
  const entries = cluster.node('n3')?.metrics().engine.entries as number;
  assert.ok(entries >= KEYS.length, `n3 has ${entries} entries`);
});

test('a write batch crosses the data center link once; local reads never do', async () => {
  const keyspace = { n: 4, copies: { east: 2, west: 2 } };
  const places = new SimDataCenters(1, { antiEntropyMs: 1e9, keyspace, storage: {} });
  await places.start();
  const fixture = new Fixture(places.world, places.cluster);
  await places.world.runFor(2_000);
  await fixture.warmUp();
  places.crossings.clear();
  await fixture.assertBatched(async () => {
    await fixture.putAll('a');
    await places.world.runFor(500);
    await fixture.expectAll('a');
  });
  assert.ok(fixture.n1.plain.counters.batched.forwarded > 0);
  assert.deepEqual([...places.crossings.keys()], ['east>west relay']);
  assert.ok((places.crossings.get('east>west relay') as number) <= 12);
  const west = places.node('n6');
  await fixture.warmUp(west);
  await fixture.assertBatched(() => fixture.expectAll('a', west));
});
