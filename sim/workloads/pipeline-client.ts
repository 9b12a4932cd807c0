// A client that sends pipelines: several reads and writes at once to one node, as fast-path
// requests (replication/fast-path/fast-path.ts), without waiting for their responses. The client
// imitates a connection of the Redis server (server/resp/connection/plain-commands.ts). A request
// that the fast path does not accept, a put of a key that is being read, and a request that would
// overlap a delete of its key wait until all earlier responses are final, and are then sent
// unbatched.
//
// The client's puts have no context and replace everything that the coordinator knows. They
// therefore use separate keys in the siblings keyspace, where the other clients send explicit
// contexts.
//
// Pipelined requests must satisfy one invariant in addition to those for all requests:
//
// Oracle O13 (out of order): a read sees the last put that precedes it in the pipeline, or a write
// that replaced that put. The read never sees an earlier put, or a put that follows the read.

import type { KeyspaceNumber } from '../../src/base/ids.ts';
import type { MaybePromise } from '../../src/base/maybe-promise.ts';
import type { Node } from '../../src/cluster/node/node.ts';
import type {
  Change,
  Failure,
  GetOutcome,
  WriteOutcome,
} from '../../src/dynamo/protocol/request.ts';
import { LATEST, SIBLINGS, type SimCluster } from '../cluster/cluster.ts';
import type { AckWitness } from '../oracles/ack-witness.ts';
import { type History, isAfter, mayHaveMissed, type WriteRecord } from '../oracles/history.ts';
import type { ReadWitness } from '../oracles/read-witness.ts';
import type { SimWorld } from '../world/sim-host.ts';
import type { SimRandom } from '../world/sim-random.ts';
import { withTimeout } from './clients.ts';
import { PlainPipeline, type PlainResponse } from './plain-pipeline.ts';
import { FEW_KEYS, type SharedKeys } from './shared-keys.ts';

export interface PipelineOptions {
  readonly name: string;
  readonly operations: number;
  readonly thinkMsMean: number;
  readonly keys?: SharedKeys;
  /**
   * Witnesses that check each write acknowledgement and each read response as soon as it arrives.
   */
  readonly ackWitness?: AckWitness;
  readonly readWitness?: ReadWitness;
  /** Names of the nodes to which the client may send requests; all nodes by default. */
  readonly asks?: readonly string[];
  /** Whether the client sends a put while the same key is still being read. Used by canaries. */
  readonly isHasty?: boolean | undefined;
}

/** A request of a pipeline: a write if it has a record, otherwise a read. */
interface PipelineRequest {
  readonly keyspace: KeyspaceNumber;
  readonly key: string;
  readonly startMs: number;
  readonly put: WriteRecord | undefined;
  /** The result of a completed read. `value` is undefined if the key was missing. */
  response?: { readonly value: string | undefined };
}

const REQUESTS_MAX = 8;
const SIBLINGS_CHANCE = 0.3;
/** Fraction of the writes in the `latest` keyspace that are deletes. */
const DELETE_CHANCE = 0.15;
const BLIND_KEYS = ['blind-a', 'blind-b'];
const PIPELINE_CHANCE = 0.8;

export class PipelineClient {
  readonly #world: SimWorld;
  readonly #cluster: SimCluster;
  readonly #history: History;
  readonly #options: PipelineOptions;
  readonly #random: SimRandom;
  readonly #keys: readonly string[];

  constructor(world: SimWorld, cluster: SimCluster, history: History, options: PipelineOptions) {
    this.#world = world;
    this.#cluster = cluster;
    this.#history = history;
    this.#options = options;
    this.#random = world.random.fork(`pipelines ${options.name}`);
    this.#keys = (options.keys ?? FEW_KEYS).latest;
  }

  async run(): Promise<void> {
    const { operations, thinkMsMean, asks = this.#cluster.names } = this.#options;
    for (let step = 0; step < operations; step++) {
      await this.#world.sleep(this.#random.exponential(thinkMsMean));
      const nodes = asks.flatMap((name) => this.#cluster.node(name) ?? []);
      if (nodes.length === 0) continue;
      const node = this.#random.pick(nodes);
      if (this.#random.chance(PIPELINE_CHANCE)) await this.#sendPipeline(node);
      else await this.#sendUnbatched(node, this.#begin());
    }
  }

  async #sendPipeline(node: Node): Promise<void> {
    const all: PipelineRequest[] = [];
    /** The requests that the fast path accepted, in the order of their responses. */
    const accepted: PipelineRequest[] = [];
    let isFinished = false;
    const pipeline = new PlainPipeline(node, (index, response) => {
      if (!isFinished) this.#recordResponse(accepted[index] as PipelineRequest, response);
    });
    const count = this.#random.between(1, REQUESTS_MAX);
    for (let i = 0; i < count && !isFinished; i++) {
      const sent = this.#begin(all);
      all.push(sent);
      const mustWait = accepted.some((other, index) => {
        if (other.key !== sent.key || pipeline.isFinal(index)) return false;
        if (isDelete(other) || isDelete(sent)) return true;
        return sent.put !== undefined && !other.put && !this.#options.isHasty;
      });
      if (!mustWait && this.#tryFastPath(pipeline, sent, accepted)) continue;
      isFinished = !(await this.#allFinal(pipeline));
      if (!isFinished) await this.#sendUnbatched(node, sent);
      else if (sent.put !== undefined)
        this.#history.recordOutcome(sent.put, NOT_SENT, this.#world.nowMs);
    }
    if (!isFinished) isFinished = !(await this.#allFinal(pipeline));
    isFinished = true;
    this.#checkOrder(all);
  }

  /**
   * Generates a random request and records it if it is a write. `before` holds the earlier requests
   * of the pipeline.
   */
  #begin(before: readonly PipelineRequest[] = []): PipelineRequest {
    const isLatest = !this.#random.chance(SIBLINGS_CHANCE);
    const keyspace = isLatest ? LATEST : SIBLINGS;
    const key = this.#random.pick(isLatest ? this.#keys : BLIND_KEYS);
    const startMs = this.#world.nowMs;
    if (this.#random.chance(0.5)) return { keyspace, key, startMs, put: undefined };
    const deletes = isLatest && this.#random.chance(DELETE_CHANCE);
    const value = deletes ? undefined : this.#history.freshValue();
    const follows = lastPut(before, key);
    const intent = { keyspace, key, value, seen: undefined, startMs, follows };
    const put = this.#history.begin(intent);
    return { keyspace, key, startMs, put };
  }

  #tryFastPath(
    pipeline: PlainPipeline,
    sent: PipelineRequest,
    accepted: PipelineRequest[],
  ): boolean {
    const { keyspace, key, put } = sent;
    accepted.push(sent);
    let isAccepted: boolean;
    if (put === undefined) isAccepted = pipeline.get(keyspace, key);
    else if (put.value === undefined) isAccepted = pipeline.delete(keyspace, key);
    else isAccepted = pipeline.put(keyspace, key, put.value);
    if (!isAccepted) accepted.pop();
    else if (!put) this.#history.reads += 1;
    return isAccepted;
  }

  /** Resolves with whether all responses became final before the client's timeout. */
  async #allFinal(pipeline: PlainPipeline): Promise<boolean> {
    const done = pipeline.done().then(() => true);
    const areFinal = (await withTimeout(this.#world, this.#history, done)) === true;
    if (!areFinal) this.#history.readsFailed += 1;
    return areFinal;
  }

  async #sendUnbatched(node: Node, sent: PipelineRequest): Promise<void> {
    const { keyspace, put } = sent;
    const key = Buffer.from(sent.key);
    const change = put && changeOf(put);
    if (!put) this.#history.reads += 1;
    const outcome: MaybePromise<GetOutcome | WriteOutcome> = change
      ? node.write({ keyspace, key, change })
      : node.get({ keyspace, key });
    this.#recordOutcome(sent, await withTimeout(this.#world, this.#history, outcome));
  }

  #recordResponse(sent: PipelineRequest, response: PlainResponse): void {
    const { plainResponses } = this.#history;
    const { put } = sent;
    if (response.kind === 'corrected') {
      if (isDelete(sent)) plainResponses.deletes += 1;
      else if (put) plainResponses.putsResumed += 1;
      else plainResponses.getsRepeated += 1;
      this.#recordOutcome(sent, response.outcome);
    } else if (response.kind === 'written') {
      plainResponses.putsConfirmed += 1;
      const { dot, receipt } = response;
      const outcome = { kind: 'ok', dot, context: [dot], previous: undefined, receipt } as const;
      this.#recordOutcome(sent, outcome);
    } else {
      plainResponses.getsConfirmed += 1;
      sent.response = response;
      this.#options.readWitness?.checkValue(sent, response.value);
      if (response.value !== undefined) this.#history.recordReadValue(response.value);
    }
  }

  #recordOutcome(
    sent: PipelineRequest,
    outcome: GetOutcome | WriteOutcome | Failure | undefined,
  ): void {
    const { ackWitness, readWitness } = this.#options;
    const history = this.#history;
    const { put } = sent;
    if (outcome?.kind === 'failed') {
      history.violations.push(`a request rejected: ${String(outcome.error)}`);
    } else if (put !== undefined) {
      const written = outcome as WriteOutcome | undefined;
      history.recordOutcome(put, written, this.#world.nowMs);
      if (written?.kind === 'ok') ackWitness?.check(put, written.receipt);
    } else {
      const read = outcome as GetOutcome | undefined;
      if (read === undefined || read.kind === 'no-answer') {
        history.readsFailed += 1;
        return;
      }
      readWitness?.check({ ...sent, isQuorum: true }, read);
      if (read.kind === 'found') history.recordRead(read);
      const value = read.kind === 'found' ? String(read.values[0]?.value) : undefined;
      if (read.receipt.fallbacks.length === 0) sent.response = { value };
    }
  }

  /**
   * Checks O13. Puts with an unknown outcome or with a fallback are exempt, because reads may
   * legitimately miss them.
   */
  #checkOrder(all: readonly PipelineRequest[]): void {
    const history = this.#history;
    for (const [index, { keyspace, key, put, response }] of all.entries()) {
      if (put !== undefined || response?.value === undefined) continue;
      const shown = history.writeOf(response.value);
      const isOwn = (other: PipelineRequest) => other.put !== undefined && other.put === shown;
      const what = `out of order: a read of ${keyspace}/${key} = ${response.value}`;
      if (all.slice(index).some(isOwn)) {
        history.violations.push(`${what}, which its pipeline wrote later`);
        continue;
      }
      const last = lastPut(all.slice(0, index), key);
      if (last === undefined || last === shown || shown === undefined) continue;
      if (last.outcome !== 'ok' || last.isSloppy || history.mayBeFlushed(last)) continue;
      if (shown.isSloppy || !isAfter(last, shown) || mayHaveMissed(last, shown)) continue;
      history.violations.push(`${what} comes after ${last.value} of the same pipeline`);
    }
  }
}

function isDelete({ put }: PipelineRequest): boolean {
  return put !== undefined && put.value === undefined;
}

function changeOf({ value }: WriteRecord): Change {
  if (value === undefined) return { kind: 'delete' };
  return { kind: 'put', value: Buffer.from(value), expiresAt: 0 };
}

function lastPut(requests: readonly PipelineRequest[], key: string): WriteRecord | undefined {
  return requests.findLast((other) => other.put !== undefined && other.key === key)?.put;
}

const NOT_SENT: WriteOutcome = { kind: 'not-applied', needed: 0, got: 0 };
