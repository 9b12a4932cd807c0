// Appends the entries of checked batches, and delivers their results as the log advances.
//
// Invariant: no result leaves, not even that of a read or an error, before all entries that it may
// have seen are visible (raft/visibility.ts).

import { assert } from '../../../base/assert.ts';
import { KvorumError } from '../../../base/errors.ts';
import { appendTo } from '../../../base/lists/short-lists.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { CommitRecord } from '../../../dynamo/protocol/messages/commit-messages.ts';
import {
  type Barrier,
  entriesOf,
  type Result,
} from '../../../dynamo/protocol/messages/log-commands.ts';
import { isMetBy, type QuorumRequirement } from '../../../dynamo/protocol/quorum-requirement.ts';
import { countUpTo, epochOf, lastOf } from '../../raft/log-state.ts';
import type { Backlog, Leader } from '../../raft/state.ts';
import { copiesOf, membersShowing, membersWith } from '../../raft/visibility.ts';
import { type Batch, isOfClient } from '../execution/batch.ts';
import type { BatchReceipts } from '../execution/batch-receipts.ts';
import type { BatchRun } from '../execution/batch-run.ts';
import { encodeReplies, highestOf, lookupOf } from '../execution/entry-replies.ts';
import type { LeaderState } from '../execution/leader-state.ts';
import type { Group } from '../log/group.ts';
import type { Attempt } from '../log/remembered-replies.ts';
import type { Proposal } from '../proposals/proposal.ts';
import { awaitedCopiesOf, homeCopiesOf, isMetByMajority } from '../proposals/required-copies.ts';
import type { EncodedWrites } from '../write-set/overlay.ts';
import type { WriteSet } from '../write-set/write-set.ts';

const NONE: readonly Proposal[] = [];

interface LoggedBatch {
  /** The last position that the batch may have seen. */
  readonly position: number;
  /** The attempt by which a reply look-up finds the entry. Undefined if the batch has no entry. */
  readonly marker: Attempt | undefined;
  readonly receipts: BatchReceipts;
  readonly writtenSlots: BatchRun['writtenSlots'];
  /** The expiries that have not been reported yet. */
  readonly fieldExpiries: WriteSet['fieldExpiries'];
  /** The proposals whose results have not left. */
  waiting: readonly Proposal[];
  /** The last requirement for copies that the entry has met. Most writes have the same. */
  metNeed: QuorumRequirement | undefined;
}

export class LoggedBatches {
  readonly #leader: LeaderState;
  /** In the order of their positions. */
  #batches: LoggedBatch[] = [];
  /** Whether a result has just left for a node that waits until its entry is applied. */
  #isCommitAwaited = false;

  constructor(leader: LeaderState) {
    this.#leader = leader;
  }

  /** The position of the oldest entry for which a result waits, or Infinity. It is not skipped. */
  get awaitedPosition(): number {
    for (const batch of this.#batches) if (batch.waiting.length > 0) return batch.position;
    return Number.POSITIVE_INFINITY;
  }

  /**
   * Logs a valid batch. If the disk rejects its entry, this refuses or fails the proposals, and
   * returns the error.
   */
  add(
    batch: Batch,
    writes: EncodedWrites,
    records: readonly CommitRecord[] | undefined,
  ): KvorumError | undefined {
    const { group, replies, waiters } = this.#leader;
    const { run } = batch;
    const { executed, writeSet } = run;
    batch.markLogged();
    let hasEntry = !writeSet.isEmpty || records !== undefined;
    for (const proposal of executed) {
      waiters.remove(proposal);
      if (proposal.command.kind !== 'barrier') continue;
      const { epoch, lookup } = proposal.command;
      if (lookup !== undefined) replies.fence(lookup.sender, highestOf(lookup.numbers));
      // Any other barrier needs no entry of its own if an earlier entry has its epoch.
      hasEntry ||= lookup !== undefined || epoch > epochOf(group.log);
    }
    const marker = hasEntry ? replies.newAttempt() : undefined;
    const error =
      marker && this.#append(run, writes, marker, records?.length ? records : undefined);
    if (error !== undefined) return error;
    for (const proposal of executed) proposal.markLogged(proposal.hasWritten);
    this.noteLogged(batch, writes, marker);
    return undefined;
  }

  /** Shows the batch to later batches. Its entry, if it has a marker, is the last of the log. */
  noteLogged(batch: Batch, writes: EncodedWrites, marker: Attempt | undefined): void {
    const { counters, group, overlay } = this.#leader;
    const { receipts, run } = batch;
    const position = lastOf(group.log);
    if (marker !== undefined) {
      overlay.add(position, writes);
      run.keys.pages.noteLogged(writes);
    }
    run.wakeups?.noteLogged(writes.records);
    receipts.noteLogged(position);
    counters.batches += 1;
    counters.commands += run.executed.length;
    this.awaitResults(batch, marker);
  }

  /** Keeps the results of the batch for deliver() or close(). */
  awaitResults(batch: Batch, marker: Attempt | undefined): void {
    const { group, log } = this.#leader;
    const { executed, writeSet, writtenSlots } = batch.run;
    const overtakes = marker === undefined && this.#mayOvertake(batch);
    const logged = {
      position: overtakes ? log.visible : lastOf(group.log),
      marker,
      receipts: batch.receipts,
      writtenSlots,
      fieldExpiries: writeSet.fieldExpiries,
      waiting: executed,
      metNeed: undefined,
    };
    if (!overtakes) this.#batches = appendTo(this.#batches, logged);
    else {
      const count = countUpTo(this.#batches, log.visible);
      this.#batches = this.#batches.toSpliced(count, 0, logged);
    }
  }

  /**
   * Whether a batch without an entry has seen nothing of the entries that are not visible yet. It
   * then need not wait for them, which matters if their commits cross a long link.
   */
  #mayOvertake({ guard, reads, run }: Batch): boolean {
    const { group, log } = this.#leader;
    if (!group.commitsAcrossLink || guard.isLarge || run.wakeups !== undefined) return false;
    if (Math.max(reads.highestPosition, reads.overlayPosition) > log.visible) return false;
    if (run.executed.some(followsOtherBatch)) return false;
    // A record may have released a key, which the batch could not have read otherwise.
    const pending = group.log.entries.slice(countUpTo(group.log.entries, log.visible));
    return pending.every(({ records }) => records === undefined) && run.executed.every(isOfClient);
  }

  #append(
    { executed }: BatchRun,
    writes: EncodedWrites,
    marker: Attempt,
    records: readonly CommitRecord[] | undefined,
  ) {
    const { group, log } = this.#leader;
    const { items, repeated } = writes;
    const position = positionOfEntry(writes, group);
    const replies = encodeReplies(executed, { itemBytes: items.length, marker, writes });
    try {
      // Whether there is room for the data was decided before the batch.
      log.append({ position, items, replies, records, repeated }, 'upkeep');
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      // After a write stall, the proposals come back until a flush has made room.
      for (const proposal of executed) {
        if (error.code === 'OVERLOADED') proposal.refuse();
        else proposal.finish({ kind: 'failed', error });
      }
      return error;
    }
    return undefined;
  }

  /** Delivers the results that are due. Returns whether their nodes wait for the last commit. */
  deliver(): boolean {
    const oldest = this.#batches[0];
    if (oldest === undefined || oldest.position > this.#leader.log.visible) return false;
    this.#isCommitAwaited = false;
    this.#batches = this.#batches.filter(this.#advance);
    return this.#isCommitAwaited;
  }

  /** Returns whether anything is left to do for the batch. */
  readonly #advance = (batch: LoggedBatch): boolean => {
    const { context, group, log } = this.#leader;
    const { raft } = group;
    const { fieldExpiries, position, receipts } = batch;
    const hasEntry = batch.marker !== undefined;
    if (raft.leader === undefined || log.visible < position) return true;
    while (fieldExpiries.length > 0) context.fieldExpirer.report(...fieldExpiries.shift()!);
    if (hasEntry) receipts.noteCopies(copiesOf(raft, position, group.view));
    let waiting: Proposal[] | undefined;
    for (const proposal of batch.waiting) {
      // If a result has ended the leadership, close() has taken the remaining proposals.
      if (proposal.isDone || group.raft.leader === undefined) continue;
      const result = this.#dueResultOf(proposal, batch);
      if (result !== undefined) proposal.finish(result);
      else (waiting ??= []).push(proposal);
    }
    batch.waiting = waiting ?? NONE;
    return waiting !== undefined;
  };

  /** Returns undefined if the result of a visible batch must wait for further copies. */
  #dueResultOf(proposal: Proposal, batch: LoggedBatch): Result | undefined {
    const { hasWritten, result } = proposal;
    assert(result !== undefined, 'a logged proposal has a result');
    if (result.kind === 'passed') return this.#pass(proposal, batch.position);
    if (!hasWritten) return result;
    return this.#isCopied(proposal, batch) && this.#hasCopies(proposal, batch) ? result : undefined;
  }

  /** Whether the other side of a migration has the proposal's writes, if it must. */
  #isCopied(proposal: Proposal, batch: LoggedBatch): boolean {
    const { group, handOver, log } = this.#leader;
    if (log.copies.isEmpty) return true;
    const slots = batch.writtenSlots?.get(proposal);
    // The writes of a repeated request are in an earlier entry.
    if (proposal.command.kind === 'commit' && !slots)
      return log.copies.isCopiedUpTo(batch.position);
    if (log.copies.isCopied(batch.position)) return true;
    if (slots === undefined) return false;
    for (const slot of slots) if (handOver.sidesOf(group, slot).length > 0) return false;
    return true;
  }

  /** Whether the entry has the copies that the proposal's client wants. */
  #hasCopies(proposal: Proposal, batch: LoggedBatch): boolean {
    const { context, group } = this.#leader;
    const need = awaitedCopiesOf(context.view, group, proposal);
    if (need === undefined || need === batch.metNeed) return true;
    if (this.#leavesCopiesToHome(proposal, batch)) return true;
    if (!isMetByMajority(context.view, need, group)) {
      const members = membersWith(group.raft.leader as Leader, batch.position);
      const hasAll = members.length === group.id.members.length;
      if (!hasAll && !isMetBy(need, members, context.view)) return false;
    }
    batch.metNeed = need;
    return true;
  }

  /**
   * Whether the client's node waits for the copies in its data center (routing/home-checks.ts),
   * and enough members there have logged the entry. Their marks are no copies, because a member
   * may still skip the entry.
   */
  #leavesCopiesToHome(proposal: Proposal, { position }: LoggedBatch): boolean {
    const { context, group } = this.#leader;
    const { view } = context;
    if (proposal.origin?.homeCheck?.epoch !== view.epoch) return false;
    const need = entriesOf(proposal.result as Result) && homeCopiesOf(view, group, proposal);
    const members = membersShowing(group.raft.leader as Leader, position);
    if (need === undefined || !isMetBy(need, members, view)) return false;
    this.#isCommitAwaited = true;
    return true;
  }

  /**
   * A barrier waits until its entry is settled, and a reply look-up until it is applied here. Open
   * records hold a barrier up only if it names their positions, because they must then be repeated.
   */
  #pass(proposal: Proposal, position: number): Result | undefined {
    const { group, log, replies } = this.#leader;
    const { applied, leader } = group.raft;
    const { above } = proposal.command as Barrier;
    log.repeater.requireUpTo(above);
    if (log.finished < position || !log.copies.isCopiedUpTo(position)) return undefined;
    if (!log.isFreeOfRecordsUpTo(above)) return undefined;
    const lookup = lookupOf(proposal);
    if (lookup === undefined) return { kind: 'passed', position };
    if (applied < position) return undefined;
    const members = membersWith(leader as Leader, position);
    const foundReplies = { results: replies.find(lookup), completeMs: replies.completeMs, members };
    return { kind: 'passed', position, foundReplies };
  }

  /** Frees the retained entries that neither a follower nor a result needs. */
  releaseRetained(): void {
    const { raft, view } = this.#leader.group;
    if (raft.leader === undefined) return;
    let matched = Number.POSITIVE_INFINITY;
    for (const { matched: own, member } of raft.leader.followers) {
      // A disk that has been full may have little room afterwards, so it is spared the backlog.
      if (view.isPresent(member) && !view.rejectsWrites(member)) matched = Math.min(matched, own);
    }
    const settled = Math.min(raft.settled, this.awaitedPosition - 1);
    this.#leader.log.retained.release({ matched, settled });
  }

  /** Returns the retained entries for a follower. */
  retainedAfter(position: number, follower: MemberIndex): Backlog | undefined {
    const { raft, view } = this.#leader.group;
    // A backlog could fill the reserve of a full disk, which then has no room to flush it.
    const skipsBacklog = view.rejectsWrites(follower) && this.awaitedPosition > raft.settled;
    return skipsBacklog ? undefined : this.#leader.log.retained.after(position);
  }

  /**
   * Ends the waiting proposals, because the leadership has ended. For the proposals of this node's
   * clients, the next leader is asked first.
   */
  close(): void {
    const { group, replyFinder } = this.#leader;
    const batches = this.#batches.splice(0);
    const open = batches.flatMap(({ marker: attempt, waiting }) => {
      return waiting.map((proposal) => ({ proposal, result: proposal.result, attempt }));
    });
    const own = open.filter(({ proposal }) => isOfOwnClient(proposal));
    const isLookedUp = own.some(({ proposal }) => proposal.hasWritten);
    for (const { proposal } of open)
      if (!isLookedUp || !isOfOwnClient(proposal)) proposal.abandon();
    if (!isLookedUp) return;
    void replyFinder.lookUp(group, own).then((unknown) => {
      for (const proposal of unknown) proposal.abandon();
    });
  }
}

/** An entry has the position of its last write, or the next position if it has no write. */
export function positionOfEntry(writes: EncodedWrites, group: Group): number {
  return Math.max(writes.position, lastOf(group.log) + 1);
}

/**
 * Whether an earlier batch has an open command of the same client queue. That command runs again if
 * its entry is lost, and the commands behind it must then run again too.
 */
function followsOtherBatch(proposal: Proposal, index: number, batch: readonly Proposal[]): boolean {
  return batch[index - 1]?.queue !== proposal.queue && proposal.countEarlier() > 0;
}

function isOfOwnClient({ attempt, command }: Proposal): boolean {
  return attempt === undefined && command.kind !== 'barrier';
}
