// The clients of a simulated run. Each client sends its operations sequentially to any running node
// and records the requests and responses.
//
// In the siblings keyspace, the clients share a few keys and write them with either the context of
// a read or an empty context. Each client also has a private key `own-…`, which it always reads
// before writing. On that key, siblings may come only from the client's own writes that had an
// unknown outcome or involved a fallback. Keys in the latest keyspace get plain Redis writes
// without a context.

import type { KeyspaceNumber } from '../../src/base/ids.ts';
import type { MaybePromise } from '../../src/base/maybe-promise.ts';
import type { Node } from '../../src/cluster/node/node.ts';
import { decodeContext, encodeContext } from '../../src/dynamo/causality/context.ts';
import type { VersionVector } from '../../src/dynamo/causality/version-vector.ts';
import type { ConsistencyLevel } from '../../src/dynamo/protocol/consistency-level.ts';
import type { Change, GetOutcome } from '../../src/dynamo/protocol/request.ts';
import { slotOf } from '../../src/dynamo/ring/slot.ts';
import { LATEST, SIBLINGS, type SimCluster } from '../cluster/cluster.ts';
import type { AckWitness } from '../oracles/ack-witness.ts';
import type { History, WriteRecord } from '../oracles/history.ts';
import type { ReadWitness } from '../oracles/read-witness.ts';
import { WALL_MS_AT_START } from '../world/sim-clock.ts';
import type { SimWorld } from '../world/sim-host.ts';
import type { SimRandom } from '../world/sim-random.ts';
import { FEW_KEYS, type SharedKeys } from './shared-keys.ts';

export interface ClientOptions {
  readonly name: string;
  readonly operations: number;
  readonly thinkMsMean: number;
  readonly keys?: SharedKeys;
  /** Chance that an operation flushes a keyspace; 0.01 by default. */
  readonly flushChance?: number;
  /** Whether the client writes only permanent data: no deletes, TTLs or flushes. */
  readonly isLasting?: boolean;
  /**
   * Witnesses that check each write acknowledgement and each read response as soon as it arrives.
   */
  readonly ackWitness?: AckWitness;
  readonly readWitness?: ReadWitness;
  /** Names of the nodes to which the client may send requests; all nodes by default. */
  readonly asks?: readonly string[];
  /**
   * Consistency levels for a fraction of the client's requests. The remaining requests use the
   * keyspace's level.
   */
  readonly levels?: readonly ConsistencyLevel[] | undefined;
  /** Returns the context to send in place of the recorded context. Used by canaries. */
  readonly sends?: (context: VersionVector) => VersionVector;
}

const FLUSH_CHANCE = 0.01;
const WRITES_DURING_FLUSH = 3;
const CLIENT_TIMEOUT_MS = 1_500;
/** Maximum duration of a flush, which takes three round trips. */
const FLUSH_MS_MAX = 10_000;

export class SimClient {
  readonly #world: SimWorld;
  readonly #cluster: SimCluster;
  readonly #history: History;
  readonly #options: ClientOptions;
  readonly #random: SimRandom;
  readonly #levelRandom: SimRandom;
  readonly #ownKey: string;
  readonly #keys: SharedKeys;
  #ownUncertain = 0;

  constructor(world: SimWorld, cluster: SimCluster, history: History, options: ClientOptions) {
    this.#world = world;
    this.#cluster = cluster;
    this.#history = history;
    this.#options = options;
    this.#random = world.random.fork(`client ${options.name}`);
    this.#levelRandom = this.#random.fork('levels');
    this.#ownKey = `own-${options.name}`;
    this.#keys = options.keys ?? FEW_KEYS;
  }

  async run(): Promise<void> {
    const { operations, thinkMsMean, isLasting } = this.#options;
    const flushChance = isLasting ? 0 : (this.#options.flushChance ?? FLUSH_CHANCE);
    for (let step = 0; step < operations; step++) {
      await this.#world.sleep(this.#random.exponential(thinkMsMean));
      const node = this.#pickNode();
      if (node === undefined) continue;
      const roll = this.#random.unit();
      if (this.#random.chance(flushChance)) await this.#flush(node);
      else if (roll < 0.35) await this.#updateShared(node);
      else if (roll < 0.6) await this.#updateOwn(node);
      else await this.#useLatest(node);
    }
  }

  #pickNode(): Node | undefined {
    const names = this.#options.asks ?? this.#cluster.names;
    const nodes = names.flatMap((name) => this.#cluster.node(name) ?? []);
    return nodes.length === 0 ? undefined : this.#random.pick(nodes);
  }

  async #updateShared(node: Node): Promise<void> {
    const key = this.#random.pick(this.#keys.siblings);
    if (this.#random.chance(0.3)) {
      await this.#put(node, SIBLINGS, key, []);
      return;
    }
    const read = await this.#get(node, SIBLINGS, key);
    if (read === undefined || read.kind === 'no-answer') return;
    const { context } = read;
    const isDelete = read.kind === 'found' && this.#random.chance(0.2);
    if (isDelete && !this.#options.isLasting) await this.#delete(node, SIBLINGS, key, context);
    else await this.#put(node, SIBLINGS, key, context);
  }

  async #updateOwn(node: Node): Promise<void> {
    const read = await this.#get(node, SIBLINGS, this.#ownKey);
    if (read === undefined || read.kind === 'no-answer') return;
    const siblings = read.kind === 'found' ? read.values.length : 0;
    if (siblings > 1 + this.#ownUncertain) {
      const why = `false siblings: ${this.#ownKey} shows ${siblings} to its only writer`;
      this.#history.violations.push(`${why}, of whose writes ${this.#ownUncertain} are unknown`);
    }
    const record = await this.#put(node, SIBLINGS, this.#ownKey, read.context);
    const isUncertain = record.outcome === 'unknown' || record.isSloppy;
    if (isUncertain || read.receipt.fallbacks.length > 0) this.#ownUncertain += 1;
  }

  async #useLatest(node: Node): Promise<void> {
    const key = this.#random.pick(this.#keys.latest);
    const roll = this.#random.unit();
    if (roll < 0.4) await this.#get(node, LATEST, key);
    else if (roll < 0.9 || this.#options.isLasting) await this.#put(node, LATEST, key, undefined);
    else await this.#delete(node, LATEST, key, undefined);
  }

  async #flush(node: Node): Promise<void> {
    const keyspace = this.#random.pick([LATEST, SIBLINGS]);
    const startMs = this.#world.nowMs;
    const record = { keyspace, startMs, lastMs: startMs + FLUSH_MS_MAX, isDone: false };
    this.#history.flushes.push(record);
    const flushed = this.#withTimeout(node.flush(keyspace));
    if (this.#random.chance(0.7)) await this.#writeDuringFlush(keyspace);
    const isDone = await flushed;
    if (isDone !== undefined) Object.assign(record, { isDone, lastMs: this.#world.nowMs });
  }

  /** Writes keys of the keyspace during the flush, or just after it. */
  async #writeDuringFlush(keyspace: KeyspaceNumber): Promise<void> {
    for (let write = 0; write < WRITES_DURING_FLUSH; write++) {
      await this.#world.sleep(this.#random.exponential(1));
      const node = this.#pickNode();
      if (node === undefined) return;
      const isLatest = keyspace === LATEST;
      const key = this.#random.pick(isLatest ? this.#keys.latest : this.#keys.siblings);
      await this.#put(node, keyspace, key, isLatest ? undefined : []);
    }
  }

  async #get(node: Node, keyspace: KeyspaceNumber, key: string): Promise<GetOutcome | undefined> {
    this.#history.reads += 1;
    const request = { keyspace, key: Buffer.from(key), r: this.#pickLevel() };
    const read = { keyspace, key, startMs: this.#world.nowMs, isQuorum: true };
    const outcome = await this.#withTimeout(node.get(request));
    if (outcome === undefined || outcome.kind === 'no-answer') this.#history.readsFailed += 1;
    if (outcome?.kind === 'found') this.#history.recordRead(outcome);
    if (outcome !== undefined) this.#options.readWitness?.check(read, outcome);
    return outcome;
  }

  #put(node: Node, keyspace: KeyspaceNumber, key: string, seen: VersionVector | undefined) {
    const value = this.#history.freshValue();
    const expiresAt = key === this.#ownKey ? 0 : this.#pickExpiry();
    const change = { kind: 'put', value: Buffer.from(value), expiresAt } as const;
    return this.#write(node, { keyspace, key, value, expiresAt, seen }, change);
  }

  /**
   * Returns 0 (no expiry) in four of five cases, and otherwise an expiry time within three seconds
   * of true time.
   */
  #pickExpiry(): number {
    if (this.#random.chance(0.8) || this.#options.isLasting) return 0;
    return Math.floor(WALL_MS_AT_START + this.#world.nowMs) + this.#random.between(1, 3_000);
  }

  #delete(node: Node, keyspace: KeyspaceNumber, key: string, seen: VersionVector | undefined) {
    return this.#write(
      node,
      { keyspace, key, value: undefined, expiresAt: 0, seen },
      { kind: 'delete' },
    );
  }

  async #write(
    node: Node,
    write: Pick<WriteRecord, 'keyspace' | 'key' | 'value' | 'expiresAt' | 'seen'>,
    change: Change,
  ): Promise<WriteRecord> {
    const { keyspace, seen } = write;
    const { target } = node.cluster.route(keyspace, slotOf(Buffer.from(write.key)));
    const isForwarded = this.#cluster.node(target.name) !== node;
    const begun = { startMs: this.#world.nowMs, isForwarded };
    const record = this.#history.begin({ ...write, ...begun });
    const context = seen && roundTripContext(this.#options.sends?.(seen) ?? seen, keyspace);
    const w = this.#pickLevel();
    const request = { keyspace, key: Buffer.from(write.key), change, context, w };
    const outcome = await this.#withTimeout(node.write(request));
    this.#history.recordOutcome(record, outcome, this.#world.nowMs);
    if (outcome?.kind === 'ok') this.#options.ackWitness?.check(record, outcome.receipt);
    return record;
  }

  /** Returns a random consistency level, or undefined to use the keyspace's level. */
  #pickLevel(): ConsistencyLevel | undefined {
    const { levels } = this.#options;
    return levels && this.#levelRandom.chance(0.3) ? this.#levelRandom.pick(levels) : undefined;
  }

  #withTimeout<T>(outcome: MaybePromise<T>): Promise<T | undefined> {
    return withTimeout(this.#world, this.#history, outcome);
  }
}

/** Resolves with undefined after a timeout, because promises of a crashed node never settle. */
export function withTimeout<T>(
  world: SimWorld,
  history: History,
  outcome: MaybePromise<T>,
): Promise<T | undefined> {
  const failed = Promise.resolve(outcome).catch((error: unknown) => {
    history.violations.push(`a request rejected: ${String(error)}`);
    return undefined;
  });
  return Promise.race([failed, world.sleep(CLIENT_TIMEOUT_MS).then(() => undefined)]);
}

/** Encodes and decodes the context, because clients hold it as text. */
function roundTripContext(context: VersionVector, keyspace: KeyspaceNumber): VersionVector {
  return decodeContext(encodeContext(context, keyspace), keyspace);
}
