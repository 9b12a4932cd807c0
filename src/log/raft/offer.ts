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
// In a larger group, the followers near the leader check the keys first. The offer goes to the
// other followers if any of them completes a set of members that meets every majority.
//
// Another follower may have logged a withdrawn entry. The empty entry has the same predecessor
// and a higher position, so it replaces that entry and wins every election against it. Until the
// empty entry is committed, a later leader may still commit the withdrawn entry.

import { assert } from '../../base/assert.ts';
import type { MemberIndex } from '../../dynamo/protocol/addressing.ts';
import type {
  AppendReply,
  AppendRequest,
  LogEntry,
} from '../../dynamo/protocol/messages/log-messages.ts';
import { isReceptive, mayExecute, NO_ITEMS, propose, sendAppend } from './leader.ts';
import { lastOf } from './log-state.ts';
import { intersectingCountOf } from './majority.ts';
import type { Follower, Input, Leader, Raft, Send, Step, View } from './state.ts';
import { isTrusted } from './trust.ts';

/**
 * Whether this member leads, and its check, those of the `checkers` and that of any other follower
 * meet every majority.
 */
export function mayOffer(raft: Raft, view: View, checkers: readonly MemberIndex[] = []): boolean {
  const { id, leader } = raft;
  if (leader === undefined || leader.offered !== undefined) return false;
  if (checkers.length + 2 < intersectingCountOf(id.members)) return false;
  // With one receiver, the leader's sync follows that of the receiver. It pays only across a link.
  const receiversMin = checkers.length > 0 ? 1 : 2;
  if (listReceivers(raft, view, checkers).length < receiversMin) return false;
  return mayExecute(raft) && isTrusted(raft, view);
}

/** Returns the followers that have not checked the entry, and have been sent the whole log. */
function listReceivers(raft: Raft, view: View, checkers: readonly MemberIndex[]): Follower[] {
  return (raft.leader as Leader).followers.filter((follower) => {
    const isKeepingUp = follower.sent === lastOf(raft.log) && !follower.isFailing;
    return isKeepingUp && isReceptive(raft, follower, view) && !checkers.includes(follower.member);
  });
}

export function offer(step: Step, input: Extract<Input, { kind: 'offer' }>): void {
  const { raft, view } = step;
  const { check, checkers = [], entry } = input;
  assert(mayOffer(raft, view, checkers), 'each receiver of an offer completes its check');
  const backlog = { previous: lastOf(raft.log), entries: [entry] };
  (raft.leader as Leader).offered = entry;
  for (const follower of listReceivers(raft, view, checkers)) {
    follower.hasOffer = true;
    sendAppend(step, follower, backlog, check);
  }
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
    else if (follower.hasOffer && follower.sent === lastOf(raft.log)) follower.sent = position;
    follower.hasOffer = false;
  }
  const entry = isAccepted ? offered : { position: position + 1, epoch, items: NO_ITEMS };
  actions.push({ kind: 'offer-decided', entry, acceptor: isAccepted ? sent.to : undefined });
  propose(step, entry);
}
