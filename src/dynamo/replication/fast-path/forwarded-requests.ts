// Collects the puts of keys of which this node has no usable copy, in a batch for each primary that
// coordinates them (forwarded-batch.ts). A read is forwarded only behind such a put of its key.
//
// Two batches are not ordered, because messages may be lost and their requests retried. A client
// that needs an order names the batch to join: see OrderedBatch.

import { assert } from '../../../base/assert.ts';
import { ByteSpan } from '../../../base/bytes.ts';
import type { KeySpan } from '../../../parts/storage/engine.ts';
import type { Actor } from '../../causality/dot.ts';
import { EMPTY_VECTOR } from '../../causality/version-vector.ts';
import { addGetItem, addPutItem } from '../../protocol/messages/forwarded-items.ts';
import type { FastPathValue, PreparedReplies, WriteReceipt } from '../../protocol/request.ts';
import type { BatchDependencies } from './batch-dependencies.ts';
import type { ForwardRoutes } from './forward-routes.ts';
import { ForwardedBatch } from './forwarded-batch.ts';
import type { Rules } from './replica-sets.ts';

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

export class ForwardedRequests {
  readonly #dependencies: BatchDependencies;
  readonly #routes: ForwardRoutes;
  /** The latest batch for each keyspace and member. */
  readonly #batches: (ForwardedBatch | undefined)[][] = [];

  constructor(dependencies: BatchDependencies, routes: ForwardRoutes) {
    this.#dependencies = dependencies;
    this.#routes = routes;
  }

  /** Implements FastPathRequests.get() for a read that follows a forwarded put. */
  get(key: KeySpan, replies: PreparedReplies): boolean {
    const batch = batchToJoin(replies);
    if (batch === undefined) return false;
    addGetItem(batch.items, key);
    this.#dependencies.meters.gets.begin(0);
    const reply = replies.expectMissing(EMPTY_VECTOR, NO_RECEIPT, false, true);
    batch.add({ replies, reply, isWrite: false, bytes: 0 });
    return true;
  }

  /** Implements FastPathRequests.put() by forwarding. */
  put(rules: Rules, key: KeySpan, value: FastPathValue, replies: PreparedReplies): boolean {
    // A batch carries no cutoff.
    if (this.#dependencies.context.replica.guard.judgeBlind(replies.issuer) !== 'run') return false;
    const batch = batchToJoin(replies) ?? this.#route(rules, key);
    if (batch === undefined) return false;
    addPutItem(batch.items, key, value);
    this.#dependencies.meters.puts.begin(value.length);
    const reply = replies.expectWritten(NO_RECEIPT, NO_DOT, NO_CONTEXT, batch);
    batch.add({ replies, reply, isWrite: true, bytes: value.length });
    return true;
  }

  /** Returns the batch for a put that follows no other, or undefined if no primary accepts it. */
  #route(rules: Rules, key: KeySpan): ForwardedBatch | undefined {
    // This node may have coordinated a put of the key before the slot moved.
    if (this.#dependencies.openPuts.mayBeOpen(key)) return undefined;
    const member = this.#routes.chooseCoordinator(rules, key.slot);
    if (member === undefined) return undefined;
    const batches = (this.#batches[rules.keyspace.number] ??= []);
    const latest = batches[member];
    if (latest?.hasRoom) return latest;
    const batch = new ForwardedBatch(this.#dependencies, rules, member);
    batches[member] = batch;
    this.#dependencies.scheduler.forwardLater(rules.window, batch, false);
    return batch;
  }
}

function batchToJoin({ follows }: PreparedReplies): ForwardedBatch | undefined {
  assert(follows === undefined || follows.hasRoom, 'a request joins only a batch with room');
  return follows as ForwardedBatch | undefined;
}
