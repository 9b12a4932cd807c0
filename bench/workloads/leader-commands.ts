// The short commands of the benchmark `targets`. Connections share the keys, so a reply is verified
// by its type and range.

import type { RespValue } from '../../src/client/reply-parser.ts';
import { command, type Request, type Workload, wrongReply } from '../load/request.ts';

export interface CommandRow {
  readonly label: string;
  readonly pipeline: number;
  readonly workload: Workload;
}

export const KEY_COUNT = 10_000;
const VALUE = 'v'.repeat(100);
const RATE_LIMITER =
  "local n = redis.call('INCR', KEYS[1]) " +
  "if n == 1 then redis.call('PEXPIRE', KEYS[1], 60000) end return n";

type Check = (reply: RespValue) => boolean;

const isOk: Check = (reply) => reply === 'OK';
const isCount: Check = (reply) => typeof reply === 'number' && reply >= 1;
const isFlag: Check = (reply) => reply === 0 || reply === 1;
const isValue: Check = (reply) => String(reply) === VALUE;

let sequence = 0;
const nextOf = (count = KEY_COUNT) => `${sequence++ % count}`;
const anyOf = (count: number) => `${Math.floor(Math.random() * count)}`;

function request(words: readonly string[], check: Check, next?: Request): Request {
  const [name = ''] = words;
  return {
    text: command(...words),
    isWrite: name !== 'GET',
    verify(reply) {
      if (!check(reply)) throw wrongReply(name, reply, 'a valid reply');
      return next;
    },
  };
}

function setThenDelete(): Request {
  const key = `deleted:${sequence++}`;
  return request(['SET', key, VALUE], isOk, request(['DEL', key], isCount));
}

function pushThenPop(): Request {
  const key = `list:${anyOf(100)}`;
  return request(['LPUSH', key, VALUE], isCount, request(['RPOP', key], isValue));
}

function transaction(): Request {
  const tag = `{${nextOf()}}`;
  const exec = request(['EXEC'], (reply) => Array.isArray(reply) && reply.length === 2);
  const queued = command('INCR', `${tag}count`) + command('SET', `${tag}last`, VALUE);
  return { ...exec, text: command('MULTI') + queued + exec.text, commandCount: 4 };
}

const row = (label: string, pipeline: number, workload: Workload): CommandRow => {
  return { label, pipeline, workload };
};

export const COMMAND_ROWS = {
  incr: row('INCR of many keys', 1, () => request(['INCR', `count:${nextOf()}`], isCount)),
  hot: row('INCR of one key, P=16', 16, () => request(['INCR', 'count'], isCount)),
  del: row('SET then DEL', 1, setThenDelete),
  exec: row('short EXEC', 1, transaction),
  script: row('short script', 1, () => {
    return request(['EVAL', RATE_LIMITER, '1', `limit:${anyOf(1_000)}`], isCount);
  }),
  list: row('LPUSH then RPOP', 1, pushThenPop),
  hset: row('HSET', 1, () => request(['HSET', `hash:${anyOf(100)}`, anyOf(100), VALUE], isFlag)),
  zadd: row('ZADD', 1, () => {
    return request(['ZADD', `ranks:${anyOf(100)}`, anyOf(1_000_000), anyOf(100)], isFlag);
  }),
  set: row('SET, P=16', 16, () => request(['SET', `plain:${nextOf()}`, VALUE], isOk)),
  get: row('GET, P=16', 16, () => request(['GET', `plain:${nextOf()}`], isValue)),
} as const;
