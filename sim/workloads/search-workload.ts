// Clients that write hashes, alone or in transactions, and query an index through any node. The
// model has every write of each key. A reply is right if each key is in a state that a scan of the
// model could have seen between the query and its reply.

import type { Value, Word } from '../cluster/redis-client.ts';
import type { RedisCluster } from '../cluster/redis-cluster.ts';
import type { SimRandom } from '../world/sim-random.ts';
import { connectToAny, outcomeOf, withinTimeout } from './workload.ts';

const CREATE = 'FT.CREATE colors PREFIX 1 doc: SCHEMA color TAG version NUMERIC'.split(' ');
const KEYS = Array.from({ length: 30 }, (_, number) => `doc:${number}`);
const COLORS = ['red', 'green', 'blue'];
/**
 * Replaces a hash. Every other version keeps the key, so that its pages change in place. The time
 * to live applies to the key, to its color, or to nothing.
 */
const REPLACE = `
  redis.call(ARGV[2] % 2 == 0 and 'DEL' or 'PERSIST', KEYS[1])
  redis.call('HSET', KEYS[1], 'color', ARGV[1], 'version', ARGV[2], 'padding', ARGV[3])
  if ARGV[4] == 'key' then redis.call('PEXPIRE', KEYS[1], ARGV[5]) end
  if ARGV[4] == 'field' then redis.call('HPEXPIRE', KEYS[1], ARGV[5], 'FIELDS', 1, 'color') end`;
/** The longer padding needs pages. */
const PADDINGS = ['', '.'.repeat(3_000)];
/** A count reads no document, so it shows even a stale entry that a read would weed out. */
const FORMS = {
  count: ['LIMIT', 0, 0],
  keys: ['NOCONTENT', 'LIMIT', 0, KEYS.length],
  // A field outside the index makes the query read the documents.
  versions: ['RETURN', 2, 'version', 'absent', 'LIMIT', 0, KEYS.length],
};
/** The keys of a transaction may belong to different replica groups. */
const TRANSACTION = { chance: 0.4, keyCount: 3 };
const WRITER_COUNT = 3;
const READER_COUNT = 3;
const THINK_MS_MAX = 120;
/** Each change of an index starts a build on the nodes that hold it. */
const INDEX_CHANGE_CHANCE = 0.05;
const TTL_MS_MAX = 1_000;

interface Write {
  readonly version: number;
  /** Undefined for a delete. */
  readonly color: string | undefined;
  readonly mayExpire: boolean;
  readonly sentMs: number;
  /** Infinite while the outcome is unknown. Such a write may take effect at any later time. */
  acknowledgedMs: number;
}

interface Query {
  readonly color: string;
  readonly form: keyof typeof FORMS;
  readonly node: string;
  readonly sentMs: number;
}

export class SearchWorkload {
  readonly findings: string[] = [];
  readonly counts = { writes: 0, acknowledged: 0, reads: 0, readsFailed: 0 };
  readonly #cluster: RedisCluster;
  readonly #random: SimRandom;
  readonly #writes = new Map<string, Set<Write>>();
  #indexChangeCount = 0;

  constructor(cluster: RedisCluster) {
    this.#cluster = cluster;
    this.#random = cluster.world.random.fork('search workload');
    const absent = { version: 0, color: undefined, mayExpire: false, sentMs: 0, acknowledgedMs: 0 };
    for (const key of KEYS) this.#writes.set(key, new Set([absent]));
  }

  async prepare(): Promise<void> {
    const reply = await this.#send(CREATE);
    if (reply !== 'OK') throw new Error(`the index was not created: ${JSON.stringify(reply)}`);
  }

  async run(isFinished: () => boolean): Promise<void> {
    const repeat = async (request: () => Promise<void>) => {
      while (!isFinished()) {
        await request();
        await this.#cluster.world.sleep(this.#random.between(0, THINK_MS_MAX));
      }
    };
    await Promise.all([
      ...Array.from({ length: WRITER_COUNT }, () => repeat(() => this.#write())),
      ...Array.from({ length: READER_COUNT }, () => repeat(() => this.#query())),
      repeat(() => this.#changeIndexes()),
    ]);
  }

  /** Compares the index of each node with a scan of the keys. No client may run meanwhile. */
  async check(): Promise<void> {
    await this.#cluster.world.sleep(2 * TTL_MS_MAX);
    const colors = new Map<string, Value>();
    for (const key of KEYS) {
      const exists = (await this.#send(['EXISTS', key])) === 1;
      if (exists) colors.set(key, await this.#send(['HGET', key, 'color']));
    }
    for (const node of this.#cluster.names) {
      const client = this.#cluster.connect(node);
      const info = [await client.send('FT.INFO', 'colors')].flat();
      const count = Number(info[info.indexOf('num_docs') + 1]);
      if (count !== colors.size) this.#report(node, `${count} documents, not ${colors.size}`);
      for (const color of COLORS) {
        const reply = await client.send(...formatQuery({ color, form: 'keys' }));
        const found = [reply].flat().slice(1).sort().join();
        const expected = KEYS.filter((key) => colors.get(key) === color)
          .sort()
          .join();
        if (found !== expected) this.#report(node, `${color} has [${found}], not [${expected}]`);
      }
      client.close();
    }
  }

  async #write(): Promise<void> {
    const keyCount = this.#random.chance(TRANSACTION.chance) ? TRANSACTION.keyCount : 1;
    const keys = this.#random.shuffle(KEYS).slice(0, keyCount);
    const planned = keys.map((key) => this.#planWrite(key));
    const commands = planned.map(({ command }) => command);
    const sent = keyCount === 1 ? commands : [['MULTI'], ...commands, ['EXEC']];
    const outcome = outcomeOf(await this.#send(...sent));
    for (const { key, write } of planned) {
      if (outcome === 'refused') this.#writes.get(key)?.delete(write);
      if (outcome !== 'ok') continue;
      write.acknowledgedMs = this.#cluster.world.nowMs;
      this.counts.acknowledged += 1;
    }
  }

  /** Adds a field to the index, or builds and drops a second index. No reply may differ for it. */
  async #changeIndexes(): Promise<void> {
    if (!this.#random.chance(INDEX_CHANGE_CHANCE)) return;
    const name = `added${++this.#indexChangeCount}`;
    if (this.#random.chance(0.5)) {
      await this.#send(['FT.ALTER', 'colors', 'SCHEMA', 'ADD', name, 'TAG']);
      return;
    }
    if (outcomeOf(await this.#send(CREATE.with(1, name))) !== 'ok') return;
    const reply = await this.#send(['FT.SEARCH', name, '*']);
    if (outcomeOf(reply) === 'ok') await this.#send(['FT.DROPINDEX', name]);
  }

  /** Adds a write to the model, and returns it with its command. */
  #planWrite(key: string): { key: string; write: Write; command: Word[] } {
    const { world } = this.#cluster;
    const random = this.#random;
    const version = ++this.counts.writes;
    const color = random.chance(0.25) ? undefined : random.pick(COLORS);
    const expiring = random.pick(['nothing', 'nothing', 'nothing', 'key', 'field']);
    const values = [version, random.pick(PADDINGS), expiring, random.between(1, TTL_MS_MAX)];
    const write = {
      version,
      color,
      mayExpire: expiring !== 'nothing',
      sentMs: world.nowMs,
      acknowledgedMs: Number.POSITIVE_INFINITY,
    };
    this.#writes.get(key)?.add(write);
    const command =
      color === undefined ? ['DEL', key] : ['EVAL', REPLACE, 1, key, color, ...values];
    return { key, write, command };
  }

  async #query(): Promise<void> {
    const { world } = this.#cluster;
    const client = await connectToAny(this.#cluster, this.#random, 0);
    const query = {
      color: this.#random.pick(COLORS),
      form: this.#random.pick(['count', 'keys', 'versions'] as const),
      node: client.node,
      sentMs: world.nowMs,
    };
    this.counts.reads += 1;
    const reply = await withinTimeout(world, client, client.send(...formatQuery(query)));
    client.close();
    if (outcomeOf(reply) !== 'ok') this.counts.readsFailed += 1;
    else if (query.form === 'count') this.#checkCount(query, Number(reply));
    else this.#checkKeys(query, reply as readonly Value[]);
  }

  #checkCount({ color, node, sentMs }: Query, count: number): void {
    const states = KEYS.map((key) => this.#listPossibleWrites(key, sentMs));
    const least = states.filter((writes) => !writes.some((each) => mayLack(each, color))).length;
    const most = states.filter((writes) => writes.some((each) => each.color === color)).length;
    if (count >= least && count <= most) return;
    const verdict = count < least ? 'too few' : 'too many';
    this.#report(node, `${color} counts ${verdict}: ${count}, not ${least} to ${most}`);
  }

  #checkKeys(query: Query, [total, ...items]: readonly Value[]): void {
    const { color, form, node } = query;
    const keys = items.filter((item) => typeof item === 'string');
    if (total !== new Set(keys).size) this.#report(node, `a total of ${total} for [${keys}]`);
    for (const key of KEYS) {
      const possible = this.#listPossibleWrites(key, query.sentMs);
      const at = items.indexOf(key);
      const version =
        form === 'versions' && at >= 0 ? Number([items[at + 1]].flat()[1]) : undefined;
      const explains = (write: Write) => {
        if (at < 0) return mayLack(write, color);
        return write.color === color && write.version === (version ?? write.version);
      };
      if (possible.some(explains)) continue;
      const states = possible.map((write) => `${write.version} ${write.color ?? 'deleted'}`);
      const verb = at < 0 ? 'misses' : 'returns';
      this.#report(node, `${color} ${verb} ${key}, which can only be [${states}]`);
    }
  }

  /** Returns the writes that no later, acknowledged write had replaced at `sinceMs`. */
  #listPossibleWrites(key: string, sinceMs: number): Write[] {
    const writes = [...(this.#writes.get(key) as Set<Write>)];
    const acknowledged = writes.filter(({ acknowledgedMs }) => acknowledgedMs < sinceMs);
    const latestSentMs = Math.max(...acknowledged.map(({ sentMs }) => sentMs));
    return writes.filter(({ acknowledgedMs }) => acknowledgedMs >= latestSentMs);
  }

  /** Returns the reply to the last command. */
  async #send(...commands: readonly (readonly Word[])[]): Promise<Value> {
    const client = await connectToAny(this.#cluster, this.#random, 0);
    const replies = await withinTimeout(this.#cluster.world, client, client.sendTogether(commands));
    client.close();
    return replies.at(-1) as Value;
  }

  #report(node: string, text: string): void {
    this.findings.push(`wrong query: on ${node} at ${this.#cluster.world.nowMs} ms, ${text}`);
  }
}

function mayLack(write: Write, color: string): boolean {
  return write.color !== color || write.mayExpire;
}

function formatQuery({ color, form }: Pick<Query, 'color' | 'form'>): Word[] {
  return ['FT.SEARCH', 'colors', `@color:{${color}}`, ...FORMS[form]];
}
