// What a member does in every role: it changes its log, applies committed entries, and steps down.

import type { MemberIndex } from '../../dynamo/protocol/addressing.ts';
import { findSettleLimit } from '../commit/open-records.ts';
import { countUpTo, type LogState, trimmedTo } from './log-state.ts';
import type { Raft, Step, View } from './state.ts';

/** Returns the highest term in which this member cannot help to elect a leader. */
export function promisedBy({ log }: Raft, { fence }: View): number {
  return Math.max(log.term, fence);
}

/** Returns the other members that seem alive. */
export function liveOthersOf({ id, self }: Raft, view: View): MemberIndex[] {
  return id.members.filter((member) => member !== self && view.isAlive(member));
}

/** Replaces the log, without the entries that are settled and applied. */
export function changeLog(step: Step, next: LogState): void {
  const { raft } = step;
  if (next.term > raft.log.term) stepDown(step, 'a later term has begun');
  raft.log = trimmedTo(next, findTrimLimit(raft, next));
}

/** A member keeps a record, and thus its marks, until it has applied its end or its repetition. */
export function findTrimLimit(raft: Raft, { entries }: LogState): number {
  return Math.min(raft.settled, findSettleLimit(entries, raft.applied));
}

export function stepDown({ actions, raft }: Step, why: string): void {
  if (raft.leader === undefined) return;
  raft.leader = undefined;
  actions.push({ kind: 'stepped-down', why });
}

export function applyCommitted({ actions, raft }: Step): void {
  const { applied, committed, isApplying, log } = raft;
  if (isApplying) return;
  const from = countUpTo(log.entries, applied);
  const to = countUpTo(log.entries, committed);
  if (from === to) return;
  raft.isApplying = true;
  actions.push({ kind: 'apply', entries: log.entries.slice(from, to) });
}
