// One batch of the executor: runs proposals in order until their results rest on checked reads.
//
//   run all on a write set ──► a key was on disk: load it ───────────────────► run again
//                          └─► a majority checks the keys ──► a newer value ──► run again
//                                                         └─► ready to be logged
//
// Each repetition knows more keys than the one before, and no key is checked twice, so a key that
// is written all the time cannot hold up a batch.
//
// A proposal that takes too long, or needs a locked key, is undone and leaves the batch
// (large-transactions.ts). A large transaction then runs as the only proposal of another batch.
// A proposal that needs a slow read of the disk is undone and runs later (batch-loads.ts).

import { assert } from '../../../base/assert.ts';
import { KvorumError } from '../../../base/errors.ts';
import type { NodeId, Slot } from '../../../base/ids.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { commandLimits } from '../../../datatypes/command-memory.ts';
import type { Merger } from '../../../merge/merger.ts';
import type { TransactionRunner } from '../../../protocol/execution.ts';
import type { Keyspace } from '../../../protocol/keyspace.ts';
import type { Barrier, Command, Result } from '../../../protocol/log-commands.ts';
import type { GroupId } from '../../../protocol/log-messages.ts';
import {
  defaultRequirement,
  fromAny,
  intersects,
  type QuorumRequirement,
} from '../../../protocol/quorum-requirement.ts';
import { epochOf, lastOf } from '../../../raft/log-state.ts';
import type { Freezes } from '../../pages/freezes.ts';
import type { LeaderPages, PageCache } from '../../pages/hot-pages.ts';
import { runPageTask } from '../../pages/page-tasks.ts';
import { countAlive } from '../../quorum/located-key.ts';
import { coverageOf } from '../../quorum/read-coverage.ts';
import type { ReadCoverage } from '../../replica/change.ts';
import type { ReplicationContext } from '../../replica/context.ts';
import { type Waiters, Wakeups } from '../blocking/waiters.ts';
import type { Group } from '../group.ts';
import type { Groups } from '../groups.ts';
import type { LockSet } from '../locking/key-locks.ts';
import type { LargeTransactions, Obstacle } from '../locking/large-transactions.ts';
import type { Driver } from '../log/driver.ts';
import type { HandOver } from '../log/hand-over.ts';
import type { PendingCopies } from '../log/pending-copies.ts';
import type { RememberedReplies } from '../log/remembered-replies.ts';
import type { LogCounters } from '../log-counters.ts';
import { type Proposal, waitOf } from '../routing/proposal.ts';
import type { ReplyFinder } from '../routing/reply-lookup.ts';
import type { SlowReads } from './batch-loads.ts';
import { BatchReads, nameOfKey, type Overlay, type Written } from './batch-reads.ts';
import type { BatchRounds } from './batch-rounds.ts';
import type { Checker, CheckFailure } from './check.ts';
import { TransactionExecution, type TransactionSetting } from './transaction-execution.ts';
import { type CollectionIds, type EncodedWrites, WriteSet } from './write-set.ts';

/** A batch takes no further proposal once it has written or read this much. */
const BATCH_BYTES = 1024 * 1024;
const BATCH_READ_BYTES = 16 * 1024 * 1024;
/**
 * A run discovers only the next page on each path. The paths of the largest sorted set take fewer
 * runs than this, so the commands of a batch that needs more depend on each other, as pops do. Each
 * further run leaves half of them to the next batch.
 */
const RUNS_BEFORE_HALVING = 16;
/** A transaction is set apart after this many runs alone in its batch. See also LARGE_MS. */
const LARGE_RUNS = { first: RUNS_BEFORE_HALVING, deferred: 1 };
/**
 * The first runs of a large transaction load the paths of all its commands together. After this
 * many runs, it repeats only the command that misses a page (Execution.savepoint).
 */
const RUNS_BEFORE_SAVEPOINTS = 6;
/**
 * Transactions pause for the node's other work every few milliseconds. A batch goes on for this
 * long nevertheless, because each batch costs a check and a commit. All its commands see the same
 * time.
 */
const BATCH_MS = 20;
/**
 * A transaction that has not ended after this time is set apart, and its work so far is lost. A
 * transaction that has been deferred is probably large, and gets less time.
 */
const LARGE_MS = { first: 50, deferred: 5 };
/** Maximum number of waiters that a batch serves. */
const BATCH_WAITERS_MAX = 1_024;
const NO_KEYS: ReadonlySet<string> = new Set();

export interface BatchDependencies {
  readonly context: ReplicationContext;
  readonly counters: LogCounters;
  readonly driver: Driver;
  readonly merger: Merger;
  readonly groups: Groups;
  readonly handOver: HandOver;
  readonly pageCache: PageCache;
  readonly replies: RememberedReplies;
  readonly replyFinder: ReplyFinder;
  readonly rounds: BatchRounds;
  /** Undefined until a server has registered its runner. */
  readonly runner: () => TransactionRunner | undefined;
}

/** The state of a leadership that its batches share. */
export interface BatchSetting {
  readonly group: Group;
  readonly term: number;
  readonly checker: Checker;
  readonly copies: PendingCopies;
  readonly freezes: Freezes;
  readonly ids: CollectionIds;
  readonly large: LargeTransactions;
  readonly overlay: () => Overlay;
  readonly pages: LeaderPages;
  readonly slowReads: SlowReads;
  readonly diskFull: KvorumError | undefined;
  readonly waiters: Waiters;
  /** Set for the batch of a large transaction. */
  readonly apart: Apart | undefined;
}

export interface Apart {
  readonly locks: LockSet;
  /** Resolves when the ordinary batch that is running has ended. */
  awaitBatch(): Promise<void>;
  /**
   * Gives the write set its place in the log, and calls `log` there if `isValid` still holds.
   * Resolves with whether it has done so.
   */
  commit(
    writeSet: WriteSet,
    steps: { isValid(): boolean; log(entry: EncodedWrites): void },
  ): Promise<boolean>;
}

export interface ExecutedProposal {
  readonly proposal: Proposal;
  readonly result: Result;
  readonly hasWritten: boolean;
  /** The slots that the proposal has written to. They are recorded only during a migration. */
  readonly slots: ReadonlySet<Slot> | undefined;
}

/** A write set that is complete and checked, and that the executor logs. */
export interface CheckedBatch {
  readonly writeSet: WriteSet;
  readonly entry: EncodedWrites;
  readonly executed: readonly ExecutedProposal[];
}

/**
 * `outranked`: the data or a barrier requires positions above `Batch.requiredPosition`.
 * `interrupted`: the proposals that remain in the batch must run in another batch.
 * `unreadable`: a local copy could not be read, and no other member can stand in for it.
 */
export type BatchEnd = 'logged' | 'outranked' | 'interrupted' | 'unreadable' | CheckFailure;

export class Batch {
  /** The proposals of the batch, and the proposals that it has left for the next batch. */
  proposals: readonly Proposal[];
  left: readonly Proposal[] = [];
  /** The written keys whose waiters the batch has left for the next batch. */
  unservedKeys: ReadonlySet<string> = NO_KEYS;
  /** Set if a large transaction has met a key whose waiters must run first. */
  waitersServed: Promise<void> | undefined;
  /** Whether the batch has waited for keys on disk. */
  hasLoaded = false;
  /** How long the proposals have taken in their last run. */
  runMs = 0;
  /** The position that the log must have reached before these proposals can be executed. */
  requiredPosition = 0;
  /** The members that have applied the batch's entry. The executor keeps this up to date. */
  readonly appliedBy: NodeId[] = [];
  readonly settled = Promise.withResolvers<void>();
  readonly #dependencies: BatchDependencies;
  readonly #setting: BatchSetting;
  readonly #keyspace: Keyspace;
  readonly #reads: BatchReads;
  readonly #checkedBy: NodeId[];
  readonly #entries: { readonly group: GroupId; readonly previous: number; last: number };
  readonly #need: QuorumRequirement;
  readonly #transactionSetting: TransactionSetting;
  /** The slots that the current write set has used. */
  #slots = new Set<Slot>();
  /** The keys of the waiters that have met a lock or a slow read in the current run. */
  #postponedKeys: Set<string> | undefined;
  #isConfirmed = false;
  /** Whether a transaction has been abandoned, and may still be using the write set. */
  #isInterrupted = false;
  /** Whether the running proposal leaves if it needs a slow read. Otherwise the batch waits. */
  #mayLeave = false;
  /** The number of runs that have begun, and of those with a single proposal. */
  #runs = 0;
  #runsAlone = 0;

  constructor(
    dependencies: BatchDependencies,
    setting: BatchSetting,
    proposals: readonly Proposal[],
  ) {
    const { context } = dependencies;
    const { view } = context;
    const { group, overlay, pages, term } = setting;
    const first = proposals.find(({ command }) => command.kind !== 'barrier')?.command;
    this.proposals = proposals;
    this.#dependencies = dependencies;
    this.#setting = setting;
    this.#keyspace = view.keyspace(
      group.id.keyspace,
      first && 'slot' in first ? first.slot : undefined,
    );
    const slowReads = setting.apart === undefined ? setting.slowReads : undefined;
    const readSetting = { keyspace: this.#keyspace, term, pages, slowReads };
    this.#reads = new BatchReads(context, readSetting, overlay);
    this.#checkedBy = [view.nodeId(view.self)];
    this.#entries = { group: group.id, previous: lastOf(group.log), last: 0 };
    this.#need = this.#readNeed();
    this.#transactionSetting = {
      partitioning: context.partitioning,
      reads: this.#reads,
      isOftenRepeated: () => setting.apart !== undefined && this.#runs > RUNS_BEFORE_SAVEPOINTS,
      mayUse: (slot) => this.#slots.has(slot) || this.#mayExecuteIn(slot),
      enter: (slot) => this.#slots.add(slot),
      awaitBatch: async () => await setting.apart?.awaitBatch(),
    };
  }

  /** Runs the proposals, and calls `log` in the same tick in which it has last validated them. */
  async run(log: (checked: CheckedBatch) => void): Promise<BatchEnd> {
    const { apart, checker, group, term } = this.#setting;
    const { reruns } = this.#dependencies.counters;
    const reads = this.#reads;
    const contestedKeys = (apart && this.proposals[0]?.contestedKeys) ?? NO_KEYS;
    for (const name of contestedKeys) if (!this.#claim(name)) return 'interrupted';
    for (;;) {
      if (++this.#runs > RUNS_BEFORE_HALVING) this.#halve();
      if (this.proposals.length === 1) this.#runsAlone += 1;
      if (group.leadership?.term !== term) return 'unconfirmed';
      if (apart !== undefined && this.proposals.length === 0) return 'interrupted';
      const writeSet = this.#newWriteSet();
      const running = this.#runProposals(writeSet, []);
      const executed = running instanceof Promise ? await running : running;
      if (this.#isInterrupted) return 'interrupted';
      if (this.#isOutranked()) return 'outranked';
      this.hasLoaded ||= reads.isFetching;
      const bytesMax = this.proposals.length > 1 ? BATCH_READ_BYTES : commandLimits().heldBytesMax;
      if (reads.isFetching) await reads.load(bytesMax);
      reruns.disk += Number(writeSet.isIncomplete);
      if (writeSet.isIncomplete) continue;
      if (this.#hasMissedExpiry(writeSet)) continue;
      // The commit of an entry confirms the term, too.
      const hasEntry = writeSet.writes.size > 0 || this.#slots.size === 0;
      if (reads.hasUnchecked || !(this.#isConfirmed || hasEntry)) {
        const parts = reads.takeUnchecked();
        const checked = await checker.run({ parts, isTrusted: reads.isTrusted, need: this.#need });
        if (typeof checked === 'string') return checked;
        if (reads.hasUnreadable && !checked.hasTrustedMember) return 'unreadable';
        this.#noteChecked(checked.members);
        const hasChanged = reads.learn(checked.newer);
        if (this.#isOutranked()) return 'outranked';
        reruns.newer += Number(hasChanged);
        if (hasChanged) continue;
      }
      const durable = this.#whenReadsAreDurable();
      if (durable !== undefined && !(await reads.waitForDisk(durable))) return 'unconfirmed';
      if (group.leadership?.term !== term) return 'unconfirmed';
      const isValid = () => this.#isStillValid(writeSet, executed);
      if (!isValid()) {
        if (apart === undefined) continue;
        return 'interrupted';
      }
      const logChecked = (entry: EncodedWrites) => {
        assert(!reads.hasUnchecked, 'a majority has checked every key that a command has read');
        assert(
          reads.highestPosition <= lastOf(group.log),
          'the data has no position beyond the log',
        );
        log({ writeSet, entry, executed });
      };
      if (apart === undefined) logChecked(writeSet.encode());
      else if (!(await apart.commit(writeSet, { isValid, log: logChecked }))) return 'interrupted';
      return 'logged';
    }
  }

  /** See BatchReads.waitingSinceMs. */
  get waitingSinceMs(): number {
    return this.#reads.waitingSinceMs;
  }

  /** Records that the batch's entry is in the log. */
  noteLogged(writeSet: WriteSet): void {
    if (this.#setting.waiters.size > 0) this.#noteUnservedKeys(writeSet);
    this.#entries.last = lastOf(this.#setting.group.log);
    if (this.#setting.apart !== undefined) this.#reads.release();
  }

  /** Tells the waiters which keys they must see before a large transaction locks them. */
  #noteUnservedKeys({ writes }: WriteSet): void {
    const { apart, waiters } = this.#setting;
    const postponed = this.#postponedKeys ?? NO_KEYS;
    for (const proposal of this.proposals) {
      for (const { key } of waitOf(proposal)?.keys ?? []) {
        const name = nameOfKey(key);
        if (!postponed.has(name) && !this.unservedKeys.has(name)) waiters.noteServed(name);
      }
    }
    for (const name of postponed) if (writes.has(name)) waiters.noteUnserved(name);
    for (const name of apart ? writes.keys() : this.unservedKeys) waiters.noteUnserved(name);
  }

  /** Leaves the later half of the proposals to the next batch. */
  #halve(): void {
    const kept = Math.ceil(this.proposals.length / 2);
    this.left = [...this.proposals.slice(kept), ...this.left];
    this.proposals = this.proposals.slice(0, kept);
  }

  /**
   * Whether a key has expired between the start of a large transaction and its lock. Another batch
   * may have found the key expired, so the transaction runs again at a later time, with its locks.
   */
  #hasMissedExpiry({ nowMs }: WriteSet): boolean {
    return this.#setting.apart !== undefined && this.#reads.passedExpiryMs > nowMs;
  }

  #isOutranked(): boolean {
    this.requiredPosition = Math.max(this.requiredPosition, this.#reads.highestPosition);
    return this.requiredPosition > lastOf(this.#setting.group.log);
  }

  #noteChecked(members: readonly number[]): void {
    const { view } = this.#dependencies.context;
    this.#isConfirmed = true;
    this.#checkedBy.splice(0, Infinity, ...members.map((member) => view.nodeId(member)));
  }

  #whenReadsAreDurable(): Promise<boolean> | undefined {
    const { engine } = this.#dependencies.context;
    const { sequence } = this.#reads;
    if (this.#keyspace.durability !== 'fsync' || sequence <= engine.durableSequence()) return;
    return engine.whenDurable(sequence).then(
      () => true,
      () => false,
    );
  }

  /**
   * Whether no client has given up, no slot has moved, and no large transaction has taken a key,
   * while the batch was waiting.
   */
  #isStillValid(writeSet: WriteSet, executed: readonly ExecutedProposal[]): boolean {
    const { apart, large } = this.#setting;
    if (apart === undefined && large.locks.isAnyLocked(writeSet.writes.keys())) return false;
    if (apart !== undefined && !large.locks.isOpen(apart.locks)) return false;
    // A reply look-up in another batch may have reported the large transaction as not executed.
    if (apart !== undefined && this.proposals.some((each) => this.#isFenced(each))) return false;
    const nowMs = this.#dependencies.context.clock.monotonicMs();
    if (executed.some(({ proposal }) => proposal.isDone || proposal.deadlineMs <= nowMs))
      return false;
    for (const slot of this.#slots) if (!this.#mayExecuteIn(slot)) return false;
    return !this.#isOutranked();
  }

  #mayExecuteIn(slot: Slot): boolean {
    const { context, groups, handOver } = this.#dependencies;
    const { group } = this.#setting;
    if (context.view.epoch < epochOf(group.log)) return false;
    if (groups.ofSlot(group.id.keyspace, slot) !== group) return false;
    const position = handOver.positionBefore(group, slot);
    this.requiredPosition = Math.max(this.requiredPosition, position ?? 0);
    return position !== undefined;
  }

  readonly #claim = (name: string): boolean => {
    const { apart, large, waiters } = this.#setting;
    if (this.#isInterrupted) return false;
    if (apart === undefined) return !large.locks.isLocked(name);
    const [proposal] = this.proposals;
    if (proposal === undefined || proposal.isDone || this.waitersServed !== undefined) return false;
    if (waiters.size > 0 && !apart.locks.has(name)) this.waitersServed = waiters.whenServed(name);
    if (this.waitersServed === undefined) return large.locks.acquire(apart.locks, name);
    (proposal.contestedKeys ??= new Set()).add(name);
    return false;
  };

  readonly #isSlow = (name: string): boolean => {
    return this.#mayLeave && this.#setting.slowReads.isPending(name);
  };

  #newWriteSet(): WriteSet {
    const { context, merger } = this.#dependencies;
    const { apart, diskFull, freezes, group, ids } = this.#setting;
    const keyspace = this.#keyspace;
    const { durability } = keyspace;
    const { epoch } = context.view;
    const settled = this.settled.promise;
    const entries = this.#entries;
    const writeSet = new WriteSet({
      context,
      merger,
      keyspace,
      reads: this.#reads,
      diskFull,
      freezes,
      position: lastOf(group.log),
      isApart: apart !== undefined,
      ids,
      claim: this.#claim,
      isSlow: this.#isSlow,
      coverage: this.#coverage(),
      readReceipt: { fallbacks: [], durability, epoch, nodes: this.#checkedBy },
      writeReceipt: { fallbacks: [], durability, epoch, nodes: this.appliedBy, settled, entries },
    });
    this.#slots = new Set();
    this.#postponedKeys = undefined;
    this.#mayLeave = false;
    return writeSet;
  }

  /** Runs the proposals that follow those in `executed`. */
  #runProposals(
    writeSet: WriteSet,
    executed: ExecutedProposal[],
  ): MaybePromise<ExecutedProposal[]> {
    const { proposals } = this;
    const { waiters } = this.#setting;
    const wakeups = new Wakeups(waiters);
    const isApart = this.#setting.apart !== undefined;
    // The blocked commands of a large transaction's keys are served when its locks are released.
    const hasWaiters = () => waiters.size > 0 && !isApart;
    const taken: Proposal[] = [];
    let next = 0;
    // If a large transaction waits for the waiters, no later command may keep them unserved.
    let isAwaited = false;
    const { clock } = this.#dependencies.context;
    const startMs = clock.monotonicMs();
    const end = () => {
      this.runMs = clock.monotonicMs() - startMs;
      this.proposals = taken;
      this.left = [...proposals.slice(next), ...this.left];
      this.unservedKeys = wakeups.keys;
      return executed;
    };
    const endMs = startMs + BATCH_MS;
    const afterPause = () => {
      return writeSet.isIncomplete || clock.monotonicMs() >= endMs ? end() : advance();
    };
    const advance = (): MaybePromise<ExecutedProposal[]> => {
      for (;;) {
        if (this.#isInterrupted) return end();
        const isFull = writeSet.bytes >= BATCH_BYTES || this.#reads.bytes >= BATCH_READ_BYTES;
        if ((isFull && executed.length > 0) || wakeups.served.size >= BATCH_WAITERS_MAX)
          return end();
        const waiter = wakeups.next();
        const proposal = waiter ?? proposals[next];
        if (proposal === undefined || (isAwaited && waitOf(proposal) === undefined)) return end();
        if (waiter === undefined) next += 1;
        const wait = waiter === undefined ? waitOf(proposal) : undefined;
        if (wait !== undefined) {
          const names = wait.keys.map(({ key }) => nameOfKey(key));
          wakeups.signal(names);
          isAwaited ||= names.some((name) => waiters.isAwaited(name));
        } else if (
          !(waiter === undefined ? this.#admit(proposal) : this.#admitWaiter(proposal, wakeups))
        )
          continue;
        if (waiter === undefined) taken.push(proposal);
        if (wait !== undefined) continue;
        writeSet.beginCommand();
        this.#mayLeave = !isApart;
        const running = this.#runProposal(writeSet, proposal);
        const note = (outcome: Result | undefined) => {
          // A blocked command is never set apart, and fails instead.
          const isPostponed =
            writeSet.obstacle && (waiter === undefined || writeSet.obstacle !== 'large');
          if (outcome === undefined || isPostponed) {
            if (this.#yieldsToEarlier(writeSet, proposal, executed)) {
              taken.pop();
              next -= 1;
            } else if (this.#postpone(writeSet, proposal)) taken.pop();
            return;
          }
          const slots = this.#writtenSlots(writeSet);
          const result = (slots && this.#refuseUncopiable(writeSet, slots)) ?? outcome;
          const isDeclined = result.kind === 'executed' && result.isDeclined;
          if (waiter !== undefined && (isDeclined || writeSet.isIncomplete)) return;
          if (waiter !== undefined) wakeups.served.add(waiter);
          if (isDeclined) proposal.queue.refuseAfter(proposal);
          executed.push({ proposal, result, hasWritten: writeSet.hasWritten, slots });
          if (hasWaiters()) wakeups.signal(writeSet.writtenNames);
        };
        if (running instanceof Promise)
          return this.#unlessLarge(proposal, running).then(note).then(afterPause);
        note(running);
      }
    };
    return advance();
  }

  /** Resolves with undefined if the transaction takes so long that it must be set apart. */
  #unlessLarge(proposal: Proposal, running: Promise<Result>): Promise<Result | undefined> {
    if (this.#setting.apart !== undefined || waitOf(proposal) !== undefined) return running;
    const { promise, reject, resolve } = Promise.withResolvers<Result | undefined>();
    const ms = proposal.isLarge ? LARGE_MS.deferred : LARGE_MS.first;
    const timer = this.#dependencies.context.clock.after(ms, () => {
      this.#isInterrupted = true;
      resolve(undefined);
    });
    void running.finally(() => timer.cancel()).then(resolve, reject);
    return promise;
  }

  /**
   * Ends the batch before a large transaction that could lock its keys at once, and returns whether
   * it has done so. The earlier proposals must run again, and would starve if they met those locks.
   */
  #yieldsToEarlier(writeSet: WriteSet, proposal: Proposal, earlier: readonly ExecutedProposal[]) {
    const isLarge = this.#obstacleOf(writeSet, proposal) === 'large';
    const mayStart = proposal.isLarge && waitOf(proposal) === undefined;
    if (!isLarge || !mayStart || earlier.length === 0) return false;
    this.#isInterrupted = true;
    return true;
  }

  #obstacleOf({ obstacle }: WriteSet, proposal: Proposal): Obstacle | 'slow' {
    // A refusal would cost a deferred proposal its additional time, so it waits in its own batch.
    const waitsApart = obstacle === 'slow' && proposal.isLarge && !waitOf(proposal);
    return this.#isInterrupted || waitsApart ? 'large' : (obstacle as Obstacle | 'slow');
  }

  /** Undoes a proposal that must run later. Returns whether it has left the batch's proposals. */
  #postpone(writeSet: WriteSet, proposal: Proposal): boolean {
    const { apart, large, slowReads } = this.#setting;
    const wait = waitOf(proposal);
    const obstacle = this.#obstacleOf(writeSet, proposal);
    writeSet.undoTo(0);
    if (wait !== undefined) {
      const keys = wait.keys.map(({ key }) => nameOfKey(key));
      (obstacle === 'slow' ? slowReads : large).serveLater(keys);
      for (const key of keys) (this.#postponedKeys ??= new Set()).add(key);
      return false;
    }
    if (obstacle === 'slow') {
      proposal.refuse();
      return true;
    }
    // A large transaction has filled the batch with its reads.
    this.#isInterrupted ||= apart !== undefined || obstacle === 'large';
    if (apart === undefined) large.hold(proposal, obstacle);
    return apart === undefined;
  }

  #writtenSlots(writeSet: WriteSet): ReadonlySet<Slot> | undefined {
    if (!this.#dependencies.context.view.isMigrating) return undefined;
    return new Set(
      writeSet.writtenNames.map((name) => (writeSet.writes.get(name) as Written).at.slot),
    );
  }

  /** Undoes the current command if it has written to a slot whose other side is unreachable. */
  #refuseUncopiable(writeSet: WriteSet, slots: ReadonlySet<Slot>): Result | undefined {
    const { copies } = this.#setting;
    if (copies.isEmpty) return undefined;
    for (const slot of slots) {
      const error = copies.refusalOf(slot);
      if (error === undefined) continue;
      writeSet.undoTo(0);
      return { kind: 'failed', error };
    }
    return undefined;
  }

  /** Like #admit(). An element is not popped for a node that is down, where it would be lost. */
  #admitWaiter(proposal: Proposal, wakeups: Wakeups): boolean {
    const { from } = proposal;
    if (from !== undefined && !this.#dependencies.context.view.isAlive(from)) proposal.refuse();
    if (this.#admit(proposal)) return true;
    this.#setting.waiters.remove(proposal);
    wakeups.served.add(proposal);
    return false;
  }

  /** Returns whether the proposal may be executed now. Otherwise it has been ended or refused. */
  #admit(proposal: Proposal): boolean {
    const { context, runner } = this.#dependencies;
    const { command, queue } = proposal;
    if (proposal.deadlineMs <= context.clock.monotonicMs()) proposal.finish({ kind: 'late' });
    if (proposal.isDone) return false;
    const isAdmitted =
      !queue.isBehindRefusal(proposal) &&
      !this.#isFenced(proposal) &&
      this.#setting.term <= (proposal.termMax ?? Number.POSITIVE_INFINITY) &&
      (command.kind !== 'transaction' || runner() !== undefined) &&
      (command.kind === 'barrier' ? this.#mayPass(command) : this.#mayExecuteIn(command.slot));
    if (!isAdmitted) proposal.refuse();
    return isAdmitted;
  }

  #isFenced({ mayHaveWritten, attempt }: Proposal): boolean {
    return attempt !== undefined && mayHaveWritten && this.#dependencies.replies.isFenced(attempt);
  }

  #mayPass({ above, epoch }: Barrier): boolean {
    this.requiredPosition = Math.max(this.requiredPosition, above);
    return this.#dependencies.context.view.epoch >= epoch;
  }

  #runProposal(writeSet: WriteSet, proposal: Proposal): MaybePromise<Result> {
    const { command } = proposal;
    const fail = (error: unknown): Result => {
      if (!(error instanceof KvorumError)) throw error;
      writeSet.undoTo(0);
      return { kind: 'failed', error };
    };
    // The executor fills in the position of the entry.
    if (command.kind === 'barrier') return { kind: 'passed', position: 0 };
    try {
      this.#slots.add(command.slot);
      if (command.kind === 'get') return writeSet.get(command.slot, command.key);
      if (command.kind === 'write') return writeSet.write(command.slot, command.request, 'request');
      if (command.kind === 'pages') {
        const result = runPageTask(this.#dependencies.context, writeSet, command);
        return { kind: 'executed', result, receipt: undefined, isDeclined: false };
      }
      const runsMax = proposal.isLarge ? LARGE_RUNS.deferred : LARGE_RUNS.first;
      if (this.#runsAlone > runsMax && !waitOf(proposal)) writeSet.runApart();
      const running = this.#runTransaction(writeSet, proposal, command);
      return running instanceof Promise ? running.catch(fail) : running;
    } catch (error) {
      return fail(error);
    }
  }

  #runTransaction(
    writeSet: WriteSet,
    proposal: Proposal,
    { slot, transaction }: Extract<Command, { kind: 'transaction' }>,
  ) {
    const execution = new TransactionExecution(this.#transactionSetting, writeSet, {
      home: slot,
      laterCommandCount: proposal.queue.countOpenAfter(proposal),
    });
    const result = (this.#dependencies.runner() as TransactionRunner)(transaction, execution);
    if (result instanceof Promise) return result.then((each) => execution.finish(each));
    return execution.finish(result);
  }

  /**
   * Returns what a check needs beyond a majority to find every acknowledged plain write, as far as
   * the live members allow: with `local-quorum`, for example, a quorum near each client.
   */
  #readNeed(): QuorumRequirement {
    const { view } = this.#dependencies.context;
    const keyspace = this.#keyspace;
    const { members } = this.#setting.group.id;
    const homes: string[] = [];
    const shares: QuorumRequirement[number][] = [];
    for (const { home } of this.proposals) {
      if (homes.includes(home)) continue;
      homes.push(home);
      const r = defaultRequirement(keyspace, 'R', home) ?? [];
      const w = defaultRequirement(keyspace, 'W', home) ?? [];
      for (const share of intersects(r, w, keyspace) ? r : w) {
        const alive = countAlive(view, members, share);
        shares.push(alive < share.needed ? { ...share, needed: alive } : share);
      }
    }
    return shares;
  }

  #coverage(): ReadCoverage {
    const { view } = this.#dependencies.context;
    const keyspace = this.#keyspace;
    const command = this.proposals.find((proposal) => proposal.command.kind !== 'barrier')?.command;
    if (keyspace.isLinearizable || command === undefined || !('slot' in command)) return 'all';
    const place = { keyspace, at: { keyspace: keyspace.number, slot: command.slot } };
    const coverage = coverageOf(view, place, fromAny(this.#setting.group.majority));
    const [only, ...others] = this.#need;
    if (coverage !== 'some' || only === undefined || others.length > 0) return coverage;
    return coverageOf(view, place, [only]);
  }
}
