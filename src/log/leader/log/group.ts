// A replica group as this node sees it: who leads it and, if this node is a member, the state of
// its Raft core (src/log/raft/). Only the driver changes that state.
//
// A group never changes its members. Slots move from one group to another instead (hand-over.ts).

import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { areLocal } from '../../../dynamo/protocol/cluster-view.ts';
import type { GroupId, LogEntry } from '../../../dynamo/protocol/messages/log-messages.ts';
import { type LogState, lastOf } from '../../raft/log-state.ts';
import { isMajority, majorityOf, type Responses } from '../../raft/majority.ts';
import { liveOthersOf } from '../../raft/member.ts';
import { createRaft } from '../../raft/raft.ts';
import type { OwnSynced, Raft, View } from '../../raft/state.ts';
import { isElectable, isTrusted } from '../../raft/trust.ts';
import { markedEntriesOf, markedIntentsOf } from '../../raft/visibility.ts';
import type { LogContext } from './log-context.ts';
import type { RunningTransaction } from './log-counters.ts';
import type { StoredLog } from './log-store.ts';
import { WriteTimes } from './write-times.ts';

/** A member refuses pre-votes for this long after it has heard from a live leader. */
export const LOYALTY_MS = 250;
/** How long a follower with unsettled entries waits for its leader before it looks for one. */
export const ORPHAN_MS = 2 * LOYALTY_MS;

/** The role of this node while it leads the group. The driver calls it. */
export interface Leadership extends Pick<View, 'retainedAfter' | 'expectsEntry'> {
  readonly term: number;
  /** Whether a series of entries is going on, so that the next entry does the work of a tick. */
  readonly isAppending: boolean;
  /** Whether nothing but open records keeps the whole log from being settled. */
  readonly awaitsOnlyRecords: boolean;
  /** The number of keys and pages that transactions have locked. */
  readonly lockCount: number;
  /** Returns the number of blocked commands for which a successor should wait. */
  countReturningWaiters(): number;
  listLargeTransactions(): RunningTransaction[];
  /** More entries are committed or visible, or a member has confirmed more entries. */
  onProgress(): void;
  /** See the action `offer-decided`. */
  onOfferDecided(entry: LogEntry, acceptor: MemberIndex | undefined): void;
  /** This node has applied more entries. */
  onApplied(): void;
  /** Somebody waits until the entries that exist are applied. */
  onCommitRequested(): void;
  onTick(): void;
  onSteppedDown(why: string): void;
}

/** The role of this node during an election. The driver calls it. */
export interface Candidacy {
  mayLead(): boolean;
  onElected(term: number): void;
  /** `next` leads the group, can reach its leader, or is a better candidate. */
  onDefeated(next: MemberIndex | undefined): void;
}

export class Group {
  readonly id: GroupId;
  readonly isMember: boolean;
  readonly stored: StoredLog;
  /** What the core may know about the cluster. */
  readonly view: View;
  raft: Readonly<Raft>;
  leadership: Leadership | undefined;
  candidacy: Candidacy | undefined;
  /** From a nomination until the election, the number of the former leader's blocked commands. */
  expectedWaiterCount = 0;
  /** The member to which commands go: the leader, or a member that can reach it. */
  leader: MemberIndex | undefined;
  /** When this node last heard from `leader`, on the monotonic clock. */
  heardMs = Number.NEGATIVE_INFINITY;
  /** When this node last accepted an append request, or as the leader last had a tick. */
  replicatedMs = Number.NEGATIVE_INFINITY;
  /** The monotonic time since which this node has waited for a sync of its vote or its entries. */
  syncingSinceMs = Number.POSITIVE_INFINITY;
  /** This node's latest sync of a vote or entries, and the event that Raft gets when it ends. */
  ownSync: { readonly durable: Promise<void>; input: OwnSynced } | undefined;
  /** The monotonic time since which this node has had a committed entry to apply. */
  applyingSinceMs = Number.POSITIVE_INFINITY;
  /** This node has skipped no entry after this position. A restart forgets what it has skipped. */
  skipped: number;
  /** The last position for whose commit this node has asked the leader. */
  requested = 0;
  /** In a linearizable keyspace, when this node has logged or skipped each position. */
  readonly loggedTimes = new WriteTimes();
  /** The members as gossip reports them. Unlike in `view`, a silent member is alive here. */
  readonly #membership: LogContext['view'];

  /** See Raft.unheard for `unheard`. */
  constructor(context: LogContext, id: GroupId, unheard: readonly MemberIndex[]) {
    const { self } = context.view;
    this.stored = context.logs.logOf(id);
    this.id = this.stored.id;
    this.isMember = id.members.includes(self);
    this.#membership = context.view;
    this.view = createView(context, this);
    this.raft = createRaft({ id: this.id, self, log: this.stored.state, unheard });
    this.skipped = this.log.base;
    context.replica.marks.follow(this, markedEntriesOf(this.raft));
    context.replica.marks.followIntents(this, markedIntentsOf(this.raft));
  }

  get log(): LogState {
    return this.raft.log;
  }

  /** The highest term of which this node knows. */
  get term(): number {
    return Math.max(this.raft.seenTerm, this.log.term);
  }

  get isTrusted(): boolean {
    return isTrusted(this.raft, this.view);
  }

  /** Whether this member has yet to get back the log that it has lost with its disk. */
  get hasLostLog(): boolean {
    return !isElectable(this.raft, lastOf(this.log), this.view);
  }

  get majority(): number {
    return majorityOf(this.id.members, this.view);
  }

  /**
   * Returns whether the responses to a check suffice. Members that are rebuilding do not overrule a
   * member that is only silent, because it may have the only copy of a key.
   */
  isMajority(responses: Responses): boolean {
    return isMajority(this.id.members, responses, this.#membership);
  }

  /** Whether this member gets and applies the entries of a leader. `nowMs` is a monotonic time. */
  isKeepingUp(nowMs: number): boolean {
    if (this.leadership !== undefined) return true;
    return nowMs - Math.min(this.replicatedMs, this.applyingSinceMs) < ORPHAN_MS;
  }

  liveOthers(): MemberIndex[] {
    return liveOthersOf(this.raft, this.view);
  }

  /** Whether any member is in another data center than this node. */
  get spansDataCenters(): boolean {
    return !areLocal(this.#membership, this.id.members);
  }

  /** Whether a leader on this node needs another data center for a commit. */
  get commitsAcrossLink(): boolean {
    return this.spansDataCenters && 1 + this.countLiveOthersNearby() < this.majority;
  }

  /** Returns the members of liveOthers() that are in this node's data center. */
  liveOthersNearby(): MemberIndex[] {
    return this.liveOthers().filter((member) => !this.view.isFar?.(member));
  }

  /** Returns how many of liveOthers() are in this node's data center. */
  countLiveOthersNearby(): number {
    const cluster = this.#membership;
    const home = cluster.dataCenterOf(cluster.self);
    let count = 0;
    for (const member of this.id.members) {
      const isLiveOther = member !== cluster.self && this.view.isAlive(member);
      if (isLiveOther && cluster.dataCenterOf(member) === home) count += 1;
    }
    return count;
  }

  /** Returns `leader` if it is another member that seems alive. */
  liveLeader(): MemberIndex | undefined {
    const { leader, raft, view } = this;
    const isOther = leader !== undefined && leader !== raft.self;
    return isOther && view.isAlive(leader) ? leader : undefined;
  }
}

function createView({ clock, logs, replica, view }: LogContext, group: Group): View {
  return {
    isPresent: (member) => view.isPresent(member),
    isAlive: (member) => view.isAlive(member) && !view.isSilent(member),
    areFarNeighbours: (one, other) => {
      const there = view.dataCenterOf(one);
      return there !== view.dataCenterOf(view.self) && there === view.dataCenterOf(other);
    },
    isFar: (member) => view.dataCenterOf(member) !== view.dataCenterOf(view.self),
    rejectsWrites: (member) => view.rejectsWrites(member),
    retainedAfter: (position, member) => group.leadership?.retainedAfter(position, member),
    get expectsEntry() {
      return group.leadership?.expectsEntry === true;
    },
    get leaseholder() {
      return replica.leases.findActive(group.id)?.grant?.leaseholder;
    },
    get epoch() {
      return view.epoch;
    },
    get fence() {
      return logs.fenceOf(group.id.keyspace);
    },
    get mayLead() {
      return group.candidacy?.mayLead() === true;
    },
    get leader() {
      return group.liveLeader();
    },
    get isLoyal() {
      return clock.monotonicMs() - group.heardMs < LOYALTY_MS;
    },
  };
}
