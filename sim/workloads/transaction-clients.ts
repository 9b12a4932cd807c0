// Clients that append a number to two lists in one transaction, or read both lists in one
// transaction. The lists show which transactions were applied, and in which order. The two lists
// must be equal, and every read must have returned a prefix of the final list (Kingsbury, Alvaro:
// "Elle", VLDB 2020).

import { KvorumError } from '../../src/base/errors.ts';
import type { KeyspaceNumber } from '../../src/base/ids.ts';
import type { Node } from '../../src/node/node.ts';
import type { TransactionItem, WriteOutcome } from '../../src/node/store.ts';
import type { SimCluster } from '../cluster/cluster.ts';
import type { History, WriteRecord } from '../oracles/history.ts';
import type { SimWorld } from '../world/sim-host.ts';
import type { SimRandom } from '../world/sim-random.ts';
import { withTimeout } from './clients.ts';

const KEYS = ['{pair}one', '{pair}two'];
const THINK_MS_MAX = 200;
/**
 * Maximum attempts for the final transaction. Nodes that have just started may wait for several
 * seconds.
 */
const TRIES_MAX = 100;

type Read = { readonly items: readonly TransactionItem[]; readonly lists: readonly string[] };

export class TransactionClients {
  isOpen = true;
  readonly #world: SimWorld;
  readonly #cluster: SimCluster;
  readonly #history: History;
  readonly #keyspace: KeyspaceNumber;
  readonly #random: SimRandom;
  /** The append transactions. The index of each transaction is the number that it appends. */
  readonly #appends: WriteRecord[] = [];
  /** The list values that acknowledged transactions have read. */
  readonly #seen = new Set<string>();

  constructor(
    { world, cluster, history }: { world: SimWorld; cluster: SimCluster; history: History },
    keyspace: KeyspaceNumber,
  ) {
    this.#world = world;
    this.#cluster = cluster;
    this.#history = history;
    this.#keyspace = keyspace;
    this.#random = world.random.fork(`transactions in ${keyspace}`);
  }

  /** Runs one client, which sends requests to any running node until `isOpen` becomes false. */
  async run(): Promise<void> {
    while (this.isOpen) {
      await this.#world.sleep(this.#random.between(1, THINK_MS_MAX));
      const nodes = this.#cluster.running();
      if (nodes.length > 0) await this.#transact(this.#random.pick(nodes));
    }
  }

  async #transact(node: Node): Promise<void> {
    const [world, history, keyspace] = [this.#world, this.#history, this.#keyspace];
    const isReading = this.#random.chance(0.3);
    const read = await withTimeout(world, history, unlessRefused(this.#readBoth(node)));
    if (read === undefined) return;
    const { lists } = read;
    const number = this.#appends.length;
    const items = read.items.map((item, index): TransactionItem => {
      const value = Buffer.from(`${lists[index]}${number} `);
      return isReading ? item : { ...item, change: { kind: 'put', value, expiresAt: 0 } };
    });
    const begun = { value: undefined, seen: undefined, startMs: world.nowMs };
    // Both keys have the same replicas, and the outcome reports the dot of the last key.
    const record = isReading
      ? undefined
      : history.begin({ keyspace, key: KEYS[1] as string, ...begun });
    if (record !== undefined) this.#appends.push(record);
    const outcome = await this.#execute(node, items);
    if (record !== undefined) history.recordOutcome(record, outcome, world.nowMs);
    if (outcome?.kind !== 'ok') return;
    for (const list of lists) this.#seen.add(list);
    if (lists[0] !== lists[1])
      this.#reportViolation(`one transaction read two different lists: [${lists}]`);
  }

  /** Sends the transaction. A node whose disk accepts no writes rejects it with an error. */
  #execute(node: Node, items: readonly TransactionItem[]): Promise<WriteOutcome | undefined> {
    const pending = node.transact({ keyspace: this.#keyspace, items }, false);
    return withTimeout(this.#world, this.#history, unlessRefused(pending));
  }

  /** Reads both keys. Returns undefined if either read gets no response. */
  async #readBoth(node: Node): Promise<Read | undefined> {
    const keyspace = this.#keyspace;
    const reads = await Promise.all(
      KEYS.map(async (name) => {
        const key = Buffer.from(name);
        const read = await node.get({ keyspace, key });
        if (read.kind === 'no-answer') return undefined;
        const list = read.kind === 'found' ? String(read.values[0]?.value) : '';
        return { item: { key, context: read.context, change: undefined }, list };
      }),
    );
    const all = reads.filter((each) => each !== undefined);
    if (all.length < KEYS.length) return undefined;
    return { items: all.map(({ item }) => item), lists: all.map(({ list }) => list) };
  }

  /** Checks the final lists. Must be called when all nodes are healthy. */
  async finish(): Promise<void> {
    if (this.#appends.length === 0) return;
    const [node] = this.#cluster.running() as [Node];
    let read: Read | undefined;
    // A read-only transaction completes the previous transaction if that was left half done.
    for (let isDone = false, tries = 0; !isDone; tries++) {
      if (tries === TRIES_MAX)
        return this.#reportViolation('the final transaction got no response');
      read = await this.#readBoth(node);
      isDone = read !== undefined && (await this.#execute(node, read.items))?.kind === 'ok';
      if (!isDone) await this.#world.sleep(THINK_MS_MAX);
    }
    const { lists } = read as Read;
    const [list] = lists as [string];
    if (lists[0] !== lists[1]) this.#reportViolation(`the final lists differ: [${lists}]`);
    for (const seen of this.#seen) {
      if (!list.startsWith(seen))
        this.#reportViolation(`[${seen}] was read, but is not a prefix of ${list}`);
    }
    const numbers = list.split(' ').slice(0, -1).map(Number);
    for (const [number, { outcome }] of this.#appends.entries()) {
      const count = numbers.filter((each) => each === number).length;
      const isValid = outcome === 'unknown' ? count < 2 : count === (outcome === 'ok' ? 1 : 0);
      if (!isValid)
        this.#reportViolation(
          `append ${number} occurs ${count} times, but its outcome was ${outcome}: ${list}`,
        );
    }
  }

  #reportViolation(what: string): void {
    this.#history.violations.push(`not one after another: ${this.#keyspace}/{pair}: ${what}`);
  }
}

/** Resolves to undefined if the node rejects the request, for example because its disk is slow. */
function unlessRefused<T>(request: Promise<T>): Promise<T | undefined> {
  return request.catch((error: unknown) => {
    if (error instanceof KvorumError) return undefined;
    throw error;
  });
}
