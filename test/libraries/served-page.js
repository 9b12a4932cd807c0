// Helpers for programs that serve a web page: finding a free port, and waiting until the program
// responds.

import { once } from 'node:events';
import { createServer } from 'node:net';
import { setTimeout } from 'node:timers/promises';

export async function freePort() {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address();
  server.close();
  return port;
}

/** Retries the request until the server responds, and returns the response. */
export async function untilAnswered(url, init) {
  for (;;) {
    const response = await fetch(url, init).catch(() => undefined);
    if (response !== undefined) return response;
    await setTimeout(100);
  }
}
