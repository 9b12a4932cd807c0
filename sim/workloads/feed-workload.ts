// Clients that change two databases in every way that the change feed must show. Each value and
// each element is written only once, as the check in feed-consumer.ts requires.

import type { Node } from '../../src/cluster/node/node.ts';
import { findKeyspace } from '../../src/dynamo/protocol/keyspace.ts';
import { ReplyError, type Word } from '../cluster/redis-client.ts';
import type { RedisCluster } from '../cluster/redis-cluster.ts';
import type { SimRandom } from '../world/sim-random.ts';
import { connectToAny, withinTimeout } from './workload.ts';

/** Database 1 keeps siblings. */
export const DATABASES = [0, 1];
const STRINGS = Array.from({ length: 24 }, (_, number) => `string${number}`);
const LISTS = ['list0', 'list1', 'list2'];
/** The two keys may belong to different replica groups. */
const SET_BOTH = "for _, key in ipairs(KEYS) do redis.call('SET', key, ARGV[1]) end";
/** The share of the commands that create two keys which no other command changes. */
const PERMANENT_CHANCE = 0.2;
const THINK_MS_MAX = 150;
/** With this length, a few elements need pages. */
const ELEMENT_LENGTH = 400;

interface PermanentKey {
  readonly database: number;
  readonly key: string;
  /** Infinite unless the write is acknowledged. */
  acknowledgedMs: number;
}

export class FeedWorkload {
  readonly counts = { sent: 0, acknowledged: 0 };
  readonly #cluster: RedisCluster;
  readonly #random: SimRandom;
  /** A reset repairs any copy, so most runs have none. */
  readonly #hasResets: boolean;
  readonly #permanentKeys: PermanentKey[] = [];

  constructor(cluster: RedisCluster) {
    this.#cluster = cluster;
    this.#random = cluster.world.random.fork('feed workload');
    this.#hasResets = this.#random.chance(0.3);
  }

  async run(isFinished: () => boolean): Promise<void> {
    await Promise.all(
      [...DATABASES, ...DATABASES].map((each) => this.#runClient(each, isFinished)),
    );
  }

  /** Returns the keys that a database has had without interruption since before this time. */
  listPermanentKeys(database: number, sinceMs: number): string[] {
    return this.#permanentKeys
      .filter((each) => each.database === database && each.acknowledgedMs < sinceMs)
      .map(({ key }) => key);
  }

  /** Reads a database without the feed, in the form of FeedConsumer.copy. */
  async readDatabase(database: number): Promise<Map<string, string[]>> {
    const node = this.#cluster.running()[0] as Node;
    const keyspace = findKeyspace(node.keyspaces, `${database}`).number;
    const client = await connectToAny(this.#cluster, this.#random, database);
    const contents = new Map<string, string[]>();
    for (const key of [...STRINGS, ...LISTS, ...this.#permanentKeys.map((each) => each.key)]) {
      const outcome = await node.get({ keyspace, key: Buffer.from(key), r: 'all' });
      if (outcome.kind === 'no-answer') throw new Error(`${key} cannot be read`);
      if (outcome.kind === 'missing') continue;
      const values = outcome.values[0]?.isCollection
        ? await client.send('LRANGE', key, 0, -1)
        : outcome.values.filter((each) => !each.isCollection).map(({ value }) => value);
      if (!Array.isArray(values)) throw new Error(`${key}: ${JSON.stringify(values)}`);
      if (values.length > 0) contents.set(key, values.map(String).sort());
    }
    client.close();
    return contents;
  }

  async #runClient(database: number, isFinished: () => boolean): Promise<void> {
    const { world } = this.#cluster;
    while (!isFinished()) {
      const client = await connectToAny(this.#cluster, this.#random, database);
      const created = this.#planPermanentKeys(database);
      const keys = created.map(({ key }) => key);
      const command =
        keys.length > 0 ? ['EVAL', SET_BOTH, 2, ...keys, 'permanent'] : this.#nextCommand();
      const reply = await withinTimeout(world, client, client.send(...command));
      if (!(reply instanceof ReplyError)) {
        this.counts.acknowledged += 1;
        for (const each of created) each.acknowledgedMs = world.nowMs;
      }
      client.close();
      await world.sleep(this.#random.between(0, THINK_MS_MAX));
    }
  }

  /** Returns the two keys that the next command creates, or none for another command. */
  #planPermanentKeys(database: number): PermanentKey[] {
    if (this.#hasResets || !this.#random.chance(PERMANENT_CHANCE)) return [];
    const number = ++this.counts.sent;
    const planned = ['a', 'b'].map((letter) => {
      const key = `permanent${number}${letter}`;
      return { database, key, acknowledgedMs: Number.POSITIVE_INFINITY };
    });
    this.#permanentKeys.push(...planned);
    return planned;
  }

  #nextCommand(): Word[] {
    const random = this.#random;
    const value = `value${++this.counts.sent}`;
    const key = random.pick(STRINGS);
    const list = random.pick(LISTS);
    if (this.#hasResets && random.chance(0.02))
      return random.pick<Word[]>([['FLUSHDB'], ['SWAPDB', 0, 1]]);
    if (random.chance(0.03))
      return random.pick([
        ['DEL', list],
        ['SET', list, `expiring ${value}`, 'PX', '300'],
      ]);
    return random.pick<Word[]>([
      ['SET', key, value],
      ['SET', key, value.padEnd(100, '.')],
      ['SET', key, `expiring ${value}`, 'PX', random.between(1, 1_000)],
      ['GETSET', key, value],
      ['EVAL', SET_BOTH, 2, key, random.pick(STRINGS), value],
      ['DEL', key],
      ['RPUSH', list, ...['a', 'b', 'c'].map((each) => value.padEnd(ELEMENT_LENGTH, each))],
      ['LPOP', list],
    ]);
  }
}
