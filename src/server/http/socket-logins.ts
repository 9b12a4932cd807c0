// Records the HTTP connections on which a request has been authenticated. This grants no right,
// because each request has its own credentials. It only decides which resources a connection gets.

import type { Socket } from 'node:net';

const loggedIn = new WeakSet<Socket>();
const listeners = new WeakMap<Socket, () => void>();

export function recordLogin(socket: Socket): void {
  if (loggedIn.has(socket)) return;
  loggedIn.add(socket);
  listeners.get(socket)?.();
}

/** Calls the listener at the first login, or at once if that is past. A socket has one listener. */
export function afterLogin(socket: Socket, listener: () => void): void {
  if (loggedIn.has(socket)) listener();
  else listeners.set(socket, listener);
}
