// The Raft core of one member of one replica group. It has no I/O and no clock:
//
//   messages, proposals, disk completions, ticks ──► step() ──► the next state, and actions
//
// A driver performs the actions (leader/log/driver.ts), and so does the model checker.
// The core reads only the position, the epoch, the size and the records of an entry.
//
// There are no heartbeats, no snapshots and no changes of membership: gossip detects failures,
// a follower skips trimmed entries (log-state.ts), and slots move between groups.
//
// Source: Ongaro: "Consensus: Bridging Theory and Practice" (2014). The split into a core and a
// driver follows etcd/raft.

import { assert } from '../../base/assert.ts';
import { termOf } from '../../dynamo/causality/position.ts';
import type { MemberIndex } from '../../dynamo/protocol/addressing.ts';
import type { GroupId } from '../../dynamo/protocol/messages/log-messages.ts';
import { campaign, countOwnVote, countVote, defeat, timeOutBallot, vote } from './election.ts';
import { acceptLeader, answerAppends, append } from './follower.ts';
import {
  advance,
  announce,
  flush,
  noteAppended,
  noteSynced,
  paceOfLeader,
  propose,
  resend,
  resync,
  retry,
  settle,
  syncOwn,
} from './leader.ts';
import { type LogState, lastOf } from './log-state.ts';
import { applyCommitted, changeLog, findTrimLimit, promisedBy, stepDown } from './member.ts';
import { decideOffer, isOpenOffer, offer } from './offer.ts';
import type { Input, Pace, Raft, Step, Synced, View } from './state.ts';
import { transfer } from './transfer.ts';
import { adoptReport, distrust, isTrusted } from './trust.ts';

export interface Start {
  readonly id: GroupId;
  readonly self: MemberIndex;
  /** The log that the disk holds. */
  readonly log: LogState;
  /** See Raft.unheard. It is empty unless the disk may have lost something. */
  readonly unheard: readonly MemberIndex[];
}

export function createRaft({ id, self, log, unheard }: Start): Raft {
  const { base } = log;
  return {
    id,
    self,
    log,
    committed: base,
    applied: base,
    settled: base,
    seenTerm: 0,
    unheard,
    isApplying: false,
    unanswered: [],
    ballots: 0,
    ballot: undefined,
    leader: undefined,
  };
}

/** Returns the state after the input, and what the driver must do. `before` is not changed. */
export function step(before: Raft, input: Input, view: View): Step {
  return stepInPlace(copyOf(before), input, view);
}

/** Like step(), but changes `raft`. Such a step cannot be discarded; see isTransient(). */
export function stepInPlace(raft: Raft, input: Input, view: View): Step {
  const { applied, committed, log } = raft;
  const next: Step = { raft, view, actions: [] };
  handle(next, input);
  if (raft.log !== log) next.actions.unshift({ kind: 'persist', log: raft.log });
  assert(raft.log.term >= log.term, 'a promise is never taken back');
  assert(raft.committed >= committed && raft.applied >= applied, 'a commit is final');
  assertInvariants(raft);
  return next;
}

/**
 * Whether the input certainly changes neither the log nor the member's role. No disk can refuse
 * its step, which therefore needs no copy of the state. That holds for most inputs.
 */
export function isTransient(raft: Raft, input: Input): boolean {
  switch (input.kind) {
    case 'announce':
    case 'applied':
    case 'flush':
    case 'offer':
    case 'release':
    case 'reply-synced':
    case 'tick':
      return true;
    case 'leader-heard':
      return raft.leader === undefined;
    case 'synced':
      return raft.ballot === undefined;
    case 'response': {
      const { reply, sent } = input;
      const isOfOwnTerm = reply?.kind === 'log-appended' && reply.term === raft.log.term;
      return isOfOwnTerm && raft.ballot === undefined && !isOpenOffer(raft, sent);
    }
    default:
      return false;
  }
}

/** Copies the parts that a step assigns to. Logs and lists are replaced instead of changed. */
function copyOf(raft: Raft): Raft {
  const { ballot, leader } = raft;
  const copy = { ...raft };
  if (ballot !== undefined) copy.ballot = { ...ballot };
  if (leader !== undefined) {
    const followers = leader.followers.map((follower) => ({ ...follower }));
    copy.leader = { ...leader, own: { ...leader.own }, followers };
  }
  return copy;
}

function handle(step: Step, input: Input): unknown {
  const { raft } = step;
  switch (input.kind) {
    case 'request': {
      const { from, request } = input;
      if (request.kind === 'log-append') return append(step, request, input);
      resend(step, from);
      return vote(step, request, input);
    }
    case 'response': {
      const { sent, reply } = input;
      if (sent.request.kind === 'log-vote') {
        return countVote(step, sent, reply?.kind === 'log-voted' ? reply : undefined);
      }
      const appended = reply?.kind === 'log-appended' ? reply : undefined;
      decideOffer(step, sent, appended);
      return noteAppended(step, sent, appended);
    }
    case 'leader-heard':
      return acceptLeader(step, input.term, input.from);
    case 'term-seen':
      raft.seenTerm = Math.max(raft.seenTerm, input.term);
      return;
    case 'campaign':
      return campaign(step, input);
    case 'transfer':
      return transfer(step, input.successor, input.why);
    case 'timeout':
      return timeOutBallot(step);
    case 'propose':
      return propose(step, input.entry);
    case 'offer':
      return offer(step, input);
    case 'resign':
      if (raft.ballot !== undefined) defeat(step, undefined);
      return stepDown(step, input.why);
    case 'applied':
      return noteApplied(step, input.position);
    case 'apply-paused':
      return answerAppends(step);
    case 'release':
      return settle(step, input.position);
    case 'trim':
      return changeLog(step, raft.log);
    case 'announce':
      return announce(step);
    case 'flush':
      return flush(step);
    case 'tick':
      applyCommitted(step);
      advance(step);
      return retry(step, input.pace);
    case 'resync':
      return resync(step, input.member);
    case 'distrust':
      if (raft.ballot !== undefined) defeat(step, undefined);
      return distrust(step);
    case 'report':
      return adoptReport(step, input.from, input.report);
    case 'synced':
      countOwnVote(step, input.term);
      return noteSynced(step, input);
    case 'reply-synced':
      return releaseReply(step, input);
  }
}

function noteApplied(step: Step, position: number): void {
  const { raft } = step;
  assert(raft.isApplying, 'only an apply action is answered');
  raft.isApplying = false;
  // After a failure, the next tick or append request tries again.
  if (position > 0) {
    raft.applied = Math.max(raft.applied, position);
    if (raft.leader !== undefined) syncOwn(step);
    applyCommitted(step);
  }
  if (!raft.isApplying) answerAppends(step);
}

/** During the sync, this member may have promised a later term or lost its trust. */
function releaseReply(
  { actions, raft, view }: Step,
  { reply, ticket }: Extract<Synced, { kind: 'reply-synced' }>,
): void {
  const term = reply.kind === 'log-voted' ? promisedBy(raft, view) : raft.log.term;
  const isStillTrusted = reply.isTrusted && isTrusted(raft, view);
  actions.push({ kind: 'reply', ticket, reply: { ...reply, term, isTrusted: isStillTrusted } });
}

/** Returns which ticks the group needs. An idle group needs none. */
export function paceOf(raft: Raft, view: View): Pace | undefined {
  if (raft.leader !== undefined) return paceOfLeader(raft, raft.leader, view);
  const first = raft.log.entries[0];
  return first && first.position <= findTrimLimit(raft, raft.log) ? 'fast' : undefined;
}

function assertInvariants(raft: Raft): void {
  const { applied, committed, leader, log, settled } = raft;
  assert(applied <= committed, 'only committed entries become objects');
  assert(committed <= lastOf(log), 'a committed entry is in the log');
  assert(log.base <= Math.min(settled, applied), 'only settled and applied entries are trimmed');
  assert(settled <= committed, 'only committed entries are settled');
  if (leader === undefined) return;
  assert(raft.ballot === undefined, 'a leader is no candidate');
  assert(termOf(lastOf(log)) === log.term, 'a leader has promised no later term than its own');
  assert(settled <= leader.applied, 'an entry is settled only when a majority has applied it');
  assert(leader.applied <= leader.visible, 'an entry that a majority has applied is visible');
  assert(leader.visible <= committed, 'only committed entries are visible');
}
