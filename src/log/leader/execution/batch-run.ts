// One run of a batch: executes its proposals in order on a new write set, and after each of them
// the blocked commands whose keys it has written. A proposal ends up in one of these ways:
//
//   executed     it has a result, which counts if this run is logged
//   left         the run is full, so the next batch takes it
//   refused      it is not admitted, or needs a slow read; its node sends it again
//   handed over  it is large or needs a locked or reserved key (execution/large-transactions.ts)

import { assert } from '../../../base/assert.ts';
import { KvorumError } from '../../../base/errors.ts';
import type { Slot } from '../../../base/ids.ts';
import { appendTo } from '../../../base/lists/short-lists.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import {
  DEFAULT_WAITER_RULE,
  mustYield,
  type TransactionRunner,
} from '../../../dynamo/protocol/execution.ts';
import type { LockedKey } from '../../../dynamo/protocol/messages/commit-messages.ts';
import type { Result } from '../../../dynamo/protocol/messages/log-commands.ts';
import { readStrings } from '../../../dynamo/protocol/string-values.ts';
import { Wakeup } from '../blocking/wait-queue.ts';
import { runPageTask } from '../maintenance/page-tasks.ts';
import { type Proposal, waitOf } from '../proposals/proposal.ts';
import type { BatchKeys } from '../write-set/batch-keys.ts';
import { nameOfKey } from '../write-set/batch-record.ts';
import type { Obstacle, WriteSet } from '../write-set/write-set.ts';
import { CommitRequests } from './commit-requests.ts';
import { isLeading } from './leader-state.ts';
import {
  type Reservations,
  type RunningBatch,
  TransactionExecution,
} from './transaction-execution.ts';
import { Wakeups } from './wakeups.ts';

/** A run takes no further proposal once the batch has written or read this much. */
const BATCH_BYTES = 1024 * 1024;
export const BATCH_READ_BYTES = 16 * 1024 * 1024;
/**
 * Transactions pause for the node's other work every few milliseconds. A run goes on for this long
 * nevertheless, because each batch costs a check and a commit. All its commands see the same time.
 */
const BATCH_MS = 20;
/**
 * A transaction is large if it has not ended after this time, or after this many runs alone in its
 * batch. Its work so far is lost. A proposal that has been refused as large gets lower limits.
 */
const LARGE_AFTER = { first: { ms: 50, runs: 16 }, again: { ms: 5, runs: 1 } };
/**
 * Each small command adds to that time, up to a limit. A thousand of them take 10 ms, but ten times
 * as long on a node that is busy or has just started, which can least afford to repeat them.
 */
const EARNED_MS = { perCommand: 0.25, max: 150 };
/** The reply to a barrier gets the position of its entry later. */
const PASSED: Result = { kind: 'passed', position: 0 };
/** A request of a transaction across groups gets its answer when the batch is logged. */
const UNANSWERED: Result = { kind: 'refused' };

export class BatchRun implements Reservations {
  readonly keys: BatchKeys;
  readonly writeSet: WriteSet;
  /** The proposals and blocked commands that have a result, in their order. */
  executed: Proposal[] = [];
  /** The proposals that stay in the batch. */
  taken: Proposal[] = [];
  /** The number of the batch's proposals that the run has dealt with. The others are left. */
  visitedCount = 0;
  /** Undefined until the run meets a blocked command. */
  wakeups: Wakeups | undefined;
  /** Undefined until the run meets a request of a transaction across groups. */
  commitRequests: CommitRequests | undefined;
  /** The slots that each proposal has written to. They are recorded only during a migration. */
  writtenSlots: Map<Proposal, ReadonlySet<Slot>> | undefined;
  /**
   * `closed`: the run takes no further proposal. `interrupted`: it cannot be logged either, and its
   * proposals need another batch. `abandoned`: they have been taken away, and are not touched.
   */
  state: 'open' | 'closed' | 'interrupted' | 'abandoned' = 'open';
  /** For the watchdog: the command that has paused, and the first command that has run in vain. */
  running: Proposal | undefined;
  fruitless: Proposal | undefined;
  readonly startMs: number;
  /** The monotonic time at the start, or after the last pause. */
  #nowMs: number;
  /** The number of records that the batch had before the current command. */
  #recordCountBefore = 0;
  readonly #batch: RunningBatch;
  readonly #execution: TransactionExecution;

  constructor(batch: RunningBatch, keys: BatchKeys) {
    this.keys = keys;
    this.writeSet = keys.writeSet;
    this.startMs = batch.leader.context.clock.monotonicMs();
    this.#nowMs = this.startMs;
    this.#batch = batch;
    this.#execution = new TransactionExecution(batch, keys, this);
  }

  /** The slots that the commands have used. A slot may occur several times. */
  get slots(): readonly Slot[] {
    return this.#execution.slots;
  }

  /** Executes the remaining proposals. Returns a promise if a transaction pauses. */
  execute(): MaybePromise<void> {
    for (let proposal = this.#next(); proposal !== undefined; proposal = this.#next()) {
      const running = this.#start(proposal);
      if (running instanceof Promise) return this.#continueAfter(proposal, running);
      this.#finish(proposal, running);
    }
  }

  /** A large transaction gives way to blocked commands when it locks a key. */
  checkKey(key: Buffer, rule = DEFAULT_WAITER_RULE): void {
    const hasUnserved = this.#batch.leader.waiters.hasUnservedKeys || this.wakeups?.hasUnservedKeys;
    if (!hasUnserved || this.writeSet.isLarge) return;
    const name = nameOfKey(key);
    if (mustYield(rule, this.describeWaiters(name))) this.writeSet.stopAtReservedKey(name);
  }

  /** Returns the state of a key's blocked commands at this point of the run. */
  describeWaiters(name: string): LockedKey['waiters'] {
    const { waiters } = this.#batch.leader;
    const key = waiters.findKey(name);
    if (key === undefined || waiters.isOverdue(key)) return undefined;
    const isUnserved = this.wakeups?.isUnserved(key) ?? key.unserved !== undefined;
    if (!isUnserved) return 'idle';
    return waiters.isCongested(key) ? 'congested' : 'unserved';
  }

  /** Stops the transaction that is running, if any. */
  abandon(): void {
    this.#interrupt();
    this.state = 'abandoned';
  }

  async #continueAfter(proposal: Proposal, running: Promise<Result>): Promise<void> {
    const { leader } = this.#batch;
    this.running = proposal;
    const result = await this.#unlessLarge(proposal, running);
    this.running = undefined;
    if (this.state === 'abandoned') return;
    // At the end of its leadership, a large transaction has already gone to the next leader.
    if (this.writeSet.isLarge && !isLeading(leader)) this.#interrupt();
    else if (result === undefined) this.#obstruct(proposal, 'large');
    else this.#finish(proposal, result);
    this.#nowMs = leader.context.clock.monotonicMs();
    if (!this.writeSet.isIncomplete && this.#nowMs < this.startMs + BATCH_MS) await this.execute();
  }

  /** Resolves with undefined, and abandons the transaction, if it takes too long for a batch. */
  #unlessLarge(proposal: Proposal, running: Promise<Result>): Promise<Result | undefined> {
    const ending = running.catch((error) => this.#fail(error));
    if (this.writeSet.isLarge || isWaiter(proposal)) return ending;
    const { promise, reject, resolve } = Promise.withResolvers<Result | undefined>();
    const { clock } = this.#batch.leader.context;
    const earnedMsMax = proposal.isLarge ? 0 : EARNED_MS.max;
    const fromMs = clock.monotonicMs();
    const review = () => {
      const earnedMs = Math.min(this.#execution.commandCount * EARNED_MS.perCommand, earnedMsMax);
      const leftMs = fromMs + limitsOf(proposal).ms + earnedMs - clock.monotonicMs();
      if (leftMs >= 1) timer = clock.after(leftMs, review);
      else {
        this.#interrupt();
        resolve(undefined);
      }
    };
    let timer = clock.after(limitsOf(proposal).ms, review);
    void ending.finally(() => timer.cancel()).then(resolve, reject);
    return promise;
  }

  get #isFull(): boolean {
    const { reads } = this.writeSet;
    const bytes = this.writeSet.bytes + (this.commitRequests?.entryBytes ?? 0);
    if (this.wakeups?.isFull) return true;
    return this.executed.length > 0 && (bytes >= BATCH_BYTES || reads.bytes >= BATCH_READ_BYTES);
  }

  /** Returns the next proposal or blocked command that is admitted. */
  #next(): Proposal | undefined {
    const { admission, proposals } = this.#batch;
    while (this.state === 'open' && !this.#isFull) {
      const waiter = this.wakeups?.next(this.#nowMs);
      if (waiter !== undefined) return waiter;
      if (this.wakeups?.isFull || this.visitedCount === proposals.length) return undefined;
      const proposal = proposals[this.visitedCount] as Proposal;
      const isWakeup = proposal instanceof Wakeup;
      // If a command waits for the waiters, no later command may keep them unserved.
      if (!isWakeup && this.wakeups?.isAwaited) return undefined;
      this.visitedCount += 1;
      if (isWakeup ? proposal.isDone : !admission.admit(proposal, this.#nowMs)) continue;
      this.taken = appendTo(this.taken, proposal);
      if (!isWakeup) return proposal;
      this.#openWakeups().request(proposal.waitQueue);
    }
    return undefined;
  }

  #openWakeups(): Wakeups {
    return (this.wakeups ??= new Wakeups(this.#batch, this.keys));
  }

  #start(proposal: Proposal): MaybePromise<Result> {
    const { leader, runsAlone } = this.#batch;
    const { keys, writeSet } = this;
    const { command } = proposal;
    writeSet.beginCommand(proposal.issuer);
    writeSet.usedKeys = this.#batch.homes.beginCommand(proposal);
    this.#recordCountBefore = writeSet.reads.records.size;
    if (command.kind === 'barrier') return PASSED;
    if (command.kind !== 'commit') this.#execution.begin(proposal, command.slot);
    try {
      switch (command.kind) {
        case 'commit':
          this.commitRequests ??= new CommitRequests(this.#batch, keys);
          this.commitRequests.take(proposal, command, BATCH_READ_BYTES);
          return UNANSWERED;
        case 'get':
          this.checkKey(command.key);
          return readStrings(keys.get(command.slot, command.key), command, keys.strings);
        case 'write':
          this.checkKey(command.request.key);
          return keys.write(command.slot, command.request, 'request');
        case 'pages': {
          const result = runPageTask(leader.context, keys, command);
          return { kind: 'executed', result, receipt: undefined, isDeclined: false };
        }
        case 'transaction':
          if (runsAlone > limitsOf(proposal).runs && !isWaiter(proposal)) writeSet.requireLarge();
          return this.#execution.run(leader.runner() as TransactionRunner, command.transaction);
      }
    } catch (error) {
      return this.#fail(error);
    }
  }

  #fail(error: unknown): Result {
    if (!(error instanceof KvorumError)) throw error;
    this.writeSet.undoCommand();
    return { kind: 'failed', error };
  }

  #finish(proposal: Proposal, outcome: Result): void {
    const { context, waiters } = this.#batch.leader;
    const { writeSet } = this;
    const { obstacle } = writeSet;
    writeSet.usedKeys = undefined;
    // A blocked command never runs as a large transaction, and fails instead.
    if (obstacle !== undefined && !(obstacle === 'large' && isWaiter(proposal))) {
      this.#obstruct(proposal, obstacle);
      return;
    }
    const result = context.view.isMigrating ? this.#checkMovingSlots(proposal, outcome) : outcome;
    const isDeclined = result.kind === 'executed' && result.isDeclined;
    assert(!(isDeclined && writeSet.hasWritten), 'a declined transaction has written nothing');
    if (isDeclined || writeSet.isIncomplete) this.fruitless ??= proposal;
    if (isWaiter(proposal)) {
      if (isDeclined || writeSet.isIncomplete) {
        this.#openWakeups().noteStopped(undefined);
        return;
      }
      this.#openWakeups().noteServed(proposal);
    }
    if (isDeclined && !writeSet.isIncomplete) proposal.queue.refuseAfter(proposal);
    proposal.result = result;
    proposal.hasWritten = writeSet.hasWritten;
    this.executed = appendTo(this.executed, proposal);
    // The blocked commands of a large transaction's keys are served when its locks are released.
    if (waiters.size === 0 || writeSet.isLarge) return;
    const { undo } = writeSet;
    for (let at = 0; at < undo.length; at++) {
      const key = waiters.findKey(undo.recordAt(at).name);
      if (key !== undefined) this.#openWakeups().signal(key);
    }
  }

  /** Fails the current command if it has written to a slot whose other side is unreachable. */
  #checkMovingSlots(proposal: Proposal, result: Result): Result {
    const { copies } = this.#batch.leader.log;
    const { undo } = this.writeSet;
    const slots = new Set<Slot>();
    for (let at = 0; at < undo.length; at++) slots.add(undo.recordAt(at).slot);
    (this.writtenSlots ??= new Map()).set(proposal, slots);
    if (copies.isEmpty) return result;
    for (const slot of slots) {
      const error = copies.refusalOf(slot);
      if (error !== undefined) return this.#fail(error);
    }
    return result;
  }

  /** Undoes a proposal that cannot finish in this run, and passes it on. */
  #obstruct(proposal: Proposal, obstacle: Obstacle): void {
    if (this.writeSet.isLarge) {
      this.#interrupt();
      return;
    }
    this.writeSet.undoCommand();
    if (isWaiter(proposal)) {
      this.#openWakeups().noteStopped(obstacle);
      return;
    }
    const last = this.taken.pop();
    assert(last === proposal, 'only the running proposal leaves a batch');
    if (obstacle === 'locked') this.#waitForLocks(proposal);
    else if (obstacle === 'reserved') this.#waitForWaiters(proposal);
    // A refusal would cost a large proposal its additional time, so it waits in its own batch.
    else if (obstacle === 'slow' && !proposal.isLarge) proposal.refuse();
    else this.#startLarge(proposal);
  }

  #waitForLocks(proposal: Proposal): void {
    const { large } = this.#batch.leader;
    const isStarving = large.noteLockedKey(proposal, this.writeSet.lockedName);
    if (isStarving) this.#startWithLocks(proposal);
    else large.waitForLocks(proposal);
  }

  #waitForWaiters(proposal: Proposal): void {
    const { large, waiters } = this.#batch.leader;
    large.waitForWaiters(proposal, waiters.whenServed(this.writeSet.lockedName));
  }

  #startLarge(proposal: Proposal): void {
    const { runs } = this.#batch;
    // A transaction that has announced its size has read nothing. Any other may have filled the
    // batch with its reads, so the earlier proposals run again in another batch.
    const mayHaveRead = runs > 1 || this.writeSet.reads.records.size > this.#recordCountBefore;
    if (mayHaveRead) this.#interrupt();
    this.#startWithLocks(proposal);
  }

  #startWithLocks(proposal: Proposal): void {
    // The earlier proposals would starve if they met its locks, so it does not start before them.
    if (proposal.isLarge && this.executed.length > 0) {
      this.visitedCount -= 1;
      if (this.state === 'open') this.state = 'closed';
    } else this.#batch.leader.large.start(proposal);
  }

  #interrupt(): void {
    if (this.state === 'abandoned') return;
    this.state = 'interrupted';
    this.writeSet.discard();
  }
}

function isWaiter(proposal: Proposal): boolean {
  return waitOf(proposal) !== undefined;
}

function limitsOf({ isLarge }: Proposal) {
  return isLarge ? LARGE_AFTER.again : LARGE_AFTER.first;
}
