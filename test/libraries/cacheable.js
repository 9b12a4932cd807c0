// cacheable: one server reads a value that another server stored in the secondary cache.

import { deepEqual, equal } from 'node:assert/strict';
import { createKeyv } from '@keyv/redis';
import { Cacheable } from 'cacheable';
import { urls } from './cluster.js';

const [one, two] = urls.slice(0, 2).map((url) => {
  return new Cacheable({ secondary: createKeyv(url), ttl: '1m' });
});
await one.set('page:1', { title: 'One' });
deepEqual(await two.get('page:1'), { title: 'One' });
await one.delete('page:1');
equal(await one.get('page:1'), undefined);
const square = (cache) => cache.getOrSet('square', async () => (cache === one ? 4 : 0));
deepEqual([await square(one), await square(two)], [4, 4]);
await one.setMany(['a', 'b'].map((key) => ({ key, value: key })));
deepEqual([await two.get('a'), await two.get('b')], ['a', 'b']);
await Promise.all([one, two].map((cache) => cache.disconnect()));
