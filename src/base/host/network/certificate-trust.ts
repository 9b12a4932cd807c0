// Finds out whether a set of authorities trusts a certificate. The answer comes from a real TLS
// handshake, so it follows every rule by which OpenSSL will judge the connections of a node.

import { duplexPair } from 'node:stream';
import { type ConnectionOptions, connect, createSecureContext, TLSSocket } from 'node:tls';
import { tlsFault } from '../../tls-fault.ts';
import type { Credentials } from './tls-files.ts';

/** A node that is slower counts as unreachable. */
const HANDSHAKE_MS_MAX = 3_000;

export type Trust =
  | { readonly kind: 'trusted' }
  | { readonly kind: 'rejected'; readonly why: string }
  | { readonly kind: 'no-handshake'; readonly why: string };

/** Verifies a certificate by a handshake in memory. Its names are not checked. */
export async function verifyCertificate(
  { cert, key }: Pick<Credentials, 'cert' | 'key'>,
  ca: Buffer,
): Promise<Trust> {
  const [near, far] = duplexPair();
  const secureContext = createSecureContext({ cert, key });
  const server = new TLSSocket(far, { isServer: true, secureContext });
  server.on('error', (error) => near.destroy(error));
  return await verifyServer({ socket: near, ca }).finally(() => server.destroy());
}

/** Connects to a TLS server, and verifies its certificate. Its names are not checked. */
export function verifyServer(options: ConnectionOptions): Promise<Trust> {
  const { promise, resolve } = Promise.withResolvers<Trust>();
  const socket = connect({
    ...options,
    rejectUnauthorized: false,
    checkServerIdentity: () => undefined,
  });
  const fail = (why: string) => {
    clearTimeout(timer);
    socket.destroy();
    resolve({ kind: 'no-handshake', why });
  };
  const timer = setTimeout(() => fail('the handshake has timed out'), HANDSHAKE_MS_MAX);
  socket.on('error', ({ message }) => fail(message));
  socket.on('close', () => fail('the connection was closed'));
  socket.on('secureConnect', () => {
    const code = String(socket.authorizationError);
    const why = tlsFault(code) ?? `its certificate cannot be verified: ${code}`;
    resolve(socket.authorized ? { kind: 'trusted' } : { kind: 'rejected', why });
    // After an abrupt close, the server would log a failed handshake.
    timer.unref();
    socket.resume().end();
  });
  return promise;
}
