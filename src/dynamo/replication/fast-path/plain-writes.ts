// Handles fast-path writes of keys of which this node is a replica. The write is applied to the
// local copy immediately, and a batch sends the new object to the other replicas (put-batch.ts).

import type { KeySpan } from '../../../parts/storage/engine.ts';
import { BATCH_BYTES_MAX, BatchItems } from '../../protocol/messages/batch-items.ts';
import type { FastPathValue, PreparedReplies } from '../../protocol/request.ts';
import { ON_DISK } from '../replica/fast-path-copies.ts';
import type { BatchDependencies } from './batch-dependencies.ts';
import { PutBatch, type PutBatchDependencies } from './put-batch.ts';
import type { ReplicaSet } from './replica-sets.ts';

export class PlainWrites {
  readonly #dependencies: BatchDependencies;
  readonly #batchDependencies: PutBatchDependencies;

  constructor(dependencies: BatchDependencies) {
    const { context, coordinator, counters, meters, openPuts } = dependencies;
    this.#dependencies = dependencies;
    context.replica.tentative.batched = openPuts;
    this.#batchDependencies = { context, coordinator, counters, openPuts, meter: meters.puts };
  }

  /**
   * Stores a put on this primary, and adds it to the batch for `set`, the replicas of its key.
   * Nothing has happened unless the result is `started`. With `on-disk`, the old copy must be
   * loaded first.
   */
  put(
    set: ReplicaSet,
    key: KeySpan,
    value: FastPathValue,
    replies: PreparedReplies,
  ): 'started' | 'on-disk' | 'declined' {
    const { context, copies, meters, openPuts, scheduler } = this.#dependencies;
    if (!set.isWritable || openPuts.isResumed(key)) return 'declined';
    if (context.primarySwitch.isPending(key)) return 'declined';
    const batch = (set.puts as PutBatch | undefined) ?? this.#beginBatch(set);
    const sequence = copies.put(set, key, value, batch.items, replies.issuer);
    if (sequence <= 0) return sequence === ON_DISK ? 'on-disk' : 'declined';
    openPuts.recordWritten(key, copies.written, sequence);
    if (set.lease !== undefined) set.lease.puts.count += 1;
    meters.puts.begin(value.length);
    batch.add(sequence, copies, replies);
    if (batch.items.length >= BATCH_BYTES_MAX) scheduler.close(set);
    return 'started';
  }

  #beginBatch(set: ReplicaSet): PutBatch {
    const { scheduler } = this.#dependencies;
    const listener = scheduler.listenerOf(set, () => batch.count);
    const batch = new PutBatch(this.#batchDependencies, set, BatchItems.take(), listener);
    set.puts = batch;
    scheduler.sendLater(set);
    return batch;
  }
}
