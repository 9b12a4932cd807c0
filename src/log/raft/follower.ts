// The follower's side of replication: it stores and applies what the leader sends, and replies when
// both are durable.

import type { MemberIndex } from '../../dynamo/protocol/addressing.ts';
import type { AppendRequest } from '../../dynamo/protocol/messages/log-messages.ts';
import { bytesOf, LOG_BYTES_MAX, withLeadersEntries, withTerm } from './log-state.ts';
import { applyCommitted, changeLog, stepDown } from './member.ts';
import { mayAccept } from './offer.ts';
import type { Input, Step } from './state.ts';
import { isTrusted } from './trust.ts';
import { markedEntriesOf } from './visibility.ts';

export type Sender = Omit<Extract<Input, { kind: 'request' }>, 'request'>;

/** Returns whether a request of this term comes from the current leader, as far as is known. */
export function acceptLeader(step: Step, term: number, leader: MemberIndex): boolean {
  const { actions, raft } = step;
  if (term < raft.log.term) return false;
  stepDown(step, 'another member leads a later term');
  raft.seenTerm = Math.max(raft.seenTerm, term);
  actions.push({ kind: 'follow', leader });
  return true;
}

export function append(
  step: Step,
  request: AppendRequest,
  { from, isChecked, ticket }: Sender,
): void {
  const { actions, raft, view } = step;
  const isLeaders = acceptLeader(step, request.term, from);
  const isWanted = request.check === undefined || (isChecked && mayAccept(raft, request, view));
  const outcome = isLeaders && isWanted ? store(step, request) : 'mismatched';
  if (outcome === 'overloaded') {
    actions.push({ kind: 'reply', ticket, reply: undefined });
    return;
  }
  const isMatched = outcome === 'matched';
  raft.unanswered = raft.unanswered.concat([
    { ticket, isMatched, isTrusted: isTrusted(raft, view) },
  ]);
  applyCommitted(step);
  // A reply that waits for the committed entries reports them as applied, which saves a request.
  if (!raft.isApplying) answerAppends(step);
}

function store(step: Step, request: AppendRequest): 'matched' | 'mismatched' | 'overloaded' {
  const { actions, raft } = step;
  const { term, previous, entries, maySkip } = request;
  const next = withLeadersEntries(raft.log, request, raft.committed);
  if (next === undefined) {
    changeLog(step, withTerm(raft.log, term));
    return 'mismatched';
  }
  const isGrowing = !maySkip && entries.length > 0;
  if (isGrowing && bytesOf(markedEntriesOf(raft)) > 2 * LOG_BYTES_MAX) return 'overloaded';
  // What follows the sent entries in this log may be from another leader.
  const matched = entries.at(-1)?.position ?? previous;
  raft.settled = Math.max(raft.settled, Math.min(request.settled, matched));
  // A settled entry is committed, whichever committed position the leader has announced.
  raft.committed = Math.max(raft.committed, raft.settled, Math.min(request.committed, matched));
  if (next.base > raft.applied) {
    raft.applied = next.base;
    actions.push({ kind: 'skipped' });
  }
  changeLog(step, withTerm(next, term));
  return 'matched';
}

/** Even a request that changed nothing needs a sync, because it relies on earlier writes. */
export function answerAppends({ actions, raft }: Step): void {
  if (raft.unanswered.length === 0) return;
  const { applied, log } = raft;
  for (const { isMatched, isTrusted, ticket } of raft.unanswered) {
    const reply = { kind: 'log-appended', term: log.term, isTrusted, isMatched, applied } as const;
    actions.push({ kind: 'sync', input: { kind: 'reply-synced', ticket, reply } });
  }
  raft.unanswered = [];
}
