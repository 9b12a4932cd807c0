// cache-manager: one server reuses a value that another server computed.

import { deepEqual, equal } from 'node:assert/strict';
import { createKeyv } from '@keyv/redis';
import { createCache } from 'cache-manager';
import { Keyv } from 'keyv';
import { urls } from './cluster.js';

const caches = urls.slice(0, 2).map((url) => {
  return createCache({ stores: [new Keyv(), createKeyv(url)], ttl: 60_000 });
});
let computed = 0;
const price = () => ({ price: 12, computed: ++computed });
const answers = [];
for (const cache of [...caches, ...caches]) answers.push(await cache.wrap('item:1', price));
equal(computed, 1);
deepEqual(answers, Array(4).fill({ price: 12, computed: 1 }));
const [one, two] = caches;
await one.set('colour', 'red');
deepEqual(await two.mget(['colour', 'none']), ['red', undefined]);
await one.del('colour');
equal(await two.get('colour'), undefined);
await one.mset(['a', 'b'].map((key) => ({ key, value: key })));
deepEqual([await two.get('a'), await two.get('b')], ['a', 'b']);
await Promise.all(caches.map((cache) => cache.disconnect()));
