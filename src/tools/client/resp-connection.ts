// A connection that speaks the Redis protocol, with any number of commands in flight; replies
// arrive in the order of the commands. The client, the command line and the tests use it.
//
// A failed connection is never reopened. All commands in flight are rejected with the same error,
// and it is unknown whether they were executed.

import type { Socket } from 'node:net';
import { ByteWriter } from '../../base/bytes.ts';
import { KvorumError, messageOf } from '../../base/errors.ts';
import type { Address } from '../../base/ids.ts';
import { LinkedList } from '../../base/lists/linked-list.ts';
import type { Login } from './node-url.ts';
import {
  connectionError,
  noAnswer,
  openRedisTunnel,
  openSocket,
  type TlsTrust,
  unreachable,
} from './open-socket.ts';
import { ReplyError, ReplyParser, type RespValue } from './reply-parser.ts';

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
  /** Whether the push that confirms a subscription to one channel is the command's reply. */
  readonly confirmsByPush?: boolean;
  /** Whether the address may also be the HTTP port of a node. */
  readonly mayBeHttp?: boolean;
  /** Closes the connection when it is aborted, even while the connection is being opened. */
  readonly signal?: AbortSignal | undefined;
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
const CONFIRMATION = /^p?(un)?subscribe$/;
/** The H of HTTP, with which no RESP reply begins. */
const HTTP_FIRST_BYTE = 0x48;

export class RespConnection {
  readonly address: Address;
  readonly #socket: Socket;
  /** Resolves with the cause when the connection has failed or was closed. */
  readonly closed: Promise<KvorumError>;
  #timeoutMs: number;
  #pending = new LinkedList<PendingCommand>();
  #unsent: ByteWriter | undefined;
  /** Whether the server began to respond in HTTP; undefined until it has sent anything. */
  #isHttp: boolean | undefined;
  #failure: KvorumError | undefined;
  /** The time at which the server last sent data or drained the socket's write buffer. */
  #lastActivityMs = 0;

  /**
   * Opens a connection. Rejects with UNREACHABLE, with NO_ANSWER after the timeout, or with
   * LOGIN_REFUSED.
   */
  static async open(address: Address, options: ConnectionOptions = {}): Promise<RespConnection> {
    const socketOptions = { ...options, timeoutMs: options.timeoutMs ?? TIMEOUT_MS };
    const overTcp = new RespConnection(address, await openSocket(address, socketOptions), options);
    try {
      return await overTcp.greet(options);
    } catch (error) {
      if (!options.mayBeHttp || !overTcp.#isHttp) throw error;
    }
    const tunnel = await openRedisTunnel(address, socketOptions);
    return new RespConnection(address, tunnel, options).greet(options);
  }

  /** Logs in and sets the protocol, if open() has not. Closes the connection if that fails. */
  async greet({ login, protocol, mayBeHttp }: ConnectionOptions): Promise<RespConnection> {
    const auth = login === undefined ? [] : ['AUTH', login.user, login.password];
    const begin = protocol === 3 ? ['HELLO', '3', ...auth] : auth;
    if (begin.length === 0) {
      // Any reply shows that the port speaks the Redis protocol.
      const probed = mayBeHttp ? await this.send('HELLO') : undefined;
      if (!(probed instanceof ReplyError) || isLoginError(probed)) return this;
      await this.close();
      throw greetingRefused(this.address, probed);
    }
    const reply = await this.send(...begin);
    if (!(reply instanceof ReplyError)) return this;
    await this.close();
    if (isLoginError(reply)) throw loginRefused(reply);
    throw greetingRefused(this.address, reply);
  }

  private constructor(address: Address, socket: Socket, options: ConnectionOptions) {
    this.address = address;
    this.#socket = socket;
    this.#timeoutMs = options.timeoutMs ?? TIMEOUT_MS;
    const onPush = (push: RespValue) => {
      const isReply = options.confirmsByPush && Array.isArray(push) && CONFIRMATION.test(push[0]);
      if (isReply) this.#handleReply(push);
      else options.onPush?.(push);
    };
    const parser = new ReplyParser((reply) => this.#handleReply(reply), onPush);
    socket.setTimeout(this.#timeoutMs);
    socket.on('timeout', () => this.#handleTimeout());
    socket.on('drain', () => {
      this.#lastActivityMs = performance.now();
    });
    socket.on('error', (cause) => this.#fail(connectionError(address, cause)));
    socket.on('close', () => this.#fail(unreachable(address, 'it closed the connection')));
    this.closed = new Promise((resolve) => {
      socket.once('close', () => resolve(this.#failure as KvorumError));
    });
    socket.on('data', (chunk: Buffer) => {
      this.#isHttp ??= chunk[0] === HTTP_FIRST_BYTE;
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
    return this.sendWords(words);
  }

  /** Like send(), for commands that may have more words than a call can have arguments. */
  sendWords(words: readonly (string | Buffer | number)[]): Promise<RespValue> {
    const isFirst = this.#unsent === undefined;
    if (isFirst && !this.#pending.isEmpty) this.#checkTimeout();
    if (this.#failure !== undefined) return Promise.reject(this.#failure);
    return new Promise((resolve, reject) => {
      if (this.#pending.isEmpty) {
        this.#socket.setTimeout(this.#timeoutMs);
        this.#lastActivityMs = performance.now();
      }
      this.#unsent ??= new ByteWriter(INITIAL_BUFFER_BYTES);
      if (isFirst) setImmediate(this.#flush);
      writeCommand(this.#unsent, words);
      this.#pending.add({ resolve, reject });
      if (this.#unsent.length >= SEND_EARLY_BYTES) this.#flush();
    });
  }

  /** Changes how long the server may be silent before later commands fail; 0 is without limit. */
  setTimeout(timeoutMs: number): void {
    this.#timeoutMs = timeoutMs;
  }

  /**
   * Tells the server that no more commands follow. A blocked command then replies as if its time
   * were up, so no element that was popped for it is lost.
   */
  finish(timeoutMs: number): void {
    this.#flush();
    this.#timeoutMs = timeoutMs;
    this.#socket.setTimeout(timeoutMs).end();
  }

  /** Returns the socket, which has switched to another protocol, and stops reading from it. */
  detach(): Socket {
    return this.#socket.setTimeout(0).removeAllListeners('data').removeAllListeners('timeout');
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
    this.#socket.destroy();
    await this.closed;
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
    if (isSending || this.#timeoutMs === 0) return;
    if (performance.now() - this.#lastActivityMs >= this.#timeoutMs) this.#handleTimeout();
  }

  #handleTimeout(): void {
    if (!this.#pending.isEmpty) this.#fail(noAnswer(this.address, this.#timeoutMs));
  }

  #fail(error: KvorumError): void {
    this.#failure ??= error;
    for (const { reject } of this.#pending.toArray()) reject(this.#failure);
    this.#pending = new LinkedList();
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

function greetingRefused(address: Address, { text }: ReplyError): KvorumError {
  const fix = text.includes('requires a client certificate')
    ? 'Provide a certificate that the node trusts (tls.cert and tls.key, --cert and --cert-key).'
    : 'Check the address and its scheme.';
  return new KvorumError('UNREACHABLE', `cannot talk to ${address}: ${text}`, fix);
}
