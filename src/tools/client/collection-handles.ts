// Typed views of hashes, sets, sorted sets and lists. Each method names its Redis command.

import { badOption } from '../../base/errors.ts';
import {
  checkArray,
  checkBytes,
  checkInteger,
  checkText,
  rejectUnknownOptions,
} from './argument-checks.ts';
import type { Word } from './executor.ts';
import {
  CodecHandle,
  isPositive,
  noWords,
  type ScanOptions,
  toPairs,
  type WaitOptions,
} from './key-handle.ts';
import type { RespValue } from './reply-parser.ts';
import type { Key } from './request-options.ts';
import { parseCount } from './value-handles.ts';

/** A hash, whose fields have values of type T. */
export class HashHandle<T> extends CodecHandle<T> {
  /** HGET */
  get(field: string): Promise<T | undefined> {
    return this.query('HGET', () => [checkField(field)], this.decodeOptional);
  }

  /** Returns the values in the order of `fields` (HMGET). */
  getMany(fields: readonly string[]): Promise<(T | undefined)[]> {
    const rest = () => checkArray('fields', fields).map(checkField);
    return this.query('HMGET', rest, (reply) => (reply as RespValue[]).map(this.decodeOptional));
  }

  /** Returns the whole hash (HGETALL). For a large hash, use scan(). */
  getAll(): Promise<Record<string, T>> {
    return this.query('HGETALL', noWords, (reply) => {
      const entries = [...(reply as Map<string, RespValue>)];
      return Object.fromEntries(entries.map(([field, value]) => [field, this.decode(value)]));
    });
  }

  /** Writes these fields and keeps the others (HSET). Resolves with the number of new fields. */
  put(fields: Readonly<Record<string, T>>): Promise<number> {
    return this.modify('HSET', () => this.encodeFields(fields), Number);
  }

  /** Resolves with the number of fields that existed (HDEL). */
  remove(...fields: string[]): Promise<number> {
    return this.modify('HDEL', () => fields.map(checkField), Number);
  }

  /** HEXISTS */
  has(field: string): Promise<boolean> {
    return this.query('HEXISTS', () => [checkField(field)], isPositive);
  }

  /** Adds to an integer field and resolves with the result (HINCRBY). */
  increment(field: string, amount = 1): Promise<number> {
    const rest = () => [checkField(field), checkInteger('the amount', amount)];
    return this.modify('HINCRBY', rest, parseCount);
  }

  /** HLEN */
  size(): Promise<number> {
    return this.query('HLEN', noWords, Number);
  }

  /** Iterates over the fields, a page at a time (HSCAN). */
  async *scan(options: ScanOptions = {}): AsyncGenerator<[field: string, value: T], void> {
    for await (const page of this.scanPages('HSCAN', options)) {
      for (const [field, value] of toPairs(page)) yield [String(field), this.decode(value)];
    }
  }
}

/** A set. Members are equal if their encoded bytes are. */
export class SetHandle<T> extends CodecHandle<T> {
  /** Resolves with the number of new members (SADD). */
  add(...members: T[]): Promise<number> {
    return this.modify('SADD', () => members.map(this.encode), Number);
  }

  /** Resolves with the number of members that existed (SREM). */
  remove(...members: T[]): Promise<number> {
    return this.modify('SREM', () => members.map(this.encode), Number);
  }

  /** SISMEMBER */
  has(member: T): Promise<boolean> {
    return this.query('SISMEMBER', () => [this.encode(member)], isPositive);
  }

  /** Returns all members (SMEMBERS). For a large set, use scan(). */
  members(): Promise<T[]> {
    return this.query('SMEMBERS', noWords, this.decodeAll);
  }

  /** Removes and returns a random member (SPOP). */
  pop(): Promise<T | undefined> {
    return this.modify('SPOP', noWords, this.decodeOptional);
  }

  /** SCARD */
  size(): Promise<number> {
    return this.query('SCARD', noWords, Number);
  }

  /** Iterates over the members, a page at a time (SSCAN). */
  async *scan(options: ScanOptions = {}): AsyncGenerator<T, void> {
    for await (const page of this.scanPages('SSCAN', options)) yield* page.map(this.decode);
  }
}

export interface Scored<T> {
  readonly member: T;
  readonly score: number;
}

export interface ScoreRange {
  /** The lowest score, inclusive. Default: -Infinity. */
  readonly min?: number;
  /** The highest score, inclusive. Default: Infinity. */
  readonly max?: number;
}

export interface RankOptions {
  /** Whether the highest score comes first. */
  readonly reverse?: boolean;
}

export interface SortedRangeOptions extends ScoreRange, RankOptions {
  /** Number of members to skip. */
  readonly offset?: number;
  /** Maximum number of members. */
  readonly count?: number;
}

/** A set whose members are ordered by their scores. */
export class SortedSetHandle<T> extends CodecHandle<T> {
  /** Adds a member or changes its score (ZADD). Resolves with whether the member is new. */
  add(member: T, score: number): Promise<boolean> {
    return this.modify('ZADD', () => [formatScore(score), this.encode(member)], isPositive);
  }

  /** Like add(), for several members. Resolves with the number of new members. */
  addMany(entries: readonly Scored<T>[]): Promise<number> {
    const toWords = ({ member, score }: Scored<T>) => [formatScore(score), this.encode(member)];
    return this.modify('ZADD', () => checkArray('entries', entries).flatMap(toWords), Number);
  }

  /** Adds to the score of a member and resolves with the result (ZINCRBY). */
  increment(member: T, amount = 1): Promise<number> {
    return this.modify('ZINCRBY', () => [formatScore(amount), this.encode(member)], parseScore);
  }

  /** Resolves with the number of members that existed (ZREM). */
  remove(...members: T[]): Promise<number> {
    return this.modify('ZREM', () => members.map(this.encode), Number);
  }

  /** Removes the members with scores in a range, and resolves with their number. */
  removeRange(range: ScoreRange): Promise<number> {
    return this.modify('ZREMRANGEBYSCORE', () => rangeWords(range), Number);
  }

  /** ZSCORE */
  score(member: T): Promise<number | undefined> {
    const parse = (reply: RespValue) => (reply === null ? undefined : parseScore(reply));
    return this.query('ZSCORE', () => [this.encode(member)], parse);
  }

  /** Returns the position of a member, counted from 0 (ZRANK). */
  rank(member: T, options: RankOptions = {}): Promise<number | undefined> {
    const rest = () => {
      rejectUnknownOptions(options, ['reverse']);
      return [this.encode(member)];
    };
    const parse = (reply: RespValue) => (reply === null ? undefined : Number(reply));
    return this.query(options?.reverse ? 'ZREVRANK' : 'ZRANK', rest, parse);
  }

  /** Returns members in order (ZRANGE). The top ten are `range({ reverse: true, count: 10 })`. */
  range(options: SortedRangeOptions = {}): Promise<Scored<T>[]> {
    const rest = () => {
      rejectUnknownOptions(options, ['min', 'max', 'reverse', 'offset', 'count']);
      const { reverse, offset = 0, count, ...range } = options;
      const bounds = reverse ? [...rangeWords(range).reverse(), 'REV'] : rangeWords(range);
      const limit = count === undefined ? -1 : checkInteger('count', count, 0);
      return [
        ...bounds,
        'BYSCORE',
        'LIMIT',
        checkInteger('offset', offset, 0),
        limit,
        'WITHSCORES',
      ];
    };
    return this.query('ZRANGE', rest, (reply) => (reply as RespValue[]).map(this.#parseScored));
  }

  /** Counts the members, by default all (ZCOUNT). */
  size(range: ScoreRange = {}): Promise<number> {
    return this.query('ZCOUNT', () => rangeWords(range), Number);
  }

  /** Removes and returns the member with the lowest score (ZPOPMIN, BZPOPMIN). */
  popMin(options: WaitOptions = {}): Promise<Scored<T> | undefined> {
    return this.#pop('ZPOPMIN', options);
  }

  /** Removes and returns the member with the highest score (ZPOPMAX, BZPOPMAX). */
  popMax(options: WaitOptions = {}): Promise<Scored<T> | undefined> {
    return this.#pop('ZPOPMAX', options);
  }

  /** Iterates over the members in no particular order, a page at a time (ZSCAN). */
  async *scan(options: ScanOptions = {}): AsyncGenerator<Scored<T>, void> {
    for await (const page of this.scanPages('ZSCAN', options)) {
      yield* toPairs(page).map(this.#parseScored);
    }
  }

  #pop(command: string, options: WaitOptions): Promise<Scored<T> | undefined> {
    const words = (waitMs: number) => popWords(command, this.keyBytes, waitMs);
    return this.take(options, { words, parse: this.#parseScored });
  }

  /** Parses a reply that ends with a member and its score. */
  readonly #parseScored = (reply: RespValue): Scored<T> => {
    const [member = null, score = null] = (reply as RespValue[]).slice(-2);
    return { member: this.decode(member), score: parseScore(score) };
  };
}

/** A list. As a queue, it is filled with pushBack() and emptied with popFront(). */
export class ListHandle<T> extends CodecHandle<T> {
  /** Appends elements, and resolves with the new length (RPUSH). */
  pushBack(...elements: T[]): Promise<number> {
    return this.modify('RPUSH', () => elements.map(this.encode), Number);
  }

  /** Prepends the elements one by one, and resolves with the new length (LPUSH). */
  pushFront(...elements: T[]): Promise<number> {
    return this.modify('LPUSH', () => elements.map(this.encode), Number);
  }

  /** Removes and returns the first element (LPOP, BLPOP). */
  popFront(options: WaitOptions = {}): Promise<T | undefined> {
    return this.#pop('LPOP', options);
  }

  /** Removes and returns the last element (RPOP, BRPOP). */
  popBack(options: WaitOptions = {}): Promise<T | undefined> {
    return this.#pop('RPOP', options);
  }

  /** Moves the first element to the end of another list, and returns it (LMOVE, BLMOVE). */
  moveTo(destination: Key, options: WaitOptions = {}): Promise<T | undefined> {
    const words = (waitMs: number) => {
      const rest = [this.keyBytes, checkBytes('key', destination), 'LEFT', 'RIGHT'];
      return waitMs === 0 ? ['LMOVE', ...rest] : ['BLMOVE', ...rest, waitMs / 1_000];
    };
    return this.take(options, { words, parse: this.decode });
  }

  /** Returns an element. A negative index counts from the end (LINDEX). */
  at(index: number): Promise<T | undefined> {
    return this.query('LINDEX', () => [checkInteger('the index', index)], this.decodeOptional);
  }

  /** Returns the elements from `first` to `last`, both inclusive (LRANGE). */
  range(first = 0, last = -1): Promise<T[]> {
    return this.query('LRANGE', () => indexWords(first, last), this.decodeAll);
  }

  /** Keeps only the elements from `first` to `last`, both inclusive (LTRIM). */
  trim(first: number, last: number): Promise<void> {
    return this.modify(
      'LTRIM',
      () => indexWords(first, last),
      () => undefined,
    );
  }

  /** Removes the first `count` equal elements, by default all; resolves with their number. */
  remove(element: T, count?: number): Promise<number> {
    const limit = () => (count === undefined ? 0 : checkInteger('count', count, 1));
    return this.modify('LREM', () => [limit(), this.encode(element)], Number);
  }

  /** LLEN */
  size(): Promise<number> {
    return this.query('LLEN', noWords, Number);
  }

  #pop(command: string, options: WaitOptions): Promise<T | undefined> {
    const words = (waitMs: number) => popWords(command, this.keyBytes, waitMs);
    const parse = (reply: RespValue) => this.decode(Array.isArray(reply) ? reply[1] : reply);
    return this.take(options, { words, parse });
  }
}

function checkField(field: string): string {
  return checkText('a field', field);
}

function popWords(command: string, key: Buffer, waitMs: number): Word[] {
  return waitMs === 0 ? [command, key] : [`B${command}`, key, waitMs / 1_000];
}

function indexWords(first: number, last: number): Word[] {
  return [checkInteger('the first index', first), checkInteger('the last index', last)];
}

function rangeWords(range: ScoreRange): Word[] {
  rejectUnknownOptions(range, ['min', 'max']);
  const { min = Number.NEGATIVE_INFINITY, max = Number.POSITIVE_INFINITY } = range;
  return [formatScore(min), formatScore(max)];
}

function formatScore(score: number): string {
  if (typeof score === 'number' && !Number.isNaN(score))
    return `${score}`.replace('Infinity', 'inf');
  throw badOption(`a score must be a number, not ${String(score)}`, 'Correct the call.');
}

function parseScore(reply: RespValue): number {
  return typeof reply === 'number' ? reply : Number(String(reply).replace('inf', 'Infinity'));
}
