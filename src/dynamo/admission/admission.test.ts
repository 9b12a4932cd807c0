import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SimWorld } from '../../../sim/world/sim-host.ts';
import { hasCode } from '../../base/errors.ts';
import type { KeyspaceNumber } from '../../base/ids.ts';
import type { EditName } from '../../parts/datatypes/strings/edit.ts';
import {
  Admission,
  ConcurrencyLimit,
  IN_FLIGHT_MAX,
  IN_FLIGHT_MIN,
  type RequestClass,
  valueBytesOf,
} from './admission.ts';

const MIB = 1024 * 1024;

function admission() {
  const world = new SimWorld(1);
  return { world, admission: new Admission(world.node('n1').boot().clock) };
}

function isRejected(admission: Admission, kind: RequestClass, bytes = 0): boolean {
  try {
    admission.enter(kind, bytes);
  } catch (error) {
    assert.ok(hasCode(error, 'OVERLOADED'), String(error));
    return true;
  }
  admission.leave(kind, bytes);
  return false;
}

/** For each number of requests in flight, the classes that are rejected if they cannot wait. */
const FILLS: readonly (readonly [inFlight: number, refused: readonly RequestClass[]])[] = [
  [0, []],
  [614, []],
  [615, ['scan']],
  [717, ['scan', 'comparison']],
  [820, ['scan', 'comparison', 'read']],
  [1_024, ['scan', 'comparison', 'read', 'write']],
];

for (const [inFlight, refused] of FILLS) {
  test(`with ${inFlight} requests in flight, rejects: ${refused.join(', ') || 'none'}`, () => {
    const { admission: controller } = admission();
    const kinds = Array.from({ length: inFlight }, (_, i) => (i < 512 ? 'read' : 'write'));
    for (const kind of kinds) controller.enter(kind, 0);
    const all: readonly RequestClass[] = ['scan', 'comparison', 'read', 'write'];
    assert.deepEqual(
      all.filter((kind) => isRejected(controller, kind)),
      refused,
    );
    for (const kind of kinds) controller.leave(kind, 0);
    assert.equal(controller.inFlight, 0);
  });
}

test('the bytes of values in flight are bounded', () => {
  const { admission: controller } = admission();
  for (let i = 0; i < 64; i++) controller.enter('write', MIB);
  assert.ok(isRejected(controller, 'write', 1));
  assert.ok(!isRejected(controller, 'read') && !controller.isFull('read'));
  controller.leave('write', MIB);
  assert.ok(!isRejected(controller, 'write', MIB));
});

test('a permit is released whether the work succeeds or fails', async () => {
  const { admission: controller } = admission();
  assert.equal(
    controller.run('scan', 0, () => 7),
    7,
  );
  assert.throws(() => controller.run('scan', 0, () => assert.fail('synchronous failure')));
  await assert.rejects(async () =>
    controller.run('scan', 0, () => Promise.reject(new Error('later'))),
  );
  assert.equal(await controller.run('scan', 0, async () => 8), 8);
  assert.equal(controller.inFlight, 0);
});

test('a node counts as rejecting for a second after a rejection', async () => {
  const { world, admission: controller } = admission();
  assert.ok(!controller.isRejecting);
  for (let i = 0; i < 1_024; i++) controller.enter('write', 0);
  assert.ok(isRejected(controller, 'write'));
  assert.ok(controller.isRejecting);
  await world.runFor(1_001);
  assert.ok(!controller.isRejecting);
});

test('requests start to queue at half of the hard limit, reads before writes', () => {
  const { admission: controller } = admission();
  for (let i = 0; i < 256; i++) controller.enter('read', 0);
  const steps = [
    [153, [false, false]],
    [1, [true, false]],
    [101, [true, false]],
    [1, [true, true]],
  ] as const;
  for (const [more, expected] of steps) {
    for (let i = 0; i < more; i++) controller.enter('write', 0);
    assert.deepEqual(
      [controller.isFull('read'), controller.isFull('write')],
      expected,
      `${controller.inFlight}`,
    );
    for (const kind of ['read', 'write'] as const) {
      assert.equal(controller.refusal(kind)?.code === 'OVERLOADED', controller.isFull(kind));
    }
  }
  assert.deepEqual([controller.refused.read, controller.refused.write], [3, 1]);
});

test('reads have half of the permits, however many writes are in flight', () => {
  const { admission: controller } = admission();
  for (let i = 0; i < 1_024; i++) controller.enter('write', 0);
  let reads = 0;
  for (; !controller.isFull('read'); reads++) controller.enter('read', 0);
  assert.equal(reads, 256);
  for (; !isRejected(controller, 'read'); reads++) controller.enter('read', 0);
  assert.equal(reads, 512);
});

test('fast reads do not raise the limit while slow writes hold the permits', () => {
  const { admission: controller } = admission();
  const complete = (kind: RequestClass, tookMs: number, nowMs: number) => {
    controller.enter(kind, 0);
    controller.recordCompletion(kind, 0, tookMs, nowMs);
  };
  for (let nowMs = 0; nowMs < 1_000; nowMs++) complete('write', 2, nowMs);
  for (let nowMs = 1_000; nowMs < 9_000; nowMs++) {
    while (controller.inFlight > controller.limit) controller.leave('write', 0);
    while (!controller.isFull('write')) controller.enter('write', 0);
    complete('write', 500, nowMs);
    for (let i = 0; i < 3; i++) complete('read', 1, nowMs);
  }
  assert.equal(controller.limit, IN_FLIGHT_MIN);
});

test('a waiting connection is notified once when a permit becomes free', () => {
  const { admission: controller } = admission();
  let calls = 0;
  for (let i = 0; i < 600; i++) controller.enter(i < 256 ? 'read' : 'write', 0);
  controller.whenFree(() => assert.fail('a later callback should have replaced this callback'));
  controller.whenFree(() => {
    calls += 1;
  });
  for (let i = 0; i < 88; i++) controller.leave('write', 0);
  assert.equal(calls, 0);
  for (let i = 0; i < 10; i++) controller.leave('write', 0);
  assert.equal(calls, 1);
});

interface SimpleNode {
  readonly perSecond: number;
  /** Latency of a request without queueing. */
  readonly leastMs: number;
}

/** Returns the limit after a period of light load followed by sustained overload. */
function limitAfterOverload({ perSecond, leastMs }: SimpleNode, seconds = 25) {
  const limit = new ConcurrencyLimit();
  let nowMs = 0;
  const runLoad = (untilMs: number, inFlight: () => number) => {
    while (nowMs < untilMs) {
      // Little's law: latency = requests in flight / throughput.
      const tookMs = Math.max(leastMs, (inFlight() * 1_000) / perSecond);
      limit.recordLatency(tookMs, inFlight(), nowMs);
      nowMs += 1_000 / perSecond;
    }
  };
  runLoad(1_000, () => 1);
  runLoad(1_000 + seconds * 1_000, () => limit.value);
  return limit;
}

/** For each node model, the expected range of the final concurrency limit. */
const NODES: readonly (readonly [node: SimpleNode, least: number, most: number])[] = [
  // About 40 ms of work, which is the queue that good batches need.
  [{ perSecond: 20_000, leastMs: 2 }, 600, 1_000],
  [{ perSecond: 10_000, leastMs: 2 }, 300, 500],
  // Peers around the world: the latency is that of the network, not of a queue.
  [{ perSecond: 20_000, leastMs: 300 }, IN_FLIGHT_MAX, IN_FLIGHT_MAX],
  [{ perSecond: 4_000, leastMs: 300 }, 1_800, 3_000],
  // The limit does not drop below the minimum, however long requests take.
  [{ perSecond: 500, leastMs: 2 }, IN_FLIGHT_MIN, 2 * IN_FLIGHT_MIN],
];

for (const [node, least, most] of NODES) {
  const { perSecond, leastMs } = node;
  test(`at ${perSecond} requests/s and ${leastMs} ms, the limit is ${least} to ${most}`, () => {
    const { value } = limitAfterOverload(node);
    assert.ok(value >= least && value <= most, `${value}`);
  });
}

test('the limit does not drift upwards during ten minutes of overload', () => {
  const soon = limitAfterOverload({ perSecond: 20_000, leastMs: 2 }, 65).value;
  const late = limitAfterOverload({ perSecond: 20_000, leastMs: 2 }, 605).value;
  assert.ok(late <= 1.3 * soon, `${soon}, then ${late}`);
});

test('the baseline latency is measured again after a slow start', () => {
  const limit = new ConcurrencyLimit();
  for (let nowMs = 0; nowMs < 40_000; nowMs += 0.1) {
    const perSecond = Math.min(10_000, nowMs);
    limit.recordLatency((limit.value * 1_000) / Math.max(100, perSecond), limit.value, nowMs);
  }
  assert.ok(limit.value < 500, `${limit.value}`);
});

test('a few requests that wait for a dead replica do not change the limit', () => {
  const limit = new ConcurrencyLimit();
  for (let done = 0; done < 50_000; done++) {
    limit.recordLatency(done % 4 === 0 ? 3_000 : 5, limit.value, done);
  }
  assert.equal(limit.value, IN_FLIGHT_MAX);
});

test('the limit does not change while permits are free, however long requests take', () => {
  const limit = new ConcurrencyLimit();
  const { value } = limit;
  for (let done = 0; done < 50_000; done++) limit.recordLatency(done < 1_000 ? 5 : 400, 200, done);
  assert.equal(limit.value, value);
});

test('reports when all requests that were in flight at a given time have finished', async () => {
  const { admission: entered, world } = admission();
  const { clock } = world.node('n2').boot();
  const startMs = clock.monotonicMs();
  entered.enter('write', 0);
  entered.enterBatch('read', 0);
  entered.enterBatch('read', 0);
  await world.runFor(10);
  entered.countEarlier();
  const laterMs = clock.monotonicMs();
  entered.enter('write', 0);
  await world.runFor(10);
  const end = (sinceMs: number) => [clock.monotonicMs() - sinceMs, clock.monotonicMs()] as const;
  entered.recordCompletion('write', 0, ...end(laterMs));
  entered.leaveBatch('read', 2, 0, ...end(startMs));
  assert.equal(entered.hasEarlier, true);
  entered.recordCompletion('write', 0, ...end(startMs));
  assert.equal(entered.hasEarlier, false);
  assert.equal(entered.inFlight, 0);
});

test('batched requests take whole permits after a slow batch or a rejection', async () => {
  const { admission: entered, world } = admission();
  const { clock } = world.node('n2').boot();
  const isFullAfter = async (pauseMs: number, tookMs: number) => {
    await world.runFor(pauseMs);
    entered.leaveBatch('read', 1, 0, tookMs, clock.monotonicMs());
    return entered.isFull('write');
  };
  for (let i = 0; i < 1_000; i++) entered.enterBatch('read', 0);
  assert.equal(await isFullAfter(0, 20), false);
  assert.equal(await isFullAfter(0, 300), true);
  assert.equal(await isFullAfter(600, 20), true);
  assert.equal(entered.refusal('write')?.code, 'OVERLOADED');
  assert.equal(await isFullAfter(600, 20), true);
  assert.equal(await isFullAfter(600, 20), false);
});

test('a short read-modify-write with a large offset counts as the value that it creates', () => {
  const bytesOf = (name: EditName, line: string) => {
    const words = line.split(' ').map((word) => Buffer.from(word));
    const change = { kind: 'edit', name, words } as const;
    return valueBytesOf({ keyspace: 0 as KeyspaceNumber, key: Buffer.from('k'), change });
  };
  assert.equal(bytesOf('set-bit', '7999999 1'), 1_000_000);
  assert.equal(bytesOf('set-range', '999999 x'), 1_000_000);
  assert.equal(bytesOf('bit-field', 'set u8 #999999 1'), 1_000_000);
  assert.equal(bytesOf('append', '999999'), 6);
});
