// graphql-redis-subscriptions: a subscriber receives events published on another server.

import { deepEqual } from 'node:assert/strict';
import { RedisPubSub } from 'graphql-redis-subscriptions';
import { ports } from './cluster.js';

const [one, two] = ports.slice(0, 2).map((port) => new RedisPubSub({ connection: { port } }));
const events = one.asyncIterableIterator('comment:*', { pattern: true });
const next = events.next();
while ((await two.getPublisher().pubsub('NUMPAT')) === 0);
await two.publish('comment:1', { text: 'hello' });
deepEqual((await next).value, { text: 'hello' });
await events.return();
await Promise.all([one, two].map((each) => each.close()));
