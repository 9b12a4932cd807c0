// A batch of proposals that this node executes itself, and commits as one transaction across
// groups.
//
//   run ──► a key, page or id is missing ──► its leader locks and returns it ──► run
//    └────► commit (batch-commit.ts) ──► results
//
// The batch makes one attempt. A proposal that cannot take part, and every proposal after an abort,
// returns to its client queue. It keeps its age, so it wins its conflicts in the end.

import { KvorumError } from '../../../base/errors.ts';
import type { Slot } from '../../../base/ids.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { COORDINATED_START } from '../../../dynamo/causality/position.ts';
import type { ReadCoverage } from '../../../dynamo/objects/change.ts';
import type { SlotKey } from '../../../dynamo/protocol/addressing.ts';
import {
  TRANSACTION_BYTES_MAX,
  type TransactionRunner,
} from '../../../dynamo/protocol/execution.ts';
import { DISK_FULL } from '../../../dynamo/protocol/full-disks.ts';
import type { TransactionId } from '../../../dynamo/protocol/messages/commit-messages.ts';
import type { Command, Result } from '../../../dynamo/protocol/messages/log-commands.ts';
import { pageAt } from '../../../dynamo/protocol/page-keys.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';
import { commandLimits } from '../../../parts/datatypes/command-memory.ts';
import { BATCH_READ_BYTES } from '../execution/batch-run.ts';
import type { BatchDependencies } from '../execution/leader-state.ts';
import { TransactionExecution } from '../execution/transaction-execution.ts';
import { needsFinalPositions, renumberResult } from '../locking/result-positions.ts';
import type { Group } from '../log/group.ts';
import type { Wave } from '../pacing/coordinated-wave.ts';
import { Freezes } from '../pages/freezes.ts';
import type { LeaderPages } from '../pages/hot-pages.ts';
import { isRecallable, LARGE_EXTRA_MS, type Proposal } from '../proposals/proposal.ts';
import { BatchKeys, KEY_BYTES_MAX } from '../write-set/batch-keys.ts';
import { BatchPages } from '../write-set/batch-pages.ts';
import { type KeyGuard, type Obstacle, WriteSet } from '../write-set/write-set.ts';
import { BatchCommit } from './batch-commit.ts';
import { prefetchedKeysOf } from './batch-plan.ts';
import { RemoteReads, type RetryCause } from './remote-reads.ts';
import { ReservedKeys } from './reserved-keys.ts';

/** A batch takes no further proposal once it has written this much. */
const BATCH_BYTES = 4 * 1024 * 1024;
/** After this many runs, the batch goes on with the proposals that have all their keys. */
const RUNS_MAX = 16;
/** After failures, a proposal is tried again for this many further request timeouts. */
const FAILURE_TIMEOUTS = 2;

const NO_HOT_PAGES: LeaderPages = { get: () => undefined, set: () => undefined };

type TransactionCommand = Extract<Command, { kind: 'transaction' }>;

export type CoordinationDependencies = Pick<
  BatchDependencies,
  'calls' | 'context' | 'counters' | 'groups' | 'merger' | 'pacer' | 'runner'
>;

export interface CoordinatedOptions {
  readonly id: TransactionId;
  readonly wave?: Wave;
  /** How long the batch waits for a locked key, before it goes on without the key's proposals. */
  readonly lockWait: 'never' | 'briefly' | 'until-free';
  /** If set, the batch goes on without the proposals that compute a key of another group. */
  readonly allowedGroups?: ReadonlySet<Group> | undefined;
  readonly onOtherGroup: (proposal: Proposal) => void;
  /** A key that the batch locks first, so that it holds no other lock while it waits for it. */
  readonly awaitedKey?: SlotKey | undefined;
  /** Reports a proposal that the batch has gone on without, because a key was locked. */
  readonly onLocked: (proposal: Proposal, key: SlotKey) => void;
}

export class CoordinatedBatch implements KeyGuard {
  readonly isLarge: boolean;
  readonly provisional = {
    start: COORDINATED_START,
    takeCollectionId: (slot: Slot) => {
      const group = this.#reads.groupOf(slot);
      if (group.failure !== undefined) return this.#noteObstacle(this.#reads.obstacleOf(group));
      return group.takeCollectionId();
    },
  };
  readonly #dependencies: CoordinationDependencies;
  readonly #options: CoordinatedOptions;
  readonly #reads: RemoteReads;
  readonly #commit: BatchCommit;
  /** The earliest departure of a recallable proposal. */
  readonly #departedMs: number;
  #proposals: readonly Proposal[];
  /** By the name of a reserved key, when its blocked commands have been served. */
  readonly #waitersServed = new Map<string, Promise<unknown>>();
  #runs = 0;
  /** Why the last claim() has refused a key. */
  #retryCause: RetryCause = 'failure';
  /** Whether the current command has asked for a group that is not allowed. */
  #needsOtherGroup = false;

  /** The proposals are transactions of one keyspace. A large proposal is alone. */
  constructor(
    dependencies: CoordinationDependencies,
    proposals: readonly Proposal[],
    options: CoordinatedOptions,
  ) {
    const { clock, view } = dependencies.context;
    const first = proposals[0] as Proposal;
    const { id } = options;
    const oldestMs = proposals.reduce((ms, each) => Math.min(ms, each.activeSinceMs), Infinity);
    const sinceMs = Math.floor(view.wallMs() - (clock.monotonicMs() - oldestMs));
    this.isLarge = first.isLarge;
    this.#dependencies = dependencies;
    this.#options = options;
    this.#proposals = proposals;
    this.#departedMs = proposals
      .filter(isRecallable)
      .reduce((ms, each) => Math.min(ms, each.departedMs), Infinity);
    this.#reads = new RemoteReads(dependencies, {
      keyspace: view.keyspace(first.keyspace, (first.command as TransactionCommand).slot),
      owner: options.lockWait === 'never' ? { id, sinceMs, neverWaits: true } : { id, sinceMs },
      mayWait: () =>
        options.lockWait === 'until-free' &&
        clock.monotonicMs() < oldestMs + LARGE_EXTRA_MS &&
        !this.#proposals.some(({ isCancelled }) => isCancelled),
    });
    this.#commit = new BatchCommit(dependencies, options, this.#reads);
  }

  get coverage(): ReadCoverage {
    return this.#reads.coverage;
  }

  get receipts(): BatchCommit['receipts'] {
    return this.#commit.receipts;
  }

  get isAborted(): boolean {
    return this.#reads.loss !== undefined;
  }

  claim(name: string): Obstacle | KvorumError | undefined {
    const { loss, obstacles } = this.#reads;
    return this.#noteObstacle(loss ?? (obstacles.size === 0 ? undefined : obstacles.get(name)));
  }

  mayServe(slot: Slot): boolean {
    const { allowedGroups } = this.#options;
    const { groups } = this.#dependencies;
    const isAllowed = allowedGroups?.has(groups.ofSlot(this.#reads.keyspace.number, slot)) ?? true;
    this.#needsOtherGroup ||= !isAllowed;
    return isAllowed;
  }

  #noteObstacle(obstacle: RetryCause | KvorumError | undefined) {
    if (typeof obstacle !== 'string') return obstacle;
    this.#retryCause = obstacle;
    return 'locked' as const;
  }

  /** Resolves when each proposal has its result, or is back in its client queue. */
  async execute(): Promise<void> {
    const { context, counters } = this.#dependencies;
    const startMs = context.clock.monotonicMs();
    const writeSet = await this.#runUntilComplete();
    if (writeSet === undefined) this.#commit.abort();
    await this.#options.wave?.finishStep('run');
    const wantsPositions = this.#proposals.some(needsFinalPositions);
    const outcome = writeSet
      ? await this.#commit.commit(writeSet, wantsPositions)
      : this.#reads.loss;
    if (outcome === undefined) return;
    const durationMs = context.clock.monotonicMs() - startMs;
    if (outcome === 'committed') {
      counters.acrossGroups.commits += 1;
      for (const expiry of writeSet!.fieldExpiries) context.fieldExpirer.report(...expiry);
    }
    for (const proposal of this.#proposals) {
      if (outcome === 'conflict' || outcome === 'failure') {
        this.#retry(proposal, outcome);
        continue;
      }
      counters.acrossGroups[outcome] += 1;
      if (proposal.request.otherSlots !== undefined) {
        context.traffic.keyspaces.noteCoordinated(proposal.keyspace, durationMs);
      }
      if (wantsPositions) renumberResult(proposal, this.#commit.finalOf);
      // The rest of a partly committed window would miss the next wave.
      if (this.#options.wave?.isLingering) proposal.queue.skipPause();
      proposal.markLogged(proposal.hasWritten);
      if (outcome === 'committed') proposal.finish(proposal.result as Result);
      else proposal.abandon();
    }
  }

  /** See BatchCommit.whenResolved(). */
  whenResolved(): Promise<unknown> {
    return this.#commit.whenResolved();
  }

  /** Resolves with undefined if the locks are lost, or if no proposal is left. */
  async #runUntilComplete(): Promise<WriteSet | undefined> {
    const reads = this.#reads;
    const { awaitedKey } = this.#options;
    // A page is read only after its head, whose lock keeps other transactions from replacing it.
    if (awaitedKey !== undefined && pageAt(awaitedKey) === undefined) {
      this.#beginRun().prefetch(awaitedKey.slot, awaitedKey.key);
      await reads.load(BATCH_READ_BYTES);
    }
    this.#prefetch(this.#beginRun());
    for (;;) {
      const isFull = reads.bytes >= BATCH_READ_BYTES;
      await reads.load(isFull ? commandLimits().heldBytesMax : BATCH_READ_BYTES);
      if (this.#hasBeenPaused) reads.loss ??= 'failure';
      if (reads.loss !== undefined) return undefined;
      const keys = this.#beginRun();
      const { writeSet } = keys;
      await this.#run(keys);
      if (reads.loss !== undefined || this.#proposals.length === 0) return undefined;
      // A leader may have found a key expired between the start of the run and the key's lock.
      if (!writeSet.isIncomplete && reads.passedExpiryMs <= writeSet.nowMs) return writeSet;
      writeSet.discard();
    }
  }

  #beginRun(): BatchKeys {
    const { context, merger } = this.#dependencies;
    const reads = this.#reads;
    for (const group of reads.groups.values()) group.beginRun();
    const writeSet = new WriteSet({
      reads,
      guard: this,
      start: COORDINATED_START,
      ids: { last: 0 },
      diskFullIn: (slot) => (reads.groupOf(slot).reply?.isDiskFull ? DISK_FULL : undefined),
    });
    const pages = new BatchPages(writeSet, NO_HOT_PAGES, new Freezes(context.clock));
    return new BatchKeys(pages, merger, this);
  }

  /** Asks for the declared keys, so that most batches run only once. */
  #prefetch(keys: BatchKeys): void {
    for (const proposal of this.#proposals) {
      for (const key of prefetchedKeysOf(proposal)) {
        if (key.length <= KEY_BYTES_MAX) keys.prefetch(slotOf(key), key);
      }
    }
  }

  async #run(keys: BatchKeys): Promise<void> {
    const { writeSet } = keys;
    this.#runs += 1;
    const batch = { admission: this, guard: {}, runs: this.#runs };
    const reserved = new ReservedKeys(this.#reads.waiters, writeSet);
    const execution = new TransactionExecution(batch, keys, reserved);
    const mustShrink = this.#runs > RUNS_MAX || this.#reads.bytes >= BATCH_READ_BYTES;
    const kept: Proposal[] = [];
    for (const proposal of this.#proposals) {
      // The client of a blocked command may have left during the wait, and would lose its element.
      const isCancelled = proposal.isCancelled && this.#options.lockWait === 'until-free';
      if (isCancelled || proposal.queue.isBehindRefusal(proposal)) {
        proposal.refuse();
        continue;
      }
      if (writeSet.bytes >= BATCH_BYTES || (mustShrink && writeSet.isIncomplete)) {
        this.#sendBack(proposal, LARGE_EXTRA_MS);
        continue;
      }
      writeSet.beginCommand(proposal.issuer);
      reserved.beginTransaction(proposal);
      const running = this.#start(execution, proposal);
      const result = running instanceof Promise ? await running.catch(failureOf) : running;
      if (mustShrink && writeSet.isIncomplete && !this.isLarge) writeSet.obstacle ??= 'large';
      if (this.#finish(writeSet, proposal, result)) kept.push(proposal);
      reserved.endTransaction();
    }
    this.#proposals = kept;
  }

  #start(execution: TransactionExecution, proposal: Proposal): MaybePromise<Result> {
    const { slot, transaction } = proposal.command as TransactionCommand;
    execution.begin(proposal, slot);
    this.#needsOtherGroup = false;
    try {
      return execution.run(this.#dependencies.runner() as TransactionRunner, transaction);
    } catch (error) {
      return failureOf(error);
    }
  }

  /** Returns whether the proposal stays in the batch. */
  #finish(writeSet: WriteSet, proposal: Proposal, outcome: Result): boolean {
    if (this.#needsOtherGroup) {
      writeSet.undoCommand();
      this.#options.onOtherGroup(proposal);
      this.#sendBack(proposal, LARGE_EXTRA_MS);
      return false;
    }
    let result = outcome;
    const entryBytes = writeSet.bytes - writeSet.newPageBytes + this.#reads.keyBytes;
    if (writeSet.hasWritten && entryBytes > TRANSACTION_BYTES_MAX) {
      const what = `writes more than ${TRANSACTION_BYTES_MAX} bytes across replica groups`;
      result = failureOf(writeSet.fail(what));
    }
    // The other proposals count toward the limits, so only a proposal that is alone fails at them.
    if (writeSet.failure?.code === 'VALUE_TOO_LARGE' && !this.isLarge)
      writeSet.obstacle ??= 'large';
    const { obstacle } = writeSet;
    if (obstacle !== undefined || result.kind === 'failed') writeSet.undoCommand();
    if (obstacle === 'large') proposal.refuseAsLarge();
    else if (obstacle === 'reserved') void this.#yieldToWaiters(proposal, writeSet.lockedName);
    else if (obstacle !== undefined) {
      const { obstacles, records } = this.#reads;
      if (obstacles.get(writeSet.lockedName) === 'conflict') {
        this.#options.onLocked(proposal, records.get(writeSet.lockedName)!.at);
      }
      this.#retry(proposal, this.#reads.loss ?? this.#retryCause);
    } else {
      const isDeclined = result.kind === 'executed' && result.isDeclined;
      if (isDeclined && !writeSet.isIncomplete) proposal.queue.refuseAfter(proposal);
      proposal.result = result;
      proposal.hasWritten = writeSet.hasWritten;
    }
    return obstacle === undefined;
  }

  /** The proposal waits without locks, because the blocked commands may need them. */
  async #yieldToWaiters(proposal: Proposal, name: string): Promise<void> {
    const { key, slot } = this.#reads.records.get(name)!.at;
    const at = { keyspace: proposal.keyspace, slot, key };
    const served = this.#waitersServed.get(name) ?? this.#dependencies.calls.whenUsable(at);
    this.#waitersServed.set(name, served);
    proposal.yieldCount += 1;
    proposal.queue.refuseAfter(proposal);
    await served;
    this.#sendBack(proposal, LARGE_EXTRA_MS);
  }

  /** After a pause of the process, the clients may have given up and written elsewhere. */
  get #hasBeenPaused(): boolean {
    const { admission } = this.#dependencies.context;
    return admission.pauses.hasPausedSince(this.#departedMs);
  }

  #retry(proposal: Proposal, cause: RetryCause): void {
    const { context, counters } = this.#dependencies;
    counters.acrossGroups[cause] += 1;
    const extraMs = cause === 'conflict' ? LARGE_EXTRA_MS : FAILURE_TIMEOUTS * context.requestMs;
    if (cause === 'conflict' && proposal.isLarge && !this.#hasBeenPaused) proposal.refuseAsLarge();
    else this.#sendBack(proposal, extraMs);
  }

  /** The time in this batch does not count against the proposal, up to `extraMs` in all. */
  #sendBack(proposal: Proposal, extraMs: number): void {
    proposal.refuse();
    if (this.#hasBeenPaused) return;
    const nowMs = this.#dependencies.context.clock.monotonicMs();
    const fromMs = Math.min(nowMs, proposal.activeSinceMs + extraMs);
    proposal.deadlineMs = Math.max(proposal.deadlineMs, fromMs + proposal.budgetMs);
  }
}

function failureOf(error: unknown): Result {
  if (!(error instanceof KvorumError)) throw error;
  return { kind: 'failed', error };
}
