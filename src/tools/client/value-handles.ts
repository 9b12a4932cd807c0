// Typed views of keys that hold one value: any value with a codec, or a counter.

import { badOption, KvorumError } from '../../base/errors.ts';
import { checkInteger, rejectUnknownOptions } from './argument-checks.ts';
import { conflictError } from './contention-error.ts';
import { ATTEMPTS_MAX, backOff, type Word } from './executor.ts';
import { CodecHandle, KeyHandle, noWords } from './key-handle.ts';
import { parseRead, parseWritten } from './kv-reply.ts';
import type { RespValue } from './reply-parser.ts';

/** A transaction would set the expiry even if the key holds no integer. */
const ADD_AND_EXPIRE = `local count = redis.pcall(ARGV[1], KEYS[1], ARGV[2])
if type(count) == 'number' then redis.call('PEXPIRE', KEYS[1], ARGV[3], 'NX') end
return count`;

export interface ExpiryOptions {
  /** Milliseconds until the key expires. */
  readonly ttlMs?: number;
}

export interface ValuePutOptions extends ExpiryOptions {
  /** Write only if the key has no value (`absent`), or has one (`present`). */
  readonly condition?: 'absent' | 'present';
}

export interface ValueUpdateOptions extends ExpiryOptions {
  /** Maximum number of attempts if other clients write to the key concurrently. Default: 20. */
  readonly attemptsMax?: number;
}

const CONDITION_WORDS = new Map([
  [undefined, []],
  ['absent', ['NX']],
  ['present', ['XX']],
]);

/** A key that holds one value of type T. */
export class ValueHandle<T> extends CodecHandle<T> {
  /** Returns the value, or undefined if there is none (GET). */
  get(): Promise<T | undefined> {
    return this.query('GET', noWords, this.decodeOptional);
  }

  /** Replaces the value and its expiry (SET). Resolves with false if the condition did not hold. */
  put(value: T, options: ValuePutOptions = {}): Promise<boolean> {
    const rest = () => {
      rejectUnknownOptions(options, ['ttlMs', 'condition']);
      const condition = CONDITION_WORDS.get(options.condition);
      if (condition === undefined) {
        throw badOption(`unknown condition "${options.condition}"`, 'Use "absent" or "present".');
      }
      return [this.encode(value), ...condition, ...expiryWords('PX', options)];
    };
    return this.modify('SET', rest, (reply) => reply !== null);
  }

  /** Returns the value and deletes the key, so that only one client gets it (GETDEL). */
  getAndDelete(): Promise<T | undefined> {
    return this.modify('GETDEL', noWords, this.decodeOptional);
  }

  /**
   * Replaces the value with the result of `change`, and resolves with that. If another client
   * wrote meanwhile, `change` is called again. `siblings` are all concurrent values, the newest
   * first. The expiry stays unless `ttlMs` is given. Rejects with CONFLICT after too many attempts.
   */
  async update(
    change: (current: T | undefined, siblings: readonly T[]) => T | Promise<T>,
    options: ValueUpdateOptions = {},
  ): Promise<T> {
    await this.refuseInTransaction('update');
    rejectUnknownOptions(options, ['ttlMs', 'attemptsMax']);
    const attemptsMax = checkInteger('attemptsMax', options.attemptsMax ?? ATTEMPTS_MAX, 1);
    const newExpiry = expiryWords('TTL', options);
    for (let attempt = 0; attempt < attemptsMax; attempt++) {
      if (attempt > 0) await backOff(attempt, undefined);
      const { values, context, expiresAt } = await this.query('KV.GET', noWords, parseRead);
      const siblings = values.map(this.decode);
      const value = await change(siblings[0], siblings);
      const expiry = newExpiry.length > 0 || !expiresAt ? newExpiry : ['PXAT', expiresAt];
      const condition = ['CONTEXT', context, 'IF', 'unchanged'];
      const rest = () => [this.encode(value), ...condition, ...expiry];
      if ((await this.modify('KV.PUT', rest, parseWritten)).isApplied) return value;
    }
    throw conflictError(attemptsMax);
  }
}

/** A key that holds an integer. A missing key counts as 0. */
export class CounterHandle extends KeyHandle {
  get(): Promise<number> {
    return this.query('GET', noWords, (reply) => parseCount(reply ?? 0));
  }

  /** Replaces the number and its expiry (SET). */
  put(value: number, options: ExpiryOptions = {}): Promise<void> {
    const rest = () => {
      rejectUnknownOptions(options, ['ttlMs']);
      return [checkInteger('a counter', value), ...expiryWords('PX', options)];
    };
    return this.modify('SET', rest, () => undefined);
  }

  /**
   * Adds to the counter and resolves with the result (INCRBY). `ttlMs` applies only if the key has
   * no expiry yet, as a rate limit needs it, and is set atomically by a script. A script needs a
   * majority even in an active-active keyspace.
   */
  increment(amount = 1, options: ExpiryOptions = {}): Promise<number> {
    return this.#add('INCRBY', amount, options);
  }

  /** Subtracts from the counter, like increment(). */
  decrement(amount = 1, options: ExpiryOptions = {}): Promise<number> {
    return this.#add('DECRBY', amount, options);
  }

  #add(command: string, amount: number, options: ExpiryOptions): Promise<number> {
    const key = this.keyBytes;
    return this.executor.run(() => {
      checkInteger('the amount', amount);
      rejectUnknownOptions(options, ['ttlMs']);
      const [, ttlMs] = expiryWords('PX', options);
      const words =
        ttlMs === undefined
          ? [command, key, amount]
          : ['EVAL', ADD_AND_EXPIRE, 1, key, command, amount, ttlMs];
      return { key, words, isRepeatable: false, parse: parseCount };
    });
  }
}

function expiryWords(name: string, { ttlMs }: ExpiryOptions): Word[] {
  return ttlMs === undefined ? [] : [name, checkInteger('ttlMs', ttlMs, 1)];
}

/**
 * Converts a reply to a number. Throws BAD_BYTES instead of rounding it.
 *
 * @internal
 */
export function parseCount(reply: RespValue): number {
  const count = /^-?\d+$/.test(String(reply)) ? Number(String(reply)) : Number.NaN;
  if (Number.isSafeInteger(count)) return count;
  const fix = 'Read the key as text with kv.value(key). An increment has been applied.';
  throw new KvorumError('BAD_BYTES', 'the value is not an integer within ±2^53', fix);
}
