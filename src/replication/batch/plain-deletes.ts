// Runs deletes without options on the leader of their slots. They take the same two steps as an
// individual delete (coordinated-writes.ts), but all deletes of one event-loop tick share each
// step:
//
//   1. Another replica confirms that the local copy is current (quorum/copy-checks.ts).
//   2. The tombstone is written over that copy, and replicated in a PutBatch.
//
// The second step uses the copy as it is at that time, so if two deletes target one value, only the
// first finds it. If either step is not possible, nothing has been written, and the coordinator
// runs the delete.

import { ByteReader, type ByteSpan } from '../../base/bytes.ts';
import { KvorumError } from '../../base/errors.ts';
import type { Dot } from '../../causality/dot.ts';
import { readVector } from '../../causality/version-vector.ts';
import type { KeyAt } from '../../protocol/addressing.ts';
import { BATCH_BYTES_MAX, BatchItems } from '../../protocol/batch-items.ts';
import {
  defaultRequirement,
  intersects,
  noProgress,
  type QuorumRequirement,
} from '../../protocol/quorum-requirement.ts';
import type {
  Failure,
  PreparedReplies,
  WriteOutcome,
  WriteReceipt,
  WriteRequest,
} from '../../protocol/request.ts';
import { KeySpan } from '../../storage/engine.ts';
import { coverageOf } from '../quorum/read-coverage.ts';
import type { ReadCoverage } from '../replica/change.ts';
import { NOTHING_TO_DELETE } from '../replica/fast-path-copies.ts';
import type { BatchDependencies } from './batch-dependencies.ts';
import type { BatchQueue } from './batch-scheduler.ts';
import { PendingPuts } from './pending-puts.ts';
import { NO_CONTEXT, NO_DOT, NO_RECEIPT } from './plain-forwarder.ts';
import {
  type BatchMeter,
  PutBatch,
  type PutBatchDependencies,
  type WriteReplies,
} from './put-batch.ts';
import type { ReplicaSet } from './replica-sets.ts';

/** State that the deletes of one replica set share. */
interface DeletePlan {
  /** Holds the batch of tombstones that is being filled. */
  readonly queue: BatchQueue;
  /** The quorum requirement and the coverage of the read that precedes a delete. */
  readonly need: QuorumRequirement;
  readonly coverage: ReadCoverage;
}

const NOT_FOUND: WriteOutcome = { kind: 'condition-failed', previous: undefined };
const CURRENT = Promise.resolve(true);
/** A delete is metered from its first step, so its batch of tombstones must not count it again. */
const NO_METER: BatchMeter<WriteOutcome['kind']> = { begin() {}, end() {} };

export class PlainDeletes {
  readonly #dependencies: BatchDependencies;
  readonly #batchDependencies: PutBatchDependencies;
  readonly #plans = new WeakMap<ReplicaSet, DeletePlan>();
  readonly #key = new KeySpan();

  constructor(dependencies: BatchDependencies) {
    const { context, coordinator, counters } = dependencies;
    this.#dependencies = dependencies;
    // Deletes are tracked separately, because a repeated put must never mistake a later tombstone
    // for its replacement.
    const openPuts = new PendingPuts();
    this.#batchDependencies = { context, coordinator, counters, openPuts, meter: NO_METER };
  }

  /**
   * Implements FastPathRequests.delete(). The keyspace of the set must support fast-path reads and
   * writes.
   */
  delete(set: ReplicaSet, key: KeySpan, replies: PreparedReplies): boolean {
    if (!this.#leads(set, key)) return false;
    const at = { keyspace: key.keyspace, slot: key.slot, key: Buffer.from(key.view()) };
    const checking = this.#check(set, key, at);
    if (checking === undefined) return false;
    const request = new PendingDelete(this.#dependencies, at, replies);
    checking
      .then((isCurrent) =>
        isCurrent && this.#write(request) ? undefined : this.#runUnbatched(request),
      )
      .catch((error) => request.end({ kind: 'failed', error }));
    return true;
  }

  /**
   * During a slot migration, the leader must first agree with the other side of the migration
   * (succession.ts). An individual delete does that, and later deletes can then be batched.
   */
  #leads({ isWritable, keyspace }: ReplicaSet, key: KeySpan): boolean {
    const { context, coordinator } = this.#dependencies;
    const { rebuild, view } = context;
    if (!isWritable || rebuild.isRebuilding(key)) return false;
    if (!coordinator.succession.isSoleLeader(keyspace, key.slot)) return false;
    return view.leader(keyspace, key.slot) === view.self;
  }

  /**
   * Resolves with whether the local copy is current. Returns undefined if the check cannot be
   * batched.
   */
  #check(set: ReplicaSet, key: KeySpan, at: KeyAt): Promise<boolean> | undefined {
    const { context, coordinator, copies } = this.#dependencies;
    const { need } = this.#planOf(set);
    const isAlone = need.length === 1 && need[0]?.needed === 1;
    if (!isAlone) return coordinator.checks.isCurrent(set.keyspace, at, need);
    const isKnown = copies.peek(key) !== 'other';
    return isKnown && copies.sequence <= context.engine.durableSequence() ? CURRENT : undefined;
  }

  #planOf(set: ReplicaSet): DeletePlan {
    const known = this.#plans.get(set);
    if (known !== undefined) return known;
    const { view } = this.#dependencies.context;
    const { keyspace, slot } = set;
    const home = view.dataCenterOf(view.self);
    const r = defaultRequirement(keyspace, 'R', home);
    // Unlike `set.need`, this requirement covers only the side of a migration that serves reads.
    const w = defaultRequirement(keyspace, 'W', home) ?? [];
    const need = r !== undefined && intersects(r, w, keyspace) ? r : w;
    const at = { keyspace: keyspace.number, slot };
    const queue = { gets: undefined, puts: undefined, window: set.window };
    const plan = { queue, need, coverage: coverageOf(view, { keyspace, at }, need) };
    this.#plans.set(set, plan);
    return plan;
  }

  /** Writes the tombstone (step 2). Returns false if nothing was done. */
  #write(request: PendingDelete): boolean {
    const { context, coordinator, copies, scheduler, sets } = this.#dependencies;
    const { at } = request;
    const key = this.#key;
    key.keyspace = at.keyspace;
    key.slot = at.slot;
    key.pointAt(at.key);
    if (context.view.epoch !== request.epoch || request.isLate()) return false;
    const set = sets.setOf(sets.rulesOf(at.keyspace), key);
    if (set === undefined || !this.#leads(set, key)) return false;
    if (this.#batchDependencies.openPuts.isResumed(key)) return false;
    const { coverage, queue } = this.#planOf(set);
    const batch = this.#batchOf(set, queue);
    const options = { coverage, mayDerive: coordinator.mayDerive() };
    const sequence = copies.delete(set.keyspace, key, batch.items, options);
    if (sequence === 0) return false;
    if (sequence === NOTHING_TO_DELETE) request.end(NOT_FOUND);
    else {
      request.hadValue = copies.hadValue;
      batch.add(sequence, copies, request);
      if (batch.items.length >= BATCH_BYTES_MAX) scheduler.close(queue);
    }
    return true;
  }

  #batchOf(set: ReplicaSet, queue: BatchQueue): PutBatch {
    if (queue.puts !== undefined) return queue.puts as PutBatch;
    const { scheduler } = this.#dependencies;
    const listener = scheduler.listenerOf(queue, () => batch.count);
    const batch = new PutBatch(this.#batchDependencies, set, BatchItems.take(), listener);
    queue.puts = batch;
    scheduler.sendLater(queue);
    return batch;
  }

  async #runUnbatched(request: PendingDelete): Promise<void> {
    const { context, coordinator, counters, sets } = this.#dependencies;
    const { keyspace, key } = request.at;
    const write = { keyspace, key, change: { kind: 'delete' } } as const;
    const lateMs = context.clock.monotonicMs() - request.startMs;
    counters.unbatched.replies += 1;
    let outcome: WriteOutcome | undefined;
    if (request.isLate()) outcome = undefined;
    else if (request.isForwarded) outcome = await this.#runForwarded(write, lateMs);
    else outcome = await coordinator.write(write);
    request.end(outcome ?? { kind: 'not-applied', ...noProgress(sets.rulesOf(keyspace).w ?? []) });
  }

  /**
   * Runs a forwarded delete. Returns undefined if nothing was written; the sender then retries the
   * delete and receives the error.
   */
  async #runForwarded(write: WriteRequest, lateMs: number): Promise<WriteOutcome | undefined> {
    try {
      return await this.#dependencies.coordinator.writeForwarded(write, lateMs);
    } catch (error) {
      if (error instanceof KvorumError) return undefined;
      throw error;
    }
  }
}

/**
 * Tracks a delete from its admission to its outcome, and receives the result of its batch of
 * tombstones.
 */
class PendingDelete implements WriteReplies {
  readonly at: KeyAt;
  readonly epoch: number;
  readonly startMs: number;
  readonly isForwarded: boolean;
  /** False if the tombstone is written only because the value may arrive later. */
  hadValue = false;
  readonly #dependencies: BatchDependencies;
  readonly #responses: PreparedReplies;
  readonly #number: number;
  #expected: WriteOutcome = NOT_FOUND;

  constructor(dependencies: BatchDependencies, at: KeyAt, replies: PreparedReplies) {
    const { context, meters } = dependencies;
    this.at = at;
    this.epoch = context.view.epoch;
    this.startMs = context.clock.monotonicMs();
    this.isForwarded = replies.isForwarded;
    this.#dependencies = dependencies;
    this.#responses = replies;
    this.#number = replies.expectWritten(NO_RECEIPT, NO_DOT, NO_CONTEXT);
    meters.puts.begin(0);
  }

  /** Whether the client may already have been told that the outcome is unknown. */
  isLate(): boolean {
    const { clock, requestMs } = this.#dependencies.context;
    return clock.monotonicMs() - this.startMs >= requestMs;
  }

  expectWritten(receipt: WriteReceipt, { actor, counter }: Dot, encoded: ByteSpan): number {
    if (!this.hadValue) return 0;
    const context = readVector(new ByteReader(encoded.view()));
    this.#expected = { kind: 'ok', dot: { actor, counter }, context, previous: undefined, receipt };
    return 0;
  }

  confirm(): void {
    this.end(this.#expected);
  }

  correct(_: number, outcome: WriteOutcome | Failure): void {
    this.end(outcome.kind === 'ok' && !this.hadValue ? NOT_FOUND : outcome);
  }

  end(outcome: WriteOutcome | Failure): void {
    const kind = outcome.kind === 'failed' ? 'error' : outcome.kind;
    this.#dependencies.meters.puts.end(this.isForwarded ? 'forwarded' : kind, 1, 0, this.startMs);
    this.#responses.correct(this.#number, outcome);
  }
}
