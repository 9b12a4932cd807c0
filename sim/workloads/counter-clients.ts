// Clients that count. Every acknowledged addition counts exactly once, a refused one never, and one
// without an outcome at most once, on whatever side of a split network they were made.
//
// The nth addition to a key adds 2^n. So in the end the bits of the sum say which of them counted.

import type { KeyspaceNumber } from '../../src/base/ids.ts';
import { type Dot, incarnationOf } from '../../src/causality/dot.ts';
import { DEFAULT_KEYSPACE, type Keyspace } from '../../src/protocol/keyspace.ts';
import type { SimCluster } from '../cluster/cluster.ts';
import type { History, WriteRecord } from '../oracles/history.ts';
import type { SimWorld } from '../world/sim-host.ts';
import type { SimRandom } from '../world/sim-random.ts';
import { withTimeout } from './clients.ts';

/** Apart from the others, because these are flushed. */
export const COUNTERS: Keyspace = {
  ...DEFAULT_KEYSPACE,
  number: 6 as KeyspaceNumber,
  name: 'counters',
};

const KEYS_AT_ONCE = 2;
/** A sum is an integer of 64 bits with a sign. */
const ADDITIONS_MAX = 62;
const THINK_MS_MAX = 200;

export class CounterClients {
  isOpen = true;
  readonly #world: SimWorld;
  readonly #cluster: SimCluster;
  readonly #history: History;
  readonly #random: SimRandom;
  /** The additions to each key. */
  readonly #additions: WriteRecord[][] = [];

  constructor(world: SimWorld, cluster: SimCluster, history: History) {
    this.#world = world;
    this.#cluster = cluster;
    this.#history = history;
    this.#random = world.random.fork('counters');
  }

  /** One client: it asks any node that is up, until the doors close. */
  async run(): Promise<void> {
    while (this.isOpen) {
      await this.#world.sleep(this.#random.between(1, THINK_MS_MAX));
      const nodes = this.#cluster.running();
      if (nodes.length > 0) await this.#add(this.#random.pick(nodes));
    }
  }

  async #add(node: ReturnType<SimCluster['running']>[number]): Promise<void> {
    const history = this.#history;
    const place = this.#someKey();
    const additions = this.#additions[place] as WriteRecord[];
    const words = [Buffer.from(String(1n << BigInt(additions.length)))];
    const [keyspace, key] = [COUNTERS.number, `hits-${place}`];
    const startMs = this.#world.nowMs;
    const record = history.begin({ keyspace, key, value: undefined, seen: undefined, startMs });
    additions.push(record);
    const change = { kind: 'edit', name: 'add', words } as const;
    const writing = (async () => node.write({ keyspace, key: Buffer.from(key), change }))();
    history.conclude(record, await withTimeout(this.#world, history, writing), this.#world.nowMs);
  }

  #someKey(): number {
    const open = [...this.#additions.keys()].filter((place) => {
      return (this.#additions[place] as WriteRecord[]).length < ADDITIONS_MAX;
    });
    while (open.length < KEYS_AT_ONCE) open.push(this.#additions.push([]) - 1);
    return this.#random.pick(open);
  }

  #isOfRepeatedActor(dot: Dot): boolean {
    return this.#history.isRepeated(this.#cluster.writerOf(dot), incarnationOf(dot.actor));
  }

  /** To be called when all nodes are well: what is wrong with the sums. */
  async miscounted(): Promise<string[]> {
    const findings: string[] = [];
    for (const [place, additions] of this.#additions.entries()) {
      const key = Buffer.from(`hits-${place}`);
      for (const node of this.#cluster.running()) {
        const read = await node.get({ keyspace: COUNTERS.number, key });
        if (read.kind === 'no-answer') findings.push(`counted wrong: ${key} has no answer`);
        const sum = read.kind === 'found' ? BigInt(String(read.values[0]?.value)) : 0n;
        const wrong = additions.filter(({ outcome, dot }, bit) => {
          if (dot !== undefined && this.#isOfRepeatedActor(dot)) return false;
          const isCounted = ((sum >> BigInt(bit)) & 1n) === 1n;
          return outcome !== 'unknown' && isCounted !== (outcome === 'ok');
        });
        if (wrong.length === 0 && sum >> BigInt(additions.length) === 0n) continue;
        const outcomes = additions.map(({ outcome }) => outcome[0]).reverse();
        findings.push(
          `counted wrong: ${key} = ${sum.toString(2)}, of additions that were ${outcomes.join('')}`,
        );
      }
    }
    return findings;
  }
}
