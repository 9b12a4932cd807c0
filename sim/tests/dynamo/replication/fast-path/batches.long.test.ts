// Tests that the fast-path requests of one event-loop tick are sent as one batch
// (replication/fast-path/fast-path.ts).

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Slot } from '../../../../../src/base/ids.ts';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { withChangedMember } from '../../../../../src/cluster/topology/steps.ts';
import {
  type AgreedTopology,
  FILLING,
  SWITCHING,
} from '../../../../../src/cluster/topology/topology.ts';
import type { Admission } from '../../../../../src/dynamo/admission/admission.ts';
import { encodeContext } from '../../../../../src/dynamo/causality/context.ts';
import {
  DEFAULT_KEYSPACE,
  DEFAULT_LIMITS,
  PRESETS,
} from '../../../../../src/dynamo/protocol/keyspace.ts';
import type { WriteRequest } from '../../../../../src/dynamo/protocol/request.ts';
import { KEYSPACES, LATEST, SimCluster } from '../../../../cluster/cluster.ts';
import { PlainPipeline } from '../../../../workloads/plain-pipeline.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

/** A strict keyspace has no read leases, so all its reads are confirmed. */
const STRICT = KEYSPACES.map((keyspace) => ({ ...keyspace, isSloppy: false }));

async function readyCluster(world: SimWorld, size = 3, keyspaces = KEYSPACES) {
  const cluster = new SimCluster(world, size, { storage: {}, keyspaces });
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  await world.runUntil(() => cluster.running().every((node) => node.served().writes === 'all'));
  await world.runUntil(() => cluster.names.every((name) => !cluster.slotsRebuilding(name)));
  await world.runFor(1_000);
  return cluster;
}

test('a pipeline reads its own writes, and another node reads them too', async () => {
  const world = new SimWorld(1);
  const cluster = await readyCluster(world);
  const [n1, n2] = [cluster.node('n1')!, cluster.node('n2')!];
  const frames = () => n1.metrics().peers.framesSent;
  const framesBefore = frames();
  const first = new PlainPipeline(n1);
  for (let i = 0; i < 100; i++) assert.ok(first.put(LATEST, `k${i}`, `v${i}`), `k${i}`);
  for (let i = 0; i < 100; i++) assert.ok(first.get(LATEST, `k${i}`), `k${i}`);
  assert.ok(first.get(LATEST, 'nothing'));
  await world.settle(first.done());
  assert.ok(frames() - framesBefore <= 6, `${frames() - framesBefore} frames`);
  const kinds = first.replies.map(({ kind }) => kind);
  assert.deepEqual(kinds.slice(0, 100), new Array(100).fill('written'));
  const values = first.replies
    .slice(100)
    .map((response) => response.kind === 'value' && response.value);
  assert.deepEqual(values, [...Array.from({ length: 100 }, (_, i) => `v${i}`), undefined]);
  const second = new PlainPipeline(n2);
  for (let i = 0; i < 100; i++) assert.ok(second.get(LATEST, `k${i}`), `k${i}`);
  await world.settle(second.done());
  assert.deepEqual(
    second.replies.map((response) => response.kind === 'value' && response.value),
    Array.from({ length: 100 }, (_, i) => `v${i}`),
  );
  await world.settle(cluster.closeAll());
});

test('large read batches are sent mid-tick, but never before a put they observed', async () => {
  const world = new SimWorld(1);
  const cluster = await readyCluster(world);
  const n1 = cluster.node('n1')!;
  const frames = () => n1.metrics().peers.framesSent;
  const pipeline = new PlainPipeline(n1);
  const readAll = () => {
    const before = frames();
    for (let i = 0; i < 300; i++) assert.ok(pipeline.get(LATEST, `k${i}`));
    return frames() - before;
  };
  for (let i = 0; i < 300; i++) assert.ok(pipeline.put(LATEST, `k${i}`, `v${i}`));
  assert.equal(readAll(), 0);
  await world.settle(pipeline.done());
  await world.runFor(10);
  assert.equal(readAll(), 2);
  await world.settle(pipeline.done());
  const values = pipeline.replies.slice(300).map((each) => each.kind === 'value' && each.value);
  assert.deepEqual(
    values,
    Array.from({ length: 600 }, (_, i) => `v${i % 300}`),
  );
  await world.settle(cluster.closeAll());
});

test('a batched request gets the same context and receipt as an unbatched one', async () => {
  const world = new SimWorld(9);
  const cluster = await readyCluster(world);
  const node = cluster.node('n1')!;
  const deletion = { keyspace: LATEST, key: Buffer.from('gone'), change: { kind: 'delete' } };
  const pipeline = new PlainPipeline(node);
  for (const key of ['here', 'gone', 'here']) assert.ok(pipeline.put(LATEST, key, 'value'));
  await world.settle(pipeline.done());
  await world.settle(Promise.resolve(node.write(deletion as WriteRequest)));
  // A read of a key leaves its batch until the replicas have applied the logged delete.
  await world.runFor(100);
  for (const key of ['here', 'gone', 'never']) assert.ok(pipeline.get(LATEST, key));
  await world.settle(pipeline.done());
  const contexts = pipeline.replies.map((response) => {
    assert.ok(response.kind !== 'corrected');
    const { nodes, fallbacks, durability, epoch } = response.known.receipt;
    assert.ok(nodes.length >= 2 && nodes.includes(node.cluster.status().self), String(nodes));
    assert.deepEqual([fallbacks, durability, epoch], [[], 'fsync', 1]);
    return response.known.context;
  });
  assert.equal(contexts[3], contexts[2]);
  for (const [at, name] of ['here', 'gone', 'never'].entries()) {
    const key = Buffer.from(name);
    const read = await world.settle(Promise.resolve(node.get({ keyspace: LATEST, key })));
    assert.ok(read.kind !== 'no-answer');
    assert.equal(contexts[3 + at], encodeContext(read.context, LATEST));
  }
  await world.settle(cluster.closeAll());
});

test('batched requests are counted, limited and admitted like unbatched ones', async () => {
  const world = new SimWorld(13);
  const limits = { ...DEFAULT_LIMITS, objectBytesMax: 1_000 };
  const cluster = await readyCluster(world, 3, [{ ...DEFAULT_KEYSPACE, limits }]);
  const node = cluster.node('n1')!;
  const alone = (key: string, value: string) => {
    const change = { kind: 'put', value: Buffer.from(value), expiresAt: 0 } as const;
    return node.write({ keyspace: LATEST, key: Buffer.from(key), change });
  };
  const counted = () => {
    const { gets, getLatency, writes, writeLatency } = node.metrics();
    const measured = [getLatency, writeLatency].map(({ counts }) => counts.reduce((a, b) => a + b));
    return [gets.found, gets.missing, writes.ok, ...measured];
  };
  const before = counted();
  for (let i = 0; i < 10; i++) await world.settle(Promise.resolve(alone(`k${i}`, 'v')));
  for (let i = 0; i < 15; i++) {
    await world.settle(Promise.resolve(node.get({ keyspace: LATEST, key: Buffer.from(`k${i}`) })));
  }
  const between = counted();
  const pipeline = new PlainPipeline(node);
  for (let i = 0; i < 10; i++) assert.ok(pipeline.put(LATEST, `k${i}`, 'v'));
  for (let i = 0; i < 15; i++) assert.ok(pipeline.get(LATEST, `k${i}`));
  await world.settle(pipeline.done());
  const growth = (from: readonly number[], to: readonly number[]) => {
    return to.map((count, at) => count - (from[at] as number));
  };
  assert.deepEqual(growth(before, between), [10, 5, 10, 15, 10]);
  assert.deepEqual(growth(between, counted()), [10, 5, 10, 15, 10]);

  assert.ok(!pipeline.put(LATEST, 'large', 'v'.repeat(1_000)));
  await assert.rejects(async () => alone('large', 'v'.repeat(1_000)), { code: 'VALUE_TOO_LARGE' });

  let [reads, puts] = [0, 0];
  while (pipeline.get(LATEST, 'k0')) reads += 1;
  assert.ok(!node.gate.isFull('write'));
  while (pipeline.put(LATEST, `k${puts}`, 'v')) puts += 1;
  assert.ok(reads > 1_000 && puts > 500, `${reads} reads, ${puts} puts`);
  assert.ok(node.gate.isFull('write'));
  await world.settle(pipeline.done());
  assert.equal(node.metrics().admission.inFlight, 0);
  await world.settle(cluster.closeAll());
});

test('batched values with a TTL are counted, replaced and expired normally', async () => {
  const world = new SimWorld(10);
  const cluster = await readyCluster(world);
  const node = cluster.node('n1')!;
  const expiring = () => {
    const all = cluster.running().flatMap((each) => each.keyFigures().keyspaces);
    return all.reduce((sum, figures) => sum + figures.expiring.keys, 0);
  };
  const expiresAt = node.wallMs() + 60_000;
  const pipeline = new PlainPipeline(node);
  // All keys are in one slot. The first value with a TTL in a slot is written together with a
  // marker.
  const key = (i: number) => `{slot}${i}`;
  for (let i = 0; i < 20; i++) assert.ok(pipeline.put(LATEST, key(i), 'v', expiresAt));
  await world.settle(pipeline.done());
  await world.runFor(100);
  assert.equal(expiring(), 20);
  for (let i = 0; i < 10; i++) assert.ok(pipeline.put(LATEST, key(i), 'w'));
  await world.settle(pipeline.done());
  await world.runFor(100);
  assert.equal(expiring(), 10);
  await world.runFor(61_000);
  assert.equal(expiring(), 0);
  const reader = new PlainPipeline(cluster.node('n2')!);
  for (let i = 0; i < 20; i++) assert.ok(reader.get(LATEST, key(i)), key(i));
  await world.settle(reader.done());
  const values = reader.replies.map((response) => response.kind === 'value' && response.value);
  assert.deepEqual(values, [...new Array(10).fill('w'), ...new Array(10).fill(undefined)]);
  await world.settle(cluster.closeAll());
});

test('a put replaces earlier acknowledged writes despite clock skew', async () => {
  const world = new SimWorld(2);
  const cluster = await readyCluster(world);
  world.node('n1').quartz.setSkew(30_000);
  world.network.setLink('n1', 'n2', { delayMsMin: 20 });
  const wrong: string[] = [];
  let corrected = 0;
  for (let pair = 0; pair < 30; pair++) {
    for (const [name, value] of [
      ['n1', 'first'],
      ['n2', 'second'],
    ] as const) {
      const pipeline = new PlainPipeline(cluster.node(name)!);
      assert.ok(pipeline.put(LATEST, `${name}-${pair}`, 'of nobody else'));
      assert.ok(pipeline.put(LATEST, `k${pair}`, value));
      await world.settle(pipeline.done());
      const response = pipeline.replies[1];
      if (response?.kind === 'corrected') {
        corrected += 1;
        assert.equal(response.outcome.kind, 'ok');
      }
    }
    const got = await world.settle(
      cluster.node('n3')!.get({ keyspace: LATEST, key: Buffer.from(`k${pair}`) }),
    );
    const value = got.kind === 'found' ? String(got.values[0]?.value) : got.kind;
    if (value !== 'second') wrong.push(`k${pair}: ${value}`);
  }
  assert.deepEqual(wrong, []);
  assert.ok(corrected > 10, `${corrected} puts were retried individually`);
  await world.settle(cluster.closeAll());
});

test('a read sees the previous put of its pipeline, even if the put is retried', async () => {
  const world = new SimWorld(14);
  const cluster = await readyCluster(world);
  // n2 receives n1's writes late, and n2's clock is behind.
  world.node('n1').quartz.setSkew(30_000);
  world.network.setLink('n1', 'n2', { delayMsMin: 20 });
  const seen: unknown[] = [];
  let corrected = 0;
  for (let i = 0; i < 20; i++) {
    const before = new PlainPipeline(cluster.node('n1')!);
    assert.ok(before.put(LATEST, `k${i}`, 'before'));
    await world.settle(before.done());
    const pipeline = new PlainPipeline(cluster.node('n2')!);
    assert.ok(pipeline.put(LATEST, `k${i}`, 'own') && pipeline.get(LATEST, `k${i}`));
    await world.settle(pipeline.done());
    const read = pipeline.replies[1];
    if (read?.kind === 'value') seen.push(read.value);
    if (read?.kind !== 'corrected') continue;
    corrected += 1;
    seen.push(read.outcome.kind === 'found' && String(read.outcome.values[0]?.value));
  }
  assert.deepEqual(seen, new Array(20).fill('own'));
  assert.ok(corrected > 5, `${corrected} reads were retried`);
  await world.settle(cluster.closeAll());
});

test('the last of several puts in a pipeline wins, even if all are retried', async () => {
  const world = new SimWorld(5);
  const cluster = await readyCluster(world);
  // n1 receives n2's writes late, and n1's clock is behind.
  world.node('n2').quartz.setSkew(30_000);
  world.network.setLink('n2', 'n1', { delayMsMin: 20 });
  const wrong: string[] = [];
  let corrected = 0;
  for (let round = 0; round < 30; round++) {
    const key = `k${round}`;
    const before = new PlainPipeline(cluster.node('n2')!);
    assert.ok(before.put(LATEST, key, 'before'));
    await world.settle(before.done());
    const node = cluster.node('n1')!;
    const pipeline = new PlainPipeline(node);
    for (const value of ['first', 'second', 'third']) {
      if (!pipeline.put(LATEST, key, value)) {
        // The fast path rejected the put because an earlier put is being retried.
        await world.settle(pipeline.done());
        const change = { kind: 'put', value: Buffer.from(value), expiresAt: 0 } as const;
        await world.settle(node.write({ keyspace: LATEST, key: Buffer.from(key), change }));
      }
      if (round % 2 === 1) await world.runFor(0.5);
    }
    await world.settle(pipeline.done());
    corrected += pipeline.replies.filter(({ kind }) => kind === 'corrected').length;
    const got = await world.settle(
      cluster.node('n3')!.get({ keyspace: LATEST, key: Buffer.from(key) }),
    );
    const value = got.kind === 'found' ? String(got.values[0]?.value) : got.kind;
    if (value !== 'third') wrong.push(`${key}: ${value}`);
  }
  assert.deepEqual(wrong, []);
  assert.ok(corrected > 10, `${corrected} puts were retried individually`);
  await world.settle(cluster.closeAll());
});

/**
 * Writes `value` through n1 in a batch that is delayed by 50 ms, so that n1's next messages
 * overtake it.
 */
async function sendDelayedPut(world: SimWorld, node: Node, value: string): Promise<PlainPipeline> {
  const setDelay = (delayMsMin: number) => {
    for (const to of ['n2', 'n3'])
      world.network.setLink('n1', to, { delayMsMin, reorderChance: 1 });
  };
  setDelay(50);
  const pipeline = new PlainPipeline(node);
  assert.ok(pipeline.put(LATEST, 'k', value));
  await world.runFor(1);
  setDelay(0.1);
  return pipeline;
}

async function readTestKey(world: SimWorld, node: Node): Promise<string> {
  const got = await world.settle(node.get({ keyspace: LATEST, key: Buffer.from('k'), r: 3 }));
  return got.kind === 'found' ? String(got.values[0]?.value) : got.kind;
}

function putRequest(text: string): WriteRequest {
  const change = { kind: 'put', value: Buffer.from(text), expiresAt: 0 } as const;
  return { keyspace: LATEST, key: Buffer.from('k'), change };
}

test('a put replaces an earlier value even if a w=1 write overtakes the put', async () => {
  const world = new SimWorld(6);
  const cluster = await readyCluster(world);
  const [n1, n2] = [cluster.node('n1')!, cluster.node('n2')!];
  world.node('n2').quartz.setSkew(120_000);
  world.network.setLink('n2', 'n1', { delayMsMin: 200 });
  assert.equal((await world.settle(n2.write(putRequest('before')))).kind, 'ok');
  const pipeline = await sendDelayedPut(world, n1, 'put');
  await world.settle(n1.write({ ...putRequest('hasty'), w: 1 }));
  await world.settle(pipeline.done());
  assert.equal(await readTestKey(world, n2), 'put');
  await world.settle(cluster.closeAll());
});

for (const isRepeated of [false, true]) {
  const how = isRepeated ? 'was retried' : 'was confirmed';
  test(`a delayed put does not override the next pipelined put, which ${how}`, async () => {
    const world = new SimWorld(6);
    const cluster = await readyCluster(world);
    const [n1, n2] = [cluster.node('n1')!, cluster.node('n2')!];
    if (isRepeated) {
      world.node('n2').quartz.setSkew(120_000);
      world.network.setLink('n2', 'n1', { delayMsMin: 200, reorderChance: 1 });
      await world.settle(n2.write(putRequest('before')));
      // The verdict of n2 overtakes its write.
      world.network.setLink('n2', 'n1', { delayMsMin: 0.1, reorderChance: 1 });
    }
    const pipeline = await sendDelayedPut(world, n1, 'first');
    assert.ok(pipeline.put(LATEST, 'k', 'second'));
    await world.runUntil(() => pipeline.isFinal(1));
    assert.equal(pipeline.replies[1]?.kind, isRepeated ? 'corrected' : 'written');
    assert.equal((await world.settle(n2.write(putRequest('third')))).kind, 'ok');
    assert.ok(!pipeline.isFinal(0));
    await world.settle(pipeline.done());
    assert.equal(await readTestKey(world, n2), 'third');
    await world.settle(cluster.closeAll());
  });
}

test('a batched read is as fresh as an unbatched read', async () => {
  const world = new SimWorld(3);
  const cluster = await readyCluster(world, 3, STRICT);
  // n1 receives n2's writes late.
  world.network.setLink('n2', 'n1', { delayMsMin: 50 });
  for (let i = 0; i < 20; i++) {
    const key = Buffer.from(`k${i}`);
    const change = { kind: 'put', value: Buffer.from(`v${i}`), expiresAt: 0 } as const;
    const written = await world.settle(
      cluster.node('n2')!.write({ keyspace: LATEST, key, change }),
    );
    assert.equal(written.kind, 'ok');
    const pipeline = new PlainPipeline(cluster.node('n1')!);
    assert.ok(pipeline.get(LATEST, 'never written') && pipeline.get(LATEST, `k${i}`));
    await world.settle(pipeline.done());
    const response = pipeline.replies[1];
    assert.equal(response?.kind, 'corrected');
    const outcome = response?.kind === 'corrected' ? response.outcome : undefined;
    assert.equal(outcome?.kind === 'found' && String(outcome.values[0]?.value), `v${i}`);
  }
  await world.settle(cluster.closeAll());
});

test('a read batch is hedged to another node if the response is late', async () => {
  const world = new SimWorld(7);
  const cluster = await readyCluster(world, 3, STRICT);
  const n1 = cluster.node('n1')!;
  const read = async () => {
    const pipeline = new PlainPipeline(n1);
    for (let i = 0; i < 5; i++) assert.ok(pipeline.get(LATEST, `k${i}`));
    const startMs = world.nowMs;
    await world.settle(pipeline.done());
    return world.nowMs - startMs;
  };
  for (let i = 0; i < 100; i++) await read();
  const before = { ...n1.metrics().hedges };
  world.network.setLink('n2', 'n1', { delayMsMin: 500 });
  for (let i = 0; i < 20; i++) assert.ok((await read()) < 100);
  const { hedges, hedgeWins } = n1.metrics().hedges;
  assert.ok(hedges > before.hedges && hedgeWins > before.hedgeWins, `${hedges}, ${hedgeWins} won`);
  await world.settle(cluster.closeAll());
});

test('hints are stored for a node that crashes while a batch is in flight', async () => {
  const world = new SimWorld(4);
  const cluster = await readyCluster(world, 4);
  const before = new PlainPipeline(cluster.node('n1')!);
  let taken = 0;
  for (let i = 0; i < 200; i++) if (before.put(LATEST, `k${i}`, 'v'.repeat(i))) taken += 1;
  assert.ok(taken > 50 && taken < 200, `n1 is a primary of ${taken} keys`);
  await cluster.crash('n3');
  await world.settle(before.done());
  for (const response of before.replies) {
    const isOk = response.kind !== 'corrected' || response.outcome.kind === 'ok';
    assert.ok(isOk, response.kind);
  }
  const { admission } = cluster.node('n1')!.metrics();
  assert.equal((admission as Admission).inFlightBytes, 0);
  await world.runFor(3_000);
  const pending = cluster.running().map((node) => [...node.metrics().hintsPending.values()]);
  const hints = pending.flat().reduce((sum, { count }) => sum + count, 0);
  assert.ok(hints > 10, `${hints} hints`);
  await world.settle(cluster.closeAll());
});

test('puts are batched while a node is down, and leave hints for it', async () => {
  const world = new SimWorld(11);
  const cluster = await readyCluster(world);
  const n1 = cluster.node('n1')!;
  await cluster.crash('n3');
  await world.runFor(5_000);
  const pipeline = new PlainPipeline(n1);
  for (let i = 0; i < 64; i++) assert.ok(pipeline.put(LATEST, 'same', `v${i}`), `put ${i}`);
  for (let i = 0; i < 20; i++) assert.ok(pipeline.put(LATEST, `k${i}`, 'v'), `k${i}`);
  await world.settle(pipeline.done());
  assert.ok(pipeline.replies.every(({ kind }) => kind === 'written'));
  await world.runFor(100);
  const pending = [...n1.metrics().hintsPending.values()];
  assert.deepEqual(
    pending.map(({ count }) => count),
    [21],
  );
  await world.settle(cluster.start('n3'));
  await world.runUntil(() => n1.metrics().hintsPending.size === 0);
  await cluster.crash('n1');
  const r = 1;
  const read = cluster.node('n3')!.get({ keyspace: LATEST, key: Buffer.from('same'), r });
  const got = await world.settle(Promise.resolve(read));
  assert.equal(got.kind === 'found' && String(got.values[0]?.value), 'v63');
  // As the only running node, n3 cannot reach a quorum and reports that to its clients.
  await cluster.crash('n2');
  const alone = new PlainPipeline(cluster.node('n3')!);
  const isAccepted = alone.put(LATEST, 'same', 'lost');
  await world.settle(alone.done());
  const [response] = alone.replies;
  assert.equal(
    isAccepted && response?.kind === 'corrected' && response.outcome.kind,
    'indeterminate',
  );
  await world.settle(cluster.closeAll());
});

for (const hanging of [
  ['n2', 'n3'],
  ['n1', 'n3'],
]) {
  test(`a batched put waits for a second disk while the disks of ${hanging} hang`, async () => {
    const world = new SimWorld(15);
    const cluster = await readyCluster(world);
    for (const name of hanging) world.node(name).directory.setPace({ syncMs: 1e9 });
    const pipeline = new PlainPipeline(cluster.node('n1')!);
    assert.ok(pipeline.put(LATEST, 'k', 'v'));
    await world.runFor(500);
    assert.equal(pipeline.isFinal(0), false);
  });
}

test('a put that waits only for a hanging disk is indeterminate after its deadline', async () => {
  const world = new SimWorld(6);
  const keyspaces = [{ ...DEFAULT_KEYSPACE, ...PRESETS.quorum(1) }];
  const cluster = await readyCluster(world, 1, keyspaces);
  world.node('n1').directory.setPace({ syncMs: 20_000, readMs: 0 });
  const pipeline = new PlainPipeline(cluster.node('n1')!);
  assert.ok(pipeline.put(LATEST, 'k', 'v'));
  const done = pipeline.done().then(() => 'done');
  assert.equal(await world.settle(Promise.race([done, world.sleep(3_000)])), 'done');
  const [response] = pipeline.replies;
  assert.equal(response?.kind === 'corrected' && response.outcome.kind, 'indeterminate');
});

test('puts that cannot be batched send no batch to other nodes', async () => {
  const world = new SimWorld(8);
  const cluster = new SimCluster(world, 3);
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  await world.runUntil(() => cluster.isRebuilt());
  const node = cluster.node('n1')!;
  const put = { kind: 'put', value: Buffer.alloc(100), expiresAt: 0 } as const;
  for (let i = 0; i < 50; i++) {
    const request = { keyspace: LATEST, key: Buffer.from(`k${i}`), change: put };
    await world.settle(Promise.resolve(node.write(request)));
  }
  // Wait until the first keys have left memory and exist only on disk.
  await world.runFor(5_000);
  world.node('n1').directory.setPace({ memoryShare: 0 });
  const { batchesSent } = node.metrics().peers;
  const pipeline = new PlainPipeline(node);
  for (let i = 0; i < 10; i++) assert.ok(!pipeline.put(LATEST, `k${i}`, 'v'), `k${i}`);
  await world.runFor(100);
  assert.equal(node.metrics().peers.batchesSent, batchesSent);
  await world.settle(cluster.closeAll());
});

test('one request lists all keys if every node replicates every key', async () => {
  const world = new SimWorld(12);
  const cluster = await readyCluster(world);
  const node = cluster.node('n1')!;
  const pipeline = new PlainPipeline(node);
  for (let i = 0; i < 20; i++) assert.ok(pipeline.put(LATEST, `k${i}`, 'v'));
  await world.settle(pipeline.done());
  const { framesSent } = node.metrics().peers;
  const from = { slot: 0 as Slot };
  const page = await world.settle(node.listKeys({ keyspace: LATEST, from, count: 100 }));
  assert.ok(page.kind === 'page' && page.keys.length === 20 && page.next === undefined);
  const sent = node.metrics().peers.framesSent - framesSent;
  assert.ok(sent <= 3, `${sent} frames`);
  await world.settle(cluster.closeAll());
});

test('a batched put is visible to readers of its slot after a node has left', async () => {
  const world = new SimWorld(24);
  const keyspace = { ...DEFAULT_KEYSPACE, ...PRESETS['fast-write'](3) };
  const cluster = await readyCluster(world, 3, [keyspace]);
  const { members, voters } = cluster.topology;
  const reader = members[voters[0]?.member as number]?.name as string;
  const leaving = cluster.names.findLast((name) => name !== reader) as string;
  const change = { membership: 'leaving' } as const;
  const leave = (known: AgreedTopology) => withChangedMember(known, cluster.idOf(leaving), change);
  await world.settle(cluster.change(leave));
  for (const name of cluster.names) {
    if (name === leaving) continue;
    world.network.setLink(name, leaving, { delayMsMin: 100 });
    world.network.setLink(leaving, name, { delayMsMin: 100 });
  }
  const [from, to] = [leaving, reader].map((name) => cluster.node(name)) as [Node, Node];
  const has = ({ topology }: Node, stage: number) => topology.placement.moving?.stages[0] === stage;
  await world.runUntil(() => has(from, FILLING) && has(to, SWITCHING), 60_000);
  const pipeline = new PlainPipeline(from);
  const keys = Array.from({ length: 50 }, (_, i) => `k${i}`);
  const puts = keys.map((name) => {
    const put = { kind: 'put', value: Buffer.from('v'), expiresAt: 0 } as const;
    const request = { keyspace: LATEST, key: Buffer.from(name), change: put };
    return pipeline.put(LATEST, name, 'v') ? undefined : from.write(request);
  });
  await world.settle(Promise.all([...puts, pipeline.done()]));
  const reads = keys.map(async (name) => {
    return (await to.get({ keyspace: LATEST, key: Buffer.from(name) })).kind;
  });
  const found = new Set(await world.settle(Promise.all(reads)));
  assert.deepEqual([...found], ['found']);
});
