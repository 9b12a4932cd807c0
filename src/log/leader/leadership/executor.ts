// The leader of a group. It executes the queued proposals in batches (batch.ts) and logs one entry
// for each batch. A batch runs on top of the entries that are not applied yet, so earlier batches
// may still be on their way to the commit. Large transactions run beside the batches, and are
// logged between two of them (large-transactions.ts).
//
// This file gives the batches their turns, at the times that pacer.ts chooses, and decides when the
// leadership ends. logged-batches.ts replies.
//
// Invariant: nothing is executed before this node has applied an entry of its own term, and thereby
// all entries of earlier leaders.

import { assert } from '../../../base/assert.ts';
import { KvorumError } from '../../../base/errors.ts';
import { OUTAGE_FIX } from '../../../base/link-fault.ts';
import { appendTo } from '../../../base/lists/short-lists.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { firstPositionOf, POSITIONS_PER_TERM, termOf } from '../../../dynamo/causality/position.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { DISK_FULL } from '../../../dynamo/protocol/full-disks.ts';
import type { CommitRecord } from '../../../dynamo/protocol/messages/commit-messages.ts';
import { usesKeys } from '../../../dynamo/protocol/messages/log-commands.ts';
import type { LogEntry } from '../../../dynamo/protocol/messages/log-messages.ts';
import { type LockHolder, LockTable } from '../../commit/lock-table.ts';
import { mayExecute } from '../../raft/leader.ts';
import { countUpTo, lastOf } from '../../raft/log-state.ts';
import type { Backlog } from '../../raft/state.ts';
import { maySucceed } from '../../raft/transfer.ts';
import { type WaitQueue, Wakeup } from '../blocking/wait-queue.ts';
import { Waiters } from '../blocking/waiters.ts';
import { Checker } from '../check/check.ts';
import { Batch, type BatchFailure } from '../execution/batch.ts';
import { SlowReads } from '../execution/batch-loads.ts';
import { diskFullErrorOf, findHungWork, isHeldUpByDisks } from '../execution/disk-health.ts';
import { LargeTransactions } from '../execution/large-transactions.ts';
import {
  type BatchDependencies,
  type LeaderState,
  lastUsedPositionOf,
} from '../execution/leader-state.ts';
import { removeWithMessages } from '../locking/draining.ts';
import { type BatchScheduler, LargeTransaction } from '../locking/large-transaction.ts';
import { LockFreeGuard } from '../locking/lock-free-guard.ts';
import { Participation } from '../locking/participation.ts';
import type { Group, Leadership } from '../log/group.ts';
import { LeaderLog } from '../log/leader-log.ts';
import type { RunningTransaction } from '../log/log-counters.ts';
import { WriteTimes } from '../log/write-times.ts';
import { Pace, type PacedLeader } from '../pacing/pacer.ts';
import { Freezes } from '../pages/freezes.ts';
import { type Proposal, waitOf } from '../proposals/proposal.ts';
import { type EncodedWrites, Overlay } from '../write-set/overlay.ts';
import { BATCH_PROPOSALS_MAX, nextBatchSize } from './batch-size.ts';
import { FarChecks } from './far-checks.ts';
import { HeldCommit } from './held-commit.ts';
import { LoggedBatches } from './logged-batches.ts';
import { Offers } from './offers.ts';
import { STALLED_LEADER, Watchdog, type WatchedExecutor } from './watchdog.ts';

/** Fraction of the request timeout after which a transfer is given up, so that no command fails. */
const TRANSFER_SHARE = 1 / 3;
const NO_MEMBERS: readonly MemberIndex[] = [];
const UNTRUSTED = {
  kind: 'failed',
  error: new KvorumError(
    'NOT_ENOUGH_REPLICAS',
    'a replica of the key is down while another is being rebuilt',
    `Nothing was done. ${OUTAGE_FIX}`,
  ),
} as const;
const UNREADABLE = {
  kind: 'failed',
  error: new KvorumError(
    'NOT_ENOUGH_REPLICAS',
    'no replica can read its copy of the key',
    'Nothing was done. Look for disk errors in the logs of the nodes, and run "kvorum doctor".',
  ),
} as const;

/** The orderly end of a leadership, which begins no batch and waits for its entries to settle. */
interface Retirement {
  readonly why: string;
  /** The first of these members that has the whole log is nominated. */
  readonly successors: readonly MemberIndex[];
  /** Whether the leadership goes on if no successor can take over in time. */
  readonly isOptional: boolean;
}

export class Executor implements Leadership, PacedLeader, BatchScheduler, WatchedExecutor {
  readonly term: number;
  /** Resolves when the leadership has ended. */
  readonly ended: Promise<void>;
  /** Whether the leadership ends for lack of progress, so that another member should lead. */
  isHung = false;
  readonly leader: LeaderState;
  /** The recent commands, by the node that has sent them. The balancer scales them down. */
  readonly commandCounts = new Map<MemberIndex, number>();
  readonly #group: Group;
  readonly #guard: LockFreeGuard;
  readonly #participation: Participation;
  readonly #pace = new Pace(this);
  readonly #heldCommit: HeldCommit;
  readonly #logged: LoggedBatches;
  readonly #offers: Offers;
  readonly #farChecks: FarChecks;
  readonly #watchdog = new Watchdog(this);
  readonly #end = Promise.withResolvers<void>();
  /** The large transactions that wait for a turn. Each takes the place of a batch. */
  readonly #turns: (() => void)[] = [];
  #queue: Proposal[] = [];
  /** The batch whose turn it is. No other batch appends an entry meanwhile. */
  #batch: Batch | undefined;
  #batchSize = BATCH_PROPOSALS_MAX;
  #retirement: Retirement | undefined;

  /** Begins the leadership, in the step in which the core has won the election. */
  constructor(dependencies: BatchDependencies, group: Group, term: number) {
    const { context } = dependencies;
    assert(group.leadership === undefined && group.log.term === term, 'a term has one leader');
    this.term = term;
    this.ended = this.#end.promise;
    const locks = new LockTable((holder) => this.#noteReleased(holder));
    this.leader = {
      ...dependencies,
      group,
      term,
      beganMs: context.clock.monotonicMs(),
      checker: new Checker(dependencies, group, term),
      freezes: new Freezes(context.clock),
      hotPages: dependencies.allHotPages.open(),
      ids: { last: 0 },
      writeTimes: new WriteTimes(group.loggedTimes),
      large: new LargeTransactions({
        context,
        locks,
        begin: (proposal, holder) => new LargeTransaction(this, proposal, holder),
        resume: (proposals, keys) => this.#resume(proposals, keys),
      }),
      locks,
      log: new LeaderLog(dependencies, group, () => this.onProgress()),
      overlay: new Overlay(),
      participation: {
        mayPassBarrier: (epoch) => this.#participation.mayPassBarrier(epoch),
        errorOf: (holder) => this.#participation.errorOf(holder),
        entryBytesOf: (request) => this.#participation.entryBytesOf(request),
      },
      slowReads: new SlowReads(context, (keys) => this.#resume([], [keys])),
      waiters: new Waiters({
        context,
        replies: dependencies.replies,
        enqueue: (wakeup) => {
          this.#queue = appendTo(this.#queue, wakeup);
          this.#schedule();
        },
        onReview: () => this.#stepDownIfHung(),
      }),
    };
    this.#group = group;
    this.#guard = new LockFreeGuard(this.leader);
    this.#participation = new Participation(this.leader, (each) => this.#resume([each], []));
    this.#heldCommit = new HeldCommit(this.leader, () => this.#isEntryDue);
    this.#logged = new LoggedBatches(this.leader);
    this.#offers = new Offers(this.leader, this.#logged);
    this.#farChecks = new FarChecks(this.leader, (proposals) => this.#resume(proposals, []));
    this.leader.waiters.expect(group.expectedWaiterCount, () => this.#schedule());
    group.expectedWaiterCount = 0;
    dependencies.counters.electionsWon += 1;
    group.leadership = this;
    group.leader = context.view.self;
    context.log.debug('leading a group', { keyspace: group.id.keyspace, term });
  }

  get isLeading(): boolean {
    return this.#group.leadership === this;
  }

  get hasRunningBatch(): boolean {
    return this.#batch !== undefined;
  }

  get runningBatch(): Batch | undefined {
    return this.#batch;
  }

  get hasWork(): boolean {
    return this.isLeading && (!this.#isIdle || this.#turns.length > 0);
  }

  get lockCount(): number {
    return this.leader.locks.size;
  }

  /**
   * Returns the number of blocked commands that are expected to move to the next leader. It is 0
   * unless the transfer is optional, because a leader that must step down may lose its clients.
   */
  countReturningWaiters(): number {
    return this.#retirement?.isOptional ? this.leader.waiters.countPresent() : 0;
  }

  listLargeTransactions(): RunningTransaction[] {
    return this.leader.large.listRunning();
  }

  /** Whether no batch runs, a majority has applied all entries, and no intent is open. */
  get isQuiescent(): boolean {
    const { applied, settled } = this.leader.log.findCut();
    // Entries are not settled while the other side of a migration is unreachable.
    const reached = this.leader.log.copies.failedBytes > 0 ? applied : settled;
    return this.#batch === undefined && reached === lastOf(this.#group.log);
  }

  /** Returns the earliest time by which a command that is not logged yet has judged an expiry. */
  findOldestRunMs(): number {
    const batchMs = this.#batch?.latestRun?.writeSet.nowMs ?? Number.POSITIVE_INFINITY;
    return Math.floor(Math.min(batchMs, this.leader.locks.findOldestActiveMs()));
  }

  get uncommittedCount(): number {
    const { committed, log } = this.#group.raft;
    return log.entries.length - countUpTo(log.entries, committed);
  }

  get hasMajorityNearby(): boolean {
    return 1 + this.#group.countLiveOthersNearby() >= this.#group.majority;
  }

  get commitsAcrossLink(): boolean {
    return this.#group.commitsAcrossLink;
  }

  get expectsEntry(): boolean {
    if (this.leader.snapshotPause.isActive) return false;
    if (this.#heldCommit.isRequested || this.leader.log.isFull) return false;
    if (!this.#heldCommit.isInSeries && !this.#isEntryDue) return false;
    return this.#retirement === undefined && mayExecute(this.#group.raft);
  }

  get isAppending(): boolean {
    return this.#heldCommit.isSeriesActive && this.expectsEntry;
  }

  get awaitsOnlyRecords(): boolean {
    return this.leader.log.awaitsOnlyRecords;
  }

  get #isEntryDue(): boolean {
    return !this.#isIdle || this.#hasOnlyPrepared;
  }

  /** Whether the unapplied entries have an intent and no writes. Its end can carry their commit. */
  get #hasOnlyPrepared(): boolean {
    const { applied, log } = this.#group.raft;
    if (!log.entries.at(-1)?.records?.some(({ kind }) => kind === 'intent')) return false;
    return log.entries.every(({ items, position }) => position <= applied || items.length === 0);
  }

  get #isIdle(): boolean {
    return this.#queue.length === 0 && this.#batch === undefined;
  }

  onCommitRequested(): void {
    this.#heldCommit.noteRequest();
    this.#heldCommit.review();
  }

  enqueue(proposals: readonly Proposal[]): void {
    this.#stepDownIfHung();
    if (this.isLeading && this.#retirement === undefined) {
      const sender = proposals[0]?.from ?? this.#group.raft.self;
      this.commandCounts.set(sender, (this.commandCounts.get(sender) ?? 0) + proposals.length);
      // While no batch can begin, the proposals whose time is up must not pile up.
      if (this.#queue[0]?.isDone) this.#queue = this.#queue.filter(({ isDone }) => !isDone);
      if (this.#queue.length === 0) this.#heldCommit.noteArrival();
      for (const proposal of proposals) {
        const wait = waitOf(proposal);
        if (wait === undefined) this.#queue = appendTo(this.#queue, proposal);
        else this.leader.waiters.add(proposal, wait);
      }
      this.#failCommandsIfHeldUp();
      this.#schedule();
      this.#reportArrivals(proposals);
    } else for (const proposal of proposals) proposal.refuse();
  }

  /**
   * Tells the pacer about new proposals. Barriers and requests of transactions across groups are
   * urgent, because other requests wait for them.
   */
  #reportArrivals(proposals: readonly Proposal[]): void {
    const { pacer } = this.leader;
    for (const { command, queue } of proposals) {
      if (command.kind === 'barrier' || command.kind === 'commit') pacer.hurry();
      else pacer.noteCommand(this.#pace, queue);
    }
  }

  /**
   * Steps down if the local disk hangs. Gossip still reports this node as alive, so no other member
   * would take over by itself.
   */
  #stepDownIfHung(): void {
    const work = findHungWork(this.leader, this.#batch);
    if (work !== undefined) this.#stepDownForDisk(work);
  }

  onSyncHung(): void {
    this.#stepDownForDisk('command');
  }

  #stepDownForDisk(work: 'command' | 'log'): void {
    if (this.#group.liveOthers().length < this.#group.majority) return;
    this.#noteHung('its disk hangs');
    if (work === 'command') this.#resignWithoutBatch('its disk hangs');
    else void this.retire('its disk hangs');
  }

  /**
   * Fails the queued commands with DISK_FULL if the disks of too many followers refuse an entry,
   * because no later entry could be committed either.
   */
  #failCommandsIfHeldUp(): void {
    if (this.#queue.length === 0 || !isHeldUpByDisks(this.leader)) return;
    const commands = this.#queue.filter((each) => isCommand(each) && usesKeys(each.command));
    this.#queue = removeWithMessages(this.#queue, commands);
    for (const proposal of commands) proposal.finish({ kind: 'failed', error: DISK_FULL });
  }

  onStall(culprit: Proposal | undefined): void {
    // A new term on the same disk would not help.
    if (findHungWork(this.leader, this.#batch) !== undefined) {
      this.#stepDownIfHung();
      return;
    }
    const why = culprit === undefined ? 'it makes no progress' : 'a command does not end';
    this.#noteHung(why, culprit);
    if (culprit?.isUnsent) culprit.finish({ kind: 'failed', error: STALLED_LEADER });
    this.#resignWithoutBatch(why);
  }

  #noteHung(why: string, culprit?: Proposal): void {
    if (this.isHung) return;
    const { context, counters } = this.leader;
    const keyspace = context.view.keyspace(this.#group.id.keyspace).name;
    const slot = culprit?.command.kind === 'transaction' ? culprit.command.slot : undefined;
    this.isHung = true;
    counters.stalls += 1;
    context.log.warn('leader stepped down', { keyspace, term: this.term, why, slot });
  }

  /** Ends the leadership, and refuses the proposals of a batch that may never return. */
  #resignWithoutBatch(why: string): void {
    this.resign(why);
    const batch = this.#batch;
    if (batch === undefined || this.isLeading) return;
    this.#batch = undefined;
    // The end of the leadership has refused a large transaction already.
    if (!batch.guard.isLarge) this.#queue = batch.abandon().concat(this.#queue);
    this.#refuseQueue();
  }

  onProgress(): void {
    if (!this.isLeading) return;
    this.leader.log.settle();
    const withdrawn = this.#offers.takeWithdrawn();
    if (withdrawn !== undefined) this.#endBatch(withdrawn, 'withdrawn');
    this.#proceed();
    this.#logged.releaseRetained();
  }

  retainedAfter(position: number, follower: MemberIndex): Backlog | undefined {
    return this.#logged.retainedAfter(position, follower);
  }

  onApplied(): void {
    this.leader.overlay.removeUpTo(this.#group.raft.applied);
    this.#schedule();
  }

  onTick(): void {
    this.#failCommandsIfHeldUp();
    if (this.leader.log.isStalled) this.resign('no majority applies its entries');
    else this.leader.log.copies.retry();
  }

  /** Ends the leadership in order, so that no outcome becomes unknown. */
  retire(why: string, successors: readonly MemberIndex[] = []): Promise<void> {
    const { clock, requestMs } = this.leader.context;
    if (this.isLeading && (this.#retirement === undefined || this.#retirement.isOptional)) {
      this.#retirement = { why, successors, isOptional: false };
      const timer = clock.after(requestMs, () => this.resign(why));
      void this.ended.then(() => timer.cancel());
      this.#proceed();
    }
    return this.ended;
  }

  /** Like retire(), but the leadership goes on unless the successor can take over soon. */
  transferTo(successor: MemberIndex, why: string): void {
    if (!this.isLeading || this.#retirement !== undefined) return;
    const { clock, requestMs } = this.leader.context;
    const retirement = { why, successors: [successor], isOptional: true };
    this.#retirement = retirement;
    const timer = clock.after(requestMs * TRANSFER_SHARE, () => {
      if (this.#retirement !== retirement) return;
      this.#retirement = undefined;
      this.#proceed();
    });
    void this.ended.then(() => timer.cancel());
    this.leader.driver.step(this.#group, { kind: 'announce' });
    this.#proceed();
  }

  #completeRetirement({ isOptional, successors, why }: Retirement): void {
    const { raft, view } = this.#group;
    const successor = successors.find((member) => maySucceed(raft, member, view));
    if (successor !== undefined) {
      this.leader.counters.transfers += 1;
      this.leader.driver.step(this.#group, { kind: 'transfer', successor, why });
    } else if (!isOptional) this.resign(why);
  }

  /** Ends the leadership at once. */
  resign(why: string): void {
    if (this.isLeading) this.leader.driver.step(this.#group, { kind: 'resign', why });
  }

  onSteppedDown(why: string): void {
    const { log, view } = this.leader.context;
    const group = this.#group;
    assert(this.isLeading, 'a leadership ends once');
    group.leadership = undefined;
    if (group.leader === view.self) group.leader = undefined;
    this.leader.log.retained.close();
    log.debug('leadership ended', { keyspace: group.id.keyspace, term: this.term, why });
    this.#watchdog.stop();
    this.#heldCommit.close();
    this.leader.pacer.finish(this.#pace);
    this.leader.waiters.close();
    this.leader.large.close({ isOrderly: this.#retirement !== undefined });
    this.#participation.close();
    for (const beginTurn of this.#turns.splice(0)) beginTurn();
    const offered = this.#offers.close();
    if (offered !== undefined) {
      this.#batch = undefined;
      this.#queue = offered.left.concat(this.#queue);
    }
    this.#logged.close();
    // The proposals of a running batch are refused when it returns, and the queue only after them.
    if (this.#batch === undefined) this.#refuseQueue();
    this.#end.resolve();
  }

  #refuseQueue(): void {
    for (const proposal of this.#queue.splice(0)) proposal.refuse();
  }

  #schedule(): void {
    this.#watchdog.start();
    if (this.#mayBeginBatch()) this.leader.pacer.request(this.#pace);
  }

  beginBatch(): void {
    if (this.#mayBeginBatch()) this.#beginTurn();
    if (this.#batch === undefined) this.leader.pacer.finish(this.#pace);
  }

  #mayBeginBatch(): boolean {
    if (this.#queue.length + this.#turns.length === 0) return false;
    if (this.#batch !== undefined) return false;
    if (this.leader.waiters.isIncomplete) return false;
    if (this.leader.snapshotPause.isActive && !this.#queue.some(this.#participation.isDraining)) {
      return false;
    }
    const { raft } = this.#group;
    if (!this.isLeading || this.#retirement !== undefined) return false;
    return mayExecute(raft) && !this.leader.log.isFull;
  }

  #beginTurn(): void {
    const diskFull = diskFullErrorOf(this.leader);
    if (lastUsedPositionOf(this.leader) - firstPositionOf(this.term) > POSITIONS_PER_TERM / 2) {
      void this.retire('the positions of its term are running out');
    } else if (diskFull === 'only-here') void this.retire('its disk is full');
    else if (this.#turns.length > 0 && !this.leader.snapshotPause.isActive) this.#turns.shift()?.();
    else {
      const proposals = this.#takeProposals();
      this.#runBatch(new Batch(this.leader, proposals, { guard: this.#guard, diskFull }));
    }
  }

  #takeProposals(): Proposal[] {
    if (!this.leader.snapshotPause.isActive) return this.#queue.splice(0, this.#batchSize);
    const taken = this.#queue.filter(this.#participation.isDraining);
    this.#queue = removeWithMessages(this.#queue, taken);
    return taken;
  }

  #runBatch(batch: Batch): void {
    assert(this.#batch === undefined, 'batches take turns');
    this.#batch = batch;
    const taken = batch.proposals;
    const paused = batch.execute();
    if (paused === undefined) this.#offerOrCheck(batch, taken);
    else void paused.then(() => this.#offerOrCheck(batch, taken));
  }

  #offerOrCheck(batch: Batch, taken: readonly Proposal[]): void {
    const isAdmitted = this.#offers.admitBatch();
    const checkers = (isAdmitted && batch.findNearbyCheckers()) || NO_MEMBERS;
    const proceed = (mayOffer: boolean) => {
      const check = mayOffer && this.#offers.isReady(checkers) ? batch.offer(checkers) : undefined;
      if (check === undefined) void this.#checkAndLog(batch, taken);
      else this.#offers.send(batch, check, checkers);
    };
    if (checkers.length === 0) proceed(isAdmitted);
    else void batch.checkBeforeOffer(checkers).then(proceed);
  }

  async #checkAndLog(batch: Batch, taken: readonly Proposal[]): Promise<void> {
    let end = await batch.check(undefined);
    while (end === 'checked' && !batch.isValid()) end = await batch.prepare();
    // The batch may have been abandoned.
    if (this.#batch !== batch) return;
    if (end === 'checked') this.#answerAndLog(batch);
    this.#endBatch(batch, end, taken);
    if (this.isLeading) this.#proceed();
    else this.#refuseQueue();
  }

  onOfferDecided(entry: LogEntry, acceptor: MemberIndex | undefined): void {
    this.#offers.noteDecided(entry, acceptor);
    if (acceptor === undefined) return;
    this.#endBatch(this.#batch as Batch, 'checked');
  }

  /** Ends the turn of a batch that has begun with the proposals `taken`. */
  #endBatch(batch: Batch, end: 'checked' | BatchFailure, taken = batch.proposals): void {
    this.#batch = undefined;
    const { left, proposals, reads, runMs } = batch;
    const isFull = reads.hasLoaded || left.length > 0;
    this.leader.pacer.noteRun(this.#pace, { clientCount: countClients(proposals), isFull, runMs });
    this.#batchSize = nextBatchSize(this.#batchSize, {
      end,
      keptCount: proposals.length,
      hasLoadedInVain: reads.hasLoaded && left.length > 0,
    });
    const unexecuted = end === 'checked' ? left : proposals.concat(left);
    if (unexecuted.length > 0) this.#queue = unexecuted.concat(this.#queue);
    if (batch.farCommands) this.#queue = this.#farChecks.hold(batch.farCommands, this.#queue);
    const hasExecuted = end === 'checked' && batch.run.executed.length > 0;
    if (hasExecuted || this.#hasQueueAdvanced(taken, unexecuted)) this.#watchdog.noteProgress();
    if (end !== 'checked' && !this.isLeading) for (const each of proposals) each.lostLeaders += 1;
    if (end === 'checked') this.#serveRemaining(batch);
    else this.noteFailure(batch, end);
    this.leader.waiters.wakeBacklog();
  }

  /** Whether a batch has passed a command on, or has kept none waiting. */
  #hasQueueAdvanced(taken: readonly Proposal[], unexecuted: readonly Proposal[]): boolean {
    if (!this.#queue.some(isCommand)) return true;
    return taken.filter(isTimelyCommand).length > unexecuted.filter(isTimelyCommand).length;
  }

  /** Lets the next batch begin with the blocked commands for which a batch has had no room. */
  #serveRemaining({ run }: Batch): void {
    const remaining = run.wakeups?.listRemaining();
    if (remaining?.length) this.#resume(this.leader.waiters.createWakeups(remaining), []);
  }

  #answerAndLog(batch: Batch): void {
    const { commitRequests, writeSet } = batch.run;
    const records = commitRequests && this.#participation.answer(batch, commitRequests);
    this.logBatch(batch, writeSet.encode(), records);
    if (commitRequests !== undefined) this.#participation.releaseEnded();
  }

  /** Resumes whatever waits for the locks, after the step that has released them. */
  #noteReleased(holder: LockHolder): void {
    const isLarge = this.leader.large.hasHolder(holder);
    void Promise.resolve().then(() => {
      if (!this.isLeading) return;
      this.#participation.resumeWaiting();
      if (!isLarge) this.leader.large.resumeWaiting(holder.names);
    });
  }

  logBatch(batch: Batch, writes: EncodedWrites, records?: readonly CommitRecord[]): void {
    assert(this.isLeading && this.#batch === batch, 'a batch is logged during its turn');
    const error = this.#logged.add(batch, writes, records);
    if (error === undefined) return;
    // The participant has counted on the entry. The next term begins with what the log has.
    if (records !== undefined) this.resign(error.message);
    else if (error.code !== 'OVERLOADED') void this.retire(error.message);
  }

  noteFailure({ proposals, requiredPosition }: Batch, end: BatchFailure): void {
    if (end === 'untrusted' && proposals.length === 1) proposals[0]?.finish(UNTRUSTED);
    if (end === 'unreadable' && proposals.length === 1) proposals[0]?.finish(UNREADABLE);
    if (end === 'unconfirmed') this.resign('no majority confirms its term');
    if (end === 'outranked') {
      this.leader.driver.noteTerm(this.#group, termOf(requiredPosition));
      void this.retire('its data has later positions than its log');
    }
  }

  async betweenBatches(batch: Batch, work: () => MaybePromise<void>): Promise<void> {
    if (!this.isLeading) return;
    await new Promise<void>((resolve) => {
      this.#turns.push(() => {
        if (this.isLeading) this.#batch = batch;
        resolve();
      });
      this.#schedule();
    });
    if (this.#batch !== batch) return;
    try {
      if (this.isLeading) await work();
    } finally {
      this.#batch = undefined;
      this.#watchdog.noteProgress();
      if (this.isLeading) this.#proceed();
      else this.#refuseQueue();
    }
  }

  #resume(proposals: readonly Proposal[], keys: readonly Iterable<string>[]): void {
    const { locks, waiters } = this.leader;
    const ready: WaitQueue[] = [];
    const others: WaitQueue[] = [];
    for (const names of waiters.size > 0 ? keys : []) {
      for (const name of names) {
        for (const queue of waiters.queuesOf(name)) {
          // A command could overtake only the waiters of a key that is written and not locked.
          const isReady = queue.key.unserved !== undefined && locks.holderOf(name) === undefined;
          (isReady ? ready : others).push(queue);
        }
      }
    }
    waiters.wakeAll(others);
    this.#queue = [...waiters.createWakeups(ready), ...proposals, ...this.#queue];
    this.#schedule();
    if (proposals.length > 0) this.leader.pacer.hurry();
  }

  /** Replies, begins the next batch, or completes the retirement, as far as the log allows. */
  #proceed(): void {
    if (!this.isLeading) return;
    if (this.#logged.deliver()) this.#heldCommit.noteRequest();
    // A barrier waits until its entry is applied, and so does a write that needs all members.
    if (this.#logged.awaitedPosition <= this.leader.log.visible) this.#heldCommit.noteRequest();
    this.#heldCommit.review();
    if (this.#batch === undefined && this.#retirement === undefined) {
      this.leader.log.repeatDue();
    }
    const isVisible = this.leader.log.visible >= lastOf(this.#group.log);
    if (this.#batch === undefined && isVisible) this.leader.pacer.finish(this.#pace);
    this.#schedule();
    if (this.#retirement === undefined || this.#batch !== undefined) return;
    const isWaiting = Number.isFinite(this.#logged.awaitedPosition);
    if (!isWaiting && this.leader.log.finished === lastOf(this.#group.log))
      this.#completeRetirement(this.#retirement);
  }
}

/** The proposals that a client has sent together are adjacent. */
function countClients(proposals: readonly Proposal[]): number {
  let count = 0;
  let previous: Proposal | undefined;
  for (const proposal of proposals) {
    if (proposal.queue !== previous?.queue) count += 1;
    previous = proposal;
  }
  return count;
}

function isCommand(proposal: Proposal): boolean {
  return !(proposal instanceof Wakeup);
}

/** Whether the proposal is a command that has not been dropped for missing its deadline. */
function isTimelyCommand(proposal: Proposal): boolean {
  return isCommand(proposal) && proposal.finalResult?.kind !== 'late';
}
