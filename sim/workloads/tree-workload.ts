// A workload for the storage of collections, on sorted sets whose long members fill many pages.
//
// Each transaction on the modelled key appends its id to a string, which shows their order.
// Replaying that order on a model gives the members that each transaction must have read. The
// contested keys also get plain writes, deletes and expiries, which compete with their collections
// as wholes.
//
//   wrong members   a transaction read other members than the model has, or got lost
//   broken tree     a command met a missing page, or the two trees of a sorted set disagree

import { type RedisClient, ReplyError, type Value, type Word } from '../cluster/redis-client.ts';
import type { RedisCluster } from '../cluster/redis-cluster.ts';
import type { SimRandom } from '../world/sim-random.ts';
import { connectToAny, type Outcome, outcomeOf, type Workload, withinTimeout } from './workload.ts';

const CLIENTS = 3;
const MEMBERS = 80;
const PADDING = '.'.repeat(300);
const FINAL_ATTEMPTS = 20;

/** The scores by member. */
type Model = Map<string, number>;

interface Change {
  readonly commands: readonly (readonly Word[])[];
  apply(model: Model): void;
}

interface Operation extends Change {
  readonly id: string;
  readonly outcome: Outcome;
  /** The members after the change, if the transaction has read them. */
  readonly seen: string | undefined;
}

export class TreeWorkload implements Workload {
  readonly findings: string[] = [];
  readonly operations: Operation[] = [];
  readonly #cluster: RedisCluster;
  readonly #random: SimRandom;
  readonly #database: number;
  readonly #isSpread: boolean;
  readonly #keys: Readonly<Record<'order' | 'set' | 'other', string>>;
  readonly #contested: readonly string[];
  #nextId = 1;

  constructor(cluster: RedisCluster, database: number, isSpread = false) {
    this.#cluster = cluster;
    this.#database = database;
    this.#random = cluster.world.random.fork(`trees ${database}`);
    const tag = () => `{tree${this.#random.between(0, 999)}}`;
    const sharedTag = tag();
    const keyOf = (name: string) => (isSpread ? tag() : sharedTag) + name;
    this.#isSpread = isSpread;
    this.#keys = { order: keyOf('order'), set: keyOf('set'), other: keyOf('other') };
    this.#contested = [keyOf('contested'), `${tag()}contested`];
  }

  async prepare(): Promise<void> {}

  async run(isFinished: () => boolean): Promise<void> {
    const { world } = this.#cluster;
    const runClient = async (operate: (client: RedisClient) => Promise<unknown>) => {
      let client: RedisClient | undefined;
      while (!isFinished()) {
        await world.sleep(this.#random.exponential(200));
        if (client?.isClosed !== false) client = await this.#connect();
        if (!client.isClosed) await withinTimeout(world, client, operate(client));
      }
    };
    const clients = Array.from({ length: CLIENTS }, () => [
      runClient((client) => this.#transact(client, this.#randomChange(), this.#random.chance(0.3))),
      runClient((client) => this.#contest(client)),
    ]);
    await Promise.all(clients.flat());
  }

  async check(): Promise<void> {
    for (let attempt = 0; attempt < FINAL_ATTEMPTS; attempt++) {
      const client = await this.#connect();
      const order = await this.#transact(client, { commands: [], apply: () => undefined }, true);
      if (order === undefined) await this.#cluster.world.sleep(1_000);
      else return this.#replay(order.split(',').slice(0, -1));
    }
    this.findings.push('not served: the modelled key cannot be read in a healthy cluster');
  }

  #replay(order: readonly string[]): void {
    const model: Model = new Map();
    for (const id of order) {
      const operation = this.operations.find((each) => each.id === id) as Operation;
      operation.apply(model);
      if (operation.seen === undefined || operation.seen === inOrder(model).join()) continue;
      this.findings.push(`wrong members: transaction ${id} read ${operation.seen.slice(0, 80)}…`);
      return;
    }
    for (const { id, outcome } of this.operations) {
      if (outcome === 'unknown' || order.includes(id) === (outcome === 'ok')) continue;
      this.findings.push(`wrong members: transaction ${id} has the wrong outcome "${outcome}"`);
    }
  }

  #connect(): Promise<RedisClient> {
    return connectToAny(this.#cluster, this.#random, this.#database);
  }

  /** Returns the order of all transactions so far, if this one has succeeded. */
  async #transact(client: RedisClient, change: Change, isReading: boolean) {
    const id = String(this.#nextId++);
    const { order, set } = this.#keys;
    const reads = isReading ? readsOf(set) : [];
    const commands = [['APPEND', order, `${id},`], ...change.commands, ['GET', order], ...reads];
    const reply = await exec(client, commands);
    const outcome = this.#outcomeOf(reply);
    const replies = Array.isArray(reply) ? reply.slice(1 + change.commands.length) : [];
    const seen = isReading && outcome === 'ok' ? this.#membersIn(replies.slice(1)) : undefined;
    this.operations.push({ ...change, id, outcome, seen });
    return outcome === 'ok' ? String(replies[0]) : undefined;
  }

  #randomChange(): Change {
    const random = this.#random;
    const { other, set: key } = this.#keys;
    const kind = random.pick(['add', 'add', 'add', 'add', 'trim', 'move', 'delete'] as const);
    if (kind === 'delete' && random.chance(0.3)) {
      return { commands: [['DEL', key]], apply: (model) => model.clear() };
    }
    if (kind === 'trim') {
      const from = random.between(0, 5);
      const to = from + random.pick([3, 10, 60]);
      const apply = (model: Model) => {
        for (const member of inOrder(model).slice(from, to + 1)) model.delete(member);
      };
      return { commands: [['ZREMRANGEBYRANK', key, from, to]], apply };
    }
    const added = this.#randomMembers();
    const commands: Word[][] = [zadd(key, added)];
    if (kind === 'move') {
      const copies: Word[][] = [
        ['COPY', key, other],
        ['RENAME', key, other],
      ];
      if (this.#isSpread) copies.push(['ZUNIONSTORE', other, 1, key]);
      commands.push(random.pick(copies), ['RENAME', other, key]);
    }
    const apply = (model: Model) => {
      for (const [member, score] of added) model.set(member, score);
    };
    return { commands, apply };
  }

  #randomMembers(): Model {
    const random = this.#random;
    const length = random.pick([1, 1, 5, 40]);
    const draw = () => [`m${random.between(1, MEMBERS)}`, random.between(0, 999)] as const;
    return new Map(Array.from({ length }, draw));
  }

  async #contest(client: RedisClient): Promise<void> {
    const random = this.#random;
    const key = random.pick(this.#contested);
    if (random.chance(0.2)) {
      const reply = await exec(client, readsOf(key));
      if (this.#outcomeOf(reply) === 'ok') this.#membersIn(reply as Value[]);
      return;
    }
    const others: Word[][] = [
      ['SET', key, 7, 'PX', random.between(50, 500)],
      ['DEL', key],
      ['PEXPIRE', key, random.between(1, 500)],
      ['PERSIST', key],
      ['INCR', key],
      ['GET', key],
    ];
    if (this.#isSpread) {
      const sources = [this.#keys.set, ...this.#contested].filter((each) => each !== key);
      for (const source of sources) {
        others.push(['COPY', source, key, 'REPLACE'], ['ZUNIONSTORE', key, 2, key, source]);
      }
    }
    const words = random.chance(0.6) ? zadd(key, this.#randomMembers()) : random.pick(others);
    const reply = await client.send(...words);
    this.#outcomeOf(reply);
    if (words[0] !== 'GET' || typeof reply !== 'string' || /^\d+$/.test(reply)) return;
    this.findings.push(`wrong members: GET ${key} returned the bytes of a head`);
  }

  #outcomeOf(reply: Value): Outcome {
    if (!(reply instanceof ReplyError)) return 'ok';
    if (reply.word === 'WRONGTYPE') return 'refused';
    if (!/CORRUPTION|BAD_BYTES|internal error/.test(reply.text)) return outcomeOf(reply);
    this.findings.push(`broken tree: ${reply.text}`);
    return 'refused';
  }

  /** Returns the members in the replies to readsOf(), after comparing the two trees. */
  #membersIn([byScore, byName]: readonly Value[]): string | undefined {
    if (byScore instanceof ReplyError && this.#outcomeOf(byScore) !== 'ok') return undefined;
    const pairsOf = (words: Value | undefined) => {
      const texts = (words as string[]).map((word) => word.replace(PADDING, ''));
      return texts.flatMap((word, at) => (at % 2 === 0 ? [[word, texts[at + 1]] as const] : []));
    };
    const [ordered, scanned] = [pairsOf(byScore), pairsOf((byName as Value[])[1])];
    if (ordered.toSorted().join() !== scanned.toSorted().join()) {
      this.findings.push('broken tree: ZRANGE and ZSCAN return different members');
    }
    return ordered.map(([member]) => member).join();
  }
}

function exec(client: RedisClient, commands: readonly (readonly Word[])[]): Promise<Value> {
  for (const words of [['MULTI'], ...commands]) void client.send(...words);
  return client.send('EXEC');
}

function zadd(key: string, members: Model): Word[] {
  return ['ZADD', key, ...[...members].flatMap(([member, score]) => [score, member + PADDING])];
}

function readsOf(key: string): Word[][] {
  return [
    ['ZRANGE', key, 0, -1, 'WITHSCORES'],
    ['ZSCAN', key, 0, 'COUNT', 10 * MEMBERS],
  ];
}

function inOrder(model: Model): string[] {
  const byScore = (a: string, b: string) => (model.get(a) as number) - (model.get(b) as number);
  return [...model.keys()].sort((a, b) => byScore(a, b) || (a < b ? -1 : 1));
}
