// One attempt of a large transaction: a batch with a single proposal, which runs beside the other
// batches and locks each key and page at its first use.
//
//   running ──prepare()──► prepared ──commit()──► logged
//      └──────────────────────┴─────────────────► aborted
//
// Invariants:
//
// - No other entry writes a key between the transaction's first use of it and its entry. So the
//   transaction takes effect at its entry, as if it had run there.
// - It locks no key whose blocked commands have yet to see its last write. It aborts instead, and
//   begins again when they have run. It then locks that key first, so that further writes cannot
//   starve it.

import { assert } from '../../../base/assert.ts';
import { KvorumError } from '../../../base/errors.ts';
import { sleep, waitAtMost } from '../../../base/host/host.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { provisionalStartOf } from '../../../dynamo/causality/position.ts';
import type { LockHolder } from '../../commit/lock-table.ts';
import { Batch, type BatchFailure } from '../execution/batch.ts';
import { diskFullErrorOf } from '../execution/disk-health.ts';
import type { LockingTransaction } from '../execution/large-transactions.ts';
import { isLeading, type LeaderState, lastUsedPositionOf } from '../execution/leader-state.ts';
import type { BatchGuard } from '../execution/transaction-execution.ts';
import type { Proposal } from '../proposals/proposal.ts';
import type { EncodedWrites } from '../write-set/overlay.ts';
import type { Obstacle, ProvisionalPositions } from '../write-set/write-set.ts';
import { AHEAD_ENTRY_BYTES, renumber, renumberingGapOf } from './large-entry.ts';
import { logAhead } from './log-ahead.ts';
import { renumberResult } from './result-positions.ts';

/** What a large transaction needs from the executor. */
export interface BatchScheduler {
  readonly leader: LeaderState;
  readonly hasRunningBatch: boolean;
  /** Calls `work` for the batch in place of the next batch, unless the leadership ends first. */
  betweenBatches(batch: Batch, work: () => MaybePromise<void>): Promise<void>;
  /** Logs a valid batch during its turn. */
  logBatch(batch: Batch, writes: EncodedWrites): void;
  noteFailure(batch: Batch, failure: BatchFailure): void;
}

export class LargeTransaction implements BatchGuard, LockingTransaction {
  readonly isLarge = true;
  readonly provisional: ProvisionalPositions;
  readonly proposal: Proposal;
  readonly holder: LockHolder;
  waitersServed: Promise<void> | undefined;
  awaitedHolder: LockHolder | undefined;
  readonly #scheduler: BatchScheduler;
  readonly #leader: LeaderState;
  readonly #batch: Batch;
  #state: 'running' | 'prepared' | 'logged' | 'aborted' = 'running';

  constructor(scheduler: BatchScheduler, proposal: Proposal, holder: LockHolder) {
    const { leader } = scheduler;
    const error = diskFullErrorOf(leader);
    const diskFull = error === 'only-here' ? undefined : error;
    this.proposal = proposal;
    this.#scheduler = scheduler;
    this.#leader = leader;
    this.#batch = new Batch(leader, [proposal], { guard: this, diskFull });
    this.holder = holder;
    this.provisional = {
      start: provisionalStartOf(leader.term),
      takeCollectionId: () => (leader.ids.last = lastUsedPositionOf(leader) + 1),
    };
    leader.counters.largeTransactions += 1;
  }

  get isUnexecuted(): boolean {
    return this.#state !== 'logged' && this.#batch.proposals.length > 0;
  }

  /** The end of the leadership releases the locks, and the deadline ends the proposal. */
  get isAborted(): boolean {
    return this.#state === 'aborted' || this.proposal.isDone || this.holder.state === 'released';
  }

  get waitingSinceMs(): number {
    return this.#batch.reads.waitingSinceMs;
  }

  async prepare(): Promise<boolean> {
    assert(this.#state === 'running', 'a transaction is prepared once');
    const end = await this.#runUntilDeadline();
    const isPrepared = end === 'checked' && this.isUnexecuted && this.#batch.isValid();
    this.#state = isPrepared ? 'prepared' : 'aborted';
    if (end !== 'checked' && isLeading(this.#leader)) this.#scheduler.noteFailure(this.#batch, end);
    return isPrepared;
  }

  /** A run that waits for something that never happens must not keep its locks. */
  async #runUntilDeadline(): Promise<'checked' | BatchFailure> {
    const { clock } = this.#leader.context;
    const leftMs = this.proposal.deadlineMs - clock.monotonicMs();
    return (await waitAtMost(clock, leftMs, () => this.#run())) ?? 'interrupted';
  }

  async #run(): Promise<'checked' | BatchFailure> {
    const batch = this.#batch;
    for (const name of this.proposal.contestedKeys ?? []) {
      if (this.claim(name) === 'locked') return 'interrupted';
    }
    return await batch.prepare();
  }

  async commit(): Promise<void> {
    assert(this.#state === 'prepared', 'only a prepared transaction is committed');
    const { newPageBytes } = this.#batch.run.writeSet;
    if (newPageBytes <= AHEAD_ENTRY_BYTES || (await this.#logAhead())) await this.#logEntry();
    if (this.isUnexecuted) this.#state = 'aborted';
  }

  claim(name: string): Obstacle | KvorumError | undefined {
    const { locks, participation, waiters } = this.#leader;
    const { holder, proposal } = this;
    if (this.isAborted || this.waitersServed !== undefined) return 'locked';
    if (this.awaitedHolder !== undefined) return 'locked';
    if (locks.holderOf(name) === holder) return undefined;
    this.waitersServed = waiters.whenServed(name);
    if (this.waitersServed === undefined) {
      const other = locks.acquire(holder, name);
      if (other === undefined) return undefined;
      const error = participation.errorOf(other);
      if (error !== undefined) return error;
      if (other.state === 'prepared') this.awaitedHolder = other;
      else locks.release(holder);
    }
    (proposal.contestedKeys ??= new Set()).add(name);
    return 'locked';
  }

  mayLog(): boolean {
    return this.holder.state === 'active' && !this.#batch.admission.isFenced(this.proposal);
  }

  async awaitRunningBatch(): Promise<void> {
    if (!this.#scheduler.hasRunningBatch) return;
    await this.#scheduler.betweenBatches(this.#batch, () => undefined);
  }

  async #logAhead(): Promise<boolean> {
    const batch = this.#batch;
    try {
      return await logAhead(batch, (work) => this.#scheduler.betweenBatches(batch, work));
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      if (batch.isValid()) this.proposal.finish({ kind: 'failed', error });
      return false;
    }
  }

  async #logEntry(): Promise<void> {
    const leader = this.#leader;
    const batch = this.#batch;
    // Other batches go on meanwhile, in the gap. They wait only if the gap turns out too small.
    const gapEnd = lastUsedPositionOf(leader) + renumberingGapOf(batch.run.writeSet);
    let writes = await this.#renumber(gapEnd);
    await this.#scheduler.betweenBatches(batch, async () => {
      const last = lastUsedPositionOf(leader);
      if (last > gapEnd) writes = await this.#renumber(last);
      if (!batch.isValid()) return;
      this.#state = 'logged';
      renumberResult(this.proposal, writes.renumbering!.finalOf);
      this.#scheduler.logBatch(batch, writes);
      if (leader.waiters.size === 0) return;
      for (const name of writes.records.keys()) leader.waiters.noteUnservedKey(name);
    });
  }

  async #renumber(last: number): Promise<EncodedWrites> {
    const steps = renumber(this.#batch.run.writeSet, last);
    for (let step = steps.next(); ; step = steps.next()) {
      if (step.done) return step.value;
      await sleep(this.#leader.context.clock, 0);
    }
  }
}
