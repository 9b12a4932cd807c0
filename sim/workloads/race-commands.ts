// The commands that races.ts runs concurrently on one key (at least one from each command family),
// and the initial states of the key. Values differ by `side`, so that the outcome shows which
// command's write survived.

import type { RedisClient, Value, Word } from '../cluster/redis-client.ts';

export interface RaceKeys {
  /** The key on which the commands race. */
  readonly key: string;
  /** A key in another slot that only this command uses. Its initial value is 7. */
  readonly other: string;
  /** 1 for the first command of the pair, 2 for the second. */
  readonly side: number;
}

export interface RaceCommand {
  readonly name: string;
  run(client: RedisClient, keys: RaceKeys): Promise<Value>;
}

const SWAP = `local old = redis.call('GET', KEYS[1])
  redis.call('SET', KEYS[1], (old or '') .. ARGV[1]) return old`;
const UNLOCK = `if redis.call('GET', KEYS[1]) == '100' then return redis.call('DEL', KEYS[1]) end
  return 0`;

function command(name: string, words: (keys: RaceKeys) => readonly Word[]): RaceCommand {
  return { name, run: (client, keys) => client.send(...words(keys)) };
}

async function transaction(client: RedisClient, commands: readonly Word[][]): Promise<Value> {
  const replies = [['MULTI'], ...commands, ['EXEC']].map((words) => client.send(...words));
  return (await Promise.all(replies)).at(-1) as Value;
}

/** Runs the optimistic WATCH retry loop that client libraries use. */
async function watchAndSet(client: RedisClient, { key, side }: RaceKeys): Promise<Value> {
  for (;;) {
    await client.send('WATCH', key);
    const old = await client.send('GET', key);
    const replies = await transaction(client, [['SET', key, `${old ?? ''}${side}`]]);
    if (replies !== null) return [old, replies];
  }
}

export const RACE_COMMANDS: readonly RaceCommand[] = [
  command('SET', ({ key, side }) => ['SET', key, 20 + side]),
  command('SET EX', ({ key, side }) => ['SET', key, `text${side}`, 'EX', side * 1000]),
  command('MSET', ({ key, other, side }) => ['MSET', key, 30 + side, other, side]),
  command('COPY to', ({ key, other }) => ['COPY', other, key, 'REPLACE']),
  command('GET', ({ key }) => ['GET', key]),
  command('SET NX', ({ key, side }) => ['SET', key, 40 + side, 'NX']),
  command('SET XX', ({ key, side }) => ['SET', key, 50 + side, 'XX']),
  command('SET KEEPTTL', ({ key, side }) => ['SET', key, 60 + side, 'KEEPTTL']),
  command('SET IFEQ', ({ key, side }) => ['SET', key, 70 + side, 'IFEQ', 100]),
  command('GETSET', ({ key, side }) => ['GETSET', key, 80 + side]),
  command('MSETNX', ({ key, side }) => ['MSETNX', key, 90 + side, `{${key}}${side}`, side]),
  command('DEL', ({ key }) => ['DEL', key]),
  command('GETDEL', ({ key }) => ['GETDEL', key]),
  command('EXPIRE', ({ key, side }) => ['EXPIRE', key, 2000 + side * 1000]),
  command('EXPIRE NX', ({ key, side }) => ['EXPIRE', key, 4000 + side * 1000, 'NX']),
  command('GETEX', ({ key, side }) => ['GETEX', key, 'EX', 6000 + side * 1000]),
  command('PERSIST', ({ key }) => ['PERSIST', key]),
  command('INCRBY', ({ key, side }) => ['INCRBY', key, side * 1000]),
  command('INCRBYFLOAT', ({ key, side }) => ['INCRBYFLOAT', key, side / 4]),
  command('APPEND', ({ key, side }) => ['APPEND', key, side]),
  command('SETRANGE', ({ key, side }) => ['SETRANGE', key, side, side + 5]),
  command('SETBIT', ({ key, side }) => ['SETBIT', key, 4 + side, 1]),
  command('BITOP', ({ key, other }) => ['BITOP', 'XOR', key, key, other]),
  command('RENAME from', ({ key, other }) => ['RENAME', key, other]),
  command('RENAMENX to', ({ key, other }) => ['RENAMENX', other, key]),
  command('a script that swaps', ({ key, side }) => ['EVAL', SWAP, 1, key, side]),
  command('a script that unlocks', ({ key }) => ['EVAL', UNLOCK, 1, key]),
  {
    name: 'MULTI',
    run: (client, { key, side }) => {
      return transaction(client, [
        ['INCRBY', key, side * 10_000],
        ['EXPIRE', key, 8000 + side * 1000],
      ]);
    },
  },
  { name: 'WATCH', run: watchAndSet },
];

/** The commands that bring a key into each state. */
export const RACE_STATES: Readonly<Record<string, (key: string) => readonly Word[][]>> = {
  absent: () => [],
  set: (key) => [['SET', key, 100]],
  expiring: (key) => [['SET', key, 100, 'EX', 20_000]],
  renewed: (key) => [
    ['SET', key, 100],
    ['EXPIRE', key, 20_000],
  ],
  counted: (key) => [
    ['INCRBY', key, 99],
    ['INCR', key],
  ],
  deleted: (key) => [
    ['INCR', key],
    ['DEL', key],
  ],
  expired: (key) => [['SET', key, 100, 'PXAT', 1]],
};
