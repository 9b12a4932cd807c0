// @socket.io/redis-adapter: a browser receives events emitted on another server, with both
// adapters.

import { deepEqual, equal, rejects } from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { createAdapter, createShardedAdapter } from '@socket.io/redis-adapter';
import { createClient, createCluster } from 'redis';
import { Server } from 'socket.io';
import { io } from 'socket.io-client';
import { listAsUnsupported, urls } from './cluster.js';

const plain = (url) => createClient({ url });
const routed = (url) => createCluster({ rootNodes: [{ url }] });
for (const [create, clientFor] of [
  [createAdapter, plain],
  [createAdapter, routed],
  [createShardedAdapter, plain],
]) {
  const clients = [];
  const servers = [];
  for (const url of urls.slice(0, 2)) {
    const publisher = await clientFor(url).connect();
    const subscriber = await publisher.duplicate().connect();
    const subscriptions = recordSubscriptions(subscriber);
    const http = createServer().listen(0, '127.0.0.1');
    await once(http, 'listening');
    const server = new Server(http, { adapter: create(publisher, subscriber) });
    await Promise.all(subscriptions);
    server.on('connection', (socket) => socket.join('news'));
    clients.push(publisher, subscriber);
    servers.push({ server, port: http.address().port });
  }
  const browser = io(`http://127.0.0.1:${servers[0].port}`, { transports: ['websocket'] });
  await once(browser, 'connect');
  const heard = once(browser, 'headline');
  const [, { server: other }] = servers;
  const fetchSockets = () => other.in('news').fetchSockets();
  // The adapter adds up the subscribers of all masters, which is right if there is only one.
  if (clientFor === routed && clients[0].masters.length > 1) {
    await rejects(fetchSockets, /timeout reached/);
  } else equal((await fetchSockets()).length, 1);
  other.to('news').emit('headline', 'rain', Buffer.from([1, 2]));
  deepEqual(await heard, ['rain', Buffer.from([1, 2])]);
  browser.close();
  for (const { server } of servers) await server.close();
  await Promise.all(clients.map((client) => client.close()));
}
await listAsUnsupported('`fetchSockets` with a cluster client');

/** The adapters do not wait for the replies to their subscriptions, so the program does. */
function recordSubscriptions(client) {
  const replies = [];
  for (const method of ['subscribe', 'pSubscribe', 'sSubscribe']) {
    const subscribe = client[method].bind(client);
    client[method] = (...args) => {
      const reply = subscribe(...args);
      replies.push(reply);
      return reply;
    };
  }
  return replies;
}
