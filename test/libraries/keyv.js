// @keyv/redis: two servers share values, and clearing a namespace leaves the others intact.

import { deepEqual, equal } from 'node:assert/strict';
import { createKeyv } from '@keyv/redis';
import { urls } from './cluster.js';

const [users, sameUsers, carts] = [
  createKeyv(urls[0], { namespace: 'users' }),
  createKeyv(urls[1], { namespace: 'users' }),
  createKeyv(urls[1], { namespace: 'carts' }),
];
await users.set('ann', { name: 'Ann' }, 60_000);
await carts.set('ann', ['milk']);
deepEqual(await sameUsers.get('ann'), { name: 'Ann' });
deepEqual(await sameUsers.getMany(['ann', 'bob']), [{ name: 'Ann' }, undefined]);
const listed = [];
for await (const [key] of sameUsers.iterator()) listed.push(key);
deepEqual(listed, ['ann']);
const entries = ['bob', 'cem', 'dan'].map((key) => ({ key, value: key }));
const routed = createKeyv({ rootNodes: [{ url: urls[0] }] }, { namespace: 'users' });
await routed.setMany(entries);
equal(await users.get('cem'), 'cem');
await routed.disconnect();
const strict = createKeyv(urls[0], { throwOnErrors: true });
await strict.store.setMany(entries);
equal(await strict.store.get('cem'), 'cem');
await strict.disconnect();
await sameUsers.clear();
equal(await users.get('ann'), undefined);
deepEqual(await carts.get('ann'), ['milk']);
await Promise.all([users, sameUsers, carts].map((each) => each.disconnect()));
