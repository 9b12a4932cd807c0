// Rejects HTTP requests from clients without a required certificate. The check precedes all routes,
// so such a client cannot even try a password. Only the probes are exempt, because Kubernetes and
// most load balancers cannot present a certificate.

import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Server, Socket } from 'node:net';
import { Problem, problemBody } from './problem.ts';

const PROBE = /^\/(healthz|readyz)(\?|$)/;
const FIX =
  'Present a certificate that tls-client-ca has signed, with --cert and --cert-key, or see ' +
  'docs/operating/tls.md#client-certificates.';

/**
 * Guards the listeners that `server` has so far. `refuse` returns why the certificate of a
 * connection is not accepted, or undefined if it is accepted.
 */
export function requireClientCertificates(
  server: Server,
  refuse: (socket: Socket) => string | undefined,
): void {
  // A certificate is checked once for each connection, because reading it is slow.
  const accepted = new WeakSet<Socket>();
  for (const event of ['request', 'connect', 'upgrade']) {
    const listeners = server.listeners(event);
    if (listeners.length === 0) continue;
    server.removeAllListeners(event);
    server.on(event, (request: IncomingMessage, output: ServerResponse | Socket, head?: Buffer) => {
      const { socket, url = '' } = request;
      if (!accepted.has(socket) && !(event === 'request' && PROBE.test(url))) {
        const why = refuse(socket);
        if (why !== undefined) return sendRefusal(output, why);
        accepted.add(socket);
      }
      for (const listener of listeners) listener.call(server, request, output, head);
    });
  }
}

function sendRefusal(output: ServerResponse | Socket, why: string): void {
  const refusal = `port requires a client certificate, and rejects this client: ${why}`;
  if ('writeHead' in output) {
    const message = `this ${refusal}`;
    const problem = new Problem({ status: 403, code: 'NOT_PERMITTED', message, fix: FIX });
    const headers = { 'content-type': 'application/json', connection: 'close' };
    output.writeHead(problem.status, headers).end(JSON.stringify(problemBody(problem)));
    return;
  }
  // After CONNECT, Node.js hands over the bare socket.
  const response = `HTTP/1.1 403 Forbidden\r\nConnection: close\r\n\r\nThis ${refusal}\n`;
  output.on('error', () => output.destroy()).end(response, () => output.destroy());
}
