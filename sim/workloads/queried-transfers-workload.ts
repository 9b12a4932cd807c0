// Clients that move money and rename keys in transactions, while other clients query the accounts
// through any node. No transaction changes the total, the number of accounts or the set of tokens.
// So each query has one right reply, unless it sees a part of a transaction.

import { PARALLEL_BYTES_MAX } from '../../src/log/leader/cross-group/batch-commit.ts';
import type { Value, Word } from '../cluster/redis-client.ts';
import type { RedisCluster } from '../cluster/redis-cluster.ts';
import type { SimRandom } from '../world/sim-random.ts';
import { connectToAny, outcomeOf, type Workload, withinTimeout } from './workload.ts';

type Commands = readonly (readonly Word[])[];

const ACCOUNT_COUNT = 8;
/** A coin is an account that has one of two names. */
const COIN_COUNT = 3;
const DOCUMENT_COUNT = ACCOUNT_COUNT + COIN_COUNT;
const BALANCE = 100;
/** Every other account needs pages. */
const PADDINGS = ['', '.'.repeat(3_000)];
const VECTOR = Buffer.from(new Float32Array([1, 2]).buffer);
/** A transaction with such a value does not commit in parallel, but in its home group. */
const FILLER = { chance: 0.08, value: '.'.repeat(PARALLEL_BYTES_MAX) };
const WRITER_COUNT = 3;
const READER_COUNT = 2;

const CREATES = [
  'FT.CREATE accounts PREFIX 1 account: SCHEMA balance NUMERIC token TAG ' +
    'place VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2',
  'FT.CREATE books ON JSON PREFIX 1 book: SCHEMA $.balance AS balance NUMERIC',
].map((text) => text.split(' '));

const SWAP_TOKENS = `
  local first, second = redis.call('HGET', KEYS[1], 'token'), redis.call('HGET', KEYS[2], 'token')
  redis.call('HSET', KEYS[1], 'token', second)
  redis.call('HSET', KEYS[2], 'token', first)`;

interface Query {
  readonly words: readonly Word[];
  /** Reduces a reply to the numbers that no transaction changes. */
  summarize(reply: readonly Value[]): readonly number[];
  readonly expected: readonly number[];
}

const ACCOUNTS = [DOCUMENT_COUNT, DOCUMENT_COUNT * BALANCE];
const BOOKS = [ACCOUNT_COUNT, 0];
const SUM = 'GROUPBY 0 REDUCE COUNT 0 AS count REDUCE SUM 1 @amount AS total';

/** The field `copy` equals the balance, and only the documents have it. */
const QUERIES: Readonly<Record<string, Query>> = {
  count: {
    words: toWords('FT.SEARCH accounts * LIMIT 0 0'),
    summarize: ([total]) => [Number(total)],
    expected: [DOCUMENT_COUNT],
  },
  sum: sumOf('FT.AGGREGATE accounts * APPLY @balance AS amount', ACCOUNTS),
  'sum of loaded values': sumOf('FT.AGGREGATE accounts * LOAD 3 @copy AS amount', ACCOUNTS),
  'sum of JSON': sumOf('FT.AGGREGATE books * APPLY @balance AS amount', BOOKS),
  'sum of loaded JSON': sumOf('FT.AGGREGATE books * LOAD 3 $.copy AS amount', BOOKS),
  documents: listOf(toWords('FT.SEARCH accounts * LIMIT 0 100'), 'copy', ACCOUNTS),
  'JSON documents': listOf(toWords('FT.SEARCH books * RETURN 1 $.copy'), '$.copy', BOOKS),
  neighbors: listOf(
    [
      ...['FT.SEARCH', 'accounts', '(@balance:[-inf +inf])=>[KNN 100 @place $point]'],
      ...toWords('RETURN 1 copy LIMIT 0 100 DIALECT 2 PARAMS 2 point'),
      VECTOR,
    ],
    'copy',
    ACCOUNTS,
  ),
  'first batch of a cursor': listOf(
    toWords('FT.AGGREGATE accounts * LOAD 1 @copy WITHCURSOR COUNT 100'),
    'copy',
    ACCOUNTS,
  ),
  tokens: {
    words: toWords('FT.TAGVALS accounts token'),
    summarize: ({ length }) => [length],
    expected: [DOCUMENT_COUNT],
  },
};

export class QueriedTransfersWorkload implements Workload {
  readonly findings: string[] = [];
  readonly counts = { acknowledged: 0, answered: 0, failed: 0 };
  readonly #cluster: RedisCluster;
  readonly #random: SimRandom;
  readonly #thinkMsMax: number;

  constructor(cluster: RedisCluster, { thinkMsMax }: { readonly thinkMsMax: number }) {
    this.#cluster = cluster;
    this.#random = cluster.world.random.fork('queried transfers');
    this.#thinkMsMax = thinkMsMax;
  }

  async prepare(): Promise<void> {
    const commands: Word[][] = [...CREATES];
    for (let at = 0; at < DOCUMENT_COUNT; at++) {
      const key = at < ACCOUNT_COUNT ? `account:${at}` : `account:coin${at - ACCOUNT_COUNT}:a`;
      const fields = { balance: BALANCE, copy: BALANCE, token: `t${at}`, place: VECTOR };
      commands.push(['HSET', key, ...Object.entries(fields).flat(), 'padding', paddingOf(at)]);
      if (at < ACCOUNT_COUNT) commands.push(['JSON.SET', ...formatBook(at, 0)]);
    }
    for (const command of commands) {
      const reply = await this.#send([command]);
      if (outcomeOf(reply) !== 'ok') throw new Error(`${command[0]}: ${JSON.stringify(reply)}`);
    }
  }

  async run(isFinished: () => boolean): Promise<void> {
    const repeat = async (request: () => Promise<void>) => {
      while (!isFinished()) {
        await request();
        await this.#cluster.world.sleep(this.#random.between(0, this.#thinkMsMax));
      }
    };
    const query = () => this.#query(this.#random.pick(Object.keys(QUERIES)));
    await Promise.all([
      ...Array.from({ length: WRITER_COUNT }, () => repeat(() => this.#write())),
      ...Array.from({ length: READER_COUNT }, () => repeat(query)),
    ]);
  }

  async check(): Promise<void> {
    const { failed } = this.counts;
    for (const name of Object.keys(QUERIES)) await this.#query(name);
    if (this.counts.failed > failed) this.findings.push('failed query: on a healthy cluster');
  }

  /** Any outcome is right, also that of a RENAME whose key has its other name. */
  async #write(): Promise<void> {
    const reply = await this.#send(this.#planWrite());
    if (reply === null || reply === 'OK' || Array.isArray(reply)) this.counts.acknowledged += 1;
  }

  #planWrite(): Commands {
    const random = this.#random;
    const numbers = random.shuffle(Array.from({ length: ACCOUNT_COUNT }, (_, at) => at));
    const [first = 0, second = 0, third = 0] = numbers;
    const amount = random.between(1, 50);
    const credit = (at: number, sum: number) =>
      ['balance', 'copy'].map((field) => ['HINCRBY', `account:${at}`, field, sum]);
    switch (random.pick(['transfer', 'transfer', 'script', 'rename', 'JSON'] as const)) {
      case 'transfer': {
        const credits = [credit(first, -2 * amount), credit(second, amount), credit(third, amount)];
        const filling = random.chance(FILLER.chance) ? [['SET', 'filler', FILLER.value]] : [];
        return [['MULTI'], ...credits.flat(), ...filling, ['EXEC']];
      }
      case 'script':
        return [['EVAL', SWAP_TOKENS, 2, `account:${first}`, `account:${second}`]];
      case 'rename': {
        const coin = `account:coin${random.between(1, COIN_COUNT) - 1}`;
        return [['RENAME', ...random.shuffle([`${coin}:a`, `${coin}:b`])]];
      }
      case 'JSON': {
        const partner = (first + ACCOUNT_COUNT / 2) % ACCOUNT_COUNT;
        return [['JSON.MSET', ...formatBook(first, amount), ...formatBook(partner, -amount)]];
      }
    }
  }

  async #query(name: string): Promise<void> {
    const { expected, summarize, words } = QUERIES[name] as Query;
    const reply = await this.#send([words]);
    if (outcomeOf(reply) !== 'ok') {
      this.counts.failed += 1;
      return;
    }
    this.counts.answered += 1;
    const found = summarize(reply as readonly Value[]);
    if (found.join() === expected.join()) return;
    const { nowMs } = this.#cluster.world;
    this.findings.push(`torn query: at ${nowMs} ms, "${name}" has [${found}], not [${expected}]`);
  }

  /** Returns the reply to the last command. */
  async #send(commands: Commands): Promise<Value> {
    const client = await connectToAny(this.#cluster, this.#random, 0);
    const replies = await withinTimeout(this.#cluster.world, client, client.sendTogether(commands));
    client.close();
    return replies.at(-1) as Value;
  }
}

function toWords(text: string): string[] {
  return text.split(' ');
}

function paddingOf(at: number): string {
  return PADDINGS[at % PADDINGS.length] as string;
}

function formatBook(at: number, balance: number): Word[] {
  return [`book:${at}`, '$', JSON.stringify({ balance, copy: balance, padding: paddingOf(at) })];
}

/** Returns the values that follow a name anywhere in a reply. */
function listValues(reply: readonly Value[], name: string): number[] {
  const words = (reply as readonly unknown[]).flat(3);
  return words.flatMap((word, at) => (word === name ? [Number(words[at + 1])] : []));
}

function sumOf(start: string, expected: readonly number[]): Query {
  return {
    words: toWords(`${start} ${SUM}`),
    summarize: (reply) => [...listValues(reply, 'count'), ...listValues(reply, 'total')],
    expected,
  };
}

function listOf(words: readonly Word[], field: string, expected: readonly number[]): Query {
  const summarize = (reply: readonly Value[]) => {
    const values = listValues(reply, field);
    return [values.length, values.reduce((sum, value) => sum + value, 0)];
  };
  return { words, summarize, expected };
}
