// Clients whose data shows whether a backup is a state that the cluster has had.
//
//   torn backup        Transfers keep the total of a bank, and moves keep each job in one list.
//   reordered backup   A client writes a chain of new keys, all over the cluster and one after the
//                      other. If a backup has a key, it has the acknowledged keys before it.
//   stale backup       A backup has every key that was acknowledged before it began.

import type { RedisClient, Value, Word } from '../cluster/redis-client.ts';
import type { RedisCluster } from '../cluster/redis-cluster.ts';
import type { SimRandom } from '../world/sim-random.ts';
import { connectToAny, outcomeOf, withinTimeout } from './workload.ts';

const TAGS = ['{a}', '{b}', '{c}'];
const ACCOUNTS = 6;
/** The lists need several pages. */
const JOBS = Array.from({ length: 24 }, (_, index) => String(100 + index).padEnd(300, '.'));
const LISTS = ['waiting', 'active'];
/** The keys of a chain share this many slots, which keeps a backup short. */
const CHAIN_SLOTS = 12;
const RETRY_MS = 50;

type Commands = readonly (readonly Word[])[];

export interface BackupWorkloadOptions {
  /** The longest time that a client waits between two requests. */
  readonly thinkMs: number;
  /** Whether plain writes must keep their order too. That needs all running nodes connected. */
  readonly isConnected: boolean;
}

interface Chain {
  readonly name: string;
  /** Whether the write with this index is a plain SET. The other writes are logged. */
  readonly isPlain: (index: number) => boolean;
  /** For each write, the time of its acknowledgement, or Infinity. */
  readonly acknowledgedMs: number[];
}

export class BackupWorkload {
  readonly counts = { sent: 0, acknowledged: 0 };
  readonly #cluster: RedisCluster;
  readonly #options: BackupWorkloadOptions;
  readonly #random: SimRandom;
  readonly #chains: readonly Chain[] = [
    { name: 'logged', isPlain: () => false, acknowledgedMs: [] },
    { name: 'plain', isPlain: () => true, acknowledgedMs: [] },
    { name: 'mixed', isPlain: (index) => index % 2 === 0, acknowledgedMs: [] },
  ];

  constructor(cluster: RedisCluster, options: BackupWorkloadOptions) {
    this.#cluster = cluster;
    this.#options = options;
    this.#random = cluster.world.random.fork('backup workload');
  }

  async prepare(): Promise<void> {
    const client = this.#cluster.connect('n1');
    for (const tag of TAGS) await client.send('RPUSH', `${tag}${LISTS[0]}`, ...JOBS);
    client.close();
  }

  async run(isFinished: () => boolean): Promise<void> {
    await Promise.all([
      ...TAGS.map((tag) => this.#runClient(isFinished, () => this.#createTransaction(tag))),
      ...this.#chains.map((chain) => this.#writeChain(chain, isFinished)),
    ]);
  }

  /** Checks the cluster into which a backup was restored that had begun at `begunMs`. */
  async check(restored: RedisCluster, begunMs: number): Promise<string[]> {
    const client = restored.connect('n1');
    const send = (commands: Commands) => restored.world.settle(client.sendTogether(commands));
    const findings: string[] = [];
    for (const tag of TAGS) {
      const balances = await send(Array.from({ length: ACCOUNTS }, (_, at) => ['GET', tag + at]));
      const total = balances.reduce((sum: number, balance) => sum + Number(balance), 0);
      if (total !== 0) findings.push(`torn backup: the accounts of ${tag} add up to ${total}`);
      const lists = await send(LISTS.map((list) => ['LRANGE', tag + list, 0, -1]));
      const jobs = (lists as string[][]).flat().sort();
      if (jobs.join() !== JOBS.join()) findings.push(`torn backup: ${tag} has other jobs`);
    }
    for (const chain of this.#chains) {
      const found = await send(chain.acknowledgedMs.map((_, at) => ['EXISTS', keyOf(chain, at)]));
      findings.push(...this.#checkChain(chain, found, begunMs).take(1));
    }
    return findings;
  }

  *#checkChain(chain: Chain, found: readonly Value[], begunMs: number): Generator<string> {
    const isOrdered = (index: number) => this.#options.isConnected || !chain.isPlain(index);
    const last = found.findLastIndex((exists, index) => exists === 1 && isOrdered(index));
    for (const [index, ms] of chain.acknowledgedMs.entries()) {
      if (found[index] === 1 || ms === Infinity) continue;
      const key = keyOf(chain, index);
      if (ms < begunMs) yield `stale backup: ${key} is missing`;
      else if (index < last && isOrdered(index)) {
        yield `reordered backup: it has ${keyOf(chain, last)} without ${key}`;
      }
    }
  }

  #createTransaction(tag: string): Commands {
    const random = this.#random;
    if (random.chance(0.5)) {
      return [['LMOVE', ...random.shuffle(LISTS).map((list) => tag + list), 'LEFT', 'RIGHT']];
    }
    const pickAccount = () => tag + (random.u32() % ACCOUNTS);
    const amount = 1 + (random.u32() % 1_000);
    return [
      ['MULTI'],
      ['DECRBY', pickAccount(), amount],
      ['INCRBY', pickAccount(), amount],
      ['EXEC'],
    ];
  }

  #writeChain(chain: Chain, isFinished: () => boolean): Promise<void> {
    const { acknowledgedMs } = chain;
    const createWrite = (): Commands => {
      const index = acknowledgedMs.push(Infinity) - 1;
      return [[chain.isPlain(index) ? 'SET' : 'SADD', keyOf(chain, index), 'value']];
    };
    return this.#runClient(isFinished, createWrite, () => {
      acknowledgedMs[acknowledgedMs.length - 1] = this.#cluster.world.nowMs;
    });
  }

  async #runClient(isFinished: () => boolean, create: () => Commands, onAcknowledged?: () => void) {
    const { world } = this.#cluster;
    let client: RedisClient | undefined;
    while (!isFinished()) {
      if (client?.isClosed !== false) client = await connectToAny(this.#cluster, this.#random, 0);
      const replies = await withinTimeout(world, client, client.sendTogether(create()));
      this.counts.sent += 1;
      if (outcomeOf(replies.at(-1) as Value) === 'ok') {
        this.counts.acknowledged += 1;
        onAcknowledged?.();
      } else await world.sleep(RETRY_MS);
      await world.sleep(this.#random.between(0, this.#options.thinkMs));
    }
    client?.close();
  }
}

function keyOf({ name }: Chain, index: number): string {
  return `{${index % CHAIN_SLOTS}}${name}:${index}`;
}
