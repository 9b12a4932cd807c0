// Counts the shares of a simulated processor that clients and each kind of background work get.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { TestServer } from '../../../test/support/storage/test-engine.ts';
import { type Job, sleep } from '../../base/host/host.ts';
import { BackgroundBudget, type WorkKind } from './background-budget.ts';
import { NO_DEMAND } from './client-weight.ts';

const MIB = 1024 * 1024;
const PERIOD_MS = 100;
const STEP_MS = 0.5;
const STEPPING_KINDS = ['transfer', 'sweep', 'feed', 'repair', 'expiry', 'backup', 'scan'] as const;

type User = WorkKind | 'clients';

class Scenario {
  readonly server = new TestServer();
  readonly #host = this.server.machine.boot();
  readonly clock = this.#host.clock;
  readonly budget: BackgroundBudget;
  demand = NO_DEMAND;
  /** The share of each period after which the process is stopped, as by a cgroup. */
  readonly #quota: number;
  readonly #usedMs = new Map<User, number>();
  #period = { number: 0, usedMs: 0 };
  #delaysMs: number[] = [];
  #isSaturated = false;

  constructor({ quota = 1, bytesPerSecond = Number.POSITIVE_INFINITY } = {}) {
    this.#quota = quota;
    this.budget = new BackgroundBudget(this.clock, bytesPerSecond);
    this.budget.protect(() => this.demand);
  }

  get meanDelayMs(): number {
    return this.#delaysMs.reduce((sum, ms) => sum + ms, 0) / this.#delaysMs.length;
  }

  compute(user: User, ms: number): void {
    const { machine, world } = this.server;
    const number = Math.floor(world.nowMs / PERIOD_MS);
    if (number !== this.#period.number) this.#period = { number, usedMs: 0 };
    this.#period.usedMs += ms;
    this.#usedMs.set(user, (this.#usedMs.get(user) ?? 0) + ms);
    const isStopped = this.#period.usedMs >= this.#quota * PERIOD_MS;
    const restMs = isStopped ? (number + 1) * PERIOD_MS - world.nowMs : 0;
    machine.processor.stall({ afterSteps: 0, ms: Math.max(ms, restMs) });
    this.clock.monotonicMs();
  }

  /** Starts work that never ends. */
  async work(kind: WorkKind, bytes = 0): Promise<void> {
    for (;;) {
      await this.budget.turn(kind, bytes);
      this.compute(kind, STEP_MS);
    }
  }

  /** Starts requests that arrive at a fixed rate, however long they take. */
  async offer(requestsPerSecond: number, costMs: number): Promise<void> {
    const { world } = this.server;
    this.demand = { ...NO_DEMAND, requestsPerSecond };
    for (let dueMs = world.nowMs + 1; ; dueMs += 1_000 / requestsPerSecond) {
      if (dueMs > world.nowMs) await sleep(this.clock, dueMs - world.nowMs);
      this.#delaysMs.push(world.nowMs - dueMs);
      this.compute('clients', costMs);
    }
  }

  /** Starts clients that have about `tickMs` of work in every tick, until calm() is called. */
  async saturate(tickMs: number): Promise<void> {
    this.demand = { ...NO_DEMAND, requestsPerSecond: 10_000 };
    this.#isSaturated = true;
    while (this.#isSaturated) {
      await sleep(this.clock, 0);
      this.compute('clients', tickMs * (0.5 + this.#host.random.u32() / 2 ** 32));
    }
  }

  calm(): void {
    this.#isSaturated = false;
  }

  /** Lets the budget settle, and returns each user's share of the quota in the time after that. */
  async measure(ms = 4_000): Promise<(user: User) => number> {
    await this.server.world.runFor(2_000);
    this.#usedMs.clear();
    this.#delaysMs = [];
    await this.server.world.runFor(ms);
    const usedMs = new Map(this.#usedMs);
    return (user) => (usedMs.get(user) ?? 0) / (ms * this.#quota);
  }

  /** Starts a job that records its rates, and runs until it is cancelled. */
  startJob(kind: WorkKind, leastPace?: () => number) {
    const paces: number[] = [];
    const { promise, resolve } = Promise.withResolvers<void>();
    const setPace = (bytesPerSecond: number) => void paces.push(bytesPerSecond);
    const job: Job = { done: promise, setPace, cancel: resolve, abort: resolve };
    this.budget.pace(kind, job, leastPace);
    return { paces, cancel: resolve };
  }
}

function assertWithin(value: number, min: number, max: number): void {
  ok(value >= min && value <= max, `${value} is not between ${min} and ${max}`);
}

for (const quota of [1, 0.25]) {
  test(`with a quota of ${quota}, a health check leaves a transfer all of the time`, async () => {
    const s = new Scenario({ quota });
    void s.offer(1, 0.5);
    void s.work('transfer');
    assertWithin((await s.measure())('transfer'), 0.95, 1.05);
  });

  for (const tickMs of [0.5, 5, 20]) {
    test(`with a quota of ${quota}, a transfer gets a share of ${tickMs} ms ticks`, async () => {
      const s = new Scenario({ quota });
      void s.saturate(tickMs);
      void s.work('transfer');
      const shareOf = await s.measure(10_000);
      assertWithin(shareOf('transfer'), 0.2, 0.5);
      ok(shareOf('clients') > 0.5);
    });
  }

  test(`with a quota of ${quota}, no kind starves on an overloaded node`, async () => {
    const s = new Scenario({ quota });
    void s.saturate(5);
    for (const kind of STEPPING_KINDS) void s.work(kind);
    const shareOf = await s.measure(20_000);
    assertWithin(shareOf('clients'), 0.6, 0.85);
    for (const kind of STEPPING_KINDS) assertWithin(shareOf(kind), 0.005, 0.1);
    ok(shareOf('transfer') > 2 * shareOf('scan'));
  });
}

test('light load leaves a transfer nearly all of the time, and waits for one slice', async () => {
  const s = new Scenario();
  void s.offer(100, 0.5);
  void s.work('transfer');
  assertWithin((await s.measure())('transfer'), 0.9, 0.96);
  assertWithin(s.meanDelayMs, 0, 1);
});

test('background work yields if it exhausts the quota that light load needs', async () => {
  const s = new Scenario({ quota: 0.25 });
  void s.offer(100, 0.2);
  void s.work('repair');
  assertWithin((await s.measure())('repair'), 0.6, 0.95);
  // Without pauses, the mean delay would be 28 ms.
  assertWithin(s.meanDelayMs, 0, 10);
});

test('a busy node gives background work the time that its clients leave', async () => {
  const s = new Scenario();
  void s.offer(5_000, 0.1);
  void s.work('repair');
  const shareOf = await s.measure();
  assertWithin(shareOf('clients'), 0.49, 0.51);
  assertWithin(shareOf('repair'), 0.25, 0.45);
  assertWithin(s.meanDelayMs, 0, 1);
});

test('kinds share an idle node by their weights, however many tasks they have', async () => {
  const s = new Scenario();
  void s.work('transfer');
  await s.server.world.runFor(1_000);
  for (let task = 0; task < 50; task++) void s.work('scan');
  const shareOf = await s.measure(1_000);
  assertWithin(shareOf('transfer'), 0.78, 0.82);
  assertWithin(shareOf('scan'), 0.18, 0.22);
});

test('the pauses end with the overload, and are counted as waiting', async () => {
  const s = new Scenario();
  void s.saturate(5);
  void s.work('scan');
  assertWithin((await s.measure())('scan'), 0.08, 0.15);
  const { spentMs = 0, waitedMs = 0 } = s.budget.times.get('scan') ?? {};
  assertWithin(spentMs, 500, 1_000);
  assertWithin(spentMs + waitedMs, 5_950, 6_010);
  equal(s.budget.restraint, 1);
  s.calm();
  s.demand = { ...NO_DEMAND, requestsPerSecond: 100 };
  assertWithin((await s.measure())('scan'), 0.95, 1);
  equal(s.budget.restraint, 0);
});

test('rejections slow background work down, unless clients wait for that work', async () => {
  const s = new Scenario();
  s.demand = { ...NO_DEMAND, isRejecting: true };
  void s.work('repair');
  assertWithin((await s.measure())('repair'), 0.18, 0.22);
  s.demand = { ...s.demand, needsBackgroundWork: true };
  assertWithin((await s.measure())('repair'), 0.95, 1);
});

test('the limit on bytes holds back only the kind that moves them', async () => {
  const s = new Scenario({ bytesPerSecond: 10 * MIB });
  for (let task = 0; task < 3; task++) void s.work('transfer', MIB);
  void s.work('repair');
  const shareOf = await s.measure();
  assertWithin((shareOf('transfer') * 4_000) / STEP_MS, 39, 41);
  assertWithin(shareOf('repair'), 0.95, 1);
});

test('steps on other nodes rest beside delayed clients, and searches always rest', async () => {
  const countSteps = async (kind: WorkKind, demand = NO_DEMAND) => {
    const s = new Scenario();
    s.demand = demand;
    let steps = 0;
    void (async () => {
      for (; ; steps++) await s.budget.run(kind, () => sleep(s.clock, 10));
    })();
    await s.server.world.runFor(10_005);
    return steps;
  };
  equal(await countSteps('backup'), 1_000);
  assertWithin(await countSteps('backup', { ...NO_DEMAND, isRejecting: true }), 200, 230);
  assertWithin(await countSteps('page-search'), 50, 51);
  equal(await countSteps('page-search', { ...NO_DEMAND, needsBackgroundWork: true }), 1_000);
});

test('jobs are unlimited until clients are delayed, and keep the rate that they need', async () => {
  const s = new Scenario();
  const jobs = [s.startJob('transfer'), s.startJob('scrub'), s.startJob('flush', () => 99 * MIB)];
  const listPaces = () => jobs.map(({ paces }) => (paces.at(-1) as number) / MIB);
  void s.offer(100, 0.5);
  await s.server.world.runFor(1_000);
  deepEqual(listPaces(), [Infinity, Infinity, Infinity]);
  void s.saturate(5);
  await s.server.world.runFor(1_000);
  deepEqual(listPaces(), [16, 4, 99]);
  assertWithin(s.budget.times.get('scrub')?.jobMs ?? 0, 1_850, 2_010);
});

test('the budget sets no timer after its work has ended, nor for occasional steps', async (t) => {
  const s = new Scenario();
  const { world } = s.server;
  s.demand = { ...NO_DEMAND, requestsPerSecond: 100 };
  const job = s.startJob('compaction');
  await world.runFor(1_000);
  job.cancel();
  await world.runFor(2 * PERIOD_MS);
  const timers = t.mock.method(s.clock, 'after').mock;
  for (let step = 0; step < 100; step++) {
    void s.budget.turn('expiry').then(() => s.compute('expiry', STEP_MS));
    await world.runFor(PERIOD_MS);
  }
  equal(s.budget.times.get('expiry')?.spentMs.toFixed(0), '50');
  equal(timers.callCount(), 0);
});

test('concurrent searches share their twentieth of the time', async () => {
  const scenario = new Scenario();
  let steps = 0;
  const search = async () => {
    for (; ; steps++) {
      await scenario.budget.run('page-search', async () =>
        scenario.compute('page-search', STEP_MS),
      );
    }
  };
  for (let walk = 0; walk < 8; walk++) void search();
  await scenario.server.world.runFor(5_000);
  ok(steps * STEP_MS < 0.07 * 5_000, `${steps} steps`);
});

test('the restraint ends although the work has ended during an overload', async () => {
  const scenario = new Scenario();
  const { budget, server } = scenario;
  scenario.demand = { ...NO_DEMAND, isRejecting: true };
  budget.restAfter('backup', 10);
  await server.world.runFor(1_000);
  ok(budget.restraint > 0);
  scenario.demand = NO_DEMAND;
  await server.world.runFor(3_000);
  equal(budget.restraint, 0);
});
