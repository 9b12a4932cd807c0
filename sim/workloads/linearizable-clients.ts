// Clients of a linearizable keyspace, and what they saw: for each key a history that
// models/linear-history.ts can check. Values are unique, and each write tells the value before.

import type { KeyspaceNumber } from '../../src/base/ids.ts';
import type { Node } from '../../src/node/node.ts';
import type { WriteOutcome, WriteRequest } from '../../src/node/store.ts';
import { DEFAULT_KEYSPACE, type Keyspace } from '../../src/protocol/keyspace.ts';
import { BatchedRequests } from '../../src/replication/batch/batched-requests.ts';
import type { SimCluster } from '../cluster/cluster.ts';
import { isLinearizable, type Operation } from '../models/linear-history.ts';
import type { History } from '../oracles/history.ts';
import type { SimWorld } from '../world/sim-host.ts';
import type { SimRandom } from '../world/sim-random.ts';

export const LINEAR: Keyspace = {
  ...DEFAULT_KEYSPACE,
  number: 7 as KeyspaceNumber,
  name: 'locks',
  isLinearizable: true,
  isSloppy: false,
};

/** A history of more operations could take too long to check. */
const OPERATIONS_MAX = 22;
const ANSWER_MS_MAX = 3_000;
const KEYS_AT_ONCE = 4;
/**
 * Every second key is in one of these. Their leaders stay for longer than a key is in use, so that
 * one that was replaced is still asked for new keys.
 */
const SHARED_SLOTS = 3;
/** Longest pause between two requests of a client. */
const THINK_MS_MAX = 60;
/** Those with `plain` travel in batches, if the node that is asked leads the slot. */
const KINDS = [
  ...(['read', 'plain read', 'write', 'plain write', 'plain write', 'add', 'delete'] as const),
  'plain read',
] as const;
type Kind = (typeof KINDS)[number];

/** What the operation is for the history. */
const EFFECTS: Readonly<Record<Kind, Operation['kind']>> = {
  ...{ read: 'read', 'plain read': 'read', delete: 'delete' },
  ...{ write: 'write', add: 'write', 'plain write': 'overwrite' },
};

export class LinearClients {
  readonly histories = new Map<string, Operation[]>();
  isOpen = true;
  /** How many requests have travelled in batches. */
  batched = 0;
  readonly #world: SimWorld;
  readonly #cluster: SimCluster;
  readonly #random: SimRandom;
  readonly #history: History | undefined;
  #moments = 0;
  #ids = 0;

  /** `history` gets the writes too, for the oracles that compare them with the disks. */
  constructor(world: SimWorld, cluster: SimCluster, history?: History) {
    this.#world = world;
    this.#cluster = cluster;
    this.#history = history;
    this.#random = world.random.fork('linear clients');
  }

  /** One client: it asks any node that is up, until the doors close. */
  async run(): Promise<void> {
    while (this.isOpen) await this.#askOneOf(this.#cluster.names);
  }

  /** Sends some requests to these nodes. Resolves with the number of those that had no success. */
  async unserved(requests: number, names: readonly string[]): Promise<number> {
    let unserved = 0;
    for (let i = 0; i < requests; i++) if (!(await this.#askOneOf(names))) unserved += 1;
    return unserved;
  }

  async #askOneOf(names: readonly string[]): Promise<boolean> {
    await this.#world.sleep(this.#random.between(1, THINK_MS_MAX));
    const nodes = names.flatMap((name) => this.#cluster.node(name) ?? []);
    if (nodes.length === 0) return false;
    const { outcome } = await this.#ask(this.#random.pick(nodes));
    return outcome === 'ok';
  }

  /** Reads each key that was ever used, so that a loss shows whenever it was. */
  async readAll(): Promise<void> {
    for (const name of this.histories.keys()) {
      const nodes = this.#cluster.running();
      if (nodes.length > 0) await this.#ask(this.#random.pick(nodes), 'read', name);
    }
  }

  async #ask(
    node: Node,
    kind: Kind = this.#random.pick(KINDS),
    name = this.#key(),
  ): Promise<Operation> {
    const [keyspace, key] = [LINEAR.number, Buffer.from(name)];
    const operation: Operation = {
      ...{ kind: EFFECTS[kind], id: ++this.#ids, begun: ++this.#moments },
      ...{ ended: Number.POSITIVE_INFINITY, outcome: 'unknown', found: undefined },
    };
    this.histories.get(name)?.push(operation);
    const end = (outcome: Operation['outcome'], found?: Buffer) => {
      operation.outcome = outcome;
      operation.found = found === undefined ? undefined : Number(found);
      if (outcome === 'ok') operation.ended = ++this.#moments;
    };
    const batched = new BatchedRequests(node.plain, keyspace);
    if (operation.kind === 'read') {
      const read = await this.#inTime(async () => {
        const plain = kind === 'plain read' ? batched.get(key) : undefined;
        if (plain !== undefined) this.batched += 1;
        return plain ?? node.get({ keyspace, key });
      });
      if (read?.kind === 'found') end('ok', read.values[0]?.value);
      else end(read?.kind === 'missing' ? 'ok' : 'failed');
      return operation;
    }
    const history = this.#history;
    const begun = { value: undefined, seen: undefined, startMs: this.#world.nowMs };
    const record = history?.begin({ keyspace, key: name, ...begun });
    const value = Buffer.from(String(operation.id));
    const request: WriteRequest = {
      ...{ keyspace, key, returnPrevious: kind !== 'plain write' },
      change: kind === 'delete' ? { kind } : { kind: 'put', value, expiresAt: 0 },
      ...(kind === 'add' ? { condition: 'absent' } : {}),
    };
    const outcome = await this.#inTime(async () => {
      const plain = kind === 'plain write' ? batched.put(key, value) : undefined;
      if (plain !== undefined) this.batched += 1;
      return plain ?? node.write(request);
    });
    if (record !== undefined) history?.conclude(record, outcome, this.#world.nowMs);
    this.#judge(operation, outcome, end);
    return operation;
  }

  #judge(
    operation: Operation,
    outcome: WriteOutcome | undefined,
    end: (outcome: Operation['outcome'], found?: Buffer) => void,
  ): void {
    if (outcome?.kind === 'indeterminate') operation.toldUnknown = ++this.#moments;
    if (outcome === undefined || outcome.kind === 'indeterminate') return;
    // A refused write is a read of what refused it.
    if (outcome.kind === 'condition-failed') Object.assign(operation, { kind: 'read' });
    if (outcome.kind === 'not-applied') end('failed');
    else end('ok', outcome.previous?.value);
  }

  /** Undefined if the node crashed, or did not answer in time. */
  async #inTime<T>(ask: () => Promise<T>): Promise<T | undefined> {
    const late = this.#world.sleep(ANSWER_MS_MAX).then(() => undefined);
    return await Promise.race([ask().catch(() => undefined), late]);
  }

  /** One of the few keys in use. Others take the place of those with long histories. */
  #key(): string {
    const open = [...this.histories].filter(([, each]) => each.length < OPERATIONS_MAX);
    while (open.length < KEYS_AT_ONCE) {
      const number = this.histories.size;
      const name = number % 2 === 0 ? `lock${number}` : `{${number % SHARED_SLOTS}}lock${number}`;
      const history: Operation[] = [];
      this.histories.set(name, history);
      open.push([name, history]);
    }
    return this.#random.pick(open)[0];
  }

  /** The keys with a history that no single node could have had. */
  wrong(): string[] {
    return [...this.histories].flatMap(([name, history]) =>
      isLinearizable(history) ? [] : [name],
    );
  }

  /** How many operations had which outcome. */
  outcomes(): Record<string, number> {
    const counts: Record<string, number> = {};
    for (const { outcome } of [...this.histories.values()].flat()) {
      counts[outcome] = (counts[outcome] ?? 0) + 1;
    }
    return counts;
  }
}
