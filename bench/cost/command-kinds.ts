// The commands whose cost is counted, each with its data set. All choices come from a seeded
// generator, so every run sends the same commands.

import { command, type Request } from '../load/request.ts';
import {
  hasLength,
  isCount,
  isFlag,
  isInteger,
  isOk,
  isValue,
  readSession,
  request,
  VALUE,
  writeSession,
} from '../workloads/short-commands.ts';

/** Returns a random integer below `count`. */
type Choose = (count: number) => number;

export interface DataSet {
  readonly count: number;
  write(id: number): Request;
}

export interface CommandKind {
  /** The number of measured operations. */
  readonly count: number;
  readonly dataSet?: DataSet;
  create(choose: Choose): Request;
}

const KEYS = 20_000;
const KEYS_PER_COMMAND = 20;
const SESSIONS = 10_000;
const HASHES = 1_000;
/** The number of possible fields, members and scores. */
const ELEMENTS = 100_000;
const RATE_LIMITER =
  "local count = redis.call('INCR', KEYS[1]) " +
  "if count == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end return count";

const STRINGS: DataSet = {
  count: KEYS,
  write: (id) => request(['SET', `key:${id}`, VALUE], isOk),
};

const SMALL_HASHES: DataSet = {
  count: SESSIONS,
  write: (id) => writeSession(`${id}`),
};

const LARGE_HASHES: DataSet = {
  count: HASHES,
  write(id) {
    const fields = repeat(25, (index) => [`f${index * 4_000}`, VALUE]);
    return request(['HSET', `hash:${id}`, ...fields], isInteger);
  },
};

const SORTED_SET: DataSet = {
  count: 250,
  write(id) {
    const members = repeat(100, (index) => {
      const score = 4 * (100 * id + index);
      return [`${score}`, `m${score}`];
    });
    return request(['ZADD', 'board', ...members], isInteger);
  },
};

/** In an empty list, the pushes and pops of a batch would cancel out, and nothing be replicated. */
const BACKLOG: DataSet = {
  count: 50,
  write: () => request(['LPUSH', 'jobs', ...repeat(100, () => [VALUE])], isCount),
};

export const COMMAND_KINDS = {
  get: {
    count: 80_000,
    dataSet: STRINGS,
    create: (choose) => request(['GET', `key:${choose(KEYS)}`], isValue),
  },
  set: { count: 40_000, dataSet: STRINGS, create: (choose) => STRINGS.write(choose(KEYS)) },
  exists: {
    count: 32_000,
    dataSet: STRINGS,
    create: (choose) => request(['EXISTS', `key:${choose(KEYS)}`], isCount),
  },
  ttl: {
    count: 32_000,
    dataSet: STRINGS,
    create: (choose) => request(['TTL', `key:${choose(KEYS)}`], (reply) => reply === -1),
  },
  mget: {
    count: 3_200,
    dataSet: STRINGS,
    create(choose) {
      const keys = repeat(KEYS_PER_COMMAND, () => [`key:${choose(KEYS)}`]);
      return request(['MGET', ...keys], hasLength(KEYS_PER_COMMAND));
    },
  },
  mset: {
    count: 1_600,
    dataSet: STRINGS,
    create(choose) {
      const pairs = repeat(KEYS_PER_COMMAND, () => [`key:${choose(KEYS)}`, VALUE]);
      return request(['MSET', ...pairs], isOk);
    },
  },
  incr: { count: 24_000, create: (choose) => request(['INCR', `n:${choose(KEYS)}`], isCount) },
  exec: {
    count: 9_600,
    create(choose) {
      const tag = `{${choose(KEYS)}}`;
      const transfer = command('DECRBY', `${tag}a`, '1') + command('INCRBY', `${tag}b`, '1');
      const exec = request(['EXEC'], hasLength(2));
      return { ...exec, text: command('MULTI') + transfer + exec.text, commandCount: 4 };
    },
  },
  script: {
    count: 12_000,
    create: (choose) =>
      request(['EVAL', RATE_LIMITER, '1', `r:${choose(KEYS)}`, '3600000'], isCount),
  },
  hgetall: {
    count: 24_000,
    dataSet: SMALL_HASHES,
    create: (choose) => readSession(`${choose(SESSIONS)}`),
  },
  zscore: {
    count: 24_000,
    dataSet: SORTED_SET,
    create: (choose) =>
      request(['ZSCORE', 'board', `m${4 * choose(ELEMENTS / 4)}`], (score) => score !== null),
  },
  hset: {
    count: 8_000,
    dataSet: LARGE_HASHES,
    create: (choose) =>
      request(['HSET', `hash:${choose(HASHES)}`, `f${choose(ELEMENTS)}`, VALUE], isFlag),
  },
  zadd: {
    count: 8_000,
    dataSet: SORTED_SET,
    create: (choose) =>
      request(['ZADD', 'board', `${choose(ELEMENTS)}`, `m${choose(ELEMENTS)}`], isFlag),
  },
  list: {
    count: 12_000,
    dataSet: BACKLOG,
    create() {
      const pop = request(['RPOP', 'jobs'], isValue);
      return { ...pop, text: command('LPUSH', 'jobs', VALUE) + pop.text, commandCount: 2 };
    },
  },
} satisfies Record<string, CommandKind>;

export type KindName = keyof typeof COMMAND_KINDS;

function repeat(count: number, wordsOf: (index: number) => string[]): string[] {
  return Array.from({ length: count }, (_, index) => wordsOf(index)).flat();
}
