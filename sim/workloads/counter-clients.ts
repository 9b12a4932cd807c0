// Clients that increment counters. On any side of a network partition, an acknowledged increment
// must count exactly once, a rejected increment never, and an increment with an unknown outcome at
// most once.
//
// The nth increment of a key adds 2^n, so the bits of the final sum show which increments were
// applied.

import type { KeyspaceNumber } from '../../src/base/ids.ts';
import { type Dot, incarnationOf } from '../../src/dynamo/causality/dot.ts';
import { LOG } from '../../src/dynamo/causality/position.ts';
import { DEFAULT_KEYSPACE, type Keyspace } from '../../src/dynamo/protocol/keyspace.ts';
import type { SimCluster } from '../cluster/cluster.ts';
import type { History, WriteRecord } from '../oracles/history.ts';
import type { SimWorld } from '../world/sim-host.ts';
import type { SimRandom } from '../world/sim-random.ts';
import { withTimeout } from './clients.ts';

/** Counters have their own keyspace, because the other keyspaces are flushed. */
export const COUNTERS: Keyspace = {
  ...DEFAULT_KEYSPACE,
  number: 6 as KeyspaceNumber,
  name: 'counters',
};

const KEYS_AT_ONCE = 2;
/** Maximum number of increments per key, because a sum is a signed 64-bit integer. */
const ADDITIONS_MAX = 62;
const THINK_MS_MAX = 200;

export class CounterClients {
  isOpen = true;
  readonly #world: SimWorld;
  readonly #cluster: SimCluster;
  readonly #history: History;
  readonly #random: SimRandom;
  /** The recorded increments of each key, by key index. */
  readonly #additions: WriteRecord[][] = [];

  constructor(world: SimWorld, cluster: SimCluster, history: History) {
    this.#world = world;
    this.#cluster = cluster;
    this.#history = history;
    this.#random = world.random.fork('counters');
  }

  /** Runs one client, which sends increments to any running node until `isOpen` becomes false. */
  async run(): Promise<void> {
    while (this.isOpen) {
      await this.#world.sleep(this.#random.between(1, THINK_MS_MAX));
      const nodes = this.#cluster.running();
      if (nodes.length > 0) await this.#add(this.#random.pick(nodes));
    }
  }

  async #add(node: ReturnType<SimCluster['running']>[number]): Promise<void> {
    const history = this.#history;
    const keyIndex = this.#pickKey();
    const additions = this.#additions[keyIndex] as WriteRecord[];
    const words = [Buffer.from(String(1n << BigInt(additions.length)))];
    const [keyspace, key] = [COUNTERS.number, `hits-${keyIndex}`];
    const startMs = this.#world.nowMs;
    const record = history.begin({ keyspace, key, value: undefined, seen: undefined, startMs });
    additions.push(record);
    const change = { kind: 'edit', name: 'add', words } as const;
    const writing = (async () => node.write({ keyspace, key: Buffer.from(key), change }))();
    history.recordOutcome(
      record,
      await withTimeout(this.#world, history, writing),
      this.#world.nowMs,
    );
  }

  #pickKey(): number {
    const open = [...this.#additions.keys()].filter((keyIndex) => {
      return (this.#additions[keyIndex] as WriteRecord[]).length < ADDITIONS_MAX;
    });
    while (open.length < KEYS_AT_ONCE) open.push(this.#additions.push([]) - 1);
    return this.#random.pick(open);
  }

  #isOfRepeatedActor(dot: Dot): boolean {
    if (dot.actor === LOG) return false;
    return this.#history.isRepeated(this.#cluster.writerOf(dot), incarnationOf(dot.actor));
  }

  /**
   * Checks the counter sums and returns a finding for each wrong sum. Must be called only when all
   * nodes are healthy.
   */
  async checkSums(): Promise<string[]> {
    const findings: string[] = [];
    for (const [keyIndex, additions] of this.#additions.entries()) {
      const key = Buffer.from(`hits-${keyIndex}`);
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
