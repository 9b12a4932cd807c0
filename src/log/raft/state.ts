// What one member knows about one replica group, what it is told, and what it asks its driver to
// do. The state is plain data.
//
//   base ≤ applied ≤ committed ≤ last          base ≤ settled ≤ visible ≤ committed
//
//   committed   a majority has the entry durably in its log; every member then applies it
//   visible     no quorum can miss it, so clients get their replies (visibility.ts)
//   settled     a majority has durably applied it, and the leader needs it for nothing else, so it
//               may be trimmed

import type { MemberIndex } from '../../dynamo/protocol/addressing.ts';
import type {
  AppendReply,
  AppendRequest,
  EntryCheck,
  GroupId,
  LogEntry,
  VoteReply,
  VoteRequest,
} from '../../dynamo/protocol/messages/log-messages.ts';
import type { LogState } from './log-state.ts';
import type { Membership } from './majority.ts';

export interface Raft {
  readonly id: GroupId;
  readonly self: MemberIndex;
  /** The only part of the state that is stored. Its latest changes may not be durable yet. */
  log: LogState;
  committed: number;
  /** The entries up to here are in the local copies, or were skipped. */
  applied: number;
  settled: number;
  /** The highest term that another member has reported. */
  seenTerm: number;
  /** The members whose reports this member needs before it is trusted again (trust.ts). */
  unheard: readonly MemberIndex[];
  /** Whether an `apply` action has not been answered yet. */
  isApplying: boolean;
  /** The append requests whose replies wait for that answer. */
  unanswered: readonly Unanswered[];
  /** Number of ballots that this member has begun. It tells their responses apart. */
  ballots: number;
  /** Defined while this member is a candidate. */
  ballot: Ballot | undefined;
  /** Defined while this member leads, in the term of its log. */
  leader: Leader | undefined;
}

/** Identifies a request towards the driver. The core only hands it back. */
export type Ticket = unknown;

export interface Unanswered {
  readonly ticket: Ticket;
  readonly isMatched: boolean;
  readonly isTrusted: boolean;
}

/** The agreement of a member, which counts fully only if the member is trusted (majority.ts). */
export interface Grant {
  readonly member: MemberIndex;
  readonly isTrusted: boolean;
}

/** One attempt to collect pre-votes or votes. */
export interface Ballot {
  readonly isPreVote: boolean;
  /** The term of the candidate's log when the attempt began. */
  readonly term: number;
  /** The lowest term in which the candidate wants to lead. */
  readonly termMin: number;
  granted: readonly Grant[];
  pending: readonly MemberIndex[];
  /** The members that somebody takes for the leader. A pre-vote waits for their responses. */
  suspected: readonly MemberIndex[];
  /** The first member that has refused. */
  refuser: MemberIndex | undefined;
}

export interface Leader {
  visible: number;
  /** The position up to which a majority has durably applied the log. */
  applied: number;
  /** A commit beyond this position waits for the next entry, to share its messages and syncs. */
  announced: number;
  /** The entry that the followers are checking. It is not in this member's log (offer.ts). */
  offered: LogEntry | undefined;
  readonly own: Progress;
  readonly followers: readonly Follower[];
}

/** The positions up to which a member has durably logged and applied the leader's entries. */
export interface Progress {
  readonly member: MemberIndex;
  matched: number;
  applied: number;
}

export interface Follower extends Progress {
  /** Like `matched`, but from the replies that the follower gave while it was trusted. */
  trustedMatched: number;
  /** The positions that were sent last. */
  sent: number;
  sentCommitted: number;
  sentSettled: number;
  /** The settled position that the follower has confirmed. */
  settled: number;
  /** Number of requests without a response, and the size of their entries. */
  requests: number;
  requestBytes: number;
  /** Whether the follower has been sent the entry `Leader.offered`. */
  hasOffer: boolean;
  /** Counts the restarts after failures, so that earlier requests do not cause further restarts. */
  attempt: number;
  /** The responses to earlier attempts may come from a disk that the follower has lost. */
  attemptMin: number;
  /** Whether a request has failed since the last success. */
  isFailing: boolean;
  /** After a failure, nothing is sent before the next tick of this kind. */
  pause: Pace | undefined;
  /** See returning-followers.ts. Only a follower with far neighbours has it. */
  returnTicks?: number;
}

/** Every slow tick also counts as a fast tick. */
export type Pace = 'fast' | 'slow';

/** What a step may read about the world around the group. It does not change during the step. */
export interface View extends Membership {
  rejectsWrites(member: MemberIndex): boolean;
  /** Whether both members are in one data center, and this node is in another. */
  areFarNeighbours?(one: MemberIndex, other: MemberIndex): boolean;
  /** Whether the member is in another data center. */
  isFar?(member: MemberIndex): boolean;
  /** Whether this node leads, and has commands that are likely to give another entry soon. */
  readonly expectsEntry: boolean;
  /** The member to which this node has granted a read lease (register/lease-rules.ts). */
  readonly leaseholder?: MemberIndex | undefined;
  /** The epoch of this node's topology. */
  readonly epoch: number;
  /** This node has durably promised to elect no leader in the terms up to this one. */
  readonly fence: number;
  /** Whether this node is willing to lead. */
  readonly mayLead: boolean;
  /** Another member that seems alive and is taken for the leader. */
  readonly leader: MemberIndex | undefined;
  /** Whether this node has heard from `leader` so recently that it refuses pre-votes. */
  readonly isLoyal: boolean;
  /**
   * Returns the entries that the leader has kept in memory for a follower that has been sent only
   * those up to `position`, which is below the settled position. There is at least one entry, and
   * `previous` is from `position` to the settled position. Undefined makes the follower skip all
   * settled entries.
   */
  retainedAfter(position: number, follower: MemberIndex): Backlog | undefined;
}

/** Consecutive entries of the leader's log, and the position that precedes them. */
export interface Backlog {
  readonly previous: number;
  readonly entries: readonly LogEntry[];
}

export type Request = VoteRequest | AppendRequest;
export type Reply = VoteReply | AppendReply;

/** The end of a member's log and its term, which it reports once they are durable. */
export interface Report {
  readonly term: number;
  readonly last: number;
}

export type Input =
  /** A request has arrived. It gets one `reply` action, unless a sync fails. */
  | {
      readonly kind: 'request';
      readonly from: MemberIndex;
      readonly request: Request;
      readonly ticket: Ticket;
      /** For an offer: whether this member's copies have passed its check. */
      readonly isChecked?: boolean;
    }
  /** Ends a `send` action. The reply is undefined if the request has failed or timed out. */
  | { readonly kind: 'response'; readonly sent: Send; readonly reply: Reply | undefined }
  /** Another kind of request, such as a check, has arrived from the leader of `term`. */
  | { readonly kind: 'leader-heard'; readonly from: MemberIndex; readonly term: number }
  /** Another kind of message, or the data, shows that this term exists. */
  | { readonly kind: 'term-seen'; readonly term: number }
  /**
   * Begins an election, which ends with the action `elected` or `defeated`. `nominatedIn` is the
   * term whose leader has nominated this member.
   */
  | {
      readonly kind: 'campaign';
      readonly termMin: number;
      readonly nominatedIn?: number | undefined;
    }
  /** Ends the leadership in favor of a follower. It does nothing unless maySucceed() holds. */
  | { readonly kind: 'transfer'; readonly successor: MemberIndex; readonly why: string }
  /** The time for the current ballot is up. */
  | { readonly kind: 'timeout' }
  /** Appends an entry. It requires mayExecute(), and that no offer is open. */
  | { readonly kind: 'propose'; readonly entry: LogEntry }
  /** Offers an entry. It requires mayOffer(), and ends with `offer-decided` or `stepped-down`. */
  | {
      readonly kind: 'offer';
      readonly entry: LogEntry;
      readonly check: EntryCheck;
      /** The trusted followers that have passed the check already. */
      readonly checkers?: readonly MemberIndex[];
    }
  /** Ends a leadership or an election. That is always safe. */
  | { readonly kind: 'resign'; readonly why: string }
  /** Ends an `apply` action. The position is that of the last applied entry, or 0 for none. */
  | { readonly kind: 'applied'; readonly position: number }
  /** An `apply` action takes long, so the replies to the leader do not wait for its end. */
  | { readonly kind: 'apply-paused' }
  /** The leader's driver needs no entry up to this position, once a majority has applied it. */
  | { readonly kind: 'release'; readonly position: number }
  /** Removes the entries that are settled and applied. Every other change of the log does, too. */
  | { readonly kind: 'trim' }
  /** The expected entry is late, so the commits that wait for it are applied and sent alone. */
  | { readonly kind: 'announce' }
  /** Sends new entries and commits. It is due when hasUnsentMessages() holds. */
  | { readonly kind: 'flush' }
  /** Retries what has failed, and spreads the settled position. See paceOf(). */
  | { readonly kind: 'tick'; readonly pace: Pace }
  /** The member asks for a report, so it may have lost what it has confirmed to this leader. */
  | { readonly kind: 'resync'; readonly member: MemberIndex }
  /** The disk of this node has turned out to be an old copy. */
  | { readonly kind: 'distrust' }
  /** A member has answered a question that was asked after the last start or `distrust`. */
  | { readonly kind: 'report'; readonly from: MemberIndex; readonly report: Report }
  | Synced;

/** The inputs that end a `sync` action. */
export type Synced =
  /** This member's own vote, entries and applied objects are durable. */
  | {
      readonly kind: 'synced';
      readonly term: number;
      readonly last: number;
      readonly applied: number;
    }
  /** What the reply promises is durable. */
  | { readonly kind: 'reply-synced'; readonly ticket: Ticket; readonly reply: Reply };

export type OwnSynced = Extract<Synced, { kind: 'synced' }>;

export interface Send {
  readonly kind: 'send';
  readonly to: MemberIndex;
  readonly request: Request;
  /** The number of the ballot, or Follower.attempt. */
  readonly attempt: number;
}

export type Action =
  /**
   * Writes the log atomically, without waiting for a sync. It is always the first action. If the
   * disk refuses the write, the driver discards the whole step, as if its input had been lost.
   */
  | { readonly kind: 'persist'; readonly log: LogState }
  /** Feeds `input` back once all earlier writes, of the log and of applied objects, are durable. */
  | { readonly kind: 'sync'; readonly input: Synced }
  | Send
  /** Answers a request. The reply is undefined if this member is too far behind to take more. */
  | { readonly kind: 'reply'; readonly ticket: Ticket; readonly reply: Reply | undefined }
  /** Applies these committed entries in order, or the first few. The answer is `applied`. */
  | { readonly kind: 'apply'; readonly entries: readonly LogEntry[] }
  /** The leader has logged the offered entry or, without an acceptor, its withdrawal. */
  | {
      readonly kind: 'offer-decided';
      readonly entry: LogEntry;
      readonly acceptor: MemberIndex | undefined;
    }
  /** This member has skipped entries that it will never apply. */
  | { readonly kind: 'skipped' }
  /** Tells the successor of the leader of `term` to campaign. It needs no response. */
  | { readonly kind: 'nominate'; readonly to: MemberIndex; readonly term: number }
  /** This member has heard from a leader, has voted for it, or has nominated it. */
  | { readonly kind: 'follow'; readonly leader: MemberIndex }
  /** A ballot has begun, and needs a `timeout` if it does not end in time. */
  | { readonly kind: 'ballot'; readonly isPreVote: boolean }
  | { readonly kind: 'elected'; readonly term: number }
  /** `next` leads the group, can reach its leader, or is a better candidate. */
  | { readonly kind: 'defeated'; readonly next: MemberIndex | undefined }
  /** On the leader, the committed or visible position, or that of a member, may have advanced. */
  | { readonly kind: 'progress' }
  | { readonly kind: 'stepped-down'; readonly why: string };

/** A step while it runs: the state that it changes, and the actions so far. */
export interface Step {
  readonly raft: Raft;
  readonly view: View;
  readonly actions: Action[];
}
