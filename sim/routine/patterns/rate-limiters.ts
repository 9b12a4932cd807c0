// Two clients count the requests of one user in fixed windows, in one of the three usual ways. The
// counter is created again as soon as it has expired.

import type { Value } from '../../cluster/redis-client.ts';
import type { Clients } from '../clients.ts';
import { expectEvents, type Round } from './pattern.ts';

const WINDOW_MS = 150;
const REQUESTS = 8;
const THINK_MS = 80;
const SCRIPT = `local count = redis.call('INCR', KEYS[1])
  if count == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end
  return count`;

/** Each function counts one request, and returns the count of its window. */
const LIMITERS: readonly ((clients: Clients, key: string) => Promise<Value>)[] = [
  async (clients, key) => {
    const count = await clients.send('INCR', key);
    if (count === 1) await clients.send('PEXPIRE', key, WINDOW_MS);
    return count;
  },
  async (clients, key) => {
    const transaction = [['MULTI'], ['INCR', key], ['PEXPIRE', key, WINDOW_MS, 'NX'], ['EXEC']];
    return ((await clients.pipeline(transaction)).at(-1) as Value[])[0] as Value;
  },
  (clients, key) => clients.send('EVAL', SCRIPT, 1, key, WINDOW_MS),
];

export async function playRateLimiter(round: Round): Promise<void> {
  const { clients, findings, id: key, lifetimes, random, world } = round;
  const countRequest = random.pick(LIMITERS);
  const counts: number[] = [];
  const sendRequests = async () => {
    for (let request = 0; request < REQUESTS; request++) {
      await world.sleep(random.exponential(THINK_MS));
      counts.push((await countRequest(clients, key)) as number);
    }
  };
  const set = await lifetimes.measure(() => Promise.all([sendRequests(), sendRequests()]));
  await lifetimes.waitForEnd({ key, ttlMs: WINDOW_MS, set });

  const windowsReaching = (count: number) => counts.filter((each) => each === count).length;
  if (counts.some((count) => count > 1 && windowsReaching(count) > windowsReaching(count - 1))) {
    findings.add('wrong data', `${key} has counted ${counts}`);
  }
  const windows = counts.flatMap((count) => (count === 1 ? ['expire', 'expired'] : []));
  const texts = [...windows, ...counts.map(() => 'incrby')];
  expectEvents(round, { name: key, fromMs: set.fromMs, texts, unordered: 'incrby' });
}
