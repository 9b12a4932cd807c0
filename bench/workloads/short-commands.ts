// The short commands that are measured with all data in memory. Connections share the keys, so a
// reply is verified by its type and range.

import type { RespValue } from '../../src/tools/client/reply-parser.ts';
import type { Endpoint } from '../load/load-connection.ts';
import { command, type Request, type Workload, wrongReply } from '../load/request.ts';
import { writeAll } from './records.ts';

export interface ShortCommand {
  readonly label: string;
  readonly pipeline: number;
  /** Returns an operation. The keys of plain commands and counters end with `id`, one of `ids`. */
  create(id: string, ids: readonly string[]): Request;
  /** Returns the write of the key that the operation reads, unless that is a plain key. */
  prepare?(id: string): Request;
  /** The number of those writes, if it is not the number of ids. */
  readonly preparedCount?: number;
}

export const VALUE = 'v'.repeat(100);
const RATE_LIMITER =
  "local n = redis.call('INCR', KEYS[1]) " +
  "if n == 1 then redis.call('PEXPIRE', KEYS[1], 60000) end return n";

const READS = new Set(['GET', 'MGET', 'HGETALL', 'HGET', 'ZSCORE', 'EXISTS', 'TTL']);
const MGET_KEYS = 20;
/** A large collection has 100,000 elements. */
const LARGE = { writes: 1_000, elementsPerWrite: 100 };

type Check = (reply: RespValue) => boolean;

export const isOk: Check = (reply) => reply === 'OK';
export const isInteger: Check = (reply) => typeof reply === 'number';
export const isCount: Check = (reply) => typeof reply === 'number' && reply >= 1;
export const isFlag: Check = (reply) => reply === 0 || reply === 1;
export const isValue: Check = (reply) => String(reply) === VALUE;

export function hasLength(length: number): Check {
  return (reply) => Array.isArray(reply) && reply.length === length && !reply.includes(null);
}

let deletedCount = 0;
const anyOf = (count: number) => `${Math.floor(Math.random() * count)}`;

export function request(words: readonly string[], check: Check, next?: Request): Request {
  const [name = ''] = words;
  return {
    text: command(...words),
    isWrite: !READS.has(name),
    verify(reply) {
      if (!check(reply)) throw wrongReply(name, reply, 'a valid reply');
      return next;
    },
  };
}

const set = (id: string) => request(['SET', `plain:${id}`, VALUE], isOk);
const get = (id: string) => request(['GET', `plain:${id}`], isValue);
const increment = (id: string) => request(['INCR', `count:${id}`], isCount);
const limitRate = () => request(['EVAL', RATE_LIMITER, '1', `limit:${anyOf(1_000)}`], isCount);
/** A field that gets its own value again changes no page, so each write has another value. */
const newValue = () => anyOf(1e9).padStart(VALUE.length, 'x');
const setField = () => request(['HSET', `hash:${anyOf(100)}`, anyOf(100), newValue()], isFlag);

export const writeSession = (id: string) =>
  request(['HSET', `session:${id}`, 'user', id, 'cart', VALUE], isInteger);
export const readSession = (id: string) => request(['HGETALL', `session:${id}`], hasLength(4));

const anyElement = () => anyOf(LARGE.writes * LARGE.elementsPerWrite);

/** Returns the numbers of the elements that one write adds to a large collection. */
function elementsOf(write: string): number[] {
  const length = LARGE.elementsPerWrite;
  return Array.from({ length }, (_, at) => Number(write) * length + at);
}

function fillHash(write: string): Request {
  const fields = elementsOf(write).flatMap((number) => [`f${number}`, VALUE]);
  return request(['HSET', 'large:hash', ...fields], isInteger);
}

function fillSortedSet(write: string): Request {
  const members = elementsOf(write).flatMap((number) => [`${number}`, `m${number}`]);
  return request(['ZADD', 'large:zset', ...members], isInteger);
}

const getField = () => request(['HGET', 'large:hash', `f${anyElement()}`], isValue);

function getScore(): Request {
  const score = anyElement();
  return request(['ZSCORE', 'large:zset', `m${score}`], (reply) => String(reply) === score);
}

function getMany(_: string, ids: readonly string[]): Request {
  const keys = Array.from(
    { length: MGET_KEYS },
    () => `plain:${ids[Math.floor(Math.random() * ids.length)]}`,
  );
  return request(['MGET', ...keys], hasLength(MGET_KEYS));
}

function setExpiringField(): Request {
  const field = ['FIELDS', '1', anyOf(100), newValue()];
  return request(['HSETEX', `expiring:${anyOf(100)}`, 'EX', '3600', ...field], isCount);
}

function setScore(): Request {
  return request(['ZADD', `ranks:${anyOf(100)}`, anyOf(1_000_000), anyOf(100)], isFlag);
}

function setThenDelete(): Request {
  const key = `deleted:${deletedCount++}`;
  return request(['SET', key, VALUE], isOk, request(['DEL', key], isCount));
}

function pushThenPop(): Request {
  const key = `list:${anyOf(100)}`;
  return request(['LPUSH', key, VALUE], isCount, request(['RPOP', key], isValue));
}

function transaction(id: string): Request {
  const exec = request(['EXEC'], hasLength(2));
  const queued = command('INCR', `{${id}}count`) + command('SET', `{${id}}last`, VALUE);
  return { ...exec, text: command('MULTI') + queued + exec.text, commandCount: 4 };
}

export const SHORT_COMMANDS = {
  set16: { label: '`SET`, P=16', pipeline: 16, create: set },
  get16: { label: '`GET`, P=16', pipeline: 16, create: get },
  incr16: { label: '`INCR`, P=16', pipeline: 16, create: increment },
  hset16: { label: '`HSET`, P=16', pipeline: 16, create: setField },
  zadd16: { label: '`ZADD`, P=16', pipeline: 16, create: setScore },
  hgetall16: { label: '`HGETALL`, P=16', pipeline: 16, create: readSession, prepare: writeSession },
  hget16: {
    label: '`HGET` among 100,000, P=16',
    pipeline: 16,
    create: getField,
    prepare: fillHash,
    preparedCount: LARGE.writes,
  },
  zscore16: {
    label: '`ZSCORE` among 100,000, P=16',
    pipeline: 16,
    create: getScore,
    prepare: fillSortedSet,
    preparedCount: LARGE.writes,
  },
  mget: { label: `\`MGET\`, ${MGET_KEYS} keys`, pipeline: 1, create: getMany },
  set: { label: '`SET`', pipeline: 1, create: set },
  get: { label: '`GET`', pipeline: 1, create: get },
  incr: { label: '`INCR`', pipeline: 1, create: increment },
  hot: { label: '`INCR`, one key, P=16', pipeline: 16, create: () => increment('hot') },
  del: { label: '`SET`, `DEL`', pipeline: 1, create: setThenDelete },
  exec: { label: '`EXEC`', pipeline: 1, create: transaction },
  script: { label: '`EVAL`', pipeline: 1, create: limitRate },
  list: { label: '`LPUSH`, `RPOP`', pipeline: 1, create: pushThenPop },
  zadd: { label: '`ZADD`', pipeline: 1, create: setScore },
  hset: { label: '`HSET`', pipeline: 1, create: setField },
  hsetex: { label: '`HSETEX`', pipeline: 1, create: setExpiringField },
} satisfies Record<string, ShortCommand>;

export type ShortCommandName = keyof typeof SHORT_COMMANDS;

export function createKeyIds(count: number): string[] {
  return Array.from({ length: count }, (_, id) => `${id}`);
}

/** Returns a workload that uses the ids in turn. */
export function shortWorkload({ create }: ShortCommand, ids: readonly string[]): Workload {
  let count = 0;
  return () => create(ids[count++ % ids.length] as string, ids);
}

/** Writes the keys that a command reads in addition to the plain keys. */
export async function prepareKeys(
  endpoint: Endpoint,
  { prepare, preparedCount }: ShortCommand,
  ids: readonly string[],
): Promise<void> {
  if (prepare === undefined) return;
  const own = preparedCount === undefined ? ids : createKeyIds(preparedCount);
  await writeAll(endpoint, { count: own.length, write: (index) => prepare(own[index] as string) });
}

/** Writes the keys that GET and MGET read. */
export function writePlainKeys(endpoint: Endpoint, ids: readonly string[]): Promise<void> {
  return writeAll(endpoint, { count: ids.length, write: (index) => set(ids[index] as string) });
}
