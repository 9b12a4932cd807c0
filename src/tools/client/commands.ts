// The typed commands. The client, a transaction and the view of watch() all offer them, and differ
// only in their executor.

import { createHash } from 'node:crypto';
import { badOption, hasCode } from '../../base/errors.ts';
import { checkArray, checkBytes, checkText, rejectUnknownOptions } from './argument-checks.ts';
import { type Codec, checkCodec, codecs, encodeWith } from './codecs.ts';
import { HashHandle, ListHandle, SetHandle, SortedSetHandle } from './collection-handles.ts';
import type { Executor, Word } from './executor.ts';
import { failureOf } from './failure.ts';
import type { Bytes, CancelSignal } from './kv-reply.ts';
import { ReplyError, type RespValue } from './reply-parser.ts';
import type { Key } from './request-options.ts';
import { StreamHandle } from './stream-handle.ts';
import { CounterHandle, ValueHandle } from './value-handles.ts';

/** A word of a raw command, or an argument of a script. */
export type Argument = string | number | bigint | Uint8Array;

/** A reply of RESP3. Maps become objects, sets become arrays, and integers above 2^53 bigints. */
export type Reply =
  | string
  | Bytes
  | number
  | bigint
  | boolean
  | null
  | readonly Reply[]
  | { readonly [name: string]: Reply };

export interface CommandOptions {
  /** Whether strings in the reply are returned as bytes, instead of being decoded as UTF-8. */
  readonly asBytes?: boolean;
  /** Whether the command may be sent again when its outcome is unknown, as any read may. */
  readonly isIdempotent?: boolean;
  readonly signal?: CancelSignal;
}

export interface ScriptCall extends CommandOptions {
  /** The script's KEYS. */
  readonly keys?: readonly Key[];
  /** The script's ARGV. */
  readonly args?: readonly Argument[];
}

/** Runs a Lua script atomically. */
export type Script<Result> = (call?: ScriptCall) => Promise<Result>;

const COMMAND_OPTIONS = ['asBytes', 'isIdempotent', 'signal'];
const BLOCKING = /^(B[LR]POP|BRPOPLPUSH|BLMOVE|B[LZ]MPOP|BZPOPM(IN|AX)|XREAD(GROUP)?|WAIT(AOF)?)$/;
/** Commands that would change a connection that other calls share, each with its replacement. */
const STATEFUL: readonly (readonly [RegExp, string])[] = [
  [/^[PS]?(UN)?SUBSCRIBE /, 'Use subscribe().'],
  [/^(MULTI|EXEC|DISCARD|WATCH|UNWATCH) /, 'Use transaction() or watch().'],
  [/^(SELECT|AUTH|HELLO) /, 'Pass the keyspace or the user to connect().'],
  [/^(QUIT|RESET|MONITOR|KV\.HTTP|CLIENT (REPLY|TRACKING))\b/, 'Use a Redis client for it.'],
];

/** Typed views of keys, scripts and raw commands. Without a codec, elements are strings. */
export class Commands {
  readonly #executor: Executor;

  /** @internal */
  constructor(executor: Executor) {
    this.#executor = executor;
  }

  /** A key with one value: `await kv.value('session:42').put('ann', { ttlMs: 60_000 })`. */
  value(key: Key): ValueHandle<string>;
  value<T>(key: Key, codec: Codec<T>): ValueHandle<T>;
  value<T>(key: Key, codec?: Codec<T>): ValueHandle<T> {
    return new ValueHandle(this.#executor, key, checkCodec(codec));
  }

  /** A key with a JSON value. `validate` checks what is read; without it, T is taken on trust. */
  json<T = unknown>(key: Key, validate?: (parsed: unknown) => T): ValueHandle<T> {
    if (validate === undefined || typeof validate === 'function') {
      return this.value(key, codecs.json(validate));
    }
    throw badOption('validate must be a function', 'To write, use kv.json(key).put(value).');
  }

  /** A key with an integer: `await kv.counter('visits').increment()`. */
  counter(key: Key): CounterHandle {
    return new CounterHandle(this.#executor, key);
  }

  hash(key: Key): HashHandle<string>;
  hash<T>(key: Key, codec: Codec<T>): HashHandle<T>;
  hash<T>(key: Key, codec?: Codec<T>): HashHandle<T> {
    return new HashHandle(this.#executor, key, checkCodec(codec));
  }

  /** A key with a set of members. To write a single value, use put() or value(). */
  set(key: Key): SetHandle<string>;
  set<T>(key: Key, codec: Codec<T>): SetHandle<T>;
  set<T>(key: Key, codec?: Codec<T>): SetHandle<T> {
    return new SetHandle(this.#executor, key, checkCodec(codec));
  }

  sortedSet(key: Key): SortedSetHandle<string>;
  sortedSet<T>(key: Key, codec: Codec<T>): SortedSetHandle<T>;
  sortedSet<T>(key: Key, codec?: Codec<T>): SortedSetHandle<T> {
    return new SortedSetHandle(this.#executor, key, checkCodec(codec));
  }

  list(key: Key): ListHandle<string>;
  list<T>(key: Key, codec: Codec<T>): ListHandle<T>;
  list<T>(key: Key, codec?: Codec<T>): ListHandle<T> {
    return new ListHandle(this.#executor, key, checkCodec(codec));
  }

  stream(key: Key): StreamHandle<string>;
  stream<T>(key: Key, codec: Codec<T>): StreamHandle<T>;
  stream<T>(key: Key, codec?: Codec<T>): StreamHandle<T> {
    return new StreamHandle(this.#executor, key, checkCodec(codec));
  }

  /** Sends a message to the current subscribers on all nodes, and resolves with their number. */
  publish(channel: string, message: string): Promise<number>;
  publish<T>(channel: string, message: T, codec: Codec<T>): Promise<number>;
  publish<T>(channel: string, message: T, codec?: Codec<T>): Promise<number> {
    return this.#executor.run(() => {
      // Routing by the channel keeps its messages on one connection, and so in order.
      const key = Buffer.from(checkText('a channel', channel));
      const words = ['PUBLISH', key, encodeWith(checkCodec(codec), message)];
      return { key, words, isRepeatable: false, parse: Number };
    });
  }

  /** Returns a function that runs a Lua script. The source is sent only if a node lacks it. */
  script<Result = Reply>(source: string): Script<Result> {
    const digest = createHash('sha1').update(checkText('a script', source)).digest('hex');
    const run = (start: readonly Word[], call: ScriptCall) => {
      return this.#executor.run(() => {
        rejectUnknownOptions(call, ['keys', 'args', ...COMMAND_OPTIONS]);
        const keys = checkArray('keys', call.keys ?? []).map((key) => checkBytes('key', key));
        const args = checkArray('args', call.args ?? []).map(toWord);
        const words = [...start, keys.length, ...keys, ...args];
        return { key: keys[0], words, ...describeReply<Result>(call) };
      });
    };
    return (call = {}) => {
      if (this.#executor.isQueued) return run(['EVAL', source], call);
      return run(['EVALSHA', digest], call).catch((error) => {
        if (!hasCode(error, 'BAD_OPTION') || !error.message.startsWith('NOSCRIPT No')) throw error;
        return run(['EVAL', source], call);
      });
    };
  }

  /**
   * Sends any Redis command: `await kv.command<number>(['PFADD', 'visitors', 'ann'])`. A blocking
   * command gets its own connection. Commands that change their connection are rejected.
   */
  command<Result = Reply>(
    words: readonly Argument[],
    options: CommandOptions = {},
  ): Promise<Result> {
    return this.#executor.run(() => {
      rejectUnknownOptions(options, COMMAND_OPTIONS);
      const all = checkArray('a command', words).map(toWord);
      const [first, second = ''] = all;
      if (first === undefined) throw badOption('the command is empty', "Pass ['NAME', …].");
      const name = String(first).toUpperCase();
      const start = name === 'CLIENT' ? `${name} ${String(second).toUpperCase()}` : `${name} `;
      const [, fix] = STATEFUL.find(([pattern]) => pattern.test(start)) ?? [];
      if (fix !== undefined)
        throw badOption(`${start.trim()} would change a shared connection`, fix);
      // The first argument is usually the key. A wrong guess costs only a hop between nodes.
      const guess = /^(EVAL|FCALL)/.test(name) ? all[3] : all[1];
      const key = Buffer.isBuffer(guess) ? guess : Buffer.from(String(guess ?? ''));
      return { key, words: all, mayBlock: BLOCKING.test(name), ...describeReply<Result>(options) };
    });
  }
}

function toWord(argument: Argument): Word {
  const isNumber = typeof argument === 'number' || typeof argument === 'bigint';
  return isNumber ? String(argument) : checkBytes('word of a command', argument);
}

function describeReply<Result>({ asBytes = false, isIdempotent, signal }: CommandOptions) {
  const parse = (reply: RespValue) => toReply(reply, asBytes) as Result;
  return { isRepeatable: isIdempotent === true, signal, parse };
}

function toReply(reply: RespValue, asBytes: boolean): Reply {
  if (typeof reply !== 'object' || reply === null) return reply;
  if (Buffer.isBuffer(reply)) return asBytes ? reply : reply.toString();
  if (reply instanceof ReplyError) throw failureOf(reply).error;
  if (reply instanceof Map) {
    const entries = [...reply].map(([name, value]) => [String(name), toReply(value, asBytes)]);
    return Object.fromEntries(entries);
  }
  return Array.from(reply as Iterable<RespValue>, (item) => toReply(item, asBytes));
}
