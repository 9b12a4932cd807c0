// One batch of the executor: runs proposals (batch-run.ts) until their results rest on checked
// reads.
//
//   idle ──► running ──► loading    a key was on disk ──────────────► running
//                    ├─► offered ──► logged
//                    └─► checking   a value is newer or expired ────► running
//                            └────► checked ──► logged
//                                      └─ it is no longer valid ────► running
//
// Each run knows more keys than the run before, and no key is checked twice, so a key that is
// written all the time cannot hold up a batch. A batch that cannot be checked has `failed`.

import { assert } from '../../../base/assert.ts';
import type { KvorumError } from '../../../base/errors.ts';
import type { Slot } from '../../../base/ids.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { ReadCoverage } from '../../../dynamo/objects/change.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { usesKeys } from '../../../dynamo/protocol/messages/log-commands.ts';
import type { EntryCheck } from '../../../dynamo/protocol/messages/log-messages.ts';
import { isMetBy } from '../../../dynamo/protocol/quorum-requirement.ts';
import { commandLimits } from '../../../parts/datatypes/command-memory.ts';
import { lastOf } from '../../raft/log-state.ts';
import type { CheckFailure } from '../check/check-quorum.ts';
import type { Proposal } from '../proposals/proposal.ts';
import { isMetByMajority } from '../proposals/required-copies.ts';
import { BatchKeys } from '../write-set/batch-keys.ts';
import { BatchPages } from '../write-set/batch-pages.ts';
import { WriteSet } from '../write-set/write-set.ts';
import { BatchAdmission } from './batch-admission.ts';
import { BatchHomes, type FarCommand } from './batch-homes.ts';
import { BatchReads } from './batch-reads.ts';
import { BatchReceipts } from './batch-receipts.ts';
import { BATCH_READ_BYTES, BatchRun } from './batch-run.ts';
import { coverageOfCheck, quorumOfCheck } from './check-requirement.ts';
import { isLeading, type LeaderState } from './leader-state.ts';
import type { BatchGuard, RunningBatch } from './transaction-execution.ts';

/**
 * A run discovers only the next page on each path. The paths of the largest sorted set take fewer
 * runs than this, so the commands of a batch that needs more depend on each other, as pops do. Each
 * further run leaves half of them to the next batch.
 */
const RUNS_BEFORE_HALVING = 16;
/**
 * A larger batch gets a separate check. Only one follower then reads its keys, and the leader runs
 * the next batch while the followers log this batch.
 */
export const OFFERED_RECORDS_MAX = 128;
const OFFERED_BYTES_MAX = 128 * 1024;
const NONE: readonly Proposal[] = [];

type BatchState =
  'idle' | 'running' | 'loading' | 'checking' | 'checked' | 'offered' | 'logged' | 'failed';

const NEXT_STATES: Readonly<Record<BatchState, readonly BatchState[]>> = {
  idle: ['running'],
  running: ['loading', 'checking', 'offered', 'failed'],
  loading: ['running', 'checking'],
  checking: ['running', 'checked', 'failed'],
  checked: ['running', 'logged'],
  offered: ['logged'],
  logged: [],
  failed: [],
};

/**
 * `outranked`: the data or a barrier requires positions above `Batch.requiredPosition`.
 * `interrupted`: the proposals that remain in the batch must run in another batch.
 * `withdrawn`: a follower has refused the offer, so they must too.
 * `unreadable`: a local copy could not be read, and no other member can stand in for it.
 * `far`: the commands in `Batch.farCommands` need another home check, and the others another batch.
 */
export type BatchFailure =
  'outranked' | 'interrupted' | 'withdrawn' | 'unreadable' | 'far' | CheckFailure;

export interface BatchOptions {
  readonly guard: BatchGuard;
  /** The error for writes that need disk space, if the group has none. */
  readonly diskFull: KvorumError | undefined;
}

export class Batch implements RunningBatch {
  readonly leader: LeaderState;
  readonly guard: BatchGuard;
  readonly admission: BatchAdmission;
  readonly reads: BatchReads;
  readonly homes: BatchHomes;
  readonly receipts: BatchReceipts;
  proposals: readonly Proposal[];
  /** The proposals that the batch has left for the next batch. */
  left = NONE;
  /** See the failure `far`. */
  farCommands: readonly FarCommand[] | undefined;
  runs = 0;
  runsAlone = 0;
  /** How long the last run has taken. */
  runMs = 0;
  readonly #diskFull: KvorumError | undefined;
  /** See quorumOfCheck(). */
  readonly #quorum: number;
  #state: BatchState = 'idle';
  #run: BatchRun | undefined;
  #coverage: ReadCoverage | undefined;
  /** Whether a check has confirmed the term. */
  #isConfirmed = false;

  constructor(leader: LeaderState, proposals: readonly Proposal[], options: BatchOptions) {
    const { context, group, overlay, term } = leader;
    const keyspace = context.view.keyspace(group.id.keyspace, firstSlotOf(proposals));
    const slowReads = options.guard.isLarge ? undefined : leader.slowReads;
    this.leader = leader;
    this.guard = options.guard;
    this.admission = new BatchAdmission(leader);
    this.reads = new BatchReads(context, { keyspace, term, overlay, slowReads });
    this.receipts = new BatchReceipts(context.view, group, keyspace);
    this.proposals = proposals;
    this.#diskFull = options.diskFull;
    this.homes = new BatchHomes(leader, this.reads, { proposals, hasTurn: !options.guard.isLarge });
    this.#quorum = quorumOfCheck(leader, keyspace);
  }

  /** The run whose results count. */
  get run(): BatchRun {
    const state = this.#state;
    assert(
      state === 'checked' || state === 'offered' || state === 'logged',
      'only a checked run counts',
    );
    return this.#run as BatchRun;
  }

  get latestRun(): BatchRun | undefined {
    return this.#run;
  }

  /** The position that the log must have reached before the proposals can be executed. */
  get requiredPosition(): number {
    return Math.max(this.admission.requiredPosition, this.reads.highestPosition);
  }

  /** Which acknowledged writes the check is certain to find. */
  get coverage(): ReadCoverage {
    this.#coverage ??= coverageOfCheck(this.leader, {
      keyspace: this.reads.keyspace,
      slot: firstSlotOf(this.proposals) as Slot,
      quorum: this.#quorum,
      need: this.homes.need,
    });
    return this.#coverage;
  }

  /**
   * Runs the proposals until a run is checked. The caller may log that run in any tick in which
   * isValid() holds, or may prepare the batch again.
   */
  prepare(): Promise<'checked' | BatchFailure> {
    return this.check(this.execute());
  }

  /**
   * After execute(), returns the followers near the leader if their checks and an offer to the far
   * followers would suffice, and their checks alone would not.
   */
  findNearbyCheckers(): readonly MemberIndex[] | undefined {
    const { group } = this.leader;
    const nearby = group.spansDataCenters ? group.liveOthersNearby() : [];
    return nearby.length > 0 && this.#mayOffer(this.#run as BatchRun, nearby) ? nearby : undefined;
  }

  /** Resolves with whether these trusted followers have found the keys of the run current. */
  async checkBeforeOffer(checkers: readonly MemberIndex[]): Promise<boolean> {
    const parts = this.reads.encodeUnchecked();
    const check = { parts, isTrusted: true, need: [], nearbyCount: 1 + checkers.length };
    const checked = await this.leader.checker.run(check);
    if (typeof checked === 'string' || checked.newer.length > 0) return false;
    return checkers.every((member) => checked.responses.get(member) === true);
  }

  /**
   * After execute(), returns the check if it can travel with the entry, in this step. The
   * `checkers` have passed checkBeforeOffer().
   */
  offer(checkers: readonly MemberIndex[]): EntryCheck | undefined {
    const run = this.#run as BatchRun;
    const mayOffer = this.#mayOffer(run, checkers);
    const expiresAt = mayOffer ? this.reads.expiries.markForOffer(run) : undefined;
    if (expiresAt === undefined) return undefined;
    this.#endRun(run);
    this.#enter('offered');
    const parts = this.reads.takeUnchecked();
    assert(parts.length === 1, 'the check of an offer fits into one request');
    return { items: parts[0] as Buffer, expiresAt };
  }

  /** Whether the run may be committed as soon as a further follower has found its keys current. */
  #mayOffer(run: BatchRun, checkers: readonly MemberIndex[]): boolean {
    const { reads } = this;
    const { large } = this.leader;
    const { writeSet } = run;
    if (run.state !== 'open' || writeSet.isIncomplete || reads.isLoading) return false;
    if (writeSet.isEmpty || !reads.hasUnchecked) return false;
    if (reads.records.size > OFFERED_RECORDS_MAX) return false;
    if (reads.bytes + writeSet.bytes > OFFERED_BYTES_MAX) return false;
    if (!reads.isTrusted || reads.hasTentative || !reads.isDurable) return false;
    // A lock, or a blocked command that ends, could invalidate the run while it is offered.
    if (large.isAnyRunning || run.wakeups !== undefined) return false;
    if (!run.executed.every(isOfClient)) return false;
    return this.#isCompletedByOffer(run, checkers) && this.#isValid(run);
  }

  /** Whether the check lacks just one follower, and any follower would do. */
  #isCompletedByOffer(run: BatchRun, checkers: readonly MemberIndex[]): boolean {
    const { context, group } = this.leader;
    const { need } = this.homes;
    const count = checkers.length + 2;
    if (count < this.#quorum || this.homes.listUnchecked(run.executed).length > 0) return false;
    // An offer would keep the turn for a long round trip.
    if (group.spansDataCenters && this.#nearbyCountOf(run) <= 1 + group.countLiveOthersNearby()) {
      return false;
    }
    if (count >= group.majority && isMetByMajority(context.view, need, group)) return true;
    return group.spansDataCenters && isMetBy(need, [context.view.self, ...checkers], context.view);
  }

  /** Returns how many members of the leader's data center would complete the next check. */
  #nearbyCountOf(run: BatchRun): number {
    // The members of a home check have not learned the time of the run.
    if (this.#mustAnnounceTime(run)) return this.#quorum;
    return Math.max(1, this.#quorum - this.homes.countFarCheckers(run.executed));
  }

  /** Returns Check.nearbyCount. A nearby majority needs none, because its members respond first. */
  #findNearbyCount(run: BatchRun): number | undefined {
    const { group } = this.leader;
    if (!group.spansDataCenters) return undefined;
    const liveCount = 1 + group.countLiveOthersNearby();
    const count = this.#nearbyCountOf(run);
    return count <= liveCount && liveCount < group.majority ? count : undefined;
  }

  /** Returns false if far commands must leave the batch for another home check. */
  #coverHomes({ executed }: BatchRun): boolean {
    const unchecked = this.homes.listUnchecked(executed);
    if (unchecked.length === 0) return true;
    // A wake-up has no origin, and cannot leave the batch.
    const fresh = unchecked.filter(({ proposal: { origin } }) => origin && !origin.repeatedCheck);
    if (fresh.length > 0) this.farCommands = fresh;
    else this.homes.includeAll();
    return fresh.length === 0;
  }

  /** Begins a run. Returns a promise if a transaction pauses. */
  execute(): MaybePromise<void> {
    const run = this.#beginRun();
    if (isLeading(this.leader)) return run.execute();
    this.#fail('unconfirmed');
  }

  /** Does the rest of prepare() after execute(), whose result is `firstRun`. */
  async check(firstRun: MaybePromise<void>): Promise<'checked' | BatchFailure> {
    const { leader, reads } = this;
    const { reruns } = leader.counters;
    for (let paused = firstRun; ; paused = this.execute()) {
      const run = this.#run as BatchRun;
      if (this.#state === 'failed') return 'unconfirmed';
      if (paused !== undefined) await paused;
      if (run.state === 'abandoned') return this.#fail('interrupted');
      this.#endRun(run);
      if (run.state === 'interrupted') return this.#fail('interrupted');
      if (this.#isOutranked) return this.#fail('outranked');

      if (reads.isLoading || run.writeSet.isIncomplete) this.#enter('loading');
      if (reads.isLoading) await reads.load(this.#readBytesMax);
      reruns.disk += Number(run.writeSet.isIncomplete);
      if (run.writeSet.isIncomplete) continue;

      this.#enter('checking');
      if (this.homes.learn(run.executed)) continue;
      if (!this.#coverHomes(run)) return this.#fail('far');
      if (reads.hasUnchecked || this.#mustConfirmTerm(run) || this.#mustAnnounceTime(run)) {
        const check = {
          nearbyCount: this.#findNearbyCount(run),
          parts: reads.takeUnchecked(),
          isTrusted: reads.isTrusted,
          need: this.homes.need,
        };
        reads.expiries.beginCheck();
        const checked = await leader.checker.run(check);
        if (typeof checked === 'string') return this.#fail(checked);
        if (reads.hasUnreadable && !checked.hasTrustedMember) return this.#fail('unreadable');
        this.#isConfirmed = true;
        this.receipts.noteChecked(checked.members);
        const hasLearned = reads.learn(checked.newer);
        reads.expiries.endCheck();
        const wasRepeated = reads.hasTentative && (await reads.settlePuts());
        const hasChanged = hasLearned || wasRepeated;
        if (this.#isOutranked) return this.#fail('outranked');
        reruns.newer += Number(hasChanged);
        if (hasChanged) continue;
      }
      if (reads.expiries.requires('run-again', run)) continue;
      if (!reads.isDurable && !(await reads.whenDurable())) return this.#fail('unconfirmed');
      this.#enter('checked');
      return 'checked';
    }
  }

  /**
   * Whether the checked run may still be logged: this node leads, no client has given up, no slot
   * has moved, and no other transaction has taken a key.
   */
  isValid(): boolean {
    return this.#isValid(this.run);
  }

  #isValid({ executed, slots, writeSet }: BatchRun): boolean {
    if (!isLeading(this.leader) || !this.guard.mayLog(writeSet)) return false;
    const nowMs = this.leader.context.clock.monotonicMs();
    for (const proposal of executed)
      if (proposal.isDone || proposal.deadlineMs <= nowMs) return false;
    for (const slot of slots) if (!this.admission.mayExecuteIn(slot)) return false;
    return !this.#isOutranked;
  }

  /**
   * Gives up a batch that is being prepared, without waiting for it, after its leadership has
   * ended. Returns the proposals that it still has, in their order.
   */
  abandon(): Proposal[] {
    assert(!isLeading(this.leader) && this.#state !== 'logged', 'an abandoned batch has no entry');
    const run = this.#run as BatchRun;
    if (this.#state === 'running') this.#endRun(run);
    run.abandon();
    const open = this.proposals.concat(this.left);
    this.proposals = NONE;
    this.left = NONE;
    return open;
  }

  /** Call this in the step that appends the batch's entry, before the append. */
  markLogged(): void {
    assert(!this.reads.hasUnchecked, 'a majority has checked every key that a command has read');
    assert(!this.#isOutranked, 'the data has no position beyond the log');
    this.#enter('logged');
  }

  #beginRun(): BatchRun {
    const { freezes, group, handOver, hotPages, ids, writeTimes } = this.leader;
    const { guard, reads } = this;
    this.#enter('running');
    this.runs += 1;
    if (this.runs > RUNS_BEFORE_HALVING) this.#leaveFrom(Math.ceil(this.proposals.length / 2));
    if (this.proposals.length === 1) this.runsAlone += 1;
    this.#run?.writeSet.discard();
    this.#coverage = undefined;
    const start = lastOf(group.log);
    const diskFullIn = (slot: Slot) => this.#diskFull ?? handOver.findDiskRefusal(group, slot);
    const writeSet = new WriteSet({ reads, guard, start, ids, writeTimes, diskFullIn });
    const pages = new BatchPages(writeSet, hotPages, freezes);
    this.#run = new BatchRun(this, new BatchKeys(pages, this.leader.merger, this));
    return this.#run;
  }

  #endRun({ startMs, taken, visitedCount }: BatchRun): void {
    this.runMs = this.leader.context.clock.monotonicMs() - startMs;
    this.#leaveFrom(visitedCount);
    this.proposals = taken;
  }

  #leaveFrom(index: number): void {
    if (index === this.proposals.length) return;
    this.left = this.proposals.slice(index).concat(this.left);
    this.proposals = this.proposals.slice(0, index);
  }

  get #readBytesMax(): number {
    return this.proposals.length > 1 ? BATCH_READ_BYTES : commandLimits().heldBytesMax;
  }

  get #isOutranked(): boolean {
    return this.requiredPosition > lastOf(this.leader.group.log);
  }

  /** The commit of an entry confirms the term too, so only a run that merely reads must ask. */
  #mustConfirmTerm({ commitRequests, slots, wakeups, writeSet }: BatchRun): boolean {
    const hasProbed = wakeups !== undefined && wakeups.probeCount > 0;
    const hasRead = slots.length > 0 || hasProbed || commitRequests?.needsConfirmation === true;
    return !this.#isConfirmed && writeSet.isEmpty && hasRead;
  }

  /** A majority must know the time of a run that has found a key expired. An entry tells it too. */
  #mustAnnounceTime(run: BatchRun): boolean {
    return run.writeSet.isEmpty && this.reads.expiries.requires('check-again', run);
  }

  #fail(failure: BatchFailure): BatchFailure {
    this.#enter('failed');
    return failure;
  }

  #enter(state: BatchState): void {
    assert(NEXT_STATES[this.#state].includes(state), 'a batch passes its states in order');
    this.#state = state;
  }
}

/** The other kinds of command change the leader's memory when they are logged. */
export function isOfClient({ command: { kind } }: Proposal): boolean {
  return kind === 'transaction' || kind === 'write' || kind === 'get';
}

function firstSlotOf(proposals: readonly Proposal[]): Slot | undefined {
  for (const { command } of proposals) if (usesKeys(command)) return command.slot;
  return undefined;
}
