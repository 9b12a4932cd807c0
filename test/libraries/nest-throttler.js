// @nest-lab/throttler-storage-redis: two NestJS servers share a rate limit and block a user.

import { deepEqual } from 'node:assert/strict';
import { ThrottlerStorageRedisService } from '@nest-lab/throttler-storage-redis';
import { urls } from './cluster.js';

const servers = urls.slice(0, 2).map((url) => new ThrottlerStorageRedisService(url));
const blocked = [];
for (const server of [...servers, ...servers]) {
  // This is the call that the NestJS guard makes for each request: allow three requests per minute,
  // then block for a minute.
  const { isBlocked } = await server.increment('ann', 60_000, 3, 60_000, 'default');
  blocked.push(isBlocked);
}
deepEqual(blocked, [false, false, false, true]);
for (const server of servers) server.onModuleDestroy();
