// Tests the streaming of a response to a client that has left.

import { deepEqual } from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:net';
import { test } from 'node:test';
import { setImmediate as nextTick } from 'node:timers/promises';
import fastify from 'fastify';
import { nodeClock } from '../../base/host/node-clock.ts';
import { TimeSlices } from '../../base/host/time-slices.ts';
import { RequestMemory } from './request-memory.ts';
import { JSON_TYPE, sendPieces } from './response-body.ts';

test('a long response to a client that has left is no error of the server', async (t) => {
  const shared = { memory: new RequestMemory(), slices: TimeSlices.oncePerTick(nodeClock()) };
  const errors: unknown[] = [];
  const sent = Promise.withResolvers<void>();
  const app = fastify();
  t.after(() => app.close());
  app.setErrorHandler((error) => void errors.push(error));
  app.post('/', async (_, reply) => {
    client.destroy();
    await once(reply.raw, 'close');
    const body = { type: JSON_TYPE, batches: [[Buffer.alloc(1024 * 1024)]] };
    await sendPieces(reply, body, shared).finally(sent.resolve);
  });
  const { port } = new URL(await app.listen({ host: '127.0.0.1', port: 0 }));
  const client = connect(Number(port), '127.0.0.1');
  const head = 'Host: n1\r\nContent-Type: text/plain\r\nContent-Length: 1';
  client.write(`POST / HTTP/1.1\r\n${head}\r\n\r\nx`);
  await sent.promise;
  await nextTick();
  deepEqual(errors, []);
});
