// A client that sends and receives raw bytes, for malformed requests.

import { once } from 'node:events';
import { connect, type Socket } from 'node:net';

const TIMEOUT_MS = 30_000;

export class RawSocket {
  readonly #socket: Socket;
  readonly #closed: Promise<unknown>;
  #received = Buffer.alloc(0);
  #isClosed = false;

  /** Resolves when the socket is connected. */
  static async open(port: number): Promise<RawSocket> {
    const socket = connect({ port, host: '127.0.0.1', noDelay: true });
    await once(socket, 'connect');
    return new RawSocket(socket);
  }

  private constructor(socket: Socket) {
    this.#socket = socket;
    this.#closed = new Promise<void>((resolve) => socket.once('close', () => resolve()));
    this.#closed.then(() => {
      this.#isClosed = true;
    });
    // Ignore socket errors, because a connection reset counts as a close.
    socket.on('error', () => undefined);
    socket.on('data', (chunk: Buffer) => {
      this.#received = Buffer.concat([this.#received, chunk]);
    });
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  send(bytes: string | Buffer): this {
    this.#socket.write(typeof bytes === 'string' ? Buffer.from(bytes, 'latin1') : bytes);
    return this;
  }

  /** Returns the next line, without its line terminator. */
  async line(): Promise<string> {
    for (;;) {
      const end = this.#received.indexOf('\r\n');
      if (end >= 0) {
        const line = this.#received.toString('latin1', 0, end);
        this.#received = this.#received.subarray(end + 2);
        return line;
      }
      if (this.#isClosed) throw new Error(`closed after ${this.#received.length} bytes`);
      const late = AbortSignal.timeout(TIMEOUT_MS);
      await Promise.race([once(this.#socket, 'data', { signal: late }), this.#closed]);
    }
  }

  /** Waits until the other side closes the connection, and returns all unread bytes. */
  async untilClosed(): Promise<string> {
    const late = AbortSignal.timeout(TIMEOUT_MS);
    const tooLate = once(late, 'abort').then(() => {
      throw new Error(`the connection is still open after ${TIMEOUT_MS} ms`);
    });
    await Promise.race([this.#closed, tooLate]);
    return this.#received.toString('latin1');
  }

  /** Closes the sending direction only. */
  end(): void {
    this.#socket.end();
  }

  /**
   * Closes the connection with a reset, which leaves no port in TIME_WAIT, because some tests open
   * thousands of connections.
   */
  close(): void {
    this.#socket.resetAndDestroy();
  }
}
