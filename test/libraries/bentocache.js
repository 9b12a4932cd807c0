// bentocache: a change on one server invalidates the memory cache of another, which reloads the
// value.

import { equal } from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { BentoCache, bentostore } from 'bentocache';
import { memoryDriver } from 'bentocache/drivers/memory';
import { redisBusDriver, redisDriver } from 'bentocache/drivers/redis';
import { ports } from './cluster.js';

const [one, two] = ports.slice(0, 2).map((port) => {
  const connection = { host: '127.0.0.1', port };
  const store = bentostore()
    .useL1Layer(memoryDriver({ maxItems: 100 }))
    .useL2Layer(redisDriver({ connection }))
    .useBus(redisBusDriver({ connection }));
  return new BentoCache({ default: 'all', stores: { all: store } });
});
let computed = 0;
const price = () => ++computed;
for (const cache of [one, two, one, two]) {
  equal(await cache.getOrSet({ key: 'item:1', ttl: '1m', factory: price }), 1);
}
await one.set({ key: 'item:1', value: 5, ttl: '1m' });
while ((await two.get({ key: 'item:1' })) !== 5) await sleep(10);
await two.delete({ key: 'item:1' });
while ((await one.get({ key: 'item:1' })) !== undefined) await sleep(10);
await one.getOrSet({ key: 'tagged', factory: price, tags: ['sale'], ttl: '2.5h', grace: '6h' });
await sleep(2); // A tag invalidates only entries of an earlier millisecond.
await two.deleteByTag({ tags: ['sale'] });
while ((await one.get({ key: 'tagged' })) !== undefined) await sleep(10);
const users = one.namespace('users');
for (const key of ['1', '2', '3']) await users.set({ key, value: { key } });
await users.clear();
equal(await two.namespace('users').get({ key: '2' }), undefined);
await Promise.all([one, two].map((cache) => cache.disconnectAll()));
