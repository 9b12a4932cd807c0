// rate-limit-redis: two Express servers share one express-rate-limit quota.

import { deepEqual } from 'node:assert/strict';
import express from 'express';
import { rateLimit } from 'express-rate-limit';
import { RedisStore } from 'rate-limit-redis';
import { createClient } from 'redis';
import { urls } from './cluster.js';

const servers = [];
const clients = [];
for (const url of urls.slice(0, 2)) {
  const client = await createClient({ url }).connect();
  const store = new RedisStore({ sendCommand: (...words) => client.sendCommand(words) });
  const app = express();
  app.use(rateLimit({ windowMs: 60_000, limit: 3, store }));
  app.get('/', (_, response) => response.send('hello'));
  const server = await new Promise((resolve) => {
    const listening = app.listen(0, '127.0.0.1', () => resolve(listening));
  });
  clients.push(client);
  servers.push(server);
}
const statuses = [];
for (let index = 0; index < 5; index++) {
  const { port } = servers[index % 2].address();
  statuses.push((await fetch(`http://127.0.0.1:${port}/`)).status);
}
deepEqual(statuses, [200, 200, 200, 429, 429]);
for (const server of servers) server.close();
for (const client of clients) client.destroy();
