// A connection that sends many commands in one write and returns all replies together. In a bulk
// load, one promise and one system call per command would take most of the time.

import { connect, type Socket } from 'node:net';
import { ReplyParser, type RespValue } from '../../../src/tools/client/reply-parser.ts';
import { encodeCommand } from '../../../src/tools/client/resp-connection.ts';

/** This timeout is longer than any request may take. */
const TIMEOUT_MS = 60_000;

export type Command = readonly (string | Buffer)[];

export class BatchConnection {
  readonly #socket: Socket;
  #replies: RespValue[] = [];
  #expectedReplies = 0;
  #resolve: (replies: RespValue[]) => void = () => undefined;
  #reject: (error: Error) => void = () => undefined;

  /** Opens a connection. Rejects if nothing listens on the port. */
  static open(port: number): Promise<BatchConnection> {
    const socket = connect({ port, host: '127.0.0.1', noDelay: true });
    return new Promise((resolve, reject) => {
      socket.once('error', reject);
      socket.once('connect', () => resolve(new BatchConnection(socket)));
    });
  }

  private constructor(socket: Socket) {
    this.#socket = socket;
    const parser = new ReplyParser((reply) => this.#handleReply(reply));
    socket.on('data', (chunk: Buffer) => parser.push(chunk));
    socket.setTimeout(TIMEOUT_MS, () => socket.destroy());
    // Ignore socket errors, because a 'close' event follows each error.
    socket.on('error', () => undefined);
    socket.on('close', () => this.#reject(new Error('the connection broke')));
  }

  /**
   * Sends a batch of commands. Only one batch may be in flight. Rejects if the connection breaks,
   * in which case the outcome of the commands is unknown.
   */
  sendBatch(commands: readonly Command[]): Promise<RespValue[]> {
    if (this.#socket.destroyed) return Promise.reject(new Error('the connection broke'));
    this.#replies = [];
    this.#expectedReplies = commands.length;
    return new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
      this.#socket.write(Buffer.concat(commands.map((command) => encodeCommand(command))));
    });
  }

  close(): void {
    this.#socket.destroy();
  }

  #handleReply(reply: RespValue): void {
    this.#replies.push(reply);
    if (this.#replies.length === this.#expectedReplies) this.#resolve(this.#replies);
  }
}
