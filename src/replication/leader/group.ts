// A replica group as this node sees it: who leads it and, if this node is a member, its log. This
// file has the follower's side of Raft; election.ts and replicator.ts have the other sides.
//
//   base ≤ applied ≤ committed ≤ last
//
// A group never changes its members. Slots move from one group to another instead (hand-over.ts).

import { assert } from '../../base/assert.ts';
import { KvorumError, messageOf } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import {
  type AppendReply,
  type AppendRequest,
  bytesOfEntry,
  type GroupId,
  type LogEntry,
  type VoteReply,
  type VoteRequest,
} from '../../protocol/log-messages.ts';
import {
  isUpToDate,
  type LogState,
  lastOf,
  trimmedTo,
  withLeadersEntries,
  withTerm,
} from '../../raft/log-state.ts';
import { isMajority, majorityOf, type Responses } from '../../raft/majority.ts';
import type { SpaceUse } from '../../storage/engine-key.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { Applier } from './apply.ts';
import type { StoredLog } from './log-store.ts';
import type { Recovery } from './recovery.ts';
import type { RememberedReplies } from './remembered-replies.ts';

/** A member refuses pre-votes for this long after it has heard from a live leader. */
export const LOYALTY_MS = 250;
/** Size of the unsettled entries beyond which a leader waits and a follower refuses more. */
export const LOG_BYTES_MAX = 64 * 1024 * 1024;

export interface GroupDependencies {
  readonly context: ReplicationContext;
  readonly applier: Applier;
  readonly recovery: Recovery;
  readonly replies: RememberedReplies;
}

/** The role of this node while it leads the group. */
export interface Leadership {
  readonly term: number;
  /** Called when more entries have been applied. */
  onApplied(): void;
  /** Ends the leadership at once. */
  resign(why: string): void;
}

export class Group {
  readonly id: GroupId;
  readonly isMember: boolean;
  committed: number;
  /** The entries up to here are visible in the local copies, or were skipped. */
  applied: number;
  /** The entries up to here are durably applied by a majority. */
  settled: number;
  /** The member to which commands go: the leader, or a member that can reach it. */
  leader: MemberIndex | undefined;
  /** The highest term that another member has reported. */
  seenTerm = 0;
  /** When this node last heard from `leader`, on the monotonic clock. */
  heardMs = Number.NEGATIVE_INFINITY;
  leadership: Leadership | undefined;
  isCandidate = false;
  readonly #dependencies: GroupDependencies;
  readonly #stored: StoredLog;
  #applying: Promise<void> | undefined;

  constructor(dependencies: GroupDependencies, id: GroupId) {
    const { logs, view } = dependencies.context;
    this.#dependencies = dependencies;
    this.#stored = logs.logOf(id);
    this.id = this.#stored.id;
    this.isMember = id.members.includes(view.self);
    this.committed = this.log.base;
    this.applied = this.log.base;
    this.settled = this.log.base;
    if (this.log.base > 0) dependencies.replies.noteMissed('before-start');
  }

  get log(): LogState {
    return this.#stored.state;
  }

  /** The highest term in which this node cannot help to elect a leader. */
  get promised(): number {
    return Math.max(this.log.term, this.#dependencies.context.logs.fenceOf(this.id.keyspace));
  }

  get isTrusted(): boolean {
    return this.#dependencies.recovery.isTrustedAmong(this.id.members);
  }

  get majority(): number {
    return majorityOf(this.id.members, this.#dependencies.context.view);
  }

  isMajority(responses: Responses): boolean {
    return isMajority(this.id.members, responses, this.#dependencies.context.view);
  }

  /**
   * Whether this member may vote for a log that ends at `last`. If an election needs all remaining
   * members, a log that this member has lost does not matter, because nobody else may have it
   * either.
   */
  isElectable(last: number): boolean {
    const { view } = this.#dependencies.context;
    const needsAll = this.id.members.filter((each) => view.isPresent(each)).length <= this.majority;
    return isUpToDate(needsAll ? { ...this.log, lost: 0 } : this.log, last);
  }

  /** Returns the other members that seem alive. */
  liveOthers(): MemberIndex[] {
    const { view } = this.#dependencies.context;
    return this.id.members.filter((member) => member !== view.self && view.isAlive(member));
  }

  /** Returns `leader` if it is another member that seems alive. */
  liveLeader(): MemberIndex | undefined {
    const { view } = this.#dependencies.context;
    const { leader } = this;
    return leader !== undefined && leader !== view.self && view.isAlive(leader)
      ? leader
      : undefined;
  }

  get logBytes(): number {
    return this.log.entries.reduce((sum, entry) => sum + bytesOfEntry(entry), 0);
  }

  /**
   * Stores the log without the entries that are settled and applied. Throws the errors of
   * Engine.write, in which case nothing has changed.
   */
  save(next: LogState, use: SpaceUse): void {
    const trimmed = trimmedTo(next, Math.min(this.settled, this.applied));
    this.#dependencies.context.logs.save(this.#stored, trimmed, use);
    if (this.leadership !== undefined && next.term > this.leadership.term) {
      this.leadership.resign('a later term has begun');
    }
  }

  /** Resolves when the log is durable. Rejects with the errors of Engine.write. */
  whenSaved(): Promise<void> {
    return this.#dependencies.context.engine.whenDurable(this.#stored.sequence);
  }

  /** Responds to a candidate. Throws or rejects with the errors of Engine.write. */
  vote({ term, last }: VoteRequest, candidate: MemberIndex): MaybePromise<VoteReply> {
    const { clock, view } = this.#dependencies.context;
    const reply = (isGranted: boolean, leader: MemberIndex | undefined): VoteReply => {
      const { isTrusted, promised } = this;
      return { kind: 'log-voted', term: promised, isTrusted, isGranted, leader };
    };
    if (term === 0) {
      if (this.leadership !== undefined) return reply(false, view.self);
      const leader = this.leader === candidate ? undefined : this.liveLeader();
      const isLoyal = leader !== undefined && clock.monotonicMs() - this.heardMs < LOYALTY_MS;
      // Of two simultaneous candidates with equal logs, the one with the lower index goes on.
      const isRival = this.isCandidate && view.self < candidate && last <= lastOf(this.log);
      return reply(!isLoyal && !isRival && this.isElectable(last), leader);
    }
    if (term <= this.promised || !this.isElectable(last)) return reply(false, undefined);
    this.save(withTerm(this.log, term), 'drop');
    this.#follow(candidate);
    return this.whenSaved().then(() => reply(true, candidate));
  }

  /** Whether a request of this term comes from the current leader, as far as this node knows. */
  acceptsLeader(term: number, leader: MemberIndex): boolean {
    if (term < this.log.term) return false;
    this.leadership?.resign('another member leads a later term');
    this.seenTerm = Math.max(this.seenTerm, term);
    this.#follow(leader);
    return true;
  }

  #follow(leader: MemberIndex): void {
    this.leader = leader;
    this.heardMs = this.#dependencies.context.clock.monotonicMs();
  }

  /** Stores and applies what the leader sends. Rejects with the errors of Engine.write. */
  async append(request: AppendRequest, leader: MemberIndex): Promise<AppendReply> {
    const { engine } = this.#dependencies.context;
    const isMatched = this.acceptsLeader(request.term, leader) && this.#store(request);
    const { isTrusted } = this;
    const applying = this.apply();
    if (applying !== undefined) await applying;
    const { applied } = this;
    if (request.term >= this.log.term) this.save(this.log, 'drop');
    // Even an entry that changed nothing relies on copies that may not be durable yet.
    await engine.whenDurable(engine.lastSequence());
    return { kind: 'log-appended', term: this.log.term, isTrusted, isMatched, applied };
  }

  #store(request: AppendRequest): boolean {
    const { term, previous, entries, maySkip } = request;
    const next = withLeadersEntries(this.log, request, this.committed);
    if (next !== undefined && !maySkip && entries.length > 0 && this.logBytes > 2 * LOG_BYTES_MAX) {
      throw new KvorumError('OVERLOADED', 'the log has too many unapplied entries', 'Retry later.');
    }
    if (next === undefined) {
      this.save(withTerm(this.log, term), 'drop');
      return false;
    }
    const matched = entries.at(-1)?.position ?? previous;
    this.settled = Math.max(this.settled, Math.min(request.settled, matched));
    this.save(withTerm(next, term), entries.length > 0 ? 'upkeep' : 'drop');
    if (next.base > this.applied) this.#dependencies.replies.noteMissed('now');
    this.applied = Math.max(this.applied, next.base);
    this.committed = Math.max(this.committed, next.base, Math.min(request.committed, matched));
    return true;
  }

  /**
   * Applies the committed entries. Returns undefined if that is done. Never rejects: after a
   * failure, `applied` stays behind until the next call.
   */
  apply(): Promise<void> | undefined {
    if (this.#applying !== undefined) return this.#applying.then(() => this.apply());
    const { applier } = this.#dependencies;
    assert(this.committed <= lastOf(this.log), 'a committed entry is in the log');
    try {
      for (const entry of this.log.entries) {
        if (entry.position <= this.applied) continue;
        if (entry.position > this.committed) break;
        const applying = applier.apply(this.id.keyspace, entry);
        if (applying !== undefined) return this.#continueAfter(applying, entry);
        this.#noteApplied(entry);
      }
    } catch (error) {
      this.#noteFailure(error);
    }
    return undefined;
  }

  async #continueAfter(applying: Promise<void>, entry: LogEntry): Promise<void> {
    const done = Promise.withResolvers<void>();
    this.#applying = done.promise;
    try {
      await applying;
    } catch (error) {
      return this.#noteFailure(error);
    } finally {
      this.#applying = undefined;
      done.resolve();
    }
    this.#noteApplied(entry);
    await this.apply();
  }

  #noteApplied({ position, replies }: LogEntry): void {
    if (replies !== undefined) this.#dependencies.replies.add(replies);
    this.applied = Math.max(this.applied, position);
    // The entry was committed on the disks of other members. The evidence of that becomes durable
    // together with the entry's objects, and thus before any client gets a reply.
    this.#dependencies.context.rollback.savePeers(this.id.members);
    this.leadership?.onApplied();
  }

  #noteFailure(error: unknown): void {
    if (!(error instanceof KvorumError)) throw error;
    if (error.code === 'CLOSED' || error.code === 'OVERLOADED') return;
    this.#dependencies.context.log.warn('log entry not applied', { why: messageOf(error) });
  }
}
