// Elects a leader. The driver begins an election when it has a command and knows no live leader, so
// an idle group sends nothing. It also begins one when the leader nominates it (transfer.ts).
//
//   pre-vote  changes nothing, and finds a working leader if there is one
//   vote      a majority durably promises the term, unless its logs are newer than the candidate's
//
// A member votes only in a term above its promise, so it need not store whom it has voted for.
//
// Source: Ongaro: "Consensus: Bridging Theory and Practice" (2014), sections 3.4 and 9.6.

import { assert } from '../../base/assert.ts';
import type { MemberIndex } from '../../dynamo/protocol/addressing.ts';
import type { VoteReply, VoteRequest } from '../../dynamo/protocol/messages/log-messages.ts';
import type { Sender } from './follower.ts';
import { becomeLeader, syncOwn } from './leader.ts';
import { lastOf, withTerm } from './log-state.ts';
import { isMajority } from './majority.ts';
import { changeLog, liveOthersOf, promisedBy } from './member.ts';
import type { Ballot, Input, Send, Step } from './state.ts';
import { isElectable, isTrusted } from './trust.ts';

/** Responds to a candidate. */
export function vote(step: Step, { term, last }: VoteRequest, { from, ticket }: Sender): void {
  const { actions, raft, view } = step;
  const replyOf = (isGranted: boolean, leader: MemberIndex | undefined): VoteReply => {
    const member = { term: promisedBy(raft, view), isTrusted: isTrusted(raft, view) };
    return { kind: 'log-voted', ...member, isGranted, leader };
  };
  if (term === 0) {
    const other = view.leader === from ? undefined : view.leader;
    const leader = raft.leader === undefined ? other : raft.self;
    const isLoyal = leader === raft.self || (leader !== undefined && view.isLoyal);
    // Of two simultaneous candidates with equal logs, the candidate with the lower index goes on.
    const isRival = raft.ballot !== undefined && raft.self < from && last <= lastOf(raft.log);
    const isGranted = !isLoyal && !isRival && isElectable(raft, last, view);
    actions.push({ kind: 'reply', ticket, reply: replyOf(isGranted, leader) });
  } else if (term <= promisedBy(raft, view) || !isElectable(raft, last, view)) {
    actions.push({ kind: 'reply', ticket, reply: replyOf(false, undefined) });
  } else {
    changeLog(step, withTerm(raft.log, term));
    const reply = replyOf(true, from);
    actions.push({ kind: 'follow', leader: from });
    actions.push({ kind: 'sync', input: { kind: 'reply-synced', ticket, reply } });
  }
}

export function campaign(
  step: Step,
  { nominatedIn, termMin }: Extract<Input, { kind: 'campaign' }>,
): void {
  const { ballot, id, leader, log, seenTerm, self } = step.raft;
  assert(id.members.includes(self), 'only a member is a candidate');
  assert(ballot === undefined && leader === undefined, 'only a follower begins an election');
  // A nomination that arrives late must not depose the leader of a later term.
  if (nominatedIn === Math.max(log.term, seenTerm)) beginVote(step, termMin);
  else grantOwn(step, beginBallot(step, true, termMin));
}

function beginVote(step: Step, termMin: number): void {
  const { raft, view } = step;
  const highest = Math.max(promisedBy(raft, view), raft.seenTerm);
  changeLog(step, withTerm(raft.log, Math.max(highest + 1, termMin)));
  beginBallot(step, false, termMin);
  syncOwn(step);
}

function beginBallot({ actions, raft, view }: Step, isPreVote: boolean, termMin: number): Ballot {
  const { id, log, self } = raft;
  const others = liveOthersOf(raft, view);
  const suspected = isPreVote && view.leader !== undefined ? [view.leader] : [];
  raft.ballots += 1;
  raft.ballot = {
    isPreVote,
    term: log.term,
    termMin,
    granted: [],
    pending: [self, ...others],
    suspected,
    refuser: undefined,
  };
  actions.push({ kind: 'ballot', isPreVote });
  const term = isPreVote ? 0 : log.term;
  const request = { kind: 'log-vote', ...id, term, last: lastOf(log) } as const;
  for (const to of others) actions.push({ kind: 'send', to, request, attempt: raft.ballots });
  return raft.ballot;
}

/** The candidate's promise of `term` is durable. */
export function countOwnVote(step: Step, term: number): void {
  const { ballot } = step.raft;
  if (ballot?.isPreVote === false && ballot.term === term) grantOwn(step, ballot);
}

function grantOwn(step: Step, ballot: Ballot): void {
  const { raft, view } = step;
  if (isElectable(raft, lastOf(raft.log), view)) {
    ballot.granted = [...ballot.granted, { member: raft.self, isTrusted: isTrusted(raft, view) }];
  }
  count(step, ballot, raft.self);
}

export function countVote(step: Step, { attempt, to }: Send, reply: VoteReply | undefined): void {
  const { raft } = step;
  const { ballot } = raft;
  raft.seenTerm = Math.max(raft.seenTerm, reply?.term ?? 0);
  if (ballot === undefined || attempt !== raft.ballots || !ballot.pending.includes(to)) return;
  if (reply !== undefined) {
    const { isGranted, isTrusted, leader } = reply;
    if (isGranted) ballot.granted = [...ballot.granted, { member: to, isTrusted }];
    else ballot.refuser ??= to;
    if (ballot.isPreVote && leader !== undefined) ballot.suspected = [...ballot.suspected, leader];
  }
  if (reply?.leader === to) endBallot(step, ballot, false, to);
  else count(step, ballot, to);
}

/** The local disk may hang, and so may a leader that gossip still takes for alive. */
export function timeOutBallot(step: Step): void {
  const { raft, view } = step;
  const { ballot } = raft;
  if (ballot === undefined) return;
  ballot.suspected = [];
  // An untrusted candidate needs all responses, but the other members may not.
  const relay = isTrusted(raft, view) ? undefined : ballot.granted.find((each) => each.isTrusted);
  ballot.refuser ??= relay?.member;
  if (!ballot.isPreVote || relay !== undefined) ballot.pending = [];
  count(step, ballot, raft.self);
}

/** Records that nothing more is expected from the member, and ends the ballot if it is decided. */
function count(step: Step, ballot: Ballot, member: MemberIndex): void {
  const { raft, view } = step;
  ballot.pending = ballot.pending.filter((each) => each !== member);
  const { granted, pending, suspected } = ballot;
  const responses = new Map(granted.map((each) => [each.member, each.isTrusted]));
  const isWon = responses.has(raft.self) && isMajority(raft.id.members, responses, view);
  const isOpen = pending.some((each) => !isWon || suspected.includes(each));
  if (!isOpen) endBallot(step, ballot, isWon, ballot.refuser);
}

function endBallot(step: Step, ballot: Ballot, isWon: boolean, next: MemberIndex | undefined) {
  const { raft, view } = step;
  const { isPreVote, term, termMin } = ballot;
  // This member has voted for another candidate meanwhile, or has heard from a leader.
  if (raft.log.term !== term) defeat(step, view.leader);
  else if (!isWon) defeat(step, isPreVote ? next : view.leader);
  else if (isPreVote) beginVote(step, termMin);
  else if (term > view.fence && raft.seenTerm <= term && view.mayLead) {
    raft.ballot = undefined;
    becomeLeader(step);
  } else defeat(step, view.leader);
}

export function defeat({ actions, raft }: Step, next: MemberIndex | undefined): void {
  raft.ballot = undefined;
  actions.push({ kind: 'defeated', next });
}
