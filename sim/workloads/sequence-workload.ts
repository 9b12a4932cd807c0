// Checks real-time order between plain and logged commands of one key. Each client owns a key and
// sends one command at a time, each through a random node. No two commands overlap, so every reply
// must be that of a single Redis, whichever replicas and leader the commands met.
//
//   out of real-time order   a command missed, or did not replace, an acknowledged earlier command

import type { Value } from '../cluster/redis-client.ts';
import type { RedisCluster } from '../cluster/redis-cluster.ts';
import type { SimRandom } from '../world/sim-random.ts';
import type { SerialOptions } from './serial-workload.ts';
import { connectToAny, outcomeOf, type Workload, withinTimeout } from './workload.ts';

const CLIENTS = 2;
const THINK_MS = 60;
const READ_SCRIPT = "return redis.call('GET', KEYS[1])";
const WRITE_SCRIPT = "return redis.call('SET', KEYS[1], ARGV[1])";
/** The second key gets the larger write, so the first key is written through an intent. */
const SWAP_SCRIPT = `redis.call('SET', KEYS[2], string.rep('.', 300))
return redis.call('GETSET', KEYS[1], ARGV[1])`;

/** A command, the reply that it must get, and the value that it leaves. */
type Expectation = readonly [words: readonly string[], reply: Value, value: string | null];

export class SequenceWorkload implements Workload {
  readonly findings: string[] = [];
  /** Number of replies that were compared. */
  checked = 0;
  readonly #cluster: RedisCluster;
  readonly #options: SerialOptions;
  readonly #random: SimRandom;
  #keys = 0;

  constructor(cluster: RedisCluster, options: SerialOptions) {
    this.#cluster = cluster;
    this.#options = options;
    this.#random = cluster.world.random.fork(`sequence ${options.keyspace.number}`);
  }

  async prepare(): Promise<void> {}

  async run(isFinished: () => boolean): Promise<void> {
    const runClient = async () => {
      while (!isFinished()) await this.#useKey(`sequence${this.#keys++}`, isFinished);
    };
    await Promise.all(Array.from({ length: CLIENTS }, runClient));
  }

  async check(): Promise<void> {}

  /** Uses a key until a write has an unknown outcome, after which the key's value is unknown. */
  async #useKey(key: string, isFinished: () => boolean): Promise<void> {
    const { world } = this.#cluster;
    const { areDisksIntact, isSpread, keyspace } = this.#options;
    const recent: string[] = [];
    let value: string | null = null;
    for (let count = 1; !isFinished(); count++) {
      await world.sleep(this.#random.chance(0.5) ? 0 : this.#random.exponential(2 * THINK_MS));
      const listChoices = isSpread && this.#random.chance(0.3) ? choicesAcrossSlots : choices;
      const [words, expected, next]: Expectation = this.#random.pick(
        listChoices(key, value, count),
      );
      const client = await connectToAny(this.#cluster, this.#random, keyspace.number);
      const reply = await withinTimeout(world, client, client.send(...words));
      client.close();
      const outcome = outcomeOf(reply);
      if (outcome === 'unknown') return;
      if (outcome === 'refused') continue;
      if (!keyspace.isLinearizable && !areDisksIntact()) return;
      recent.push(`${words.join(' ')} on ${client.node} at ${world.nowMs} ms: ${reply}`);
      this.checked += 1;
      value = next;
      if (reply === expected) continue;
      const what = `expected ${expected} at the end of [${recent.slice(-4).join('; ')}]`;
      this.findings.push(`out of real-time order: keyspace ${keyspace.name}: ${what}`);
      return;
    }
  }
}

function choicesAcrossSlots(key: string, value: string | null, count: number): Expectation[] {
  const fresh = String(1_000 * count);
  const other = `${key}:${count}`;
  const swap: Expectation = [['EVAL', SWAP_SCRIPT, '2', key, other, fresh], value, fresh];
  return [
    swap,
    swap,
    [['EVAL', READ_SCRIPT, '2', key, other], value, value],
    [['MSETNX', other, fresh, key, fresh], Number(value === null), value ?? fresh],
  ];
}

function choices(key: string, value: string | null, count: number): Expectation[] {
  const fresh = String(1_000 * count);
  const incremented = Number(value) + 1;
  const set: Expectation = [['SET', key, fresh], 'OK', fresh];
  const get: Expectation = [['GET', key], value, value];
  return [
    ...[set, set, set, get, get, get],
    [['INCR', key], incremented, String(incremented)],
    [['GETSET', key, fresh], value, fresh],
    [['SETNX', key, fresh], Number(value === null), value ?? fresh],
    [['DEL', key], Number(value !== null), null],
    [['EVAL', READ_SCRIPT, '1', key], value, value],
    [['EVAL', WRITE_SCRIPT, '1', key, fresh], 'OK', fresh],
  ];
}
