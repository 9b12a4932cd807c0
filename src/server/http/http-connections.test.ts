import { deepEqual, equal, match } from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, connect, type Socket } from 'node:net';
import { type TestContext, test } from 'node:test';
import fastify from 'fastify';
import { DEFAULT_HTTP_CONNECTION_LIMITS, type HttpConnectionLimits } from './http-connections.ts';
import { limitConnections } from './http-server.ts';
import { Problem } from './problem.ts';

/** Starts a server with a probe and three routes: immediate, never-ending and large. */
async function startServer(t: TestContext, limits: Partial<HttpConnectionLimits>) {
  const app = fastify({ forceCloseConnections: true });
  app.setErrorHandler((error, _, reply) => {
    reply.code(error instanceof Problem ? error.status : 500).send('');
  });
  app.get('/healthz', async () => 'alive');
  app.get('/quick', async () => 'done');
  app.get('/stream', (_, reply) => void reply.hijack().raw.writeHead(200).write('open'));
  app.get('/large', async () => Buffer.alloc(32 * 1024 * 1024));
  limitConnections(app, { ...DEFAULT_HTTP_CONNECTION_LIMITS, ...limits });
  await app.listen({ host: '127.0.0.1', port: 0 });
  t.after(() => app.close());
  const open = async () => {
    const client = connect((app.server.address() as AddressInfo).port, '127.0.0.1');
    t.after(() => client.on('error', () => undefined).destroy());
    const [accepted] = (await once(app.server, 'connection')) as [Socket];
    return { client, accepted };
  };
  return open;
}

function send(client: Socket, path: string): void {
  client.write(`GET ${path} HTTP/1.1\r\nHost: localhost\r\n\r\n`);
}

async function get(client: Socket, path: string): Promise<string> {
  send(client, path);
  return String((await once(client, 'data'))[0]);
}

test('a new connection displaces the longest idle one, but never an active one', async (t) => {
  const open = await startServer(t, { connectionsMax: 4, activeMax: 2 });
  const [stream, reused, silent, kept] = [await open(), await open(), await open(), await open()];
  await get(stream.client, '/stream');
  await get(kept.client, '/quick');
  await get(reused.client, '/quick');
  const closed = () => [stream, reused, silent, kept].map(({ accepted }) => accepted.destroyed);
  match(await get((await open()).client, '/healthz'), /^HTTP\/1.1 200/);
  deepEqual(closed(), [false, false, true, false]);
  match(await get((await open()).client, '/healthz'), /^HTTP\/1.1 200/);
  deepEqual(closed(), [false, false, true, true]);
});

test('with too many requests in progress only probes are served', async (t) => {
  const open = await startServer(t, { connectionsMax: 4, activeMax: 2 });
  const first = await open();
  await get(first.client, '/stream');
  await get((await open()).client, '/stream');
  for (let count = 0; count < 5; count++) {
    match(await get((await open()).client, '/stream'), /^HTTP\/1.1 503.*connection: close/is);
    match(await get((await open()).client, '/healthz'), /^HTTP\/1.1 200/);
  }
  first.client.destroy();
  await once(first.accepted, 'close');
  match(await get((await open()).client, '/quick'), /^HTTP\/1.1 200/);
});

test('a client that does not read its response is dropped; a quiet stream is not', async (t) => {
  const open = await startServer(t, { stalledMs: 300 });
  const stream = await open();
  await get(stream.client, '/stream');
  const stalled = await open();
  send(stalled.client, '/large');
  await once(stalled.accepted, 'close');
  equal(stream.accepted.destroyed, false);
});
