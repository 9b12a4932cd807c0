// Cheaper reads and writes of TCP sockets: for a small request the streams of Node.js cost more
// than the work on its data.
//
// - Node.js allocates 64 KB for each read, and shrinks it to what has arrived. A socket that was
//   made with the option `onread` reads into a given buffer instead, but sockets that a server
//   accepts cannot have options. So a second socket takes over the connection of the first one.
// - Each write makes a request object and a callback, although the kernel nearly always takes the
//   bytes at once. So they go straight to the file descriptor while nothing waits before them.
//
// That needs two inner properties of net.Socket, `_handle` and `_server`. Where they are not as
// expected, the usual ways are taken, and everything works, a little slower.

import { writeSync } from 'node:fs';
import { type Server, Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { noteTraffic } from './heap-governor.ts';

interface InnerSocket {
  /** The connection. On Windows its descriptor is -1. */
  _handle: { useUserBuffer?: unknown; fd?: number } | null;
  /** The server counts its open sockets, and is closed when there are none. */
  _server: Server | null;
}

/** As much as Node.js reads at a time. A chunk is copied from it before the next read. */
const BUFFER = Buffer.allocUnsafeSlow(64 * 1024);

/**
 * The same connection with a socket that reads cheaply. Call this as soon as the server has
 * accepted it, and forget the socket that was given. Chunks arrive by the event `data` as usual,
 * but not through read(), pipe() or an iterator.
 */
export function withCheapReads(accepted: Socket): Socket {
  const inner = accepted as unknown as InnerSocket;
  const { _handle: handle, _server: server } = inner;
  const isUsual = typeof handle?.useUserBuffer === 'function' && server !== undefined;
  // After a look at its first bytes (tls-door.ts) a socket holds them for the next reader.
  if (!isUsual || accepted.readableLength > 0 || accepted instanceof TLSSocket) return accepted;
  const callback = (length: number) => {
    noteTraffic(length);
    const chunk = Buffer.allocUnsafe(length);
    BUFFER.copy(chunk, 0, 0, length);
    socket.emit('data', chunk);
    return true;
  };
  inner._handle = null;
  inner._server = null;
  const { allowHalfOpen } = accepted;
  const socket = new Socket({
    handle,
    allowHalfOpen,
    onread: { buffer: BUFFER, callback },
  } as object);
  (socket as unknown as InnerSocket)._server = server;
  return socket;
}

/**
 * Hands the kernel as many of the first `length` bytes as it takes without waiting, and returns
 * their number, which may be 0. The caller sends the rest with socket.write().
 */
export function writeAtOnce(socket: Socket, bytes: Buffer, length: number): number {
  noteTraffic(length);
  if (socket instanceof TLSSocket || !socket.writable || socket.writableLength > 0) return 0;
  const fd = (socket as unknown as InnerSocket)._handle?.fd ?? -1;
  if (fd < 0) return 0;
  try {
    return writeSync(fd, bytes, 0, length);
  } catch {
    // The buffer of the kernel is full, or the connection is broken: socket.write() handles both.
    return 0;
  }
}

/** Sends several buffers with one system call, without copying them. */
export function writeTogether(socket: Socket, parts: readonly Buffer[]): void {
  socket.cork();
  for (const part of parts) {
    noteTraffic(part.length);
    socket.write(part);
  }
  socket.uncork();
}
