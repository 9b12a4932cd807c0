// What all typed views of a key have in common: the key, its expiry, and the building of commands.

import { badOption } from '../../base/errors.ts';
import { checkBytes, checkInteger, checkWaitMs, rejectUnknownOptions } from './argument-checks.ts';
import { type Codec, encodeWith } from './codecs.ts';
import type { Executor, Word } from './executor.ts';
import type { CancelSignal } from './kv-reply.ts';
import type { RespValue } from './reply-parser.ts';
import type { Key } from './request-options.ts';
import { scanPages } from './scan-pages.ts';

export interface WaitOptions {
  /** How long to wait for an element; may be Infinity. Default: 0. Other calls are not delayed. */
  readonly waitMs?: number;
  /** Ends the wait. An element that was already removed is still returned, and so is never lost. */
  readonly signal?: CancelSignal;
}

export interface ScanOptions {
  /** A glob pattern, such as `user:*`. */
  readonly match?: string;
}

/** @internal */
export interface BlockingCommand<T> {
  /** Returns the command for this time to wait. For 0 it returns the form that does not block. */
  words(waitMs: number): readonly Word[];
  parse(reply: RespValue): T;
  readonly isRepeatable?: boolean;
}

const SCAN_COUNT = 1_000;

/** A typed view of one key. Creating it sends nothing. */
export class KeyHandle {
  /** @internal */
  protected readonly executor: Executor;
  /** @internal */
  protected readonly keyBytes: Buffer;

  /** @internal */
  constructor(executor: Executor, key: Key) {
    this.executor = executor;
    this.keyBytes = checkBytes('key', key);
  }

  exists(): Promise<boolean> {
    return this.query('EXISTS', noWords, isPositive);
  }

  /** Deletes the whole key. Resolves with whether it existed. */
  delete(): Promise<boolean> {
    return this.modify('DEL', noWords, isPositive);
  }

  /** Lets the key expire after this many milliseconds, or at this time. False if it is missing. */
  expire(when: number | Date): Promise<boolean> {
    if (!(when instanceof Date)) {
      return this.modify('PEXPIRE', () => [checkInteger('the time to live', when, 1)], isPositive);
    }
    return this.modify('PEXPIREAT', () => [checkInteger('the date', when.getTime())], isPositive);
  }

  /** Removes the expiry. Resolves with whether the key had one. */
  persist(): Promise<boolean> {
    return this.modify('PERSIST', noWords, isPositive);
  }

  /** Returns the milliseconds until the key expires: Infinity if never, undefined if missing. */
  ttlMs(): Promise<number | undefined> {
    return this.query('PTTL', noWords, (reply) => {
      if (reply === -2) return undefined;
      return reply === -1 ? Number.POSITIVE_INFINITY : Number(reply);
    });
  }

  /**
   * Runs a command that changes nothing, and so may be retried.
   *
   * @internal
   */
  protected query<T>(command: string, rest: () => Word[], parse: (reply: RespValue) => T) {
    const key = this.keyBytes;
    return this.executor.run(() => {
      return { key, words: [command, key, ...rest()], isRepeatable: true, parse };
    });
  }

  /** @internal */
  protected modify<T>(command: string, rest: () => Word[], parse: (reply: RespValue) => T) {
    const key = this.keyBytes;
    return this.executor.run(() => {
      return { key, words: [command, key, ...rest()], isRepeatable: false, parse };
    });
  }

  /**
   * Runs a command that may wait. Resolves with undefined if it has found nothing.
   *
   * @internal
   */
  protected take<T>(
    options: WaitOptions,
    command: BlockingCommand<T>,
    otherOptions: readonly string[] = [],
  ): Promise<T | undefined> {
    const describe = () => {
      rejectUnknownOptions(options, ['waitMs', 'signal', ...otherOptions]);
      const { isRepeatable = false, parse } = command;
      return { key: this.keyBytes, signal: options.signal, isRepeatable, parse };
    };
    if ((options?.waitMs ?? 0) === 0) {
      const parse = (reply: RespValue) => (isNothing(reply) ? undefined : command.parse(reply));
      return this.executor.run(() => ({ ...describe(), words: command.words(0), parse }));
    }
    return this.executor.wait(() => {
      return { ...describe(), waitMs: checkWaitMs(options.waitMs), wordsFor: command.words };
    });
  }

  /**
   * Rejects, and fails the transaction, if a method that needs several round trips is used in one.
   *
   * @internal
   */
  protected async refuseInTransaction(method: string): Promise<void> {
    if (!this.executor.isQueued) return;
    await this.executor.run(() => {
      const fix = 'Read with kv.watch() before the transaction.';
      throw badOption(`${method}() cannot be part of a transaction`, fix);
    });
  }

  /**
   * Yields the pages of HSCAN, SSCAN or ZSCAN.
   *
   * @internal
   */
  protected async *scanPages(command: string, options: ScanOptions): AsyncGenerator<Buffer[]> {
    await this.refuseInTransaction('scan');
    rejectUnknownOptions(options, ['match']);
    const match =
      options.match === undefined ? [] : ['MATCH', checkBytes('pattern', options.match)];
    yield* scanPages((cursor) => {
      const rest = () => [cursor, ...match, 'COUNT', SCAN_COUNT];
      return this.query(command, rest, (reply) => reply);
    });
  }
}

/** A view of a key whose value or elements have type T. */
export class CodecHandle<T> extends KeyHandle {
  readonly #codec: Codec<T>;

  /** @internal */
  constructor(executor: Executor, key: Key, codec: Codec<T>) {
    super(executor, key);
    this.#codec = codec;
  }

  /** @internal */
  protected readonly encode = (value: T): Buffer => encodeWith(this.#codec, value);

  /** @internal */
  protected readonly decode = (reply: RespValue): T => this.#codec.decode(reply as Buffer);

  /** @internal */
  protected readonly decodeOptional = (reply: RespValue): T | undefined => {
    return reply === null ? undefined : this.decode(reply);
  };

  /** @internal */
  protected readonly decodeAll = (reply: RespValue): T[] => {
    return Array.from(reply as Iterable<RespValue>, this.decode);
  };

  /** @internal */
  protected encodeFields(fields: Readonly<Record<string, T>>): Word[] {
    const isRecord = typeof fields === 'object' && fields !== null && !(Symbol.iterator in fields);
    const entries = isRecord ? Object.entries(fields) : [];
    if (entries.length === 0) throw badOption('there are no fields', 'Pass { field: value, … }.');
    return entries.flatMap(([field, value]) => [field, this.encode(value)]);
  }
}

function isNothing(reply: RespValue): boolean {
  return reply === null || (Array.isArray(reply) && reply.length === 0);
}

/** @internal */
export function noWords(): Word[] {
  return [];
}

/** @internal */
export function isPositive(reply: RespValue): boolean {
  return Number(reply) > 0;
}

/**
 * Splits a flat reply such as `field value field value` into pairs.
 *
 * @internal
 */
export function toPairs<Item>(flat: readonly Item[]): [Item, Item][] {
  return Array.from({ length: flat.length / 2 }, (_, index) => {
    return [flat[2 * index] as Item, flat[2 * index + 1] as Item];
  });
}
