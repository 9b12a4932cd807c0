// The rule that says when clients get their replies. All functions are pure.
//
// A member _shows_ an entry if no plain request can use its copies as they were before the entry:
//
// - it has durably applied the entry, or
// - it has the entry durably in its log, and marks the keys of the entries that it has not applied.
//   Plain requests wait for a marked key (replication/replica/key-marks.ts).
//
// A committed entry is _visible_ when a majority shows it, because every read quorum and every
// write quorum then meets it. That is the moment of its commit.
//
// A member loses a mark if it skips the entry, and by then only a majority must have applied it. So
// marks stand in for a majority, but for no further copies. key-marks.ts protects the requests that
// are under way at that moment.

import { appendTo } from '../../base/lists/short-lists.ts';
import type { MemberIndex } from '../../dynamo/protocol/addressing.ts';
import type {
  MarkedIntent,
  TransactionId,
} from '../../dynamo/protocol/messages/commit-messages.ts';
import type { LogEntry } from '../../dynamo/protocol/messages/log-messages.ts';
import { countUpTo } from './log-state.ts';
import { majorityOf } from './majority.ts';
import type { Leader, Progress, Raft, View } from './state.ts';

/** Returns the entries whose keys this member marks. After a start, that is its whole log. */
export function markedEntriesOf({ applied, log }: Raft): LogEntry[] {
  return log.entries.slice(countUpTo(log.entries, applied));
}

const NO_INTENTS: readonly MarkedIntent[] = [];

/**
 * Returns the intents with writes that this member has logged, and whose ends it has not applied.
 */
export function markedIntentsOf({ applied, log }: Raft): readonly MarkedIntent[] {
  let marked: Map<TransactionId, MarkedIntent> | undefined;
  for (const { position, records } of log.entries) {
    if (records === undefined) continue;
    for (const record of records) {
      if (record.kind === 'end' && position <= applied) marked?.delete(record.id);
      const ending = record.kind === 'end' ? marked?.get(record.id) : undefined;
      if (ending !== undefined) ending.isEnding = true;
      if (record.kind !== 'intent' || record.writes.length === 0) continue;
      marked ??= new Map();
      marked.set(record.id, { intent: record, position, isEnding: false });
    }
  }
  return marked === undefined ? NO_INTENTS : [...marked.values()];
}

/** Returns the position up to which the member shows the leader's entries. */
export function shownBy({ applied, matched }: Progress): number {
  return Math.max(matched, applied);
}

/** Returns the members that have durably applied the entry at `position`. */
export function membersWith({ followers, own }: Leader, position: number): MemberIndex[] {
  let members = own.applied >= position ? [own.member] : [];
  for (const { applied, member } of followers)
    if (applied >= position) members = appendTo(members, member);
  return members;
}

/** Returns the members that show the entry at `position`. */
export function membersShowing({ followers, own }: Leader, position: number): MemberIndex[] {
  return [own, ...followers].flatMap((each) => (shownBy(each) >= position ? each.member : []));
}

/**
 * Returns the members that count as the copies of a visible entry, which are at least a majority.
 */
export function copiesOf({ id, leader }: Raft, position: number, view: View): MemberIndex[] {
  const { followers, own } = leader as Leader;
  let members = membersWith(leader as Leader, position);
  const majority = majorityOf(id.members, view);
  if (members.length >= majority) return members;
  for (let at = 0; at <= followers.length; at++) {
    const each = at === 0 ? own : followers[at - 1]!;
    const isMarking = each.applied < position && shownBy(each) >= position;
    if (isMarking && members.length < majority) members = appendTo(members, each.member);
  }
  return members;
}
