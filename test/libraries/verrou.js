// @verrou/core: twenty tasks that lock through two nodes run one at a time, so no increment is
// lost.

import { equal } from 'node:assert/strict';
import { Verrou } from '@verrou/core';
import { redisStore } from '@verrou/core/drivers/redis';
import { Redis } from 'ioredis';
import { urls } from './cluster.js';

const clients = urls.slice(0, 2).map((url) => new Redis(url));
const locks = clients.map((connection) => {
  const driver = redisStore({ connection });
  return new Verrou({ default: 'redis', stores: { redis: { driver } } });
});
const [first] = clients;
const count = async (_, index) => {
  const [isDone] = await locks[index % 2].createLock('verrou', '10s').run(async () => {
    await first.set('verrou:count', Number(await first.get('verrou:count')) + 1);
  });
  equal(isDone, true);
};
await Promise.all(Array.from({ length: 20 }, count));
equal(await first.get('verrou:count'), '20');
await Promise.all(clients.map((client) => client.quit()));
