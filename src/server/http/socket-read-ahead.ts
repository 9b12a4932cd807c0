// Reads ahead (read-ahead/read-ahead.ts) on a socket that the HTTP server of Node.js has paused
// because its responses are unread. That server owns the socket's events, so the spool is inserted
// below them, between the two methods with which a stream takes data from its source:
//
//   kernel ──push()──▶ spool ──▶ the socket's buffer ──'data'──▶ HTTP parser
//                            ◀──_read()──

import type { Socket } from 'node:net';
import type { Clock } from '../../base/host/host.ts';
import { ReadAhead } from '../read-ahead/read-ahead.ts';
import type { SpoolSpace } from '../read-ahead/spool-space.ts';
import { findLogin } from './socket-logins.ts';

export interface SocketReadAheadOptions {
  readonly spools: SpoolSpace;
  readonly clock: Clock;
  /** Called if the requests cannot be kept. It must destroy the socket. */
  onFailure(reason: string): void;
}

/** Call it once for a socket, and not from a callback of its HTTP parser. */
export function enableReadAhead(socket: Socket, options: SocketReadAheadOptions): void {
  if (socket.destroyed) return;
  const pushToBuffer = socket.push.bind(socket);
  const readFromKernel = socket._read.bind(socket);
  let hasRoom = true;
  let isEndPending = false;
  const readAhead = new ReadAhead(options.spools, options.clock, {
    isWaitingForClient: () => socket.writableLength > 0,
    onChange: resume,
    onFailure: options.onFailure,
    findUser: () => findLogin(socket)?.name,
  });
  const { spool } = readAhead;

  function shouldRead(): boolean {
    return !socket.destroyed && ((hasRoom && spool.isEmpty) || readAhead.shouldRead());
  }

  function resume(): void {
    while (hasRoom) {
      const chunk = spool.shift();
      if (chunk === undefined) break;
      hasRoom = pushToBuffer(chunk);
    }
    if (isEndPending && spool.isEmpty) {
      isEndPending = false;
      pushToBuffer(null);
    }
    if (shouldRead()) readFromKernel(0);
  }

  socket.push = (chunk: Buffer | null) => {
    if (chunk === null && !spool.isEmpty) isEndPending = true;
    else if (chunk === null || (hasRoom && spool.isEmpty)) hasRoom = pushToBuffer(chunk);
    else spool.push(chunk);
    return shouldRead();
  };
  socket._read = () => {
    hasRoom = true;
    readAhead.stop();
    resume();
  };
  socket.once('close', () => readAhead.close());
  // The parser reads from the kernel directly, unless the socket has another listener for data.
  socket.on('data', () => undefined);
  resume();
}
