// Holds the heap bytes and the bytes between nodes that each kind of command costs on three real
// nodes. `npm run bench -- cost KIND` shows where the bytes come from.

import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import { COMMAND_KINDS, type KindName } from '../../bench/cost/command-kinds.ts';
import { CostMeter } from '../../bench/cost/cost-meter.ts';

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
  mset: { leaderHeap: 23_000, followerHeap: 3_000, betweenNodes: 6_600 },
  incr: { leaderHeap: 7_700, followerHeap: 500, betweenNodes: 260 },
  exec: { leaderHeap: 17_500, followerHeap: 900, betweenNodes: 520 },
  script: { leaderHeap: 15_000, followerHeap: 2_700, betweenNodes: 260 },
  hgetall: { leaderHeap: 5_800, followerHeap: 150, betweenNodes: 40 },
  hset: { leaderHeap: 12_700, followerHeap: 1_200, betweenNodes: 2_400 },
  zadd: { leaderHeap: 12_500, followerHeap: 1_200, betweenNodes: 4_000 },
  list: { leaderHeap: 13_600, followerHeap: 400, betweenNodes: 20 },
};

/**
 * A busy machine only adds bytes: V8 optimizes the code later, and more background work falls into
 * a measurement. So the lowest count of several measurements decides.
 */
const MEASUREMENTS_MAX = 8;

test('commands stay within their limits of heap bytes and network bytes', async (t) => {
  const meter = await CostMeter.start({
    pipeline: 16,
    connect: 'leader',
    scale: 0.5,
    memory: '1gb',
  });
  t.after(() => meter.stop());
  for (const [name, limits] of Object.entries(LIMITS)) {
    await t.test(name, async (each) => {
      const kind = COMMAND_KINDS[name as KindName];
      await meter.warmUp(kind);
      let exceeded = [...COUNTS];
      for (let count = 0; count < MEASUREMENTS_MAX && exceeded.length > 0; count++) {
        const { leader, follower, peerBytes } = await meter.measure(kind);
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
});
