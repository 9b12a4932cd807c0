// A workload for queues. Producers pipeline unique values into two lists and a stream. Consumers
// take them with blocking and plain pops, and as a consumer group. Other clients stay blocked on a
// third list through all faults, and are served when the cluster has recovered.
//
//   not exactly once   a value was taken twice, was never pushed, or has vanished
//   out of order       a consumer got the values of one connection in another order
//   asleep             a waiter was not served although its key has elements

import type { RedisClient, Value, Word } from '../cluster/redis-client.ts';
import type { RedisCluster } from '../cluster/redis-cluster.ts';
import type { SimRandom } from '../world/sim-random.ts';
import { connectToAny, type Outcome, outcomeOf, type Workload, withinTimeout } from './workload.ts';

const PRODUCERS = 2;
const CONSUMERS = 4;
const SLEEPERS = 3;
const PAUSE_MS = 60;
/** The pause of a fast producer for each command that its pipelines may have. */
const PUSH_MS = 20;
const FINAL_ATTEMPTS = 20;
const WAKE_MS_MAX = 5_000;
/** Some values are long, so that the queues have pages. */
const PADDING = '.'.repeat(700);

export class QueueWorkload implements Workload {
  readonly findings: string[] = [];
  /** Maps each value, which is `key connection number`, to the outcome of its push. */
  readonly pushes = new Map<string, Outcome>();
  readonly taken = new Set<string>();
  /** The number of pops with an unknown outcome, each of which may have swallowed a value. */
  lostPops = 0;
  readonly #cluster: RedisCluster;
  readonly #random: SimRandom;
  readonly #database: number;
  readonly #keys: Readonly<Record<'first' | 'second' | 'stream' | 'idle', string>>;
  /** The sleepers also wait for these keys, which never get an element. */
  readonly #emptyKeys: readonly string[];
  readonly #pipelineMax: number;
  readonly #sleepers = new Set<RedisClient>();
  /** The number of sleepers that have got a value, or whose outcome is unknown. */
  #woken = 0;
  #connections = 0;

  constructor(cluster: RedisCluster, database: number, isSpread = false) {
    this.#cluster = cluster;
    this.#database = database;
    this.#random = cluster.world.random.fork(`queues ${database}`);
    const tag = `{queue${this.#random.between(0, 999)}}`;
    const keyOf = (name: string) => (isSpread ? tag.replace('}', `${name}}`) : tag + name);
    this.#keys = { first: keyOf('1'), second: keyOf('2'), stream: keyOf('s'), idle: keyOf('i') };
    this.#emptyKeys = isSpread ? [keyOf('e')] : [];
    this.#pipelineMax = isSpread ? 8 : 3;
  }

  async prepare(): Promise<void> {
    await this.#insist('XGROUP', 'CREATE', this.#keys.stream, 'g', 0, 'MKSTREAM');
  }

  async run(isFinished: () => boolean): Promise<void> {
    const { world } = this.#cluster;
    const runClient = async (
      pauseMs: number,
      operate: (client: RedisClient, state: ClientState) => Promise<void>,
    ) => {
      while (!isFinished()) {
        await world.sleep(this.#random.exponential(100));
        const client = await this.#connect();
        const state = { name: ++this.#connections, count: 0, latest: new Map() };
        while (!isFinished() && !client.isClosed) {
          await withinTimeout(world, client, operate(client, state));
          await world.sleep(this.#random.exponential(pauseMs));
        }
        client.close();
      }
    };
    // With slow producers the queues are mostly empty, so that most values go to blocked clients.
    const producerPauseMs = this.#random.pick([1, 4]) * PUSH_MS * this.#pipelineMax;
    const runProducer = () => runClient(producerPauseMs, (...each) => this.#produce(...each));
    const runConsumer = () => runClient(PAUSE_MS, (...each) => this.#consume(...each));
    await Promise.all([
      ...Array.from({ length: PRODUCERS }, runProducer),
      ...Array.from({ length: CONSUMERS }, runConsumer),
      this.#keepSleepers(isFinished),
    ]);
  }

  async check(): Promise<void> {
    const { first, second, stream } = this.#keys;
    await this.#wakeSleepers();
    const left = [first, second].map((key) => this.#insist('LRANGE', key, 0, -1));
    for (const value of (await Promise.all(left)).flat()) this.#noteTaken(value);
    // What the group has delivered to a client that has not received it must still be pending.
    const pending = await this.#insist('XPENDING', stream, 'g', '-', '+', 1_000_000);
    const [group] = (await this.#insist('XINFO', 'GROUPS', stream)) as Value[][];
    const lastId = group?.[group.indexOf('last-delivered-id') + 1];
    const pendingIds = new Set((pending as Value[][]).map(([id]) => id));
    let isDelivered = lastId !== '0-0';
    for (const [id, words] of (await this.#insist('XRANGE', stream, '-', '+')) as Value[][]) {
      const [, value] = words as [string, string];
      if (!isDelivered) this.#noteTaken(value);
      else if (pendingIds.has(id)) this.taken.add(value.replace(PADDING, ''));
      isDelivered &&= id !== lastId;
    }
    const missing = [...this.pushes].filter(
      ([value, how]) => how === 'ok' && !this.taken.has(value),
    );
    const isEntry = missing.some(([value]) => value.startsWith(stream));
    if (isEntry || missing.length > this.lostPops) {
      const values = missing.map(([value]) => value).slice(0, 5);
      this.#report(
        `${missing.length} values have vanished in ${this.lostPops} lost pops: ${values}`,
      );
    }
    for (const value of this.taken) {
      if ((this.pushes.get(value) ?? 'refused') === 'refused')
        this.#report(`${value} was not pushed`);
    }
  }

  async #produce(client: RedisClient, state: ClientState): Promise<void> {
    const { first, second, stream } = this.#keys;
    const pushing = Array.from({ length: this.#random.between(1, this.#pipelineMax) }, async () => {
      const key = this.#random.pick([first, second, stream]);
      const value = `${key} ${state.name} ${++state.count}`;
      const padded = this.#random.chance(0.3) ? value + PADDING : value;
      const words = key === stream ? ['XADD', key, '*', 'f', padded] : ['RPUSH', key, padded];
      this.pushes.set(value, outcomeOf(await client.send(...words)));
    });
    await Promise.all(pushing);
  }

  async #consume(client: RedisClient, state: ClientState): Promise<void> {
    const { first, second, stream } = this.#keys;
    if (this.#random.chance(1 / 3)) {
      const words = ['GROUP', 'g', state.name, 'COUNT', 2, 'BLOCK', 300, 'STREAMS', stream, '>'];
      const reply = await client.send('XREADGROUP', ...words);
      if (outcomeOf(reply) !== 'ok' || reply === null) return;
      for (const [id, [, value]] of (reply as [[Value, [string, Value[]][]]])[0][1]) {
        this.#noteTaken(value as Value, state);
        await client.send('XACK', stream, 'g', id);
      }
      return;
    }
    const timeout = this.#random.pick([0.05, 0.5, 2.5]);
    const reply = await client.send(
      ...this.#random.pick<Word[]>([
        ['BLPOP', first, second, timeout],
        ['BLMPOP', timeout, 2, second, first, 'LEFT'],
        ['LPOP', this.#random.pick([first, second])],
      ]),
    );
    const outcome = outcomeOf(reply);
    if (outcome === 'unknown') this.lostPops += 1;
    if (outcome === 'ok' && reply !== null) this.#noteTaken([reply].flat(2).at(-1) as Value, state);
  }

  #noteTaken(padded: Value, consumer?: ClientState): void {
    const value = String(padded).replace(PADDING, '');
    if (this.taken.has(value)) this.#report(`${value} was taken twice`);
    this.taken.add(value);
    const [key, producer, number] = value.split(' ');
    const latest = consumer?.latest.get(`${key} ${producer}`) ?? 0;
    // A push with an unknown outcome may take effect after the pushes that follow it.
    if (Number(number) < latest && this.pushes.get(value) === 'ok') {
      this.findings.push(`out of order: ${value} was taken after number ${latest}`);
    }
    consumer?.latest.set(`${key} ${producer}`, Math.max(latest, Number(number)));
  }

  async #keepSleepers(isFinished: () => boolean): Promise<void> {
    while (!isFinished()) {
      await this.#cluster.world.sleep(200);
      if (this.#sleepers.size === SLEEPERS) continue;
      const client = await this.#connect();
      this.#sleepers.add(client);
      void client.send('BLPOP', ...this.#emptyKeys, this.#keys.idle, 0).then((reply) => {
        if (reply !== null && outcomeOf(reply) !== 'refused') this.#woken += 1;
        this.#sleepers.delete(client);
        client.close();
      });
    }
  }

  async #wakeSleepers(): Promise<void> {
    this.#woken = 0;
    await this.#insist('RPUSH', this.#keys.idle, ...Array.from({ length: SLEEPERS }, () => 'x'));
    await this.#cluster.world.sleep(WAKE_MS_MAX);
    for (const { node } of this.#sleepers) this.findings.push(`asleep: a waiter on ${node}`);
    const left = Number(await this.#insist('LLEN', this.#keys.idle));
    if (this.#woken + left < SLEEPERS) this.#report('the value for a waiter has vanished');
  }

  /** Sends a command until it succeeds. */
  async #insist(...words: readonly Word[]): Promise<Value> {
    const { world } = this.#cluster;
    for (let attempt = 0; attempt < FINAL_ATTEMPTS; attempt++) {
      const client = await this.#connect();
      const reply = await withinTimeout(world, client, client.send(...words));
      client.close();
      if (outcomeOf(reply) === 'ok') return reply;
      await world.sleep(1_000);
    }
    throw new Error(`not served: ${words[0]} fails in a healthy cluster`);
  }

  #connect(): Promise<RedisClient> {
    return connectToAny(this.#cluster, this.#random, this.#database);
  }

  #report(what: string): void {
    this.findings.push(`not exactly once: ${what}`);
  }
}

interface ClientState {
  readonly name: number;
  /** The number of values that the connection has pushed. */
  count: number;
  /** Maps a key and a producer to the highest number that the connection has taken. */
  readonly latest: Map<string, number>;
}
