// The types of data that the clients of the run write. Each write adds an item with a new id, so a
// later read can tell which writes are there.

import type { Value, Word } from '../cluster/redis-client.ts';

export type Commands = readonly (readonly Word[])[];

export interface DataType {
  readonly name: string;
  /**
   * The part of the status that speaks for this type. A counter needs a majority only while that
   * is up, so neither part says when it fails.
   */
  readonly reportedAs: 'strings' | 'majority' | undefined;
  write(key: string, id: string): Commands;
  /** Returns a command whose reply is 1 if the item is there. */
  find(key: string, id: string): readonly Word[];
}

const ADD_MEMBER = "return redis.call('SADD', KEYS[1], ARGV[1])";
const FIND_MEMBER = "return redis.call('SISMEMBER', KEYS[1], ARGV[1])";
/** Values of this size soon split a collection into pages. */
const FILLER = 'x'.repeat(200);

export const STRING: DataType = {
  name: 'string',
  reportedAs: 'strings',
  write: (key, id) => [['SET', `${key}:${id}`, 1]],
  find: (key, id) => ['GET', `${key}:${id}`],
};

export const DATA_TYPES: readonly DataType[] = [
  STRING,
  {
    name: 'counter',
    reportedAs: undefined,
    write: (key, id) => [['INCR', `${key}:${id}`]],
    find: (key, id) => ['GET', `${key}:${id}`],
  },
  {
    name: 'hash',
    reportedAs: 'majority',
    write: (key, id) => [['HSET', key, id, FILLER]],
    find: (key, id) => ['HEXISTS', key, id],
  },
  {
    name: 'list',
    reportedAs: 'majority',
    write: (key, id) => [['RPUSH', `${key}:${id}`, FILLER]],
    find: (key, id) => ['LLEN', `${key}:${id}`],
  },
  {
    name: 'sorted set',
    reportedAs: 'majority',
    write: (key, id) => [['ZADD', key, 1, id]],
    find: (key, id) => ['ZSCORE', key, id],
  },
  {
    name: 'stream',
    reportedAs: 'majority',
    write: (key, id) => [['XADD', `${key}:${id}`, '*', 'field', 'value']],
    find: (key, id) => ['XLEN', `${key}:${id}`],
  },
  {
    name: 'document',
    reportedAs: 'majority',
    write: (key, id) => [['JSON.SET', `${key}:${id}`, '$', '{"count":1}']],
    find: (key, id) => ['JSON.GET', `${key}:${id}`, '.count'],
  },
  {
    name: 'script',
    reportedAs: 'majority',
    write: (key, id) => [['EVAL', ADD_MEMBER, 1, key, id]],
    find: (key, id) => ['EVAL', FIND_MEMBER, 1, key, id],
  },
  {
    name: 'transaction',
    reportedAs: 'majority',
    write: (key, id) => [
      ['MULTI'],
      ['SADD', `{${key}}:first`, id],
      ['SADD', `{${key}}:second`, id],
      ['EXEC'],
    ],
    find: (key, id) => ['SISMEMBER', `{${key}}:second`, id],
  },
];

export function isFound(reply: Value): boolean {
  return reply === 1 || reply === '1';
}
