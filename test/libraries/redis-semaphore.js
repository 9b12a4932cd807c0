// redis-semaphore: a mutex used through two nodes has one holder at a time, so no increment is
// lost.

import { equal } from 'node:assert/strict';
import { Redis } from 'ioredis';
import { Mutex, Semaphore } from 'redis-semaphore';
import { ports } from './cluster.js';

const clients = ports.slice(0, 2).map((port) => new Redis(port));
await clients[0].set('stock', 0);
const addOne = async (client) => {
  const mutex = new Mutex(client, 'stock', { acquireTimeout: 30_000, retryInterval: 5 });
  await mutex.acquire();
  await client.set('stock', Number(await client.get('stock')) + 1);
  await mutex.release();
};
await Promise.all(Array.from({ length: 20 }, (_, index) => addOne(clients[index % 2])));
equal(await clients[0].get('stock'), '20');
const holder = new Mutex(clients[0], 'report');
await holder.acquire();
equal(await new Mutex(clients[1], 'report', { acquireAttemptsLimit: 1 }).tryAcquire(), false);
const { identifier } = holder;
holder.stopRefresh();
const successor = new Mutex(clients[1], 'report', { identifier, acquiredExternally: true });
await successor.acquire();
await successor.release();
const seats = [0, 1, 0].map(
  (at) => new Semaphore(clients[at], 'seats', 2, { acquireTimeout: 500 }),
);
const taken = await Promise.all(seats.map((seat) => seat.tryAcquire()));
equal(taken.filter(Boolean).length, 2);
await Promise.all(seats.map((seat) => seat.release()));
for (const client of clients) client.disconnect();
