// @hapi/catbox-redis: two hapi servers share a cached value until it is dropped.

import { deepEqual, equal } from 'node:assert/strict';
import { Client, Policy } from '@hapi/catbox';
import { Engine } from '@hapi/catbox-redis';
import { ports } from './cluster.js';

let computed = 0;
const servers = ports.slice(0, 2).map((port) => {
  return new Client(new Engine({ host: '127.0.0.1', port, partition: 'shop' }));
});
await Promise.all(servers.map((server) => server.start()));
const [one, two] = servers.map((server) => {
  const generateFunc = (id) => ({ id, computed: ++computed });
  return new Policy({ expiresIn: 60_000, generateTimeout: 5_000, generateFunc }, server, 'items');
});
deepEqual(await one.get('a b'), { id: 'a b', computed: 1 });
deepEqual(await two.get('a b'), { id: 'a b', computed: 1 });
await two.drop('a b');
equal((await one.get('a b')).computed, 2);
await Promise.all(servers.map((server) => server.stop()));
