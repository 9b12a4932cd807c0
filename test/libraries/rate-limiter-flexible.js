// rate-limiter-flexible: two servers share a rate limit, so only five of ten requests pass.

import { deepEqual, equal } from 'node:assert/strict';
import { Redis } from 'ioredis';
import { RateLimiterRedis } from 'rate-limiter-flexible';
import { ports } from './cluster.js';

const clients = ports.slice(0, 2).map((port) => new Redis(port));
const limiters = clients.map((storeClient) => {
  return new RateLimiterRedis({ storeClient, points: 5, duration: 60 });
});
const asked = Array.from({ length: 10 }, (_, index) => limiters[index % 2].consume('ann'));
const answers = await Promise.allSettled(asked);
const refused = answers.filter(({ status }) => status === 'rejected').map(({ reason }) => reason);
for (const reason of refused) if (reason instanceof Error) throw reason;
deepEqual(refused.length, 5);
equal((await limiters[0].consume('bob', 2)).remainingPoints, 3);
equal((await limiters[1].reward('bob', 1)).remainingPoints, 4);
await limiters[0].block('bob', 60);
equal((await limiters[1].get('bob')).remainingPoints, 0);
equal(await limiters[0].delete('bob'), true);
for (const client of clients) client.disconnect();
