// What the batches of a leader share: the parts of its node, and the state of its term.

import type { KvorumError } from '../../../base/errors.ts';
import type { Merger } from '../../../dynamo/merge/merger.ts';
import type { TransactionRunner } from '../../../dynamo/protocol/execution.ts';
import type {
  CommitRequest,
  LockRequest,
} from '../../../dynamo/protocol/messages/commit-messages.ts';
import type { LockHolder, LockTable } from '../../commit/lock-table.ts';
import { lastOf } from '../../raft/log-state.ts';
import type { Waiters } from '../blocking/waiters.ts';
import type { Checker } from '../check/check.ts';
import type { Driver } from '../log/driver.ts';
import type { Group } from '../log/group.ts';
import type { Groups } from '../log/groups.ts';
import type { HandOver } from '../log/hand-over.ts';
import type { LeaderLog } from '../log/leader-log.ts';
import type { LogContext } from '../log/log-context.ts';
import type { LogCounters } from '../log/log-counters.ts';
import type { RememberedReplies } from '../log/remembered-replies.ts';
import type { SnapshotPause } from '../log/snapshot-pause.ts';
import type { WriteTimes } from '../log/write-times.ts';
import type { Pacer } from '../pacing/pacer.ts';
import type { Freezes } from '../pages/freezes.ts';
import type { HotPages, LeaderPages } from '../pages/hot-pages.ts';
import type { CommitCalls } from '../proposals/commit-calls.ts';
import type { ReplyFinder } from '../proposals/reply-lookup.ts';
import type { Overlay } from '../write-set/overlay.ts';
import type { CollectionIds } from '../write-set/write-set.ts';
import type { SlowReads } from './batch-loads.ts';
import type { LargeTransactions } from './large-transactions.ts';

export interface BatchDependencies {
  readonly context: LogContext;
  readonly calls: CommitCalls;
  readonly counters: LogCounters;
  readonly driver: Driver;
  readonly merger: Merger;
  readonly groups: Groups;
  readonly handOver: HandOver;
  readonly allHotPages: HotPages;
  readonly replies: RememberedReplies;
  readonly replyFinder: ReplyFinder;
  readonly pacer: Pacer;
  readonly snapshotPause: Readonly<SnapshotPause>;
  /** Undefined until a server has registered its runner. */
  readonly runner: () => TransactionRunner | undefined;
}

/** What a batch knows about the transactions across groups (locking/participation.ts). */
export interface OpenTransactions {
  /** See Participant.mayPassBarrier(). */
  mayPassBarrier(epoch: number): boolean;
  /** Returns the error for the keys of a holder that cannot be expected to release them soon. */
  errorOf(holder: LockHolder): KvorumError | undefined;
  /** Returns at least the size that the answer adds to the entry. */
  entryBytesOf(request: Exclude<CommitRequest, LockRequest>): number;
}

export interface LeaderState extends BatchDependencies {
  readonly group: Group;
  readonly term: number;
  /** The monotonic time at which the leadership began. */
  readonly beganMs: number;
  readonly checker: Checker;
  readonly freezes: Freezes;
  readonly hotPages: LeaderPages;
  readonly ids: CollectionIds;
  readonly large: LargeTransactions;
  readonly locks: LockTable;
  readonly log: LeaderLog;
  readonly overlay: Overlay;
  readonly participation: OpenTransactions;
  readonly slowReads: SlowReads;
  readonly waiters: Waiters;
  readonly writeTimes: WriteTimes;
}

export function isLeading({ group, term }: LeaderState): boolean {
  return group.leadership?.term === term;
}

/** Returns the last position that an entry or the id of a collection has taken. */
export function lastUsedPositionOf({ group, ids }: LeaderState): number {
  return Math.max(lastOf(group.log), ids.last);
}
