// Clients of a linearizable keyspace. They record one history per key, which
// models/linear-history.ts can check. Values are unique, and writes return the previous value.

import type { KeyspaceNumber } from '../../src/base/ids.ts';
import type { Node } from '../../src/cluster/node/node.ts';
import { DEFAULT_KEYSPACE, type Keyspace } from '../../src/dynamo/protocol/keyspace.ts';
import type { WriteOutcome, WriteRequest } from '../../src/dynamo/protocol/request.ts';
import { WAITING_CLIENT } from '../../src/dynamo/protocol/write-guard.ts';
import {
  getBatched,
  writeBatched,
} from '../../src/dynamo/replication/fast-path/batched-requests.ts';
import type { SimCluster } from '../cluster/cluster.ts';
import { isLinearizable, type Operation } from '../models/linear-history.ts';
import type { History } from '../oracles/history.ts';
import type { ProgressOracle } from '../oracles/progress-oracle.ts';
import type { SimWorld } from '../world/sim-host.ts';
import type { SimRandom } from '../world/sim-random.ts';

export const LINEAR: Keyspace = {
  ...DEFAULT_KEYSPACE,
  number: 7 as KeyspaceNumber,
  name: 'locks',
  isLinearizable: true,
  isSloppy: false,
};

/** Maximum number of operations per key, because a longer history could take too long to check. */
const OPERATIONS_MAX = 22;
const RESPONSE_MS_MAX = 3_000;
const KEYS_AT_ONCE = 4;
const DUE_REQUESTS = 20;
/**
 * Number of slots that are shared by half of the keys. A slot's leader outlives the use of a single
 * key, so a replaced leader still receives requests for new keys.
 */
const SHARED_SLOTS = 3;
/** Longest pause between two requests of a client. */
const THINK_MS_MAX = 60;
/** The kinds of requests. The `plain` kinds are batched if the receiving node leads the slot. */
const KINDS = [
  ...(['read', 'plain read', 'write', 'plain write', 'plain write', 'add', 'delete'] as const),
  'plain read',
] as const;
type Kind = (typeof KINDS)[number];

/** Maps a request kind to the operation kind that is recorded in the history. */
const EFFECTS: Readonly<Record<Kind, Operation['kind']>> = {
  ...{ read: 'read', 'plain read': 'read', delete: 'delete' },
  ...{ write: 'write', add: 'write', 'plain write': 'overwrite' },
};

export class LinearClients {
  readonly histories = new Map<string, Operation[]>();
  isOpen = true;
  /** Number of requests that were batched. */
  batched = 0;
  progress: ProgressOracle | undefined;
  readonly #world: SimWorld;
  readonly #cluster: SimCluster;
  readonly #random: SimRandom;
  readonly #history: History | undefined;
  #moments = 0;
  #ids = 0;

  /**
   * If `history` is given, writes are also recorded there, for the oracles that compare writes with
   * the disks.
   */
  constructor(world: SimWorld, cluster: SimCluster, history?: History) {
    this.#world = world;
    this.#cluster = cluster;
    this.#history = history;
    this.#random = world.random.fork('linear clients');
  }

  /** Runs one client, which sends requests to any running node until `isOpen` becomes false. */
  async run(): Promise<void> {
    while (this.isOpen) await this.#sendToAny(this.#cluster.names);
  }

  /**
   * Sends `requests` requests to the named nodes. Resolves with the number of requests that did not
   * succeed.
   */
  async countFailedRequests(requests: number, names: readonly string[]): Promise<number> {
    let countFailedRequests = 0;
    for (let i = 0; i < requests; i++)
      if (!(await this.#sendToAny(names))) countFailedRequests += 1;
    return countFailedRequests;
  }

  /** Sends requests that the progress oracle counts. The faults must have ended. */
  async sendDueRequests(): Promise<void> {
    await this.progress?.waitUntilDue();
    await this.#world.settle(this.countFailedRequests(DUE_REQUESTS, this.#cluster.names));
  }

  async #sendToAny(names: readonly string[]): Promise<boolean> {
    await this.#world.sleep(this.#random.between(1, THINK_MS_MAX));
    const running = names.filter((name) => this.#cluster.node(name) !== undefined);
    if (running.length === 0) return false;
    const name = this.#random.pick(running);
    const end = this.progress?.begin(name);
    const { outcome } = await this.#send(this.#cluster.node(name) as Node);
    end?.(outcome === 'ok');
    return outcome === 'ok';
  }

  /**
   * Reads every key that was ever used, so that a lost write is detected no matter when it was
   * lost.
   */
  async readAll(): Promise<void> {
    for (const name of this.histories.keys()) {
      const nodes = this.#cluster.running();
      if (nodes.length > 0) await this.#send(this.#random.pick(nodes), 'read', name);
    }
  }

  async #send(
    node: Node,
    kind: Kind = this.#random.pick(KINDS),
    name = this.#pickKey(),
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
    if (operation.kind === 'read') {
      const read = await this.#withTimeout(async () => {
        if (kind !== 'plain read') return node.get({ keyspace, key });
        return this.#countBatched(node, () => getBatched(node, { keyspace, key }));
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
    const outcome = await this.#withTimeout(async () => {
      if (kind !== 'plain write') return node.write(request);
      const change = { kind: 'put', value, expiresAt: 'default' } as const;
      return this.#countBatched(node, () =>
        writeBatched(node, { keyspace, key, change, issuer: WAITING_CLIENT }),
      );
    });
    if (record !== undefined) history?.recordOutcome(record, outcome, this.#world.nowMs);
    this.#recordWriteOutcome(operation, outcome, end);
    return operation;
  }

  #countBatched<Result>({ plain }: Node, send: () => Result): Result {
    const before = plain.counters.batched.local;
    const result = send();
    this.batched += plain.counters.batched.local - before;
    return result;
  }

  #recordWriteOutcome(
    operation: Operation,
    outcome: WriteOutcome | undefined,
    end: (outcome: Operation['outcome'], found?: Buffer) => void,
  ): void {
    if (outcome?.kind === 'indeterminate') operation.reportedUnknown = ++this.#moments;
    if (outcome === undefined || outcome.kind === 'indeterminate') return;
    // A write whose condition failed counts as a read of the value that made it fail.
    if (outcome.kind === 'condition-failed') Object.assign(operation, { kind: 'read' });
    if (outcome.kind === 'not-applied') end('failed');
    else end('ok', outcome.previous?.value);
  }

  /**
   * Runs the request with a timeout. Resolves with undefined if the node crashed or did not respond
   * in time.
   */
  async #withTimeout<T>(send: () => Promise<T>): Promise<T | undefined> {
    const late = this.#world.sleep(RESPONSE_MS_MAX).then(() => undefined);
    return await Promise.race([send().catch(() => undefined), late]);
  }

  /** Picks one of the few active keys. A key whose history is full is replaced by a new key. */
  #pickKey(): string {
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

  /** Returns the keys whose histories are not linearizable. */
  nonLinearizableKeys(): string[] {
    return [...this.histories].flatMap(([name, history]) =>
      isLinearizable(history) ? [] : [name],
    );
  }

  /** Returns the number of operations for each outcome. */
  outcomes(): Record<string, number> {
    const counts: Record<string, number> = {};
    for (const { outcome } of [...this.histories.values()].flat()) {
      counts[outcome] = (counts[outcome] ?? 0) + 1;
    }
    return counts;
  }
}
