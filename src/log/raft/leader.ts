// The leader's side of replication: it appends entries, sends them to the followers, and decides
// when an entry is committed, visible and settled (state.ts).
//
// The replies to clients do not wait for an entry to be applied. So a leader that expects another
// entry announces a commit together with that entry, and each member then applies the one and logs
// the other with a single sync.

import { assert } from '../../base/assert.ts';
import { firstPositionOf, termOf } from '../../dynamo/causality/position.ts';
import type { MemberIndex } from '../../dynamo/protocol/addressing.ts';
import type {
  AppendReply,
  AppendRequest,
  EntryCheck,
  LogEntry,
} from '../../dynamo/protocol/messages/log-messages.ts';
import { bytesOf, countUpTo, entriesAfter, epochOf, lastOf, withEntry } from './log-state.ts';
import { majorityOf, Tally } from './majority.ts';
import { applyCommitted, changeLog, liveOthersOf, stepDown } from './member.ts';
import { awaitsNeighbour, countReturnTicks, endAtNeighbour } from './returning-followers.ts';
import type {
  Backlog,
  Follower,
  Leader,
  OwnSynced,
  Pace,
  Raft,
  Send,
  Step,
  View,
} from './state.ts';
import { isTrusted } from './trust.ts';
import { shownBy } from './visibility.ts';

/** Maximum number of unanswered requests to one follower. */
const REQUESTS_MAX = 4;
/**
 * A far follower gets more requests as long as they are small, because an entry would otherwise
 * wait for a long round trip before it leaves.
 */
const FAR_LIMITS = { requests: 192, bytes: 1024 * 1024 };
const PROGRESS = { kind: 'progress' } as const;
export const NO_ITEMS = Buffer.alloc(0);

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
    requestBytes: 0,
    hasOffer: false,
    attempt: 0,
    attemptMin: 0,
    isFailing: false,
    pause: undefined,
  });
  const followers = id.members.filter((member) => member !== self).map(createFollower);
  const own = { member: self, matched: 0, applied: 0 };
  raft.leader = {
    visible: settled,
    applied: settled,
    announced: raft.committed,
    offered: undefined,
    own,
    followers,
  };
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
  assert(step.raft.leader?.offered === undefined, 'no entry follows an undecided offer');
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

export function noteSynced(step: Step, synced: OwnSynced): void {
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
  follower.requestBytes = Math.max(0, follower.requestBytes - bytesOf(entries));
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
  for (const follower of leader?.followers ?? []) if (follower.member === member) return follower;
  return undefined;
}

/** Moves the committed and visible positions as far as the members' progress allows. */
export function advance(step: Step): void {
  const { actions, raft, view } = step;
  const { leader, log } = raft;
  if (leader === undefined) return;
  for (let at = log.entries.length - 1; at >= 0; at--) {
    const entry = log.entries[at] as LogEntry;
    if (entry.position <= raft.committed) break;
    if (isCommittable(step, leader, entry)) raft.committed = entry.position;
  }
  followMajority(step, leader);
  if (!view.expectsEntry || leader.visible < raft.committed) announce(step);
  actions.push(PROGRESS);
}

/** Finds the highest committed positions that a majority shows, and that it has applied. */
function followMajority({ raft, view }: Step, leader: Leader): void {
  const { followers, own } = leader;
  const majority = majorityOf(raft.id.members, view);
  // For a few members, counting is much cheaper than sorting.
  for (let at = 0; at <= followers.length; at++) {
    const member = at < followers.length ? followers[at]! : own;
    const shown = Math.min(shownBy(member), raft.committed);
    const applied = Math.min(member.applied, raft.committed);
    let showingCount = Number(shownBy(own) >= shown);
    let appliedCount = Number(own.applied >= applied);
    for (const other of followers) {
      if (shownBy(other) >= shown) showingCount += 1;
      if (other.applied >= applied) appliedCount += 1;
    }
    if (showingCount >= majority && shown > leader.visible) leader.visible = shown;
    if (appliedCount >= majority && applied > leader.applied) leader.applied = applied;
  }
}

function isCommittable({ raft, view }: Step, leader: Leader, { position }: LogEntry): boolean {
  // An entry of an earlier term is committed only together with an entry of this term.
  if (termOf(position) !== raft.log.term) return false;
  // The leaseholder answers alone, so it must mark the keys before anybody sees them.
  const { leaseholder } = view;
  if (leaseholder !== undefined && !isLoggedBy(leader, leaseholder, position)) return false;
  const holders = new Tally();
  if (leader.own.matched >= position) holders.add(isTrusted(raft, view));
  else holders.addMissing(raft.self, view);
  for (const { matched, member, trustedMatched } of leader.followers) {
    if (matched >= position) holders.add(trustedMatched >= position);
    else holders.addMissing(member, view);
  }
  return holders.isMajority(raft.id.members, view);
}

export function isLoggedBy({ followers }: Leader, member: MemberIndex, position: number): boolean {
  return followers.some((each) => each.member === member && each.matched >= position);
}

export function settle({ raft }: Step, released: number): void {
  if (raft.leader === undefined) return;
  const { entries } = raft.log;
  const count = countUpTo(entries, Math.min(raft.leader.applied, released));
  if (count > 0) raft.settled = Math.max(raft.settled, entries[count - 1]!.position);
}

/** Whether the follower has yet to confirm that the whole log is settled. */
function isBehind({ log }: Raft, { member, settled }: Follower, view: View): boolean {
  return settled < lastOf(log) && view.isPresent(member);
}

/** Returns which ticks the leader needs. Slow ticks suffice for followers that are away. */
export function paceOfLeader(raft: Raft, { followers }: Leader, view: View): Pace | undefined {
  if (raft.log.entries.length > 0) return 'fast';
  let pace: Pace | undefined;
  for (const follower of followers) {
    if (!isBehind(raft, follower, view)) continue;
    if (follower.sentSettled < raft.settled && isReceptive(raft, follower, view)) return 'fast';
    pace = 'slow';
  }
  return pace;
}

/** Whether a `flush` would send anything. */
export function hasUnsentMessages(raft: Raft, view: View): boolean {
  if (raft.leader === undefined) return false;
  for (const each of raft.leader.followers) {
    if (hasUnsentMessagesFor(raft, each) && isReceptive(raft, each, view)) return true;
  }
  return false;
}

/** A new settled position alone waits for the next entry or tick. */
function hasUnsentMessagesFor({ leader, log }: Raft, follower: Follower): boolean {
  return follower.sent < lastOf(log) || follower.sentCommitted < (leader as Leader).announced;
}

export function isReceptive(raft: Raft, follower: Follower, view: View, windows = 1): boolean {
  const { member, pause } = follower;
  if (pause !== undefined || !hasRoom(follower, view, windows)) return false;
  if (needsProbe(follower, view)) return false;
  return isWorthSending(raft, member, view) && !awaitsNeighbour(raft, follower, view);
}

/** A far follower that has failed may hang, so no entries cross the link until it has replied. */
function needsProbe({ isFailing, member }: Follower, view: View): boolean {
  return isFailing && view.isFar?.(member) === true;
}

function hasRoom(follower: Follower, view: View, windows: number): boolean {
  const { member, requestBytes, requests } = follower;
  if (requests < windows * REQUESTS_MAX) return true;
  if (!view.isFar?.(member)) return false;
  return requests < windows * FAR_LIMITS.requests && requestBytes < windows * FAR_LIMITS.bytes;
}

/** A follower with a full disk gets entries only if the group needs it, to spare its reserve. */
function isWorthSending(raft: Raft, member: MemberIndex, view: View): boolean {
  if (!view.isAlive(member)) return false;
  if (!view.rejectsWrites(member)) return true;
  let roomyCount = 1;
  for (const other of liveOthersOf(raft, view)) if (!view.rejectsWrites(other)) roomyCount += 1;
  return roomyCount < majorityOf(raft.id.members, view);
}

export function flush(step: Step): void {
  const { raft, view } = step;
  for (const follower of raft.leader?.followers ?? []) {
    while (hasUnsentMessagesFor(raft, follower) && isReceptive(raft, follower, view))
      sendWithNeighbours(step, follower);
  }
}

/**
 * Equal requests cross the link to another data center once. So the followers there keep the pace
 * of the fastest, unless they are a whole window behind it.
 */
function sendWithNeighbours(step: Step, follower: Follower): void {
  const { raft, view } = step;
  const { member, sent } = follower;
  send(step, follower);
  for (const other of (raft.leader as Leader).followers) {
    if (other === follower || other.sent !== sent) continue;
    if (!view.areFarNeighbours?.(member, other.member)) continue;
    if (hasUnsentMessagesFor(raft, other) && isReceptive(raft, other, view, 2)) send(step, other);
  }
}

export function retry(step: Step, pace: Pace): void {
  const { raft, view } = step;
  for (const follower of raft.leader?.followers ?? []) {
    if (pace === 'slow' || follower.pause === 'fast') follower.pause = undefined;
    if (pace === 'slow') countReturnTicks(raft, follower, view);
  }
  for (const follower of raft.leader?.followers ?? []) {
    if (!isBehind(raft, follower, view)) continue;
    if (needsProbe(follower, view)) probe(step, follower);
    if (!isReceptive(raft, follower, view)) continue;
    // The next `flush` sends the backlog of a returning follower, together with its neighbours.
    if (follower.returnTicks && follower.sent < raft.settled) continue;
    // The follower may have failed to apply an entry, or may have become trusted since.
    if (follower.requests === 0 || follower.sentSettled < raft.settled) send(step, follower);
  }
}

/** Sends an append without entries, unless the follower has yet to answer a request. */
function probe(step: Step, follower: Follower): void {
  const { raft, view } = step;
  if (follower.requests > 0 || follower.pause !== undefined) return;
  if (!isWorthSending(raft, follower.member, view)) return;
  const { previous } = backlogOf(raft, follower, view);
  sendAppend(step, follower, { previous, entries: [] }, undefined);
  follower.sent = previous;
}

function send(step: Step, follower: Follower): void {
  const backlog = endAtNeighbour(step, follower, backlogOf(step.raft, follower, step.view));
  sendAppend(step, follower, backlog, undefined);
  follower.sent = backlog.entries.at(-1)?.position ?? backlog.previous;
}

export function sendAppend(
  { actions, raft }: Step,
  follower: Follower,
  { entries, previous }: Backlog,
  check: EntryCheck | undefined,
): void {
  const { committed, id, log, settled } = raft;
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
    check,
  };
  follower.sentCommitted = committed;
  follower.sentSettled = settled;
  follower.requests += 1;
  follower.requestBytes += bytesOf(entries);
  actions.push({ kind: 'send', to: follower.member, request, attempt: follower.attempt });
}

function backlogOf({ log, settled }: Raft, { member, sent }: Follower, view: View): Backlog {
  const retained = sent < settled ? view.retainedAfter(sent, member) : undefined;
  const previous = Math.max(sent, settled);
  return retained ?? { previous, entries: entriesAfter(log.entries, previous) };
}
