// Lets a write take one round trip. A majority must check the keys that an entry rests on before
// any log has that entry, because a later leader may commit whatever a log has. In a group of
// three, the leader and one follower are that majority. So the leader _offers_ the entry together
// with its check, and logs it only after a follower has:
//
//   offered ──a follower has checked and logged it──► accepted: the leader logs the entry
//      └─────a follower refuses it, or fails────────► withdrawn: the leader logs an empty entry
//
// The first response decides, so no timer is needed. Both followers sync at the same time, and
// their responses commit the entry. If the second response is late, the leader's sync does.
//
// The other follower may have logged a withdrawn entry. The empty entry has the same predecessor
// and a higher position, so it replaces that entry and wins every election against it. Until the
// empty entry is committed, a later leader may still commit the withdrawn entry.

import { assert } from '../../base/assert.ts';
import type {
  AppendReply,
  AppendRequest,
  EntryCheck,
  LogEntry,
} from '../../dynamo/protocol/messages/log-messages.ts';
import { isReceptive, mayExecute, NO_ITEMS, propose, sendAppend } from './leader.ts';
import { lastOf } from './log-state.ts';
import type { Leader, Raft, Send, Step, View } from './state.ts';
import { isTrusted } from './trust.ts';

/** Whether this member leads, and its check and the check of either follower are a majority. */
export function mayOffer(raft: Raft, view: View): boolean {
  const { leader, log } = raft;
  if (leader?.followers.length !== 2 || leader.offered !== undefined) return false;
  for (const follower of leader.followers) {
    const isKeepingUp = follower.sent === lastOf(log) && !follower.isFailing;
    if (!isKeepingUp || !isReceptive(raft, follower, view)) return false;
  }
  return mayExecute(raft) && isTrusted(raft, view);
}

export function offer(step: Step, entry: LogEntry, check: EntryCheck): void {
  const { raft, view } = step;
  assert(mayOffer(raft, view), 'an offer goes to both followers of a group of three');
  const leader = raft.leader as Leader;
  const backlog = { previous: lastOf(raft.log), entries: [entry] };
  leader.offered = entry;
  for (const follower of leader.followers) sendAppend(step, follower, backlog, check);
}

/** Whether a follower may log an offered entry whose keys are current in its copies. */
export function mayAccept(raft: Raft, { previous }: AppendRequest, view: View): boolean {
  // An offer that arrives late must not replace the entry that has withdrawn it.
  return previous === lastOf(raft.log) && isTrusted(raft, view);
}

/** Whether the request carries the offer that is undecided. */
export function isOpenOffer({ leader }: Raft, { request }: Send): boolean {
  if (leader?.offered === undefined || request.kind !== 'log-append') return false;
  return request.entries[0]?.position === leader.offered.position;
}

/** Decides the offer if this is the first response to it. */
export function decideOffer(step: Step, sent: Send, reply: AppendReply | undefined): void {
  const { actions, raft } = step;
  if (!isOpenOffer(raft, sent) || (reply !== undefined && reply.term > raft.log.term)) return;
  const leader = raft.leader as Leader;
  const offered = leader.offered as LogEntry;
  const { epoch, position } = offered;
  const isAccepted = reply?.isMatched === true;
  leader.offered = undefined;
  for (const follower of leader.followers) {
    // The confirmation of a withdrawn entry says nothing about the leader's log.
    if (!isAccepted) follower.attemptMin = ++follower.attempt;
    else if (follower.sent === lastOf(raft.log)) follower.sent = position;
  }
  const entry = isAccepted ? offered : { position: position + 1, epoch, items: NO_ITEMS };
  actions.push({ kind: 'offer-decided', entry, acceptor: isAccepted ? sent.to : undefined });
  propose(step, entry);
}
