// Clients write expiring fields and read their hashes, while nodes crash, links fail and clocks
// step. Each field is written once, and the oracle judges every read:
//
//   wrong count   HLEN or EXISTS disagrees with the fields that the same transaction lists
//   late          a field is there after its time
//   early         an acknowledged field is missing before its time
//   came back     a field is there although an earlier read has missed it
//   not freed     at the end, a disk has expiring fields or pages although nobody has read them

import { deepEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { hasExpiringHead } from '../../../../../src/dynamo/objects/expiring-head.ts';
import { isThorough, seedsFrom } from '../../../../../test/support/inputs/test-repeats.ts';
import { RedisCluster } from '../../../../cluster/redis-cluster.ts';
import { checkPagesAtRest } from '../../../../runs/tree-run.ts';
import { WALL_MS_AT_START } from '../../../../world/sim-clock.ts';
import { SimWorld } from '../../../../world/sim-host.ts';
import type { SimRandom } from '../../../../world/sim-random.ts';

const KEYS = ['small', 'paged', 'mixed'];
const LIFETIME_MS_MAX = 7_000;
/** A node uses its own clock while that is up to 3 s off, and follows the majority otherwise. */
const CLOCK_ERROR_MS = 3_500;
const CLOCK_STEPS_MS = [2_500, -2_500, 3_600_000, -3_600_000];
const READ = `
  local key = KEYS[1]
  return {redis.call('EXISTS', key), redis.call('HLEN', key), redis.call('HKEYS', key)}`;

type Listing = [exists: number, count: number, names: string[]];

interface Field {
  readonly key: string;
  readonly expiresMs: number;
  acknowledgedMs: number;
  /** The end of the first read that has missed the acknowledged field. */
  missedMs: number;
}

/** All times are the true times of the world. */
class FieldOracle {
  readonly findings = new Set<string>();
  readonly fields = new Map<string, Field>();
  reads = 0;

  judge(key: string, [exists, count, names]: Listing, [fromMs, toMs]: [number, number]): void {
    this.reads += 1;
    if (count !== names.length || exists !== Math.sign(count)) this.findings.add('wrong count');
    const present = new Set(names);
    for (const [name, field] of this.fields) {
      if (field.key !== key) continue;
      if (present.has(name)) {
        if (fromMs > field.expiresMs + CLOCK_ERROR_MS) this.findings.add('late');
        if (fromMs > field.missedMs) this.findings.add('came back');
      } else if (field.acknowledgedMs < fromMs) {
        if (toMs < field.expiresMs - CLOCK_ERROR_MS) this.findings.add('early');
        field.missedMs = Math.min(field.missedMs, toMs);
      }
    }
  }
}

class FieldRun {
  readonly oracle = new FieldOracle();
  readonly cluster: RedisCluster;
  readonly #untilMs: number;

  constructor(cluster: RedisCluster, durationMs: number) {
    this.cluster = cluster;
    this.#untilMs = cluster.world.nowMs + durationMs;
  }

  /** Runs three clients beside `disturb`, which is called until the time is up. */
  async run(disturb: (random: SimRandom) => Promise<unknown>): Promise<void> {
    const { world } = this.cluster;
    const repeat = async (label: string, step: typeof disturb) => {
      const random = world.random.fork(label);
      while (world.nowMs < this.#untilMs) await step(random);
    };
    const clients = ['a', 'b', 'c'].map((name) => repeat(name, (random) => this.#request(random)));
    await world.settle(Promise.all([...clients, repeat('faults', disturb)]), 600_000);
  }

  async #request(random: SimRandom): Promise<void> {
    const { world, names } = this.cluster;
    const client = this.cluster.connect(random.pick(names));
    const [key, fromMs] = [random.pick(KEYS), world.nowMs];
    if (random.chance(0.7)) {
      const reply = await client.send('EVAL', READ, 1, key);
      if (Array.isArray(reply)) this.oracle.judge(key, reply as Listing, [fromMs, world.nowMs]);
    } else {
      const isLasting = key === 'mixed' && random.chance(0.1);
      const lifetimeMs = random.between(1, key === 'small' ? 500 : LIFETIME_MS_MAX);
      const expiresMs = isLasting ? Infinity : Math.floor(fromMs) + lifetimeMs;
      const count = key === 'paged' ? 40 : 1;
      const added = Array.from({ length: count }, () => {
        const field = { key, expiresMs, acknowledgedMs: Infinity, missedMs: Infinity };
        const name = `f${this.oracle.fields.size}`;
        this.oracle.fields.set(name, field);
        return { name, field };
      });
      const expiry = isLasting ? [] : ['PXAT', WALL_MS_AT_START + expiresMs];
      const pairs = added.flatMap(({ name }) => [name, 'v'.repeat(20)]);
      const reply = await client.send('HSETEX', key, ...expiry, 'FIELDS', count, ...pairs);
      if (reply === 1) for (const { field } of added) field.acknowledgedMs = world.nowMs;
    }
    client.close();
    await world.sleep(random.between(20, 200));
  }

  /** Steps the clock of one node, and meanwhile crashes or isolates any node. */
  async injectFaults(random: SimRandom): Promise<void> {
    const { cluster } = this;
    const { world } = cluster;
    const { quartz } = world.node(random.pick(cluster.names));
    const [stepMs, victim] = [random.pick(CLOCK_STEPS_MS), random.pick(cluster.names)];
    quartz.jump(stepMs);
    await world.sleep(random.between(500, 2_000));
    const isCrash = random.chance(0.5);
    if (isCrash) cluster.crash(victim);
    else world.network.isolate(victim);
    await world.sleep(random.between(200, 2_500));
    quartz.jump(-stepMs);
    if (isCrash) await cluster.start(victim);
    else world.network.rejoin(victim);
    await world.sleep(random.between(1_000, 2_500));
  }

  async checkAtRest(): Promise<void> {
    const { cluster, oracle } = this;
    await cluster.world.runFor(LIFETIME_MS_MAX + 5_000);
    for (const name of cluster.names) {
      const { objects } = await cluster.world.settle(cluster.durableContents(name));
      if ([...objects.values()].some(hasExpiringHead)) oracle.findings.add('not freed');
    }
    for (const finding of await checkPagesAtRest(cluster)) oracle.findings.add(finding);
  }
}

async function startRun(seed: number, durationMs: number): Promise<FieldRun> {
  const cluster = await RedisCluster.started(new SimWorld(seed), 3, { storage: {} });
  return new FieldRun(cluster, durationMs);
}

for (const seed of seedsFrom(1, isThorough ? 2 : 1)) {
  test(`fields expire on time under faults and clock steps, seed ${seed}`, async () => {
    const run = await startRun(seed, 30_000);
    await run.run((random) => run.injectFaults(random));
    await run.checkAtRest();
    const { fields, findings, reads } = run.oracle;
    deepEqual([...findings], []);
    const missed = [...fields.values()].filter(({ missedMs }) => missedMs < Infinity);
    ok(reads > 100 && missed.length > 200, `${reads} reads, ${missed.length} expired fields`);
  });
}

test('canary: the oracle notices a majority of wrong clocks, and a returning field', async () => {
  const run = await startRun(1, 14_000);
  const { cluster, oracle } = run;
  const { world } = cluster;
  const stepAll = (ms: number) => {
    for (const name of cluster.names) world.node(name).quartz.jump(ms);
  };
  await run.run(async () => {
    await world.sleep(1_500);
    stepAll(20_000);
    await world.sleep(3_500);
    // Cluster time follows a step back only when all nodes restart.
    for (const name of cluster.names) cluster.crash(name);
    stepAll(-80_000);
    await Promise.all(cluster.names.map((name) => cluster.start(name)));
    await world.sleep(3_500);
    const [name, { key }] = [...oracle.fields].find(([, each]) => each.missedMs < Infinity)!;
    await cluster.connect('n1').send('HSET', key, name, 'again');
    await world.sleep(7_000);
  });
  await run.checkAtRest();
  deepEqual([...oracle.findings].sort(), ['came back', 'early', 'late', 'not freed']);
});
