// Closes the socket of a client without losing the last reply.

import type { Socket } from 'node:net';
import type { Clock } from '../../../base/host/host.ts';

/** How long to wait for the client to close after everything has been sent. */
const LINGER_MS = 1_000;
/** How long to wait for a client that does not read the remaining output. */
const SEND_MS_MAX = 30_000;

/**
 * Sends `lastOutput` and closes the connection so that the client can still read it. Closing a
 * socket with unread input causes a reset, which may discard our last reply. So we end our side and
 * keep reading, dropping the input, until the client closes or a second has passed. Listeners on
 * the socket must ignore that input.
 */
export function closeGracefully(socket: Socket, lastOutput: string | Buffer, clock: Clock): void {
  let timer = clock.after(SEND_MS_MAX, () => socket.destroy());
  socket.once('finish', () => {
    timer.cancel();
    timer = clock.after(LINGER_MS, () => socket.destroy());
  });
  socket.once('close', () => timer.cancel());
  socket.end(lastOutput);
  socket.resume();
}
