// Tests that fast-path requests stay batched in every cluster state: on a node that is not a
// replica of the key, while a replica is down or being rebuilt, while slots migrate, and across
// data centers.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../src/node/node.ts';
import { DEFAULT_KEYSPACE } from '../../src/protocol/keyspace.ts';
import type { Admission } from '../../src/replication/load/admission.ts';
import { type ClusterOptions, LATEST, SimCluster } from '../cluster/cluster.ts';
import { SimPlaces } from '../cluster/data-centers.ts';
import { type PlainAnswer, PlainPipeline } from '../workloads/plain-pipeline.ts';
import { SimWorld } from '../world/sim-host.ts';

const KEYS = Array.from({ length: 200 }, (_, i) => `k${i}`);
/** Disables anti-entropy, so that only the requests themselves replicate data. */
const QUIET: ClusterOptions = { storage: {}, keyspaces: [DEFAULT_KEYSPACE], antiEntropyMs: 1e9 };

class Rig {
  readonly world: SimWorld;
  readonly cluster: SimCluster;

  constructor(world: SimWorld, cluster: SimCluster) {
    this.world = world;
    this.cluster = cluster;
  }

  static async start(size: number, options: ClusterOptions = {}): Promise<Rig> {
    const world = new SimWorld(1);
    const cluster = new SimCluster(world, size, { ...QUIET, ...options });
    await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
    await world.runUntil(() => cluster.isRebuilt());
    await world.runFor(2_000);
    const rig = new Rig(world, cluster);
    await rig.warmUp();
    return rig;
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
  async putAll(value: string, node = this.n1): Promise<readonly PlainAnswer[]> {
    const pipeline = new PlainPipeline(node);
    for (const key of KEYS) assert.ok(pipeline.put(LATEST, key, value), key);
    await this.world.settle(pipeline.done());
    assert.deepEqual(new Set(pipeline.answers.map(resultOf)), new Set(['ok']));
    return pipeline.answers;
  }

  async expectAll(value: string, node = this.n1): Promise<void> {
    const pipeline = new PlainPipeline(node);
    for (const key of KEYS) assert.ok(pipeline.get(LATEST, key), key);
    await this.world.settle(pipeline.done());
    assert.deepEqual(new Set(pipeline.answers.map(resultOf)), new Set([value]));
  }

  /** Runs `work` and asserts that no node handled an unbatched request in the meantime. */
  async inBatches(work: () => Promise<unknown>): Promise<void> {
    const read = () => this.cluster.running().map((node) => ({ ...node.plain.counters.unbatched }));
    const before = read();
    await work();
    assert.deepEqual(read(), before);
  }

  holdersOf(key: string): string[] {
    return this.cluster.holders(`${LATEST}/${key}`);
  }

  /** Returns a key of which n1 is not a replica, and the node to which n1 forwards that key. */
  async findForwarded(): Promise<{ key: string; coordinator: string }> {
    const key = KEYS.find((each) => !this.holdersOf(each).includes('n1')) as string;
    const pipeline = new PlainPipeline(this.n1);
    assert.ok(pipeline.put(LATEST, key, 'first'));
    await this.world.settle(pipeline.done());
    await this.world.runFor(100);
    return { key, coordinator: this.cluster.writerOf(writtenIn(pipeline.answers[0]).dot) };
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
function resultOf(answer: PlainAnswer): string {
  if (answer.kind === 'written') return 'ok';
  if (answer.kind === 'value') return answer.value ?? 'missing';
  const { outcome } = answer;
  return outcome.kind === 'found' ? String(outcome.values[0]?.value) : outcome.kind;
}

function writtenIn(answer: PlainAnswer | undefined) {
  if (answer?.kind === 'written') return answer;
  assert.ok(answer?.kind === 'corrected' && answer.outcome.kind === 'ok');
  return answer.outcome;
}

test('requests for keys that a node does not replicate are batched', async (t) => {
  const rig = await Rig.start(6);
  const { cluster, n1, world } = rig;

  await t.test('they use few frames, have receipts and count on the receiving node', async () => {
    const counted = () => {
      return cluster.running().map((node) => node.metrics().gets.found + node.metrics().writes.ok);
    };
    const [frames, forwarded] = [
      n1.metrics().peers.framesSent,
      n1.plain.counters.batched.forwarded,
    ];
    await rig.inBatches(async () => {
      for (const [index, answer] of (await rig.putAll('a')).entries()) {
        const names = writtenIn(answer).receipt.nodes.map((id) => cluster.nameOf(id));
        const holders = rig.holdersOf(KEYS[index] as string);
        assert.ok(names.length >= 2 && names.every((name) => holders.includes(name)), `${names}`);
      }
      await world.runFor(100);
      await rig.expectAll('a');
    });
    const foreign = KEYS.filter((key) => !rig.holdersOf(key).includes('n1'));
    assert.ok(foreign.length > 50);
    assert.equal(n1.plain.counters.batched.forwarded - forwarded, 2 * foreign.length);
    assert.ok(n1.metrics().peers.framesSent - frames <= 12);
    assert.deepEqual(counted(), [400, 0, 0, 0, 0, 0]);
    for (const node of cluster.running()) {
      const { inFlight, inFlightBytes } = node.metrics().admission as Admission;
      assert.deepEqual([inFlight, inFlightBytes], [0, 0]);
    }
  });

  const { key, coordinator } = await rig.findForwarded();

  await t.test("they keep the client's order even if frames are reordered", async () => {
    const pipeline = new PlainPipeline(n1);
    world.network.setLink('n1', coordinator, { delayMsMean: 3, reorderChance: 1 });
    await rig.inBatches(async () => {
      for (let i = 0; i < 30; i++) {
        assert.ok(pipeline.put(LATEST, key, `v${i}`));
        await world.runFor(0.5);
      }
      assert.ok(pipeline.get(LATEST, key));
      await world.settle(pipeline.done());
    });
    world.network.setLink('n1', coordinator, {});
    const counters = pipeline.answers.slice(0, 30).map((answer) => writtenIn(answer).dot.counter);
    assert.deepEqual(
      counters,
      counters.toSorted((a, b) => a - b),
    );
    assert.equal(resultOf(pipeline.answers[30] as PlainAnswer), 'v29');
  });

  await t.test('no request overtakes a put that the coordinator declines', async () => {
    const pipeline = new PlainPipeline(n1);
    const { forwarded } = (cluster.node(coordinator) as Node).plain;
    t.mock.method(forwarded, 'put').mock.mockImplementationOnce(() => false);
    for (const value of ['x', 'y', 'z']) assert.ok(pipeline.put(LATEST, key, value));
    assert.ok(pipeline.get(LATEST, key));
    await world.settle(pipeline.done());
    assert.deepEqual(pipeline.answers.map(resultOf), ['ok', 'ok', 'ok', 'z']);
    assert.equal(await rig.read(key), 'z');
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
    assert.equal(coordinated.counter, writtenIn(pipeline.answers[0]).dot.counter);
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
      await rig.inBatches(async () => {
        assert.ok(reader.get(LATEST, key));
        await world.settle(reader.done());
      });
      assert.deepEqual(reader.answers.map(resultOf), ['once']);
      assert.ok(world.nowMs - fromMs < 200, `${world.nowMs - fromMs} ms`);
      await world.settle(pipeline.done());
      assert.deepEqual(pipeline.answers.map(resultOf), ['indeterminate']);
      // The batch reaches the coordinator only after its client has given up.
      world.node(coordinator).resume();
      await world.runFor(5_000);
      assert.equal(await rig.read(key), 'once');
    },
  );

  await t.test('a put is resent if its coordinator has restarted unnoticed', async () => {
    await rig.warmUp();
    cluster.crash(coordinator);
    await world.settle(cluster.start(coordinator));
    await world.runFor(3_000);
    const pipeline = new PlainPipeline(n1);
    assert.ok(pipeline.put(LATEST, key, 'again'));
    await world.settle(pipeline.done());
    assert.deepEqual(pipeline.answers.map(resultOf), ['ok']);
    assert.equal(await rig.read(key), 'again');
  });
});

test('a non-replica reads what is durable on a quorum', async (t) => {
  const rig = await Rig.start(6);
  const { cluster, n1, world } = rig;
  const { key, coordinator: first } = await rig.findForwarded();
  const others = rig.holdersOf(key).filter((name) => name !== first);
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
    return pipeline.answers[0] as PlainAnswer;
  };

  await t.test('it gets the same context and dot as an unbatched read', async () => {
    const single = await world.settle(n1.get({ keyspace: LATEST, key: Buffer.from(key) }));
    const answer = await get();
    assert.ok(answer.kind === 'corrected' && answer.outcome.kind === 'found');
    assert.ok(single.kind === 'found');
    assert.deepEqual(answer.outcome.context, single.context);
    assert.deepEqual(answer.outcome.values, single.values);
    assert.equal(answer.outcome.receipt.nodes.length, 2);
  });

  await t.test('it does not return the value of a replica that missed a write', async () => {
    world.network.setLink(others[0] as string, first, { delayMsMin: 300 });
    assert.equal((await world.settle(put('second')))?.kind, 'ok');
    assert.equal(resultOf(await get()), 'second');
    world.network.setLink(others[0] as string, first, {});
    await world.runFor(2_000);
  });

  await t.test('it does not return a value before the value is durable', async () => {
    const disks = rig.holdersOf(key).map((name) => world.node(name).directory);
    for (const disk of disks) disk.setPace({ syncMs: 500 });
    const fromMs = world.nowMs;
    const writing = put('third');
    await world.runFor(10);
    assert.equal(resultOf(await get()), 'third');
    assert.ok(world.nowMs - fromMs > 100, `${world.nowMs - fromMs} ms`);
    await world.settle(writing);
    for (const disk of disks) disk.setPace({ syncMs: 1 });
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
    await world.runUntil(() => cluster.wouldAsk('n1', wiped) && !cluster.wouldAsk('n1', writer));
    await rig.warmUp();
    const pipeline = new PlainPipeline(n1);
    assert.ok(pipeline.get(LATEST, fresh));
    await world.settle(pipeline.done());
    assert.deepEqual(pipeline.answers.map(resultOf), ['no-answer']);
  });
});

test('fallbacks of a down replica get batches with hints and count towards W', async () => {
  const rig = await Rig.start(6, { keyspaces: [{ ...DEFAULT_KEYSPACE, w: 3 }] });
  const { cluster, world } = rig;
  cluster.crash('n2');
  await world.runUntil(() => cluster.names.every((name) => !cluster.wouldAsk(name, 'n2')));
  for (const node of cluster.running()) await rig.warmUp(node);
  const affected = KEYS.filter((key) => rig.holdersOf(key).includes('n2'));
  const fallbacksOfBatch = new Map<string, readonly string[]>();
  await rig.inBatches(async () => {
    for (const [index, answer] of (await rig.putAll('a')).entries()) {
      const { nodes, fallbacks } = writtenIn(answer).receipt;
      assert.equal(nodes.length, 3);
      fallbacksOfBatch.set(KEYS[index] as string, fallbacks);
    }
    await rig.expectAll('a');
  });
  assert.equal(rig.countHints(), affected.length);
  // An unbatched write chooses the same fallback.
  for (const key of affected.slice(0, 30)) {
    const change = { kind: 'put', value: Buffer.from('a'), expiresAt: 0 } as const;
    const writing = rig.n1.write({ keyspace: LATEST, key: Buffer.from(key), change });
    const outcome = await world.settle(Promise.resolve(writing));
    assert.deepEqual(outcome.kind === 'ok' && outcome.receipt.fallbacks, fallbacksOfBatch.get(key));
  }
  const countBatches = () => {
    return cluster.running().reduce((sum, node) => sum + node.metrics().peers.batchesSent, 0);
  };
  const batchesBefore = countBatches();
  await world.settle(cluster.start('n2'));
  await world.runUntil(() => rig.countHints() === 0);
  const batches = countBatches() - batchesBefore;
  assert.ok(batches > 0 && batches < affected.length / 2, `${batches} batches of hints`);
  await world.runFor(1_000);
  for (const node of cluster.running()) await rig.warmUp(node);
  await rig.inBatches(() => rig.expectAll('a', cluster.node('n2')));
});

test('a batch counts a fallback only with durable hints, and prefers a slow primary', async () => {
  const rig = await Rig.start(4);
  const { cluster, n1, world } = rig;
  const key = KEYS.find((each) => !rig.holdersOf(each).includes('n4')) as string;
  const put = async () => {
    const pipeline = new PlainPipeline(n1);
    const fromMs = world.nowMs;
    assert.ok(pipeline.put(LATEST, key, 'v'));
    await world.settle(pipeline.done());
    const names = writtenIn(pipeline.answers[0]).receipt.nodes.map((id) => cluster.nameOf(id));
    return { names: names.toSorted(), tookMs: world.nowMs - fromMs };
  };
  cluster.crash('n2');
  await world.runUntil(() => !cluster.wouldAsk('n1', 'n2'));
  await rig.warmUp();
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
  const rig = await Rig.start(5, { hintLimits: { bytesMax: 200, windowMs: 1e9 } });
  const { cluster, world } = rig;
  cluster.crash('n2');
  await world.runUntil(() => cluster.names.every((name) => !cluster.wouldAsk(name, 'n2')));
  await rig.warmUp();
  await rig.inBatches(async () => {
    for (const value of ['a', 'b']) await rig.putAll(value);
    await world.runFor(100);
  });
  assert.ok(cluster.running().every((node) => node.metrics().hints.refused > 0));
});

test('while slots move, batches need a quorum on both sides', async () => {
  const rig = await Rig.start(3, { antiEntropyMs: 700 });
  const { cluster, n1, world } = rig;
  await rig.putAll('a');
  await world.settle(cluster.join('n4'));
  const isMoving = (key: string) => rig.holdersOf(key).length === 4;
  let [rounds, moving] = [0, 0];
  await world.runUntil(() => cluster.wouldAsk('n1', 'n4') && KEYS.some(isMoving));
  while (cluster.topology.placement.moving !== undefined) {
    const value = `v${rounds++}`;
    const pipeline = new PlainPipeline(n1);
    const keys = KEYS.filter(isMoving);
    const sides = keys.map((key) => cluster.readers(`${LATEST}/${key}`));
    const isCurrent = n1.topology.epoch === cluster.topology.epoch;
    const receipts: string[][] = [];
    const watched = new PlainPipeline(n1, (index, answer) => {
      receipts[index] = writtenIn(answer).receipt.nodes.map((id) => cluster.nameOf(id));
    });
    const taken = keys.filter((key) => isCurrent && watched.put(LATEST, key, value));
    await world.settle(watched.done());
    for (const [index, key] of taken.entries()) {
      for (const side of sides[keys.indexOf(key)] ?? []) {
        const copies = side.filter((name) => receipts[index]?.includes(name));
        assert.ok(copies.length >= 2, `${key} is on ${receipts[index]}, and read on ${side}`);
      }
    }
    const read = taken.filter((key) => pipeline.get(LATEST, key));
    await world.settle(pipeline.done());
    assert.deepEqual(
      pipeline.answers.map(resultOf),
      read.map(() => value),
    );
    moving += taken.length;
    await world.runFor(100);
  }
  const alone = Object.values(n1.plain.counters.unbatched).reduce((sum, count) => sum + count);
  assert.ok(
    moving > 200 && alone < moving / 4,
    `${alone} requests ran alone, ${moving} puts did not`,
  );
});

test('a write batch crosses the data center link once; local reads never do', async () => {
  const keyspace = { n: 4, copies: { east: 2, west: 2 } };
  const places = new SimPlaces(1, { antiEntropyMs: 1e9, keyspace, storage: {} });
  await places.start();
  const rig = new Rig(places.world, places.cluster);
  await places.world.runFor(2_000);
  await rig.warmUp();
  places.crossings.clear();
  await rig.inBatches(async () => {
    await rig.putAll('a');
    await places.world.runFor(500);
    await rig.expectAll('a');
  });
  assert.ok(rig.n1.plain.counters.batched.forwarded > 0);
  assert.deepEqual([...places.crossings.keys()], ['east>west relay']);
  assert.ok((places.crossings.get('east>west relay') as number) <= 12);
  const west = places.node('n6');
  await rig.warmUp(west);
  await rig.inBatches(() => rig.expectAll('a', west));
});
