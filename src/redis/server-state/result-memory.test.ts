import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { SimWorld } from '../../../sim/world/sim-host.ts';
import { sleep } from '../../base/host/host.ts';
import { SharedBudget } from '../../base/shared-budget.ts';
import { ResultMemory } from './result-memory.ts';

const MIB = 1024 * 1024;
const BUDGET_BYTES = 256 * MIB;

function setUp(seed = 1) {
  const world = new SimWorld(seed);
  const { clock, random } = world.node('n1').boot();
  const budget = new SharedBudget(BUDGET_BYTES);
  const memory = new ResultMemory(budget, clock);
  const reserve = (bytes: number, connection = {}) => {
    const result = memory.reserve(connection);
    result.add(bytes);
    return result;
  };
  return { world, clock, random, budget, memory, reserve };
}

test('one large result grows at a time, and smaller results pass those that wait', async () => {
  const { world, reserve } = setUp();
  const first = reserve(40 * MIB);
  equal(first.hasRoom, true);
  const waiting = [reserve(14 * MIB), reserve(14 * MIB)];
  const resumed: number[] = [];
  for (const [at, result] of waiting.entries()) {
    void result.waitForRoom().then(() => resumed.push(at));
  }
  equal(reserve(MIB).hasRoom, true);
  await world.runFor(1_000);
  deepEqual(resumed, []);
  waiting[1]?.add(4 * MIB);
  first.finish();
  await world.runFor(1_000);
  deepEqual(resumed, [0]);
});

test('a large result waits for unsent replies, and is refused if they stay', async () => {
  const { world, budget, memory, reserve } = setUp();
  budget.add(BUDGET_BYTES);
  equal(reserve(100_000).hasRoom, true);
  const refused = reserve(MIB);
  await world.settle(rejects(refused.waitForRoom(), { code: 'OVERLOADED' }));
  refused.release();
  const served = reserve(MIB).waitForRoom();
  await world.runFor(1_000);
  budget.add(-BUDGET_BYTES);
  await world.settle(served);
  deepEqual(memory.counters, { waits: 2, refusals: 1 });
});

test('no query is refused while the queries before it complete their results', async () => {
  const { world, clock, memory, reserve } = setUp();
  const queries = Array.from({ length: 4 }, async () => {
    const result = reserve(40 * MIB);
    await result.waitForRoom();
    await sleep(clock, 15_000);
    result.finish();
    result.release();
  });
  await world.settle(Promise.all(queries));
  deepEqual(memory.counters, { waits: 3, refusals: 0 });
});

test('a result that is larger than the budget grows if it is alone', () => {
  equal(setUp().reserve(2 * BUDGET_BYTES).hasRoom, true);
});

test('a query does not take the turn from an earlier query of its connection', () => {
  const { reserve } = setUp();
  const connection = {};
  const earlier = reserve(0, connection);
  const later = reserve(40 * MIB, connection);
  equal(later.hasRoom, false);
  earlier.finish();
  equal(later.hasRoom, true);
});

test('a query is not refused while it waits for an earlier query of its connection', async () => {
  const { world, memory, reserve } = setUp();
  const connection = {};
  const earlier = reserve(0, connection);
  const waiting = reserve(40 * MIB, connection).waitForRoom();
  await world.runFor(45_000);
  earlier.finish();
  await world.settle(waiting);
  deepEqual(memory.counters, { waits: 1, refusals: 0 });
});

test('cursors have a share of the budget, and never stop the query with the turn', () => {
  const { budget, memory, reserve } = setUp();
  deepEqual([memory.takeForCursor(80 * MIB), memory.takeForCursor(1)], [true, false]);
  const result = reserve(BUDGET_BYTES);
  equal(result.hasRoom, true);
  result.release();
  result.add(MIB);
  memory.takeForCursor(-80 * MIB);
  deepEqual([budget.bytes, memory.bytes], [0, 0]);
});

test('pipelines of any results all finish within the budget', async () => {
  for (let seed = 1; seed <= 10; seed++) {
    const { world, clock, random, budget, memory } = setUp(seed);
    const draw = (count: number) => random.u32() % count;
    let peakBytes = 0;
    const collect = async (connection: object) => {
      const result = memory.reserve(connection);
      await sleep(clock, draw(50));
      for (let steps = draw(4) === 0 ? draw(200) : draw(4); steps > 0; steps--) {
        await result.waitForRoom();
        result.add(MIB / 2);
        peakBytes = Math.max(peakBytes, budget.bytes);
        await sleep(clock, draw(2));
      }
      result.finish();
      return result;
    };
    const runPipeline = async () => {
      const connection = {};
      const queries = Array.from({ length: 1 + draw(8) }, () => collect(connection));
      for (const query of queries) {
        const result = await query;
        const { bytes } = result;
        result.release();
        budget.add(bytes);
        clock.after(draw(2_000), () => budget.add(-bytes));
      }
    };
    await world.settle(Promise.all(Array.from({ length: 12 }, runPipeline)));
    await world.runFor(2_000);
    ok(memory.counters.waits > 0);
    // A query that has not yet held a small result takes one step without room.
    ok(peakBytes <= BUDGET_BYTES + 32 * MIB, `seed ${seed}: ${peakBytes} bytes`);
    deepEqual([budget.bytes, memory.bytes], [0, 0]);
  }
});
