// The leader's side of replication: it appends entries, sends them to the followers, and decides
// when an entry is committed, visible and settled (state.ts).
//
// The replies to clients do not wait for an entry to be applied. So a leader that expects another
// entry announces a commit together with that entry, and each member then applies the one and logs
// the other with a single sync.

import { assert } from '../base/assert.ts';
import { firstPositionOf, termOf } from '../causality/position.ts';
import type { MemberIndex } from '../protocol/addressing.ts';
import type { AppendReply, AppendRequest, LogEntry } from '../protocol/messages/log-messages.ts';
import { entriesAfter, epochOf, lastOf, withEntry } from './log-state.ts';
import { isMajority, majorityOf } from './majority.ts';
import { applyCommitted, changeLog, liveOthersOf, stepDown } from './member.ts';
import type {
  Backlog,
  Follower,
  Leader,
  Pace,
  Progress,
  Raft,
  Send,
  Step,
  Synced,
  View,
} from './state.ts';
import { isTrusted } from './trust.ts';
import { shownBy } from './visibility.ts';

/** Maximum number of unanswered requests to one follower. */
const REQUESTS_MAX = 4;
const NO_ITEMS = Buffer.alloc(0);

/** Begins the term with an empty entry, whose commit also commits those of earlier leaders. */
export function becomeLeader(step: Step): void {
  const { actions, raft, view } = step;
  const { id, log, self, settled } = raft;
  const createFollower = (member: MemberIndex): Follower => ({
    member,
    matched: 0,
    trustedMatched: 0,
    applied: 0,
    settled: 0,
    sent: lastOf(log),
    sentCommitted: 0,
    sentSettled: 0,
    requests: 0,
    attempt: 0,
    attemptMin: 0,
    isFailing: false,
    pause: undefined,
  });
  const followers = id.members.filter((member) => member !== self).map(createFollower);
  const own = { member: self, matched: 0, applied: 0 };
  raft.leader = { visible: settled, applied: settled, announced: raft.committed, own, followers };
  actions.push({ kind: 'elected', term: log.term });
  const epoch = Math.max(view.epoch, epochOf(log));
  changeLog(step, withEntry(log, { position: firstPositionOf(log.term), epoch, items: NO_ITEMS }));
  syncOwn(step);
}

/** Whether this member leads, and has applied an entry of its term and thus all earlier entries. */
export function mayExecute({ applied, leader, log }: Raft): boolean {
  return leader !== undefined && termOf(applied) === log.term;
}

export function propose(step: Step, entry: LogEntry): void {
  assert(mayExecute(step.raft), 'a leader executes after it has applied an entry of its own term');
  changeLog(step, withEntry(step.raft.log, entry));
  syncOwn(step);
  announce(step);
}

/** Applies the committed entries, and has the next `flush` tell the followers to do the same. */
export function announce(step: Step): void {
  const { committed, leader } = step.raft;
  if (leader === undefined || leader.announced === committed) return;
  leader.announced = committed;
  applyCommitted(step);
}

/** A candidate or leader counts itself like any other member: when its disk has confirmed. */
export function syncOwn({ actions, raft: { applied, log } }: Step): void {
  const input = { kind: 'synced', term: log.term, last: lastOf(log), applied } as const;
  actions.push({ kind: 'sync', input });
}

export function noteSynced(step: Step, synced: Extract<Synced, { kind: 'synced' }>): void {
  const { leader, log } = step.raft;
  if (leader === undefined || synced.term !== log.term) return;
  leader.own.matched = Math.max(leader.own.matched, synced.last);
  leader.own.applied = Math.max(leader.own.applied, synced.applied);
  advance(step);
}

export function noteAppended(step: Step, sent: Send, reply: AppendReply | undefined): void {
  const { raft } = step;
  const { entries, previous, settled, term } = sent.request as AppendRequest;
  const follower = followerOf(raft, sent.to);
  if (follower === undefined || term !== raft.log.term) return;
  follower.requests = Math.max(0, follower.requests - 1);
  if (reply !== undefined && reply.term > term) {
    raft.seenTerm = Math.max(raft.seenTerm, reply.term);
    stepDown(step, 'a follower has promised a later term');
    return;
  }
  if (sent.attempt < follower.attemptMin) return;
  if (reply?.isMatched) {
    const matched = entries.at(-1)?.position ?? previous;
    follower.matched = Math.max(follower.matched, matched);
    follower.applied = Math.max(follower.applied, reply.applied);
    follower.settled = Math.max(follower.settled, Math.min(settled, matched, reply.applied));
    if (reply.isTrusted) follower.trustedMatched = Math.max(follower.trustedMatched, matched);
    follower.isFailing = false;
    follower.pause = undefined;
  } else if (sent.attempt === follower.attempt) restart(follower, previous, reply);
  advance(step);
}

function restart(follower: Follower, previous: number, reply: AppendReply | undefined): void {
  follower.attempt += 1;
  follower.sentCommitted = 0;
  follower.sentSettled = 0;
  if (reply === undefined) {
    follower.sent = Math.min(previous, follower.matched || previous);
    follower.pause = follower.isFailing ? 'slow' : 'fast';
    follower.isFailing = true;
  } else {
    // What a follower has applied is committed, so the leader's log continues from there.
    follower.sent = reply.applied;
    follower.matched = Math.min(follower.matched, reply.applied);
    follower.trustedMatched = Math.min(follower.trustedMatched, reply.applied);
  }
}

/** Has the next tick update a member that looks for a leader, because it may have restarted. */
export function resend({ raft }: Step, member: MemberIndex): void {
  const follower = followerOf(raft, member);
  if (follower === undefined) return;
  Object.assign(follower, { sentSettled: 0, settled: 0, isFailing: false, pause: undefined });
}

/** Forgets what a member has confirmed, because it may have lost that together with its disk. */
export function resync(step: Step, member: MemberIndex): void {
  const follower = followerOf(step.raft, member);
  if (follower === undefined) return;
  const attempt = follower.attempt + 1;
  Object.assign(follower, { matched: 0, trustedMatched: 0, applied: 0 });
  Object.assign(follower, { attempt, attemptMin: attempt, sentCommitted: 0 });
  resend(step, member);
}

function followerOf({ leader }: Raft, member: MemberIndex): Follower | undefined {
  return leader?.followers.find((follower) => follower.member === member);
}

/** Moves the committed and visible positions as far as the members' progress allows. */
export function advance(step: Step): void {
  const { actions, raft, view } = step;
  const { leader, log } = raft;
  if (leader === undefined) return;
  const last = log.entries.findLast(({ position }) => {
    return position <= raft.committed || isCommittable(step, leader, position);
  });
  raft.committed = Math.max(raft.committed, last?.position ?? 0);
  leader.visible = Math.max(leader.visible, reachedByMajority(step, leader, shownBy));
  leader.applied = Math.max(leader.applied, reachedByMajority(step, leader, appliedBy));
  if (!view.expectsEntry || leader.visible < raft.committed) announce(step);
  actions.push({ kind: 'progress' });
}

/** Returns the highest committed position that a majority has reached. */
function reachedByMajority(
  { raft, view }: Step,
  { followers, own }: Leader,
  positionOf: (member: Progress) => number,
): number {
  const majority = majorityOf(raft.id.members, view);
  // For a few members, counting is much cheaper than sorting.
  let highest = 0;
  for (let at = 0; at <= followers.length; at++) {
    const position = positionOf(followers[at] ?? own);
    if (position <= highest) continue;
    let count = Number(positionOf(own) >= position);
    for (const other of followers) if (positionOf(other) >= position) count += 1;
    if (count >= majority) highest = position;
  }
  return Math.min(highest, raft.committed);
}

function appliedBy({ applied }: Progress): number {
  return applied;
}

function isCommittable({ raft, view }: Step, leader: Leader, position: number): boolean {
  // An entry of an earlier term is committed only together with an entry of this term.
  if (termOf(position) !== raft.log.term) return false;
  const holders = new Map<MemberIndex, boolean>();
  if (leader.own.matched >= position) holders.set(raft.self, isTrusted(raft, view));
  for (const { matched, member, trustedMatched } of leader.followers) {
    if (matched >= position) holders.set(member, trustedMatched >= position);
  }
  return isMajority(raft.id.members, holders, view);
}

export function settle({ raft }: Step, released: number): void {
  if (raft.leader === undefined) return;
  const until = Math.min(raft.leader.applied, released);
  const last = raft.log.entries.findLast(({ position }) => position <= until);
  raft.settled = Math.max(raft.settled, last?.position ?? 0);
}

/** Whether no further member is going to apply the entry at `position` soon. */
export function isEverywhere(raft: Raft, position: number, view: View): boolean {
  const { followers, own } = raft.leader as Leader;
  if (own.applied < position) return false;
  return followers.every(({ applied, isFailing, member }) => {
    return applied >= position || isFailing || !isWorthSending(raft, member, view);
  });
}

/** Whether the follower has yet to confirm that the whole log is settled. */
function isBehind({ log }: Raft, { member, settled }: Follower, view: View): boolean {
  return settled < lastOf(log) && view.isPresent(member);
}

/** Returns which ticks the leader needs. Slow ticks suffice for followers that are away. */
export function paceOfLeader(raft: Raft, { followers }: Leader, view: View): Pace | undefined {
  if (raft.log.entries.length > 0) return 'fast';
  const behind = followers.filter((follower) => isBehind(raft, follower, view));
  const isDue = (each: Follower) =>
    each.sentSettled < raft.settled && isReceptive(raft, each, view);
  if (behind.some(isDue)) return 'fast';
  return behind.length > 0 ? 'slow' : undefined;
}

/** Whether a `flush` would send anything. */
export function hasNews(raft: Raft, view: View): boolean {
  const followers = raft.leader?.followers ?? [];
  return followers.some((each) => hasNewsFor(raft, each) && isReceptive(raft, each, view));
}

/** A new settled position alone waits for the next entry or tick. */
function hasNewsFor({ leader, log }: Raft, follower: Follower): boolean {
  return follower.sent < lastOf(log) || follower.sentCommitted < (leader as Leader).announced;
}

function isReceptive(raft: Raft, { member, pause, requests }: Follower, view: View): boolean {
  return requests < REQUESTS_MAX && pause === undefined && isWorthSending(raft, member, view);
}

/** A follower with a full disk gets entries only if the group needs it, to spare its reserve. */
function isWorthSending(raft: Raft, member: MemberIndex, view: View): boolean {
  if (!view.isAlive(member)) return false;
  if (!view.isDiskFull(member)) return true;
  const roomy = liveOthersOf(raft, view).filter((other) => !view.isDiskFull(other));
  return 1 + roomy.length < majorityOf(raft.id.members, view);
}

export function flush(step: Step): void {
  const { raft, view } = step;
  for (const follower of raft.leader?.followers ?? []) {
    while (hasNewsFor(raft, follower) && isReceptive(raft, follower, view)) send(step, follower);
  }
}

export function retry(step: Step, pace: Pace): void {
  const { raft, view } = step;
  for (const follower of raft.leader?.followers ?? []) {
    if (pace === 'slow' || follower.pause === 'fast') follower.pause = undefined;
    if (!isBehind(raft, follower, view) || !isReceptive(raft, follower, view)) continue;
    // The follower may have failed to apply an entry, or may have become trusted since.
    if (follower.requests === 0 || follower.sentSettled < raft.settled) send(step, follower);
  }
}

function send({ actions, raft, view }: Step, follower: Follower): void {
  const { committed, id, log, settled } = raft;
  const { previous, entries } = backlogOf(raft, follower, view);
  const maySkip = previous > follower.sent;
  assert(!maySkip || previous <= settled, 'only settled entries are skipped');
  const request: AppendRequest = {
    kind: 'log-append',
    keyspace: id.keyspace,
    members: id.members,
    term: log.term,
    previous,
    maySkip,
    epoch: epochOf(log),
    committed,
    settled,
    entries,
  };
  follower.sent = entries.at(-1)?.position ?? previous;
  follower.sentCommitted = committed;
  follower.sentSettled = settled;
  follower.requests += 1;
  actions.push({ kind: 'send', to: follower.member, request, attempt: follower.attempt });
}

function backlogOf({ log, settled }: Raft, { member, sent }: Follower, view: View): Backlog {
  const retained = sent < settled ? view.retainedAfter(sent, member) : undefined;
  const previous = Math.max(sent, settled);
  return retained ?? { previous, entries: entriesAfter(log.entries, previous) };
}
