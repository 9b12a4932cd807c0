// connect-redis: an Express session survives the failure of the node that stored it.

import { equal } from 'node:assert/strict';
import { RedisStore } from 'connect-redis';
import express from 'express';
import session from 'express-session';
import { createClient } from 'redis';
import { urls, withoutLastNode } from './cluster.js';

const servers = [];
const clients = [];
for (const url of [urls[0], urls[2]]) {
  const client = createClient({ url }).on('error', () => undefined);
  await client.connect();
  const app = express();
  const store = new RedisStore({ client });
  app.use(session({ store, secret: 'cat', resave: false, saveUninitialized: false }));
  app.get('/', (request, response) => {
    request.session.visits = (request.session.visits ?? 0) + 1;
    response.send(String(request.session.visits));
  });
  const server = await new Promise((resolve) => {
    const listening = app.listen(0, '127.0.0.1', () => resolve(listening));
  });
  clients.push(client);
  servers.push(server);
}
const visit = async (server, cookie = '') => {
  const response = await fetch(`http://127.0.0.1:${server.address().port}/`, {
    headers: { cookie },
  });
  return { visits: await response.text(), cookie: response.headers.get('set-cookie') };
};
const { visits, cookie } = await visit(servers[1]);
equal(visits, '1');
await withoutLastNode(async () => equal((await visit(servers[0], cookie)).visits, '2'));
for (const server of servers) server.close();
for (const client of clients) client.destroy();
