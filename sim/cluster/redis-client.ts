// One connection of a Redis client in a simulated world. It sends commands, pipelined if the caller
// does not wait, and returns the replies as JavaScript values. It never reconnects or retries,
// because a new connection would silently lose the state of MULTI, WATCH, SUBSCRIBE and tracking.
// After a crash, the caller must reconnect.

import { assert } from '../../src/base/assert.ts';
import { ReplyError, ReplyParser, type RespValue } from '../../src/tools/client/reply-parser.ts';
import type { SimWorld } from '../world/sim-host.ts';
import type { ClientEnd, SimSocket } from './sim-socket.ts';

export { ReplyError };

/**
 * A decoded reply. Simple and bulk strings are Latin-1 strings, maps are objects and sets are
 * arrays.
 */
export type Value =
  | string
  | number
  | bigint
  | boolean
  | null
  | ReplyError
  | readonly Value[]
  | { readonly [name: string]: Value };

export type Word = string | number | Buffer;

/** The reply to a command whose connection closed after it was sent. The command may have run. */
export const CONNECTION_LOST = new ReplyError('LOST the connection closed before the reply');
/**
 * The reply to a command on a connection that was already closed or refused. The command has not
 * run.
 */
export const NOT_SENT = new ReplyError('NOTSENT the connection is closed');

/**
 * Delay before a command on a closed connection fails, so that simulated time advances even if a
 * client retries in a loop.
 */
const NOT_SENT_MS = 1;
const SUBSCRIPTION = /^[ps]?(un)?subscribe$/;
const MONITOR_LINE = /^\d+\.\d{6} \[\d+ /;
const MESSAGE = /^[ps]?message$/;

interface Pending {
  readonly command: string;
  /** Number of confirmations still expected, if the command changes subscriptions. */
  confirmations: number;
  readonly resolve: (reply: Value) => void;
}

export class RedisClient {
  readonly node: string;
  /** Pub/sub messages, invalidations and MONITOR lines, in order of arrival. */
  readonly pushes: (readonly Value[])[] = [];
  /** Called for each push, in order with the `onReply` calls of request(). */
  onPush: (push: readonly Value[]) => void = () => undefined;
  onClose: () => void = () => undefined;
  /** Called for each command that is sent. The returned function is called with its reply. */
  onRequest: ((command: string, words: readonly Word[]) => (reply: Value) => void) | undefined;
  readonly #world: SimWorld;
  readonly #pending: Pending[] = [];
  #socket: SimSocket | undefined;
  /** The commands that sendTogether() collects. */
  #unsent: Buffer[] | undefined;
  #isSubscribed = false;
  #isMonitor = false;

  /** `open` returns undefined if the node refuses the connection. */
  constructor(world: SimWorld, node: string, open: (end: ClientEnd) => SimSocket | undefined) {
    this.node = node;
    this.#world = world;
    const parser = new ReplyParser(
      (reply) => this.#receive(plainValue(reply), false),
      (push) => this.#receive(plainValue(push), true),
    );
    this.#socket = open({
      onData: (bytes) => {
        if (!this.isClosed) parser.push(bytes);
      },
      onClose: () => this.close(),
    });
  }

  get isClosed(): boolean {
    return this.#socket === undefined;
  }

  /**
   * Sends a command and resolves with its reply; error replies are returned as values. SUBSCRIBE
   * and related commands resolve with their last confirmation, and must list their channels
   * explicitly.
   */
  send(...words: readonly Word[]): Promise<Value> {
    return new Promise((resolve) => this.request(words, resolve));
  }

  /** Like send(), for callers that need the exact order of replies and pushes. */
  request(words: readonly Word[], onReply: (reply: Value) => void): void {
    if (this.#socket === undefined) {
      this.#world.after(NOT_SENT_MS, 'a command is not sent', () => onReply(NOT_SENT));
      return;
    }
    const command = String(words[0]).toLowerCase();
    this.#isMonitor ||= command === 'monitor';
    const confirmations = SUBSCRIPTION.test(command) ? words.length - 1 : 0;
    const record = this.onRequest?.(command, words);
    const resolve = (reply: Value) => {
      record?.(reply);
      onReply(reply);
    };
    this.#pending.push({ command, confirmations, resolve });
    if (this.#unsent === undefined) this.#socket.toServer(encodeCommand(words));
    else this.#unsent.push(encodeCommand(words));
  }

  /** Like send() for each command, but all commands arrive in one chunk. */
  sendTogether(commands: readonly (readonly Word[])[]): Promise<Value[]> {
    this.#unsent = [];
    const replies = commands.map((words) => this.send(...words));
    this.#socket?.toServer(Buffer.concat(this.#unsent));
    this.#unsent = undefined;
    return Promise.all(replies);
  }

  /** Closes the sending side only, as `nc` does. The replies still arrive. */
  endInput(): void {
    this.#socket?.toServer(null);
  }

  close(): void {
    if (this.#socket === undefined) return;
    this.#socket.toServer(null);
    this.#socket = undefined;
    for (const { resolve } of this.#pending.splice(0)) resolve(CONNECTION_LOST);
    this.onClose();
  }

  #receive(value: Value, isPush: boolean): void {
    if (this.isClosed) return;
    const isMonitored = this.#isMonitor && typeof value === 'string' && MONITOR_LINE.test(value);
    const items: readonly Value[] = Array.isArray(value) ? value : isMonitored ? [value] : [];
    const first = this.#pending[0];
    if (first !== undefined && first.confirmations > 0 && items[0] === first.command) {
      this.#isSubscribed = items[2] !== 0;
      first.confirmations -= 1;
      if (first.confirmations > 0) return;
    } else if (isPush || isMonitored || (this.#isSubscribed && MESSAGE.test(String(items[0])))) {
      this.pushes.push(items);
      this.onPush(items);
      return;
    }
    assert(first !== undefined, 'every reply belongs to a pending command');
    this.#pending.shift();
    first.resolve(value);
  }
}

function encodeCommand(words: readonly Word[]): Buffer {
  const texts = words.map((word) => (Buffer.isBuffer(word) ? word.toString('latin1') : `${word}`));
  const bulks = texts.map((text) => `$${text.length}\r\n${text}\r\n`);
  return Buffer.from(`*${words.length}\r\n${bulks.join('')}`, 'latin1');
}

function plainValue(value: RespValue): Value {
  if (Buffer.isBuffer(value)) return value.toString('latin1');
  if (Array.isArray(value) || value instanceof Set) return [...value].map(plainValue);
  if (!(value instanceof Map)) return value as Value;
  return Object.fromEntries([...value].map(([name, each]) => [String(name), plainValue(each)]));
}
