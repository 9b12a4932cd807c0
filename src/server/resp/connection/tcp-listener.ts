// Accepts the TCP connections of Redis clients. The server sees only the type `Listen`, so the
// simulator can hand it connections that run on virtual time.

import { createServer, type Server, type Socket } from 'node:net';
import { messageOf } from '../../../base/errors.ts';
import type { Log } from '../../../base/host/host.ts';
import { withCheapReads } from '../../../base/host/network/cheap-sockets.ts';
import { CONNECTING_CLIENTS_MAX } from '../../../base/host/network/connection-budget.ts';
import { listenOn } from '../../../base/host/network/listen-error.ts';
import { type Address, joinAddress, splitAddress } from '../../../base/ids.ts';

/** Binds `address`, and calls `accept` with each connection that arrives there. */
export type Listen = (address: Address, accept: (socket: Socket) => void) => Promise<Listening>;

export interface Listening {
  /** The bound address, in which port 0 is replaced by the assigned port. */
  readonly address: Address;
  /** Stops accepting connections, and resolves when all accepted connections have closed. */
  close(): Promise<void>;
}

export const SOCKET_OPTIONS = {
  noDelay: true,
  // A client that closes its side still expects the replies to what it sent.
  allowHalfOpen: true,
  keepAlive: true,
  // The keep-alive delay is the default of Redis (tcp-keepalive).
  keepAliveInitialDelay: 300_000,
};

/**
 * Returns a TCP `Listen` function. `guard` may put TLS in front of the connections. The function
 * rejects with a listenError().
 */
export function tcpListener(log: Log, guard?: (server: Server) => void): Listen {
  return async (address, accept) => {
    const server = createServer(SOCKET_OPTIONS, (socket) => accept(withCheapReads(socket)));
    guard?.(server);
    const { host, port } = splitAddress(address);
    await listenOn(server, address, { flag: '--listen', backlog: CONNECTING_CLIENTS_MAX });
    server.on('error', (thrown) => log.warn('accept-failed', { reason: messageOf(thrown) }));
    const bound = server.address();
    return {
      address: joinAddress(host, bound !== null && typeof bound === 'object' ? bound.port : port),
      close: () => new Promise((resolve) => server.close(() => resolve())),
    };
  };
}
