// A producer pushes jobs, and two workers wait for them with BRPOP or BLMOVE. Each job is taken
// once, and no worker's wait ends without a job while the queue has one.

import type { Value } from '../../cluster/redis-client.ts';
import { expectReply, type Round } from './pattern.ts';

const JOBS = ['a', 'b', 'c', 'd'];
const THINK_MS = 400;
const BLOCK_SECONDS = 5;

export async function playQueue(round: Round): Promise<void> {
  const { clients, id: queue, random, world } = round;
  // On six nodes, the two lists are often in different replica groups.
  const done = `${queue}:done`;
  const isMoving = random.chance(0.5);
  const take = async () => {
    if (isMoving) return await clients.send('BLMOVE', queue, done, 'RIGHT', 'LEFT', BLOCK_SECONDS);
    return ((await clients.send('BRPOP', queue, BLOCK_SECONDS)) as Value[] | null)?.[1] ?? null;
  };
  let pushedMs = Number.POSITIVE_INFINITY;
  const produce = async () => {
    try {
      for (const job of JOBS) {
        await world.sleep(random.exponential(THINK_MS));
        await clients.send('LPUSH', queue, job);
      }
    } finally {
      pushedMs = world.nowMs;
    }
  };
  const taken: Value[] = [];
  const work = async () => {
    for (let left = JOBS.length / 2; left > 0;) {
      const isDue = world.nowMs >= pushedMs;
      const job = await take();
      if (job === null && !isDue) continue;
      taken.push(job);
      left -= 1;
    }
  };
  await Promise.all([produce(), work(), work()]);
  expectReply(round, taken.toSorted(), JOBS);
  const [queued, moved] = await clients.pipeline([
    ['LLEN', queue],
    ['LRANGE', done, 0, -1],
    ['DEL', done],
  ]);
  expectReply(round, [queued as Value, (moved as Value[]).toSorted()], [0, isMoving ? JOBS : []]);
}
