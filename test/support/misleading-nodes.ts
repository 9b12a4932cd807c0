// Servers that advertise addresses of a test's choice, like a node behind a forwarded port.

import { once } from 'node:events';
import { createServer as createHttpServer } from 'node:http';
import { type AddressInfo, createServer, type Server } from 'node:net';
import type { TestContext } from 'node:test';
import type { RunningNode } from './cluster-fixture.ts';

/**
 * Reports the status of `node` with these members, and fails all other requests. Returns its URL.
 */
export async function startFailingNode(
  t: TestContext,
  node: RunningNode,
  addresses: readonly string[],
): Promise<string> {
  const status = (await (await fetch(`${node.httpUrl}/v1/status`)).json()) as object;
  const members = addresses.map((address) => ({ clientAddress: address, httpAddress: address }));
  const server = createHttpServer(({ url }, response) => {
    if (url === '/v1/status') response.end(JSON.stringify({ ...status, members }));
    else if (url === '/healthz') response.end();
    else response.destroy();
  });
  return `http://${await listen(t, server)}`;
}

/** Accepts any login, and redirects every other command to `address`. Returns its URL. */
export async function startRedirectingNode(
  t: TestContext,
  clusterUuid: string,
  address: string,
): Promise<string> {
  const server = createServer((socket) => {
    socket.on('error', () => socket.destroy());
    socket.on('data', (chunk: Buffer) => {
      if (chunk.includes('KV.CLUSTER')) socket.write(`+${clusterUuid}\r\n`);
      else
        socket.write(
          /AUTH|HELLO|SELECT/.test(String(chunk)) ? '+OK\r\n' : `-MOVED 1 ${address}\r\n`,
        );
    });
  });
  return `redis://${await listen(t, server)}`;
}

async function listen(t: TestContext, server: Server): Promise<string> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => void server.close());
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}
