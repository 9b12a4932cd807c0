// Clients that append their number to two lists in one transaction, or read both in one. So the
// lists tell which transactions were carried out, and in which order. They must be the same, and
// whoever read them must have seen how they began (Kingsbury, Alvaro: "Elle", VLDB 2020).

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
/** For the last transaction. The nodes may have started a moment ago, and wait for some seconds. */
const TRIES_MAX = 100;

type Read = { readonly items: readonly TransactionItem[]; readonly lists: readonly string[] };

export class TransactionClients {
  isOpen = true;
  readonly #world: SimWorld;
  readonly #cluster: SimCluster;
  readonly #history: History;
  readonly #keyspace: KeyspaceNumber;
  readonly #random: SimRandom;
  /** The place of each in this list is its number. */
  readonly #appends: WriteRecord[] = [];
  /** What transactions have read that were acknowledged. */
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

  /** One client: it asks any node that is up, until the doors close. */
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
    const items = read.items.map((item, place): TransactionItem => {
      const value = Buffer.from(`${lists[place]}${number} `);
      return isReading ? item : { ...item, change: { kind: 'put', value, expiresAt: 0 } };
    });
    const begun = { value: undefined, seen: undefined, startMs: world.nowMs };
    // Both keys have the same copies, and the outcome tells the dot of the last one.
    const record = isReading
      ? undefined
      : history.begin({ keyspace, key: KEYS[1] as string, ...begun });
    if (record !== undefined) this.#appends.push(record);
    const outcome = await this.#carryOut(node, items);
    if (record !== undefined) history.conclude(record, outcome, world.nowMs);
    if (outcome?.kind !== 'ok') return;
    for (const list of lists) this.#seen.add(list);
    if (lists[0] !== lists[1]) this.#complain(`[${lists}] were read at one moment`);
  }

  /** A disk that takes no writes refuses transactions with an error. */
  #carryOut(node: Node, items: readonly TransactionItem[]): Promise<WriteOutcome | undefined> {
    const carrying = node.transact({ keyspace: this.#keyspace, items }, false);
    return withTimeout(this.#world, this.#history, unlessRefused(carrying));
  }

  /** Undefined if a key has no answer. */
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

  /** To be called when all nodes are well. */
  async finish(): Promise<void> {
    if (this.#appends.length === 0) return;
    const [node] = this.#cluster.running() as [Node];
    let read: Read | undefined;
    // A transaction that only reads completes the last one, if that was left half done.
    for (let isDone = false, tries = 0; !isDone; tries++) {
      if (tries === TRIES_MAX) return this.#complain('no answer');
      read = await this.#readBoth(node);
      isDone = read !== undefined && (await this.#carryOut(node, read.items))?.kind === 'ok';
      if (!isDone) await this.#world.sleep(THINK_MS_MAX);
    }
    const { lists } = read as Read;
    const [list] = lists as [string];
    if (lists[0] !== lists[1]) this.#complain(`[${lists}] differ in the end`);
    for (const seen of this.#seen) {
      if (!list.startsWith(seen))
        this.#complain(`[${seen}] was read, and is not how ${list} began`);
    }
    const numbers = list.split(' ').slice(0, -1).map(Number);
    for (const [number, { outcome }] of this.#appends.entries()) {
      const count = numbers.filter((each) => each === number).length;
      const isRight = outcome === 'unknown' ? count < 2 : count === (outcome === 'ok' ? 1 : 0);
      if (!isRight) this.#complain(`${number} is there ${count} times and was ${outcome}: ${list}`);
    }
  }

  #complain(what: string): void {
    this.#history.violations.push(`not one after another: ${this.#keyspace}/{pair}: ${what}`);
  }
}

/** Undefined if the node refuses the request, because its disk is late for example. */
function unlessRefused<T>(asking: Promise<T>): Promise<T | undefined> {
  return asking.catch((error: unknown) => {
    if (error instanceof KvorumError) return undefined;
    throw error;
  });
}
