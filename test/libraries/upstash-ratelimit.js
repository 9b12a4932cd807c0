// @upstash/ratelimit: fixed and sliding windows admit exactly their limit, through two nodes.

import { equal } from 'node:assert/strict';
import { Ratelimit } from '@upstash/ratelimit';
import { Redis } from '@upstash/redis';
import { httpUrls } from './cluster.js';

/** Long enough that no window ends during the test. */
const WINDOW = '10000 d';
const clients = httpUrls.slice(0, 2).map((url) => new Redis({ url: `${url}/redis`, token: 'any' }));
const limitersOf = (options) => {
  return clients.map((redis) => new Ratelimit({ redis, timeout: 0, ...options }));
};
async function admitted(options, identifier) {
  const limiters = limitersOf(options);
  const requests = Array.from({ length: 16 }, (_, index) => limiters[index % 2].limit(identifier));
  const count = (await Promise.all(requests)).filter(({ success }) => success).length;
  equal((await limiters[0].getRemaining(identifier)).remaining, 0);
  return count;
}

const fixed = { limiter: Ratelimit.fixedWindow(10, WINDOW) };
const sliding = { limiter: Ratelimit.slidingWindow(10, WINDOW) };
equal(await admitted(fixed, 'ann'), 10);
equal(await admitted(sliding, '{bob}'), 10);
equal(await admitted(sliding, 'api'), 10);
equal(await admitted({ ...sliding, prefix: '{limits}' }, 'cem'), 10);

const [cached] = limitersOf({
  limiter: Ratelimit.cachedFixedWindow(1, WINDOW),
  ephemeralCache: new Map(),
});
equal((await cached.limit('dan')).success, true);
equal((await cached.limit('dan')).success, false);

const [dynamic] = limitersOf({ ...sliding, prefix: '{dynamic}', dynamicLimits: true });
await dynamic.setDynamicLimit({ limit: 3 });
equal((await dynamic.limit('eve')).limit, 3);

const [analysed] = limitersOf({ ...sliding, analytics: true });
const { success, pending } = await analysed.limit('{fay}');
await pending;
equal(success, true);
equal((await clients[1].keys('*:events:*')).length, 1);

equal(await admitted({ limiter: Ratelimit.tokenBucket(5, WINDOW, 10) }, 'gus'), 10);
await limitersOf(fixed)[0].resetUsedTokens('ann');
equal(await admitted(fixed, 'ann'), 10);
