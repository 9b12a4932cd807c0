// A leader's part in transactions across groups. It drives the core (commit/participant.ts):
// it answers the requests of a batch in the step that logs the batch, after its ordinary commands.
//
//   ordinary commands ─► prepare, decide, commit, abort… ─► lock, the oldest first ─► append
//
// The locks that a batch frees are released only after it. The commands and blocked clients that
// wait for them therefore run before the next transaction can lock their keys.

import { assert } from '../../../base/assert.ts';
import type { KvorumError } from '../../../base/errors.ts';
import type { Timer } from '../../../base/host/host.ts';
import type { Slot } from '../../../base/ids.ts';
import { encodeObject } from '../../../dynamo/causality/object-format.ts';
import { positionIn, termOf } from '../../../dynamo/causality/position.ts';
import {
  COMMIT_REPLY,
  encodeWith,
  LOCK_REPLY,
} from '../../../dynamo/protocol/messages/commit-codec.ts';
import {
  type CommitRecord,
  type CommitRequest,
  type FinalPosition,
  isDeciding,
  LOCK_LEASE_MS,
  type LockedKey,
  type LockReply,
  type LockRequest,
  listIds,
  sizeOfCommitPart,
  type TransactionId,
} from '../../../dynamo/protocol/messages/commit-messages.ts';
import type { CommitCommand } from '../../../dynamo/protocol/messages/log-commands.ts';
import { isOlder, type LockHolder } from '../../commit/lock-table.ts';
import { findOpenRecords } from '../../commit/open-records.ts';
import { Participant } from '../../commit/participant.ts';
import { lastOf } from '../../raft/log-state.ts';
import type { Batch } from '../execution/batch.ts';
import { BatchAdmission } from '../execution/batch-admission.ts';
import type { CommitRequests, TakenLock } from '../execution/commit-requests.ts';
import { encodeReplies } from '../execution/entry-replies.ts';
import { isLeading, type LeaderState, type OpenTransactions } from '../execution/leader-state.ts';
import type { Proposal } from '../proposals/proposal.ts';
import { isMetByMajority, requiredCopiesOf } from '../proposals/required-copies.ts';
import { type BatchRecord, nameOfSlotKey } from '../write-set/batch-record.ts';
import { isDraining } from './draining.ts';
import { undecidedKeyError } from './lock-errors.ts';
import { RecordRecovery } from './record-recovery.ts';
import { resolveWrites } from './resolution.ts';

/** Leases are counted in reviews, so that they do not run out while this node stands still. */
const REVIEW_MS = 100;
/** After this time, a request for locks is answered without the keys that are still locked. */
const LOCK_WAIT_MS = 250;
/** The most that the key and the fixed fields of a change take in log-store.ts. */
const LOG_CHANGE_BYTES = 128;
const ANY_MARKER = { sender: 0, number: 0, sentMs: 0 };
const NO_OBJECT = Buffer.alloc(0);

type Request = Exclude<CommitRequest, LockRequest>;

interface Lease {
  leftMs: number;
  /** The size of the keys that an intent would list. */
  keyBytes: number;
}

export class Participation implements OpenTransactions {
  readonly #leader: LeaderState;
  readonly #core: Participant;
  readonly #recovery: RecordRecovery;
  readonly #resume: (proposal: Proposal) => void;
  /** The transactions that have locks and are not prepared. */
  readonly #leases = new Map<TransactionId, Lease>();
  /** The requests that wait for a lock, each with the holder of that lock. */
  readonly #waiting = new Map<Proposal, LockHolder>();
  /** The monotonic time at which each request stops waiting. */
  readonly #waitEndsMs = new WeakMap<Proposal, number>();
  /** The holders for which a request has left keys to blocked commands in vain. */
  readonly #slowHolders = new WeakSet<LockHolder>();
  #timer: Timer | undefined;

  /** `resume` queues a request for the next batch. */
  constructor(leader: LeaderState, resume: (proposal: Proposal) => void) {
    const { context, group, locks, term } = leader;
    const { view, watermarks } = context;
    const open = findOpenRecords(group.log.entries).map(({ record }) => record);
    const participantView = {
      term,
      epoch: () => view.epoch,
      wallMs: () => Math.floor(view.wallMs()),
      flushedTerm: () => termOf(positionIn(watermarks.keyspaceWatermarkOf(group.id.keyspace))),
      executes: (slot: Slot) => this.#executes(slot),
      nameOf: nameOfSlotKey,
    };
    this.#leader = leader;
    this.#resume = resume;
    this.#core = new Participant(participantView, locks, open);
    this.#recovery = new RecordRecovery(leader);
    if (open.length > 0) this.#reviewSoon();
  }

  mayPassBarrier(epoch: number): boolean {
    return this.#core.mayPassBarrier(epoch);
  }

  errorOf({ id }: LockHolder): KvorumError | undefined {
    const home = this.#recovery.unreachableHomeOf(id);
    return home && undecidedKeyError(this.#leader.context.view, home);
  }

  entryBytesOf(request: Request): number {
    const { id, kind } = request;
    if (kind === 'commit') {
      const parts = listIds(request).map((each) => this.#core.findIntent(each) ?? request);
      return parts.reduce((sum, part) => sum + sizeOfCommitPart(part), 0);
    }
    const lease = kind === 'prepare' ? this.#leases.get(id) : undefined;
    return sizeOfCommitPart(request) + (lease?.keyBytes ?? 0);
  }

  /**
   * Gives the requests of a valid batch their results, and adds their writes to it. If this returns
   * records, even none, the caller must log an entry with them in the same step, or end the term.
   * Either way it then calls releaseEnded().
   */
  answer(batch: Batch, { entryBytes, locks, others }: CommitRequests): CommitRecord[] | undefined {
    const records: CommitRecord[] = [];
    let needsEntry = false;
    // A write stall would reject the entry, and thereby end the term.
    const mayStall = others.length > 0 && this.#mayStall(batch, entryBytes);
    for (const proposal of others) {
      if (mayStall) withdraw(batch, proposal).refuse();
      else needsEntry = this.#answer(batch, proposal, records) || needsEntry;
    }
    locks.sort((a, b) => (isOlder(a.request, b.request) ? -1 : 1));
    for (const lock of locks) this.#answerLock(batch, lock);
    this.#reviewSoon();
    return needsEntry ? records : undefined;
  }

  /** Whether the proposal is executed even while a snapshot has paused this leader. */
  readonly isDraining = (proposal: Proposal): boolean => isDraining(proposal, this.#core);

  releaseEnded(): void {
    this.#core.releaseEnded();
  }

  /** Queues the requests whose lock is free, or whose wait is over. */
  resumeWaiting(): void {
    const nowMs = this.#leader.context.clock.monotonicMs();
    for (const [proposal, holder] of this.#waiting) {
      if (holder.state !== 'released' && nowMs < this.#waitEndsMs.get(proposal)!) continue;
      this.#waiting.delete(proposal);
      this.#resume(proposal);
    }
  }

  /** Refuses the waiting requests, because the leadership has ended. */
  close(): void {
    this.#timer?.cancel();
    for (const proposal of this.#waiting.keys()) proposal.refuse();
    this.#waiting.clear();
  }

  /** Whether the engine may lack room for the batch's entry, once the answers are added to it. */
  #mayStall({ run }: Batch, answerBytes: number): boolean {
    const { context, group } = this.#leader;
    const { engine } = context;
    if (engine.isStalled) return true;
    if (!engine.isBacklogged) return false;
    const itemBytes = run.writeSet.bytes;
    const replies = encodeReplies(run.executed, { itemBytes, marker: ANY_MARKER });
    // The same write stores the header of the log, and may remove its settled entries.
    let changeCount = 2;
    for (const { repeated } of group.log.entries) changeCount += 1 + (repeated?.length ?? 0);
    // The reply to a request is smaller than its record and its writes, and the description of a
    // repeated value is smaller than its item.
    const bytes = 2 * (itemBytes + answerBytes) + replies.length + changeCount * LOG_CHANGE_BYTES;
    return engine.wouldStall(bytes, changeCount);
  }

  /** Returns whether the answer needs an entry. */
  #answer({ receipts, run }: Batch, proposal: Proposal, records: CommitRecord[]): boolean {
    const command = proposal.command as CommitCommand;
    const request = command.request as Request;
    const { kind } = request;
    const opensRecord = kind === 'prepare' || kind === 'decide';
    if (opensRecord && this.#leader.snapshotPause.isActive) this.#core.expire(request.id);
    const { answer, records: added = [], writes = [] } = this.#core.handle(request);
    const isYes = answer === 'yes';
    if (isYes && kind !== 'inquire') for (const id of listIds(request)) this.#leases.delete(id);
    records.push(...added);
    run.writtenSlots?.delete(proposal);
    const positions: FinalPosition[] = [];
    assert(writes.length <= 1 || !command.awaitsCopies, 'a commit that awaits copies is alone');
    for (const objects of writes) {
      const slots = resolveWrites(
        run.keys,
        objects,
        command.wantsPositions ? positions : undefined,
      );
      run.writtenSlots?.set(proposal, slots);
      const { undo } = run.writeSet;
      for (let at = 0; at < undo.length; at++)
        this.#leader.waiters.noteUnservedKey(undo.recordAt(at).name);
    }
    const takesEffect = isYes && (kind === 'decide' || kind === 'commit');
    const needsResolution =
      kind === 'prepare' && request.writes.length > 0 && this.#needsResolution(proposal);
    // The entry remembers the vote of a parallel commit like the reply to a write.
    const isVote = isYes && kind === 'prepare' && isDeciding(request);
    if (isVote) run.writtenSlots?.set(proposal, new Set());
    proposal.hasWritten = isVote || (takesEffect && command.awaitsCopies);
    proposal.result = {
      kind: 'executed',
      result: encodeWith(COMMIT_REPLY, { answer, needsResolution, positions }),
      receipt: takesEffect || isVote ? receipts.write : undefined,
      isDeclined: false,
    };
    // The entry for a repeated request is empty. Its commit confirms the term.
    return added.length > 0 || takesEffect || (isYes && kind === 'prepare');
  }

  /** The marks of an intent are on a majority of this group, and nowhere else. */
  #needsResolution(proposal: Proposal): boolean {
    const { context, group } = this.#leader;
    if (context.view.isMigrating) return true;
    const need = requiredCopiesOf(context.view, group, proposal);
    return need !== undefined && !isMetByMajority(context.view, need, group);
  }

  #answerLock(batch: Batch, lock: TakenLock): void {
    const { proposal, records, request } = lock;
    const reserved = this.#findKeysOfWaiters(lock);
    const [obstacle] = reserved.values();
    if (obstacle !== undefined && !request.neverWaits) {
      if (this.#mayWait(proposal)) {
        this.#waiting.set(withdraw(batch, proposal), obstacle);
        return;
      }
      this.#slowHolders.add(obstacle);
      reserved.clear();
    }
    const keys = request.keys.filter((_, index) => records[index] && !reserved.has(records[index]));
    const locked = this.#core.lock({ ...request, keys });
    let reply: LockReply | undefined;
    if (locked !== undefined) {
      const lease = this.#renewLease(lock);
      const holder = locked.obstacles.find((each) => each && this.#isWorthWaiting(lock, each));
      if (holder !== undefined && this.#mayWait(proposal)) {
        this.#waiting.set(withdraw(batch, proposal), holder);
        return;
      }
      lease.keyBytes += sizeOfCommitPart(request);
      const { reads, run } = batch;
      const { newPages, slot } = proposal.command as CommitCommand;
      let index = 0;
      reply = {
        grant: locked.grant,
        nowMs: Math.floor(reads.nowMs()),
        flushedPosition: reads.flushedPositionIn(slot),
        firstCollectionId: run.writeSet.reserveCollectionIds(request.collectionCount),
        isDiskFull: run.writeSet.isDiskFullIn(slot),
        coverage: batch.coverage,
        keys: records.map((record) =>
          this.#describe(
            batch,
            record,
            record && (reserved.get(record) ?? locked.obstacles[index++]),
          ),
        ),
      };
      const hasAllKeys = keys.length === request.keys.length && !locked.obstacles.some(Boolean);
      if (newPages.length > 0 && hasAllKeys) resolveWrites(run.keys, newPages);
    }
    const result = encodeWith(LOCK_REPLY, reply);
    proposal.result = { kind: 'executed', result, receipt: undefined, isDeclined: false };
  }

  /**
   * Even a request that never waits moves to the next batch once, if this batch frees its key. That
   * key may be locked by the previous transaction of the same client.
   */
  #isWorthWaiting({ proposal, request }: TakenLock, holder: LockHolder): boolean {
    if (request.neverWaits) return this.#core.hasEnded(holder) && !this.#waitEndsMs.has(proposal);
    return this.#recovery.unreachableHomeOf(holder.id) === undefined;
  }

  /**
   * A blocked command needs all its keys to be free at once. So while it waits for a lock, a
   * request for its free keys waits for the same holder. As with any lock, that holder must be
   * older or prepared, which rules out a deadlock. Returns these keys with their holders.
   */
  #findKeysOfWaiters({ records, request }: TakenLock): Map<BatchRecord, LockHolder> {
    const { locks, waiters } = this.#leader;
    const reserved = new Map<BatchRecord, LockHolder>();
    if (waiters.size === 0) return reserved;
    for (const record of records) {
      if (record === undefined || locks.holderOf(record.name) !== undefined) continue;
      const holder = waiters.obstacleOf(record.name);
      if (holder === undefined || this.#slowHolders.has(holder)) continue;
      if (this.#recovery.unreachableHomeOf(holder.id) !== undefined) continue;
      if (holder.state === 'prepared' || isOlder(holder, request)) reserved.set(record, holder);
    }
    return reserved;
  }

  #renewLease({ proposal, request }: TakenLock): Lease {
    const { extraLeaseMs } = proposal.command as CommitCommand;
    const lease = this.#leases.getOrInsert(request.id, { leftMs: 0, keyBytes: 0 });
    lease.leftMs = Math.max(lease.leftMs, LOCK_LEASE_MS + extraLeaseMs);
    return lease;
  }

  #mayWait(proposal: Proposal): boolean {
    const nowMs = this.#leader.context.clock.monotonicMs();
    return nowMs < this.#waitEndsMs.getOrInsert(proposal, nowMs + LOCK_WAIT_MS);
  }

  #describe(
    { reads, run }: Batch,
    record: BatchRecord | undefined,
    holder?: LockHolder,
  ): LockedKey {
    if (record === undefined || holder !== undefined) {
      const unreachableHome = holder && this.#recovery.unreachableHomeOf(holder.id);
      const obstacle = holder === undefined ? 'moved' : unreachableHome ? 'undecided' : 'locked';
      return { obstacle, unreachableHome, object: NO_OBJECT, purgedTime: 0 };
    }
    const known = record.written === undefined ? record.object! : record.toObject();
    const object = encodeObject(known);
    const purgedTime = reads.purgedTimeOf(record);
    const waiters = run.describeWaiters(record.name);
    const key = { obstacle: undefined, waiters, unreachableHome: undefined, object, purgedTime };
    if (known.siblings.length > 0) return key;
    return { ...key, erasedTime: reads.erasedTimeOf(record, this.#leader.writeTimes) };
  }

  #executes(slot: Slot): boolean {
    const admission = new BatchAdmission(this.#leader);
    const last = lastOf(this.#leader.group.log);
    return admission.mayExecuteIn(slot) && admission.requiredPosition <= last;
  }

  #reviewSoon(): void {
    this.#timer ??= this.#leader.context.clock.after(REVIEW_MS, () => this.#review());
  }

  #review(): void {
    this.#timer = undefined;
    if (!isLeading(this.#leader)) return;
    for (const [id, lease] of this.#leases) {
      lease.leftMs -= REVIEW_MS;
      if (lease.leftMs > 0) continue;
      this.#leases.delete(id);
      this.#core.expire(id);
    }
    this.resumeWaiting();
    this.#recovery.review();
    // A key may have become undecided, or have been freed just before a command began to wait.
    this.#leader.large.resumeWaiting([]);
    const openCount = this.#leases.size + this.#waiting.size + this.#core.listOpenRecords().length;
    if (openCount > 0) this.#reviewSoon();
  }
}

/** Takes a request out of its batch without an answer, and returns it. */
function withdraw({ run: { executed } }: Batch, proposal: Proposal): Proposal {
  executed.splice(executed.indexOf(proposal), 1);
  return proposal;
}
