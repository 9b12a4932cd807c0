// A shop with a server in each of two data centers. It keeps its sessions with express-session and
// connect-redis, a cart in a hash, and a counter of its requests. Customers use both servers
// before, during and after a cut, which the parent process makes. Any error ends the program.
//
// The arguments are the URLs of a node in the east and of a node in the west.

import { deepEqual, equal } from 'node:assert/strict';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { RedisStore } from 'connect-redis';
import express from 'express';
import session from 'express-session';
import { createClient } from 'redis';

const ITEMS_PER_PHASE = 40;
const PAUSE_MS = 50;
const CONVERGENCE_MS_MAX = 120_000;
const SESSION_MS = 3_600_000;

async function startShop(url) {
  const client = await createClient({ url }).connect();
  const app = express();
  const store = new RedisStore({ client });
  const cookie = { maxAge: SESSION_MS };
  app.use(session({ store, cookie, secret: 'cat', resave: false, saveUninitialized: false }));
  app.get('/login/:user', (request, response) => {
    request.session.user = request.params.user;
    response.json('welcome');
  });
  app.get('/logout', (request, response, next) => {
    request.session.destroy((error) => (error ? next(error) : response.json('goodbye')));
  });
  app.get('/user', (request, response) => response.json(request.session.user ?? null));
  app.get('/add/:item', async (request, response) => {
    const cart = `cart:${request.session.user}`;
    await client
      .multi()
      .hSet(cart, request.params.item, 1)
      .hIncrBy(cart, 'count', 1)
      .pExpire(cart, SESSION_MS)
      .exec();
    response.json(await client.incr('additions'));
  });
  app.get('/cart', async (request, response) => {
    response.json(await client.hGetAll(`cart:${request.session.user}`));
  });
  const server = app.listen(0, '127.0.0.1');
  await once(server, 'listening');
  // express-session only passes on the errors of a save, and ignores those of a renewal.
  const touch = store.touch.bind(store);
  store.touch = (id, data, done) => {
    return touch(id, data, (error) => {
      if (error) throw error;
      done();
    });
  };
  return { client, server };
}

class Customer {
  #cookie = '';

  async visit({ server }, path) {
    const headers = { cookie: this.#cookie };
    const response = await fetch(`http://127.0.0.1:${server.address().port}${path}`, { headers });
    const body = await response.text();
    equal(response.status, 200, body);
    this.#cookie = response.headers.get('set-cookie')?.split(';')[0] ?? this.#cookie;
    return JSON.parse(body);
  }
}

async function waitFor(read, expected) {
  const endMs = Date.now() + CONVERGENCE_MS_MAX;
  while (!isDeepStrictEqual(await read(), expected) && Date.now() < endMs) await sleep(PAUSE_MS);
  deepEqual(await read(), expected);
}

async function ask(fault) {
  process.send(fault);
  await once(process, 'message');
}

const shops = await Promise.all(process.argv.slice(2).map(startShop));
const [east, west] = shops;
const ann = new Customer();
const bob = new Customer();
const eve = new Customer();
const items = [];

/** Ann adds items on both sides at once, until `fault` has taken effect and for a while longer. */
async function shopDuring(fault) {
  let itemsMax = Number.POSITIVE_INFINITY;
  const addItems = async (shop) => {
    while (items.length < itemsMax) {
      const item = `item-${items.length}`;
      items.push(item);
      await ann.visit(shop, `/add/${item}`);
      equal((await ann.visit(shop, '/cart'))[item], '1');
      await sleep(PAUSE_MS);
    }
  };
  const waitForFault = async () => {
    await fault;
    itemsMax = items.length + ITEMS_PER_PHASE;
  };
  await Promise.all([waitForFault(), ...shops.map(addItems)]);
}

await ann.visit(east, '/login/ann');
await bob.visit(east, '/login/bob');
await waitFor(() => ann.visit(west, '/user'), 'ann');
await waitFor(() => bob.visit(west, '/user'), 'bob');
await shopDuring(undefined);

await shopDuring(ask('cut'));
await bob.visit(east, '/logout');
equal(await bob.visit(east, '/user'), null);
// This renews the session after the logout, and shows that the link is cut.
equal(await bob.visit(west, '/user'), 'bob');
await eve.visit(west, '/login/eve');
equal(await eve.visit(west, '/user'), 'eve');

await shopDuring(ask('heal'));
const count = String(items.length);
const cart = { ...Object.fromEntries(items.map((item) => [item, '1'])), count };
for (const shop of shops) {
  await waitFor(() => ann.visit(shop, '/cart'), cart);
  await waitFor(() => shop.client.get('additions'), count);
  await waitFor(() => bob.visit(shop, '/user'), null);
  await waitFor(() => eve.visit(shop, '/user'), 'eve');
}
for (const { client, server } of shops) {
  server.close();
  client.destroy();
}
console.log(`${count} additions`);
process.disconnect();
