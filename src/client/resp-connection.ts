// A connection that speaks the Redis protocol, with any number of commands in flight; replies
// arrive in the order of the commands. The client, the command line and the tests use it.
//
// A failed connection is never reopened. All commands in flight are rejected with the same error,
// and it is unknown whether they were executed.

import { connect as connectSocket, isIP, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { ByteWriter } from '../base/bytes.ts';
import { KvorumError, messageOf } from '../base/errors.ts';
import { type Address, splitAddress } from '../base/ids.ts';
import { tlsFault } from '../base/tls-fault.ts';
import type { Login } from './node-url.ts';
import { ReplyError, ReplyParser, type RespValue } from './reply-parser.ts';

export interface TlsTrust {
  /**
   * The CA certificates (PEM) that sign the nodes' certificates. Default: the CAs that Node.js
   * trusts.
   */
  readonly ca?: string | Uint8Array;
  /** A client certificate and its key (PEM), for a server that requires one. */
  readonly cert?: string | Uint8Array;
  readonly key?: string | Uint8Array;
}

export interface ConnectionOptions {
  /** Timeout for connecting, and for the server's silence while a reply is pending. */
  readonly timeoutMs?: number;
  /** The RESP version. With 3 the connection begins with HELLO 3. */
  readonly protocol?: 2 | 3;
  /** TLS settings; undefined for a plaintext connection. */
  readonly tls?: TlsTrust;
  /** Credentials. If set, the connection begins with AUTH. */
  readonly login?: Login | undefined;
  /** Receives push messages, which are not replies (RESP3). */
  readonly onPush?: (push: RespValue) => void;
}

interface PendingCommand {
  readonly resolve: (reply: RespValue) => void;
  readonly reject: (error: Error) => void;
}

const TIMEOUT_MS = 5_000;
/** Maximum framing overhead of an argument: `$`, its length and two line endings. */
const HEAD_BYTES_MAX = 20;
const INITIAL_BUFFER_BYTES = 1024;
/**
 * Buffered commands are flushed before the end of the event-loop tick once they reach this size.
 */
const SEND_EARLY_BYTES = 256 * 1024;
const ASTERISK = 0x2a;
const DOLLAR = 0x24;

export class RespConnection {
  readonly address: Address;
  readonly #socket: Socket;
  readonly #timeoutMs: number;
  readonly #pending: PendingCommand[] = [];
  #unsent: ByteWriter | undefined;
  #isConnecting = true;
  #failure: KvorumError | undefined;
  /** The time at which the server last sent data or drained the socket's write buffer. */
  #lastActivityMs = 0;

  /**
   * Opens a connection. Rejects with UNREACHABLE, with NO_ANSWER after the timeout, or with
   * LOGIN_REFUSED.
   */
  static async open(address: Address, options: ConnectionOptions = {}): Promise<RespConnection> {
    const { host, port } = splitAddress(address);
    const { tls } = options;
    const socket = tls
      ? connectTls({ host, port, ...tlsOptionsFor(host, tls) })
      : connectSocket({ host, port });
    const connection = new RespConnection(address, socket.setNoDelay(true), options);
    await new Promise<void>((resolve, reject) => {
      socket.once(tls ? 'secureConnect' : 'connect', resolve);
      socket.once('close', () => reject(connection.#failure));
    });
    connection.#isConnecting = false;
    const { login, protocol } = options;
    const auth = login === undefined ? [] : ['AUTH', login.user, login.password];
    const begin = protocol === 3 ? ['HELLO', '3', ...auth] : auth;
    if (begin.length === 0) return connection;
    const reply = await connection.send(...begin);
    if (!(reply instanceof ReplyError)) return connection;
    await connection.close();
    if (isLoginError(reply)) throw loginRefused(reply);
    throw new KvorumError('UNREACHABLE', reply.text, 'Connect with RESP2 instead.');
  }

  private constructor(address: Address, socket: Socket, options: ConnectionOptions) {
    this.address = address;
    this.#socket = socket;
    this.#timeoutMs = options.timeoutMs ?? TIMEOUT_MS;
    const parser = new ReplyParser((reply) => this.#handleReply(reply), options.onPush);
    socket.setTimeout(this.#timeoutMs);
    socket.on('timeout', () => this.#handleTimeout());
    socket.on('drain', () => {
      this.#lastActivityMs = performance.now();
    });
    socket.on('error', (cause) => this.#fail(connectionError(address, cause)));
    socket.on('close', () => this.#fail(unreachable(address, 'it closed the connection')));
    socket.on('data', (chunk: Buffer) => {
      this.#lastActivityMs = performance.now();
      try {
        parser.push(chunk);
      } catch (cause) {
        this.#fail(unreachable(address, `it does not speak RESP: ${messageOf(cause)}`, cause));
      }
    });
  }

  /**
   * Whether the connection is open. It is false after a failure or close(), when commands are no
   * longer sent.
   */
  get isOpen(): boolean {
    return this.#failure === undefined;
  }

  /**
   * Sends a command and resolves with the reply, which is a ReplyError for an error reply. Rejects
   * with UNREACHABLE or NO_ANSWER if the connection fails before the reply arrives; the command may
   * have been executed.
   */
  send(...words: readonly (string | Buffer | number)[]): Promise<RespValue> {
    const isFirst = this.#unsent === undefined;
    if (isFirst && this.#pending.length > 0) this.#checkTimeout();
    if (this.#failure !== undefined) return Promise.reject(this.#failure);
    return new Promise((resolve, reject) => {
      if (this.#pending.length === 0) {
        this.#socket.setTimeout(this.#timeoutMs);
        this.#lastActivityMs = performance.now();
      }
      this.#unsent ??= new ByteWriter(INITIAL_BUFFER_BYTES);
      if (isFirst) setImmediate(this.#flush);
      writeCommand(this.#unsent, words);
      this.#pending.push({ resolve, reject });
      if (this.#unsent.length >= SEND_EARLY_BYTES) this.#flush();
    });
  }

  /** Sends all commands of this event-loop tick in one system call. */
  readonly #flush = (): void => {
    if (this.#unsent !== undefined && this.isOpen) this.#socket.write(this.#unsent.view());
    this.#unsent = undefined;
  };

  /** Resolves when the connection is closed. */
  async close(): Promise<void> {
    this.#failure ??= new KvorumError(
      'CLOSED',
      'the connection was closed',
      'Open a new connection.',
    );
    if (this.#socket.closed) return;
    const closed = new Promise<void>((resolve) => this.#socket.once('close', () => resolve()));
    this.#socket.destroy();
    await closed;
  }

  #handleReply(reply: RespValue): void {
    const pending = this.#pending.shift();
    if (pending === undefined) throw new Error('received a reply with no pending request');
    pending.resolve(reply);
  }

  /**
   * Checks the timeout manually, because each write resets the socket's timer even if the server
   * does not read it.
   */
  #checkTimeout(): void {
    const isSending = this.#socket.writableLength > 0;
    if (!isSending && performance.now() - this.#lastActivityMs >= this.#timeoutMs)
      this.#handleTimeout();
  }

  #handleTimeout(): void {
    if (!this.#isConnecting && this.#pending.length === 0) return;
    const message = `${this.address} did not answer within ${this.#timeoutMs} ms`;
    this.#fail(new KvorumError('NO_ANSWER', message, 'Check whether the node is overloaded.'));
  }

  #fail(error: KvorumError): void {
    this.#failure ??= error;
    for (const { reject } of this.#pending.splice(0)) reject(this.#failure);
    this.#socket.destroy();
  }
}

/** Returns whether an error reply means that the password is missing or wrong. */
export function isLoginError({ word }: ReplyError): boolean {
  return word === 'NOAUTH' || word === 'WRONGPASS';
}

export function loginRefused({ text }: ReplyError): KvorumError {
  const fix =
    'Specify the user and password: redis://user:password@host (docs/operating/access.md).';
  return new KvorumError('LOGIN_REFUSED', text.replace(/^[A-Z]+ /, ''), fix);
}

export function encodeCommand(words: readonly (string | Buffer | number)[]): Buffer {
  const writer = new ByteWriter(0);
  writeCommand(writer, words);
  return writer.view();
}

/** Appends a command atomically: if it throws, nothing is written. */
function writeCommand(writer: ByteWriter, words: readonly (string | Buffer | number)[]): void {
  const parts = words.map((word) => (Buffer.isBuffer(word) ? word : String(word)));
  let size = HEAD_BYTES_MAX;
  for (const part of parts) size += Buffer.byteLength(part) + HEAD_BYTES_MAX;
  const out = writer.reserve(size);
  let at = storeHead(out, writer.length, ASTERISK, parts.length);
  for (const part of parts) {
    const length = Buffer.byteLength(part);
    at = storeHead(out, at, DOLLAR, length);
    if (typeof part === 'string') out.write(part, at);
    else out.set(part, at);
    at = storeLineEnd(out, at + length);
  }
  writer.advanceTo(at);
}

/** Writes a type byte and count line. Returns the end offset. */
function storeHead(out: Buffer, at: number, type: number, count: number): number {
  const digits = String(count);
  out[at] = type;
  for (let i = 0; i < digits.length; i++) out[at + 1 + i] = digits.charCodeAt(i);
  return storeLineEnd(out, at + 1 + digits.length);
}

function storeLineEnd(out: Buffer, at: number): number {
  out[at] = 0x0d;
  out[at + 1] = 0x0a;
  return at + 2;
}

function tlsOptionsFor(host: string, { ca, cert, key }: TlsTrust) {
  const own = { cert: cert && Buffer.from(cert), key: key && Buffer.from(key) };
  return { ...own, ca: ca && Buffer.from(ca), servername: isIP(host) === 0 ? host : undefined };
}

function connectionError(address: Address, cause: Error): KvorumError {
  const fault = tlsFault('code' in cause && cause.code);
  if (fault === undefined) return unreachable(address, messageOf(cause), cause);
  const fix = 'Provide the CA certificate (tls.ca, --ca), or see docs/operating/tls.md.';
  return new KvorumError('UNREACHABLE', `cannot talk to ${address}: ${fault}`, fix, cause);
}

function unreachable(address: Address, why: string, cause?: unknown): KvorumError {
  const fix = 'Check the address, and that the node is running.';
  return new KvorumError('UNREACHABLE', `cannot talk to ${address}: ${why}`, fix, cause);
}
