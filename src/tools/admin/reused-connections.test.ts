import { equal, rejects } from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { type TestContext, test } from 'node:test';
import { requestJson } from './http-request.ts';
import { ReusedConnections } from './reused-connections.ts';

const LONG_MS = 60_000;

/** Starts a server that responds with the number of its connections, except at /silent. */
async function startServer(t: TestContext) {
  let accepted = 0;
  const server = createServer((request, response) => {
    if (request.url !== '/silent') response.end(String(accepted));
  });
  server.on('connection', () => {
    accepted += 1;
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close().closeAllConnections());
  const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const connections = new ReusedConnections(LONG_MS);
  return async (path: string, timeoutMs = LONG_MS) => {
    const url = new URL(path, origin);
    const agent = await connections.agentFor(url);
    return await requestJson<number>({ url, method: 'GET', timeoutMs, agent });
  };
}

test('consecutive requests to a node share one connection', async (t) => {
  const send = await startServer(t);
  for (const path of ['/a', '/b', '/c']) equal(await send(path), 1);
});

test('each request has its own timeout, which ends the connection', async (t) => {
  const send = await startServer(t);
  equal(await send('/a'), 1);
  await rejects(send('/silent', 20), { code: 'NO_ANSWER' });
  equal(await send('/b'), 2);
});
