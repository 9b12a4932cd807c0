// Records the HTTP connections on which a request has been authenticated. This grants no right,
// because each request has its own credentials. It only decides which resources a connection gets.

import type { Socket } from 'node:net';
import type { Account } from '../../redis/auth/access-control.ts';

const loggedIn = new WeakMap<Socket, Account>();
const listeners = new WeakMap<Socket, () => void>();

export function recordLogin(socket: Socket, account: Account): void {
  const isFirst = !loggedIn.has(socket);
  loggedIn.set(socket, account);
  if (isFirst) listeners.get(socket)?.();
}

/** Returns the account of the last request that was authenticated. */
export function findLogin(socket: Socket): Account | undefined {
  return loggedIn.get(socket);
}

/** Calls the listener at the first login, or at once if that is past. A socket has one listener. */
export function afterLogin(socket: Socket, listener: () => void): void {
  if (loggedIn.has(socket)) listener();
  else listeners.set(socket, listener);
}
