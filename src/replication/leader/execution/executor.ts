// The leader of a group. It executes the queued proposals in batches (batch.ts) and logs one entry
// for each batch. The next batch begins at once, on top of the entries that are not applied yet, so
// while one batch is being checked, earlier batches are being committed and applied. A busy leader
// waits instead (batch-pacer.ts), also for the other groups of its node (batch-rounds.ts). Large
// transactions run beside the batches, and are logged between two of them (large-transactions.ts).
//
// Invariants:
//
// - Nothing is executed before this node has applied an entry of its own term, and thereby all
//   entries of earlier leaders.
// - No result leaves, not even that of a read or an error, before all entries that it may have seen
//   are visible (raft/visibility.ts).

import { assert } from '../../../base/assert.ts';
import { KvorumError } from '../../../base/errors.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { firstPositionOf, POSITIONS_PER_TERM, termOf } from '../../../causality/position.ts';
import { sleep } from '../../../host/host.ts';
import type { MemberIndex } from '../../../protocol/addressing.ts';
import { isPage } from '../../../protocol/page-keys.ts';
import type { QuorumRequirement } from '../../../protocol/quorum-requirement.ts';
import { isEverywhere, mayExecute } from '../../../raft/leader.ts';
import { bytesOf, epochOf, lastOf } from '../../../raft/log-state.ts';
import type { Backlog } from '../../../raft/state.ts';
import { copiesOf, membersWith } from '../../../raft/visibility.ts';
import { transferMs } from '../../load/admission.ts';
import { Freezes } from '../../pages/freezes.ts';
import type { LeaderPages } from '../../pages/hot-pages.ts';
import { logAhead } from '../../pages/log-ahead.ts';
import { Waiters } from '../blocking/waiters.ts';
import type { Group, Leadership } from '../group.ts';
import type { LockSet } from '../locking/key-locks.ts';
import { type ApartEnd, LargeTransactions } from '../locking/large-transactions.ts';
import { LeaderLog } from '../log/leader-log.ts';
import type { Attempt } from '../log/remembered-replies.ts';
import type { RunningTransaction } from '../log-counters.ts';
import { copyOf } from '../routing/client-queue.ts';
import { type Proposal, waitOf } from '../routing/proposal.ts';
import {
  type Apart,
  Batch,
  type BatchDependencies,
  type BatchEnd,
  type CheckedBatch,
  type ExecutedProposal,
} from './batch.ts';
import { SlowReads } from './batch-loads.ts';
import { BatchPacer } from './batch-pacer.ts';
import type { Overlay, Written } from './batch-reads.ts';
import type { RoundMember } from './batch-rounds.ts';
import { Checker } from './check.ts';
import { encodeReplies, highestOf, lookupOf } from './entry-replies.ts';
import { hasCopies, isMetByMajority, requiredCopiesOf } from './required-copies.ts';
import type { CollectionIds, WriteSet } from './write-set.ts';

/**
 * Maximum number of proposals in a batch, which bounds the time for which it blocks the event loop.
 */
const BATCH_PROPOSALS_MAX = 1_024;
/** A batch begins only while fewer entries than this are uncommitted. Meanwhile the queue grows. */
const UNCOMMITTED_MAX = 2;
const UNTRUSTED = {
  kind: 'failed',
  error: new KvorumError(
    'NOT_ENOUGH_REPLICAS',
    'a replica of the key is down while another is being rebuilt',
    'Nothing was done. Start the node that is down, or declare it lost.',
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

/** A batch whose results wait for the log. */
interface LoggedBatch {
  /** The expiries that have not been reported yet. */
  readonly fieldExpiries: WriteSet['fieldExpiries'];
  readonly batch: Batch;
  /** The last position that the batch may have seen. */
  readonly position: number;
  readonly hasEntry: boolean;
  /** The attempt by which a reply look-up finds out whether the entry was committed. */
  readonly marker: Attempt | undefined;
  waiting: readonly ExecutedProposal[];
}

export class Executor implements Leadership, RoundMember {
  readonly term: number;
  /** Resolves when the leadership has ended. */
  readonly ended: Promise<void>;
  /**
   * Whether the leadership ends because the local disk hangs, so that another member should lead.
   */
  isHung = false;
  isAppending = false;
  readonly #dependencies: BatchDependencies;
  readonly #group: Group;
  readonly #leaderLog: LeaderLog;
  readonly #checker: Checker;
  readonly #pacer: BatchPacer;
  readonly #slowReads: SlowReads;
  readonly #waiters: Waiters;
  readonly #end = Promise.withResolvers<void>();
  readonly #freezes: Freezes;
  readonly #pages: LeaderPages;
  readonly #ids: CollectionIds = { last: 0 };
  readonly #large = new LargeTransactions({
    monotonicMs: () => this.#dependencies.context.clock.monotonicMs(),
    runApart: (proposal, locks) => this.#runApart(proposal, locks),
    resume: (proposals, keys) => this.#resume(proposals, keys),
  });
  /** The batches of the large transactions that are not logged yet. */
  readonly #apart = new Set<Batch>();
  /** The large transactions that wait to append an entry. Each takes the place of a batch. */
  readonly #appending: (() => void)[] = [];
  /** By member, the position up to which it was last allowed to skip entries. */
  readonly #skipped: number[] = [];
  #queue: Proposal[] = [];
  #overlay: Overlay = [];
  #logged: LoggedBatch[] = [];
  #batch: Batch | undefined;
  /** Maximum number of proposals in the next batch. It is low after a batch has run in vain. */
  #batchProposals = BATCH_PROPOSALS_MAX;
  #isScheduled = false;
  /** Whether the last batch has ended without an entry. */
  #wasReadOnly = false;
  /** Why the leadership ends as soon as its entries are settled. */
  #retirement: string | undefined;

  /** Begins the leadership, in the step in which the core has won the election. */
  constructor(dependencies: BatchDependencies, group: Group, term: number) {
    const { context } = dependencies;
    assert(group.leadership === undefined && group.log.term === term, 'a term has one leader');
    this.term = term;
    this.ended = this.#end.promise;
    this.#dependencies = dependencies;
    this.#group = group;
    this.#freezes = new Freezes(context.clock);
    this.#pages = dependencies.pageCache.open();
    this.#checker = new Checker(dependencies, group, term);
    this.#pacer = new BatchPacer(context, group);
    this.#slowReads = new SlowReads(context, (keys) => this.#resume([], [keys]));
    this.#waiters = new Waiters({
      context,
      replies: dependencies.replies,
      wake: (proposal) => this.#wake(proposal),
      onReview: () => this.#stepDownIfHung(),
    });
    this.#leaderLog = new LeaderLog(dependencies, group, () => this.onProgress());
    dependencies.counters.electionsWon += 1;
    group.leadership = this;
    group.leader = context.view.self;
    context.log.debug('leading a group', { keyspace: group.id.keyspace, term });
  }

  get isLeading(): boolean {
    return this.#group.leadership === this;
  }

  listLargeTransactions(): RunningTransaction[] {
    return this.#large.listRunning();
  }

  /** Whether no batch runs, and a majority has applied all entries. */
  get isQuiescent(): boolean {
    const { leader, log, settled } = this.#group.raft;
    // Entries are not settled while the other side of a migration is unreachable.
    const reached = this.#leaderLog.copies.failedBytes > 0 ? leader?.applied : settled;
    return this.#batch === undefined && reached === lastOf(log);
  }

  get expectsEntry(): boolean {
    if (this.#dependencies.rounds.isPaused) return false;
    if (this.#isIdle && !this.#pacer.isInSeries && !this.#waitsForRound) return false;
    return this.#retirement === undefined && mayExecute(this.#group.raft);
  }

  get isEntryDelayed(): boolean {
    if (this.#dependencies.rounds.isPaused) return false;
    return !this.#pacer.mayOverlap && !this.#isIdle && !this.#wasReadOnly;
  }

  get #isIdle(): boolean {
    return this.#queue.length === 0 && this.#batch === undefined;
  }

  /** Commands may arrive until the round ends. Otherwise its commits leave together then. */
  get #waitsForRound(): boolean {
    return !this.#pacer.mayOverlap && this.#dependencies.rounds.awaitsOtherThan(this);
  }

  onRoundEnd(): void {
    if (!this.isLeading || this.expectsEntry) return;
    this.#dependencies.driver.step(this.#group, { kind: 'announce' });
  }

  enqueue(proposals: readonly Proposal[]): void {
    this.#stepDownIfHung();
    if (this.isLeading && this.#retirement === undefined) {
      // While no batch can begin, the proposals whose time is up must not pile up.
      if (this.#queue[0]?.isDone) this.#queue = this.#queue.filter(({ isDone }) => !isDone);
      for (const proposal of proposals) {
        const wait = waitOf(proposal);
        if (wait === undefined) this.#queue.push(proposal);
        else this.#waiters.add(proposal, wait);
      }
      this.#schedule();
    } else for (const proposal of proposals) proposal.refuse();
  }

  /** Gossip reports a node as alive although its disk hangs, so no other member would take over. */
  #stepDownIfHung(): void {
    const { clock, requestMs } = this.#dependencies.context;
    const group = this.#group;
    const limitMs = clock.monotonicMs() - requestMs;
    let isBatchStuck = this.#batch !== undefined && this.#batch.waitingSinceMs < limitMs;
    isBatchStuck ||= this.#slowReads.waitingSinceMs < limitMs;
    for (const batch of this.#apart) isBatchStuck ||= batch.waitingSinceMs < limitMs;
    const { applyingSinceMs, syncingSinceMs } = group;
    const isApplyStuck =
      applyingSinceMs < limitMs &&
      applyingSinceMs + transferMs(bytesOf(group.log.entries)) < limitMs;
    if (!isBatchStuck && !isApplyStuck && syncingSinceMs >= limitMs) return;
    if (group.liveOthers().length < group.majority) return;
    this.isHung = true;
    if (isBatchStuck) this.resign('its disk hangs');
    else void this.retire('its disk hangs');
  }

  /**
   * Queues a copy of a waiting proposal. A batch does not execute the copy, but serves its keys.
   */
  #wake(proposal: Proposal): void {
    this.#queue.push(copyOf(proposal));
    this.#schedule();
  }

  onProgress(): void {
    if (!this.isLeading) return;
    this.#leaderLog.settle();
    this.#proceed();
    const { leader, settled } = this.#group.raft;
    if (leader === undefined) return;
    let matched = Number.POSITIVE_INFINITY;
    const { view } = this.#group;
    for (const { matched: own, member } of leader.followers) {
      // A disk that has been full may have little room afterwards, so it is spared the backlog.
      if (view.isPresent(member) && !view.isDiskFull(member)) matched = Math.min(matched, own);
    }
    this.#leaderLog.retained.release({ matched, settled: Math.min(settled, this.#awaited - 1) });
  }

  /** The position of the oldest entry whose replies wait for more members. It is not skipped. */
  get #awaited(): number {
    return this.#logged.find(({ waiting }) => waiting.length > 0)?.position ?? Infinity;
  }

  retainedAfter(position: number, follower: MemberIndex): Backlog | undefined {
    const { raft, view } = this.#group;
    // A backlog could fill the reserve of a full disk, which then has no room to flush it.
    const skipsBacklog = view.isDiskFull(follower) && this.#awaited > raft.settled;
    const backlog = skipsBacklog ? undefined : this.#leaderLog.retained.after(position);
    const previous = backlog?.previous ?? raft.settled;
    if (previous > position) this.#skipped[follower] = previous;
    return backlog;
  }

  onApplied(): void {
    this.#overlay = this.#overlay.filter(({ position }) => position > this.#group.raft.applied);
    this.#schedule();
  }

  onTick(): void {
    this.isAppending = false;
    if (this.#leaderLog.isStalled) this.resign('no majority applies its entries');
    else this.#leaderLog.copies.retry();
  }

  /** Ends the leadership in order, so that no outcome becomes unknown. */
  retire(why: string): Promise<void> {
    const { clock, requestMs } = this.#dependencies.context;
    if (this.isLeading && this.#retirement === undefined) {
      this.#retirement = why;
      const timer = clock.after(requestMs, () => this.resign(why));
      void this.ended.then(() => timer.cancel());
      this.#proceed();
    }
    return this.ended;
  }

  /** Ends the leadership at once. */
  resign(why: string): void {
    if (this.isLeading) this.#dependencies.driver.step(this.#group, { kind: 'resign', why });
  }

  onSteppedDown(why: string): void {
    const { log, view } = this.#dependencies.context;
    const group = this.#group;
    group.leadership = undefined;
    if (group.leader === view.self) group.leader = undefined;
    this.#leaderLog.retained.close();
    log.debug('leadership ended', { keyspace: group.id.keyspace, term: this.term, why });
    this.#dependencies.rounds.finish(this);
    this.#waiters.close();
    this.#large.close();
    for (const { proposals } of this.#apart) for (const proposal of proposals) proposal.refuse();
    for (const proceed of this.#appending.splice(0)) proceed();
    this.#giveUp(this.#logged.splice(0));
    // The proposals of a running batch are refused when it returns, and those behind them must
    // wait.
    if (this.#batch === undefined) this.#refuseQueue();
    this.#end.resolve();
  }

  /**
   * Ends the proposals of unfinished batches. Those of this node's clients ask the next leader
   * first.
   */
  #giveUp(batches: readonly LoggedBatch[]): void {
    const open = batches.flatMap(({ marker, waiting }) => {
      return waiting.map(({ proposal, result }) => ({ proposal, result, attempt: marker }));
    });
    const isOwn = (proposal: Proposal) =>
      proposal.attempt === undefined && proposal.command.kind !== 'barrier';
    const own = open.filter(({ proposal }) => isOwn(proposal));
    const isLookedUp = own.some(({ proposal }) => proposal.hasWritten);
    for (const { proposal } of open) if (!isLookedUp || !isOwn(proposal)) proposal.abandon();
    for (const { batch } of batches) batch.settled.resolve();
    if (!isLookedUp) return;
    void this.#dependencies.replyFinder.lookUp(this.#group, own).then((unknown) => {
      for (const proposal of unknown) proposal.abandon();
    });
  }

  #refuseQueue(): void {
    for (const proposal of this.#queue.splice(0)) proposal.refuse();
  }

  #schedule(): void {
    if (this.#isScheduled || !this.#mayBeginBatch()) return;
    const { context, rounds } = this.#dependencies;
    this.#isScheduled = true;
    if (this.#pacer.mayOverlap) context.clock.atTickEnd(() => this.beginBatch());
    else rounds.join(this);
  }

  beginBatch(): void {
    this.#isScheduled = false;
    if (this.#mayBeginBatch()) void this.#runBatch();
    if (this.#batch === undefined) this.#dependencies.rounds.finish(this);
  }

  #mayBeginBatch(): boolean {
    if (this.#queue.length + this.#appending.length === 0) return false;
    if (this.#batch !== undefined) return false;
    if (this.#dependencies.rounds.isPaused) return false;
    const { raft } = this.#group;
    const { committed, log } = raft;
    if (!this.isLeading || this.#retirement !== undefined) return false;
    if (!mayExecute(raft) || this.#leaderLog.isFull) return false;
    if (!this.#pacer.mayOverlap) return this.#leaderLog.visible >= lastOf(log);
    return (log.entries.at(-UNCOMMITTED_MAX)?.position ?? 0) <= committed;
  }

  async #runBatch(): Promise<void> {
    if (this.#lastUsedPosition - firstPositionOf(this.term) > POSITIONS_PER_TERM / 2) {
      return void this.retire('the positions of its term are running out');
    }
    const diskFull = this.#diskFullError();
    if (diskFull === 'only-here') return void this.retire('its disk is full');
    const proceed = this.#appending.shift();
    if (proceed !== undefined) return proceed();
    const batch = this.#newBatch(this.#queue.splice(0, this.#batchProposals), diskFull);
    this.#batch = batch;
    this.#pacer.noteBatchStart();
    const end = await batch.run((checked) => this.#log(batch, checked));
    this.#batch = undefined;
    this.#pacer.noteBatch(batch);
    const isWasteful = batch.hasLoaded && batch.left.length > 0;
    this.#batchProposals = Math.min(
      BATCH_PROPOSALS_MAX,
      2 * (isWasteful ? batch.proposals.length || 1 : this.#batchProposals),
    );
    // The proposals before a large transaction do not wait for further large transactions.
    if (end === 'interrupted') this.#batchProposals = Math.max(1, batch.proposals.length);
    if (end === 'untrusted' || end === 'unreadable') {
      // The check does not tell which keys are affected, so only a proposal that is alone fails.
      this.#batchProposals = Math.max(1, batch.proposals.length >> 1);
    }
    const unexecuted = end === 'logged' ? batch.left : [...batch.proposals, ...batch.left];
    if (unexecuted.length > 0) this.#queue = [...unexecuted, ...this.#queue];
    if (end === 'logged' && batch.unservedKeys.size > 0) {
      // Waiters that have used up a batch without effect must not starve the other proposals.
      if (this.#wasReadOnly) for (const key of batch.unservedKeys) this.#waiters.wakeKey(key);
      else this.#resume([], [batch.unservedKeys]);
    }
    this.#noteEnd(batch, end);
    if (this.isLeading) this.#proceed();
    else this.#refuseQueue();
  }

  get #lastUsedPosition(): number {
    return Math.max(lastOf(this.#group.log), this.#ids.last);
  }

  #newBatch(proposals: readonly Proposal[], diskFull: KvorumError | undefined, apart?: Apart) {
    const setting = {
      group: this.#group,
      term: this.term,
      checker: this.#checker,
      copies: this.#leaderLog.copies,
      freezes: this.#freezes,
      ids: this.#ids,
      large: this.#large,
      overlay: () => this.#overlay,
      pages: this.#pages,
      slowReads: this.#slowReads,
      diskFull,
      waiters: this.#waiters,
      apart,
    };
    return new Batch(this.#dependencies, setting, proposals);
  }

  #noteEnd({ proposals, requiredPosition }: Batch, end: BatchEnd): void {
    if (end === 'untrusted' && proposals.length === 1) proposals[0]?.finish(UNTRUSTED);
    if (end === 'unreadable' && proposals.length === 1) proposals[0]?.finish(UNREADABLE);
    if (end === 'unconfirmed') this.resign('no majority confirms its term');
    if (end === 'outranked') {
      this.#dependencies.driver.noteTerm(this.#group, termOf(requiredPosition));
      void this.retire('its data has later positions than its log');
    }
  }

  /** Runs a large transaction. */
  async #runApart(proposal: Proposal, locks: LockSet): Promise<ApartEnd> {
    const diskFull = this.#diskFullError();
    const batch: Batch = this.#newBatch(
      [proposal],
      diskFull === 'only-here' ? undefined : diskFull,
      {
        locks,
        awaitBatch: async () => {
          if (this.#batch !== undefined) await this.#betweenBatches(batch, () => undefined);
        },
        commit: (writeSet, steps) => this.#commitApart(batch, writeSet, steps),
      },
    );
    this.#dependencies.counters.largeTransactions += 1;
    this.#apart.add(batch);
    const end = await batch.run((checked) => {
      this.#apart.delete(batch);
      this.#log(batch, checked);
    });
    this.#apart.delete(batch);
    // The proposal may have gone to another leader.
    if (!this.isLeading) return { unexecuted: [] };
    this.#noteEnd(batch, end);
    return { unexecuted: end === 'logged' ? [] : batch.proposals, notBefore: batch.waitersServed };
  }

  /** See Apart.commit(). */
  async #commitApart(
    batch: Batch,
    writeSet: WriteSet,
    { isValid, log }: Parameters<Apart['commit']>[1],
  ): Promise<boolean> {
    const { clock } = this.#dependencies.context;
    const betweenBatches = (work: () => MaybePromise<void>) => this.#betweenBatches(batch, work);
    const ahead = { betweenBatches, clock, group: this.#group, isValid, log: this.#leaderLog };
    try {
      if (writeSet.isOversized && !(await logAhead(ahead, writeSet))) return false;
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      if (isValid())
        for (const proposal of batch.proposals) proposal.finish({ kind: 'failed', error });
      return false;
    }
    const renumber = async (last: number) => {
      const steps = writeSet.renumber(last);
      for (let step = steps.next(); ; step = steps.next()) {
        if (step.done) return step.value;
        await sleep(clock, 0);
      }
    };
    // Other batches go on meanwhile, in the gap. They wait only if the gap turns out too small.
    const gapEnd = this.#lastUsedPosition + writeSet.renumberingGap;
    let encoded = await renumber(gapEnd);
    let isLogged = false;
    await betweenBatches(async () => {
      if (this.#lastUsedPosition > gapEnd) encoded = await renumber(this.#lastUsedPosition);
      isLogged = isValid();
      if (isLogged) log(encoded);
    });
    return isLogged;
  }

  /** Calls `work` in place of the next batch, unless the leadership ends first. */
  async #betweenBatches(batch: Batch, work: () => MaybePromise<void>): Promise<void> {
    if (!this.isLeading) return;
    await new Promise<void>((resolve) => {
      this.#appending.push(() => {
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
      if (this.isLeading) this.#proceed();
      else this.#refuseQueue();
    }
  }

  #resume(proposals: readonly Proposal[], keys: readonly Iterable<string>[]): void {
    const queued = this.#queue.splice(0);
    if (this.#waiters.size > 0) {
      for (const names of keys) for (const name of names) this.#waiters.wakeKey(name);
    }
    this.#queue = [...this.#queue, ...proposals, ...queued];
    this.#schedule();
  }

  /** Returns the error for writes that need space, or `only-here` if another leader would do. */
  #diskFullError(): KvorumError | 'only-here' | undefined {
    const { engine, view } = this.#dependencies.context;
    const roomy = this.#group.liveOthers().filter((member) => !view.isDiskFull(member)).length;
    const isFull = engine.condition().state !== 'open';
    if (roomy >= this.#group.majority) return isFull ? 'only-here' : undefined;
    const hasFullMember = this.#group.liveOthers().length > roomy;
    if (!isFull && (roomy + 1 >= this.#group.majority || !hasFullMember)) return undefined;
    const fix = 'Nothing was written. Delete keys, or give the nodes more disk space.';
    return new KvorumError('DISK_FULL', 'too few replicas of the key have free disk space', fix);
  }

  #log(batch: Batch, { writeSet, entry, executed }: CheckedBatch): void {
    const { counters, replies } = this.#dependencies;
    const group = this.#group;
    let marker: Attempt | undefined;
    for (const { proposal } of executed) {
      this.#waiters.remove(proposal);
      const lookup = lookupOf(proposal);
      if (lookup !== undefined) replies.fence(lookup.sender, highestOf(lookup.numbers));
    }
    // A barrier needs no entry of its own if an earlier entry has its epoch, unless it is a reply
    // look-up.
    const hasBarrier = executed.some(({ proposal: { command } }) => {
      if (command.kind !== 'barrier') return false;
      return command.epoch > epochOf(group.log) || command.lookup !== undefined;
    });
    const hasEntry = writeSet.writes.size > 0 || hasBarrier;
    this.#wasReadOnly = !hasEntry;
    if (hasEntry) {
      const position = Math.max(entry.position, lastOf(group.log) + 1);
      const { items, writes } = entry;
      marker = replies.newAttempt();
      const encoded = encodeReplies(executed, { itemBytes: items.length, marker });
      try {
        // Whether there is room for the data was decided before the batch.
        this.#leaderLog.append({ position, items, replies: encoded }, 'upkeep');
      } catch (error) {
        if (!(error instanceof KvorumError)) throw error;
        // After a write stall, the proposals come back until a flush has made room or their time is
        // up.
        const isStalled = error.code === 'OVERLOADED';
        for (const { proposal } of executed) {
          if (isStalled) proposal.refuse();
          else proposal.finish({ kind: 'failed', error });
        }
        if (!isStalled) void this.retire(error.message);
        return;
      }
      this.isAppending = !this.#pacer.mayOverlap;
      this.#overlay = [{ position, writes }, ...this.#overlay];
      writeSet.writes.forEach(({ at }, name) => {
        if (isPage(at)) this.#pages.set(name, writes.get(name) as Written);
      });
    }
    batch.noteLogged(writeSet);
    counters.batches += 1;
    counters.commands += executed.length;
    for (const { hasWritten, proposal } of executed) proposal.markLogged(hasWritten);
    const position = lastOf(group.log);
    const { fieldExpiries } = writeSet;
    this.#logged.push({ batch, position, hasEntry, marker, waiting: executed, fieldExpiries });
  }

  /** Replies, begins the next batch, or completes the retirement, as far as the log allows. */
  #proceed(): void {
    if (!this.isLeading) return;
    if (this.#logged.length > 0) this.#logged = this.#logged.filter((each) => !this.#reply(each));
    if (this.#batch === undefined && this.#retirement === undefined) {
      this.#leaderLog.repeatFailedCopies();
    }
    const isVisible = this.#leaderLog.visible >= lastOf(this.#group.log);
    if (this.#batch === undefined && isVisible) this.#dependencies.rounds.finish(this);
    this.#schedule();
    if (this.#retirement === undefined || this.#batch !== undefined) return;
    const isWaiting = this.#logged.some(({ waiting }) => waiting.length > 0);
    if (!isWaiting && this.#group.raft.settled === lastOf(this.#group.log))
      this.resign(this.#retirement);
  }

  /** Delivers the results that are due. Returns whether nothing is left to do for the batch. */
  #reply(logged: LoggedBatch): boolean {
    const { fieldExpirer, view } = this.#dependencies.context;
    const { raft } = this.#group;
    const { copies, visible } = this.#leaderLog;
    const { hasEntry, position, batch } = logged;
    if (raft.leader === undefined || visible < position) return false;
    for (const [at, expiry] of logged.fieldExpiries.splice(0)) fieldExpirer.report(at, expiry);
    if (logged.waiting.length > 0) this.#pacer.noteReply();
    const isCopied = !hasEntry || copies.isCopied(position);
    const members = membersWith(raft.leader, position);
    const holders = copiesOf(raft, position, this.#group.view).filter((member) => {
      return (this.#skipped[member] ?? 0) < position;
    });
    if (holders.length > batch.appliedBy.length) {
      batch.appliedBy.splice(0, Infinity, ...holders.map((member) => view.nodeId(member)));
    }
    const hasAll = members.length === this.#group.id.members.length;
    let lastNeed: QuorumRequirement | undefined;
    let isLastMet = false;
    logged.waiting = logged.waiting.filter(({ hasWritten, proposal, result, slots }) => {
      if (!isCopied && hasWritten && this.#mayBeMoving(slots)) return !proposal.isDone;
      if (result.kind === 'passed') {
        const isSettled = this.#group.raft.settled >= position;
        if (isSettled && copies.isCopiedUpTo(position)) this.#pass(proposal, position, members);
        return !proposal.isDone;
      }
      const need =
        hasWritten && !hasAll ? requiredCopiesOf(view, this.#group, proposal) : undefined;
      if (need !== undefined && need !== lastNeed) {
        lastNeed = need;
        isLastMet = isMetByMajority(view, need, this.#group) || hasCopies(view, need, members);
      }
      if (need === undefined || isLastMet) proposal.finish(result);
      return !proposal.isDone;
    });
    if (logged.waiting.length > 0) return false;
    if (hasEntry && !isEverywhere(raft, position, this.#group.view)) return false;
    batch.settled.resolve();
    return true;
  }

  #mayBeMoving(slots: ExecutedProposal['slots']): boolean {
    const { handOver } = this.#dependencies;
    return slots?.values().some((slot) => handOver.sidesOf(this.#group, slot).length > 0) ?? true;
  }

  /**
   * Ends a barrier whose entry is settled. A reply look-up needs the replies of all entries up to
   * it.
   */
  #pass(proposal: Proposal, position: number, members: readonly MemberIndex[]): void {
    const { replies } = this.#dependencies;
    const lookup = lookupOf(proposal);
    if (lookup === undefined) proposal.finish({ kind: 'passed', position });
    else if (this.#group.raft.applied >= position) {
      const foundReplies = {
        results: replies.find(lookup),
        completeMs: replies.completeMs,
        members,
      };
      proposal.finish({ kind: 'passed', position, foundReplies });
    }
  }
}
