// Holds the heap bytes and the bytes between nodes that each kind of command costs on three real
// nodes. `npm run bench -- cost KIND` shows where the bytes come from. Frames and syncs depend
// on timing, so the simulator holds them (sim/tests/log/leader/pacing/batch-costs.long.test.ts, and
// sim/tests/log/leader/leadership/reply-at-commit.long.test.ts for a lone client).

import { deepEqual } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { COMMAND_KINDS, type KindName } from '../../bench/cost/command-kinds.ts';
import { CostMeter, type Load, ROLES, type Role } from '../../bench/cost/cost-meter.ts';
import { longTest } from '../support/inputs/test-repeats.ts';

const COUNTS = ['leaderHeap', 'followerHeap', 'betweenNodes'] as const;
type Bytes = Record<(typeof COUNTS)[number], number>;

/**
 * The limits for one operation. They are 15 to 40 % above the counts that this test prints; the
 * small counts have more room, because they include background work.
 */
const LIMITS: Record<KindName, Bytes> = {
  get: { leaderHeap: 380, followerHeap: 100, betweenNodes: 50 },
  set: { leaderHeap: 520, followerHeap: 200, betweenNodes: 330 },
  exists: { leaderHeap: 400, followerHeap: 100, betweenNodes: 50 },
  ttl: { leaderHeap: 400, followerHeap: 100, betweenNodes: 50 },
  mget: { leaderHeap: 18_500, followerHeap: 1_200, betweenNodes: 1_000 },
  mset: { leaderHeap: 72_000, followerHeap: 5_500, betweenNodes: 8_200 },
  incr: { leaderHeap: 7_700, followerHeap: 500, betweenNodes: 260 },
  exec: { leaderHeap: 17_500, followerHeap: 900, betweenNodes: 520 },
  script: { leaderHeap: 15_000, followerHeap: 2_700, betweenNodes: 260 },
  hgetall: { leaderHeap: 2_750, followerHeap: 100, betweenNodes: 60 },
  zscore: { leaderHeap: 3_450, followerHeap: 100, betweenNodes: 40 },
  hset: { leaderHeap: 12_700, followerHeap: 1_200, betweenNodes: 1_800 },
  zadd: { leaderHeap: 12_500, followerHeap: 1_200, betweenNodes: 2_700 },
  list: { leaderHeap: 17_000, followerHeap: 2_200, betweenNodes: 400 },
};

interface Case {
  readonly name: string;
  readonly load: Load;
  readonly limits: Bytes;
}

const CASES: readonly Case[] = [
  ...Object.entries(LIMITS).map(([name, limits]): Case => {
    const kind = COMMAND_KINDS[name as KindName];
    return { name, load: { kind, pipeline: 16, connect: 'leader', scale: 0.5 }, limits };
  }),
  {
    name: 'incr without a pipeline',
    load: { kind: COMMAND_KINDS.incr, pipeline: 1, connect: 'leader', scale: 0.15 },
    limits: { leaderHeap: 12_500, followerHeap: 2_000, betweenNodes: 350 },
  },
  {
    name: 'incr without a pipeline, through a follower',
    load: { kind: COMMAND_KINDS.incr, pipeline: 1, connect: 'follower', scale: 0.15 },
    limits: { leaderHeap: 15_000, followerHeap: 11_000, betweenNodes: 520 },
  },
];

/** The limits for a lone client of the leader, and of a follower. */
const LONE_LIMITS: Partial<Record<KindName, Record<Role, Bytes>>> = {
  incr: {
    leader: { leaderHeap: 35_000, followerHeap: 16_500, betweenNodes: 1_000 },
    follower: { leaderHeap: 44_000, followerHeap: 34_000, betweenNodes: 1_500 },
  },
  hset: {
    leader: { leaderHeap: 44_000, followerHeap: 16_500, betweenNodes: 2_900 },
    follower: { leaderHeap: 50_000, followerHeap: 33_000, betweenNodes: 3_500 },
  },
  exec: {
    leader: { leaderHeap: 46_000, followerHeap: 16_500, betweenNodes: 1_350 },
    follower: { leaderHeap: 49_000, followerHeap: 39_000, betweenNodes: 2_050 },
  },
  script: {
    leader: { leaderHeap: 53_000, followerHeap: 24_000, betweenNodes: 1_000 },
    follower: { leaderHeap: 63_000, followerHeap: 48_000, betweenNodes: 1_850 },
  },
};
const LONE_COUNT = 500;

const LONE_CASES = Object.entries(LONE_LIMITS).flatMap(([name, limits]) => {
  const kind = COMMAND_KINDS[name as KindName];
  return ROLES.map((connect): Case => {
    const load = { kind, connections: 1, pipeline: 1, connect, scale: LONE_COUNT / kind.count };
    return { name: `${name} through the ${connect}`, load, limits: limits[connect] };
  });
});

/**
 * A busy machine only adds bytes: V8 optimizes the code later, and more background work falls into
 * a measurement. So the lowest count of several measurements decides.
 */
const MEASUREMENTS_MAX = 9;
/** A measurement that comes too early continues the warm-up. */
const WARM_UP_ROUNDS = 1;

test('commands stay within their limits of heap bytes and network bytes', async (t) => {
  const meter = await CostMeter.start({ nodes: 3, memory: '1gb' });
  t.after(() => meter.stop());
  await checkLimits(t, meter, CASES);
});

longTest('the commands of a lone client stay within their limits', async (t) => {
  const meter = await CostMeter.start({ nodes: 3, memory: '1gb', optimizesEarly: true });
  t.after(() => meter.stop());
  for (const { load } of LONE_CASES) await meter.warmUp(load, WARM_UP_ROUNDS);
  await checkLimits(t, meter, LONE_CASES);
});

async function checkLimits(
  t: TestContext,
  meter: CostMeter,
  cases: readonly Case[],
): Promise<void> {
  for (const { name, load, limits } of cases) {
    await t.test(name, async (each) => {
      await meter.warmUp(load, WARM_UP_ROUNDS);
      let exceeded = [...COUNTS];
      for (let count = 0; count < MEASUREMENTS_MAX && exceeded.length > 0; count++) {
        const { leader, follower, peerBytes } = await meter.measure(load);
        const bytes: Bytes = {
          leaderHeap: leader.heapBytes,
          followerHeap: follower.heapBytes,
          betweenNodes: peerBytes,
        };
        each.diagnostic(
          COUNTS.map((what) => `${what} ${Math.round(bytes[what])} of ${limits[what]}`).join(', '),
        );
        exceeded = exceeded.filter((what) => bytes[what] > limits[what]);
      }
      deepEqual(exceeded, []);
    });
  }
}
