// Handles fast-path requests for keys of which this node has no usable copy. Writes are forwarded
// to a primary. Reads query R primaries directly (direct-reads.ts) and are forwarded only if that
// fails. Forwarded reads use separate batches, so that they do not wait for a disk sync.
//
// Messages may be lost and their requests retried, so two batches are not ordered. The requests of
// one client for one slot form a per-client queue. While a queue has a pending write, its later
// requests join the batch of that write if the batch has not been sent yet, and otherwise join the
// successor of that batch:
//
//   SET a 1 │ GET a ──► batch ─────────── all requests have ended ──┐
//                  SET a 2 │ GET a ──► successor                    └──► sent
//
// The caller is responsible for ordering a write after a pending read of the same key
// (fast-path.ts).

import { ByteSpan } from '../../base/bytes.ts';
import { SLOT_COUNT } from '../../base/ids.ts';
import type { Actor } from '../../causality/dot.ts';
import { EMPTY_VECTOR } from '../../causality/version-vector.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { addGetItem, addPutItem } from '../../protocol/forwarded-items.ts';
import {
  type FastPathValue,
  type PreparedReplies,
  SMALL_PART_BYTES_MAX,
  type WriteReceipt,
} from '../../protocol/request.ts';
import type { KeySpan } from '../../storage/engine.ts';
import type { BatchDependencies } from './batch-dependencies.ts';
import { DirectBatch, DirectRead, type Forward } from './direct-reads.ts';
import { ForwardRoutes } from './forward-routes.ts';
import { ForwardedBatch, type ForwardedRequest } from './forwarded-batch.ts';
import type { Rules } from './replica-sets.ts';

/**
 * Clients are numbered modulo this value, so that a queue id is a small integer. Clients may share
 * a queue.
 */
const CLIENT_NUMBERS = 2 ** 16;

/** Placeholders for the prepared reply. The actual outcome always replaces them. */
export const NO_DOT = { actor: 0 as Actor, counter: 0 };
export const NO_CONTEXT = new ByteSpan();
NO_CONTEXT.pointAt(Buffer.from([0]));
export const NO_RECEIPT: WriteReceipt = {
  nodes: [],
  fallbacks: [],
  durability: 'fsync',
  epoch: 0,
  settled: Promise.resolve(),
};

/** The forwarded requests of one keyspace. */
interface KeyspaceState {
  /** The last batch of each queue that has a pending write. */
  readonly queues: Map<number, ForwardedBatch>;
  /** The latest batch of each kind, indexed by member. */
  readonly direct: (DirectBatch | undefined)[];
  readonly reads: (ForwardedBatch | undefined)[];
  readonly writes: (ForwardedBatch | undefined)[];
}

export class PlainForwarder {
  readonly #dependencies: BatchDependencies;
  readonly #routes: ForwardRoutes;
  readonly #keyspaces: (KeyspaceState | undefined)[] = [];
  readonly #clientNumbers = new WeakMap<PreparedReplies, number>();
  #clientCount = 0;

  constructor(dependencies: BatchDependencies) {
    this.#dependencies = dependencies;
    this.#routes = new ForwardRoutes(dependencies);
  }

  /** Whether a request must follow a forwarded write of its client, and so cannot run locally. */
  hasOpenWrite(key: KeySpan, replies: PreparedReplies): boolean {
    const queues = this.#keyspaces[key.keyspace]?.queues;
    if (queues === undefined || queues.size === 0 || replies.isForwarded) return false;
    return queues.has(this.#queueIdOf(key, replies));
  }

  /** Implements FastPathRequests.get() by direct read or forwarding. */
  get(rules: Rules, key: KeySpan, replies: PreparedReplies): boolean {
    const { queues } = this.#stateOf(rules);
    const queueId = queues.size === 0 ? undefined : this.#queueIdOf(key, replies);
    const last = queueId === undefined ? undefined : queues.get(queueId);
    if (last === undefined && this.#readDirectly(rules, key, replies)) return true;
    const batch =
      last === undefined ? this.#route(rules, key, false) : this.#follow(rules, key, last);
    if (batch === undefined) return false;
    const request = this.#beginRead(replies, queueId, batch.startMs);
    this.#addRead(batch, request, key);
    if (last === undefined) this.#maybeProbe(rules, key, request);
    return true;
  }

  /** Implements FastPathRequests.put() by forwarding. */
  put(rules: Rules, key: KeySpan, value: FastPathValue, replies: PreparedReplies): boolean {
    const { queues } = this.#stateOf(rules);
    const queueId = this.#queueIdOf(key, replies);
    const last = queues.get(queueId);
    // Large values in a chain of successors would use up their timeouts while they wait.
    if (value.length > SMALL_PART_BYTES_MAX && last?.hasRoom === false) return false;
    const batch =
      last === undefined ? this.#route(rules, key, true) : this.#follow(rules, key, last);
    if (batch === undefined) return false;
    queues.set(queueId, batch);
    addPutItem(batch.items, key, value);
    this.#dependencies.meters.puts.begin(value.length);
    batch.requests.push({
      replies,
      reply: replies.expectWritten(NO_RECEIPT, NO_DOT, NO_CONTEXT),
      isWrite: true,
      bytes: value.length,
      queueId,
      startMs: batch.startMs,
      state: 'batched',
    });
    return true;
  }

  /** Queries R primaries in parallel. Returns false if this data center has too few primaries. */
  #readDirectly(rules: Rules, key: KeySpan, replies: PreparedReplies): boolean {
    if (this.#dependencies.openPuts.mayBeOpen(key)) return false;
    const readers = this.#routes.chooseReaders(rules, key.slot);
    if (readers === undefined) return false;
    let read: DirectRead | undefined;
    for (const member of readers.members) {
      const batch = this.#directBatchFor(rules, member);
      read ??= new DirectRead(this.#beginRead(replies, undefined, batch.startMs), readers);
      batch.add(key, read);
    }
    this.#maybeProbe(rules, key, (read as DirectRead).request);
    return true;
  }

  #directBatchFor(rules: Rules, member: MemberIndex): DirectBatch {
    const { direct } = this.#stateOf(rules);
    const latest = direct[member];
    if (latest?.hasRoom) return latest;
    const batch = new DirectBatch(this.#dependencies, {
      rules,
      member,
      forward: this.#forwardRead,
    });
    direct[member] = batch;
    this.#dependencies.scheduler.forwardLater(rules.window, batch, true);
    return batch;
  }

  #beginRead(
    replies: PreparedReplies,
    queueId: number | undefined,
    startMs: number,
  ): ForwardedRequest {
    this.#dependencies.meters.gets.begin(0);
    const reply = replies.expectMissing(EMPTY_VECTOR, NO_RECEIPT, false, true);
    return { replies, reply, isWrite: false, bytes: 0, queueId, startMs, state: 'batched' };
  }

  /**
   * Forwards a direct read that failed. If there is no other primary, the batch goes to `failed`.
   * If that fails too, its reads run individually.
   */
  readonly #forwardRead: Forward = (rules, request, key, failed) => {
    const member = this.#routes.choose(rules, key.slot, false, failed) ?? failed;
    this.#addRead(this.#openBatchFor(rules, member, false), request, key);
  };

  #stateOf({ keyspace }: Rules): KeyspaceState {
    return (this.#keyspaces[keyspace.number] ??= {
      queues: new Map(),
      direct: [],
      reads: [],
      writes: [],
    });
  }

  #queueIdOf({ slot }: KeySpan, replies: PreparedReplies): number {
    let client = this.#clientNumbers.get(replies);
    if (client === undefined) {
      client = this.#clientCount++ % CLIENT_NUMBERS;
      this.#clientNumbers.set(replies, client);
    }
    return client * SLOT_COUNT + slot;
  }

  /**
   * Returns the batch for a request that follows no forwarded write, or undefined if no primary can
   * accept it.
   */
  #route(rules: Rules, key: KeySpan, isWrite: boolean): ForwardedBatch | undefined {
    // This node may have coordinated a put of the key before the slot moved.
    if (this.#dependencies.openPuts.mayBeOpen(key)) return undefined;
    const member = this.#routes.choose(rules, key.slot, isWrite);
    return member === undefined ? undefined : this.#openBatchFor(rules, member, isWrite);
  }

  /** The batch for a request that follows a write in `last`; undefined if the route has changed. */
  #follow(rules: Rules, key: KeySpan, last: ForwardedBatch): ForwardedBatch | undefined {
    const { member } = last.options;
    if (!this.#routes.isUsable(rules, key.slot, member)) return undefined;
    let batch = last;
    while (!batch.hasRoom) batch = batch.successor ??= this.#createBatch(rules, member, false);
    return batch;
  }

  #openBatchFor(rules: Rules, member: MemberIndex, isWrite: boolean): ForwardedBatch {
    const state = this.#stateOf(rules);
    return this.#openBatchAmong(isWrite ? state.writes : state.reads, rules, member, !isWrite);
  }

  #openBatchAmong(
    batches: (ForwardedBatch | undefined)[],
    rules: Rules,
    member: MemberIndex,
    isReadOnly: boolean,
  ): ForwardedBatch {
    const latest = batches[member];
    if (latest?.hasRoom) return latest;
    const batch = this.#createBatch(rules, member, isReadOnly);
    batches[member] = batch;
    this.#sendLater(batch);
    return batch;
  }

  #createBatch(rules: Rules, member: MemberIndex, isReadOnly: boolean): ForwardedBatch {
    const options = {
      rules,
      member,
      isReadOnly,
      reroute: this.#reroute,
      onFinished: this.#handleFinished,
    };
    return new ForwardedBatch(this.#dependencies, options);
  }

  #sendLater(batch: ForwardedBatch): void {
    const { isReadOnly, rules } = batch.options;
    this.#dependencies.scheduler.forwardLater(rules.window, batch, isReadOnly);
  }

  /**
   * Also sends an occasional read to a member that reads currently avoid, to detect its recovery.
   */
  #maybeProbe(rules: Rules, key: KeySpan, request: ForwardedRequest): void {
    const { avoided } = this.#routes;
    if (avoided === undefined) return;
    if (!this.#dependencies.coordinator.forwardHedger.maybeProbe(avoided, request.startMs)) return;
    this.#addRead(this.#openBatchFor(rules, avoided, false), request, key);
  }

  #addRead(batch: ForwardedBatch, request: ForwardedRequest, key: KeySpan): void {
    addGetItem(batch.items, key);
    batch.requests.push(request);
  }

  readonly #reroute = (from: ForwardedBatch, request: ForwardedRequest, key: KeySpan): boolean => {
    const { rules, member: excluded } = from.options;
    const member = this.#routes.choose(rules, key.slot, false, excluded);
    if (member !== undefined) this.#addRead(this.#openBatchFor(rules, member, false), request, key);
    return member !== undefined;
  };

  readonly #handleFinished = (batch: ForwardedBatch): void => {
    const { queues } = this.#stateOf(batch.options.rules);
    for (const { queueId } of batch.requests) {
      if (queueId !== undefined && queues.get(queueId) === batch) queues.delete(queueId);
    }
    if (batch.successor !== undefined) this.#sendLater(batch.successor);
  };
}
