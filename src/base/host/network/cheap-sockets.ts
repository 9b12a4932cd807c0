// Cheaper reads and writes on TCP sockets, because for a small request Node's streams cost more
// than the work on its data.
//
// - Node.js allocates 64 KB for each read, and shrinks it to what has arrived. A socket created
//   with the option `onread` reads into a given buffer instead, but sockets that a server accepts
//   cannot have options. So a second socket takes over the connection of the first.
// - Each write allocates a request object and a callback, although the kernel nearly always accepts
//   the bytes immediately. So they go straight to the file descriptor while no writes are queued.
//
// This relies on two internal properties of net.Socket, `_handle` and `_server`. If they are not as
// expected, the standard paths are used, and everything works, a little slower.

import { writeSync } from 'node:fs';
import { type Server, Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { noteTraffic } from '../heap-governor.ts';

interface SocketInternals {
  /** The connection handle. On Windows its descriptor is -1. */
  _handle: { useUserBuffer?: unknown; fd?: number } | null;
  /** The owning server, which counts its open sockets and finishes closing when there are none. */
  _server: Server | null;
}

/**
 * The shared read buffer, as large as one read of Node.js. Each chunk is copied out before the next
 * read.
 */
const BUFFER = Buffer.allocUnsafeSlow(64 * 1024);

/**
 * Returns a socket that reads the same connection cheaply. Call it as soon as the server has
 * accepted the connection, and discard the original socket. Chunks arrive through the `data` event
 * as usual, but not through read(), pipe() or an iterator.
 */
export function withCheapReads(accepted: Socket): Socket {
  const internals = accepted as unknown as SocketInternals;
  const { _handle: handle, _server: server } = internals;
  const hasExpectedInternals = typeof handle?.useUserBuffer === 'function' && server !== undefined;
  // A socket whose first bytes were peeked at (tls-listener.ts) buffers them for the next reader.
  if (!hasExpectedInternals || accepted.readableLength > 0 || accepted instanceof TLSSocket)
    return accepted;
  const callback = (length: number) => {
    noteTraffic(length);
    const chunk = Buffer.allocUnsafe(length);
    BUFFER.copy(chunk, 0, 0, length);
    socket.emit('data', chunk);
    return true;
  };
  internals._handle = null;
  internals._server = null;
  const { allowHalfOpen } = accepted;
  const socket = new Socket({
    handle,
    allowHalfOpen,
    onread: { buffer: BUFFER, callback },
  } as object);
  (socket as unknown as SocketInternals)._server = server;
  return socket;
}

/**
 * Writes as many of the first `length` bytes as the kernel accepts without blocking, and returns
 * their number, which may be 0. The caller sends the rest with socket.write().
 */
export function writeAtOnce(socket: Socket, bytes: Buffer, length: number): number {
  noteTraffic(length);
  if (socket instanceof TLSSocket || !socket.writable || socket.writableLength > 0) return 0;
  const fd = (socket as unknown as SocketInternals)._handle?.fd ?? -1;
  if (fd < 0) return 0;
  try {
    return writeSync(fd, bytes, 0, length);
  } catch {
    // The kernel buffer is full, or the connection is broken; socket.write() handles both.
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
