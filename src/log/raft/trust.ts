// The rules for a member whose disk is new, rolled back or damaged. It may have forgotten a promise
// or an entry that others rely on, so it is untrusted (majority.ts) until every other member has
// reported its term and the end of its log. A candidate that obtained a promise from this member
// has promised that term itself, and a leader that counted its entry has that entry or a later log.
//
// The member then votes for no log that is older than the reported logs, and has even an idle group
// elect a leader, so that it catches up. A leader that reports forgets what the member had
// confirmed.

import type { MemberIndex } from '../../dynamo/protocol/addressing.ts';
import { isUpToDate, type LogState, lastOf, withTerm } from './log-state.ts';
import { majorityOf } from './majority.ts';
import { changeLog, stepDown } from './member.ts';
import type { Raft, Report, Step, View } from './state.ts';

export function isTrusted({ unheard }: Raft, view: View): boolean {
  for (const member of unheard) if (view.isPresent(member)) return false;
  return true;
}

/**
 * Whether this member may vote for a log that ends at `last`. If an election needs all remaining
 * members, a log that this member has lost does not matter, because nobody else may have it either.
 */
export function isElectable({ id: { members }, log }: Raft, last: number, view: View): boolean {
  const present = members.filter((member) => view.isPresent(member));
  const needsAll = present.length <= majorityOf(members, view);
  return isUpToDate(needsAll ? { ...log, lost: 0 } : log, last);
}

export function reportOf(log: LogState): Report {
  return { term: log.term, last: Math.max(lastOf(log), log.lost) };
}

export function adoptReport(step: Step, from: MemberIndex, { last, term }: Report): void {
  const { raft } = step;
  const log = withTerm(raft.log, term);
  changeLog(step, last > log.lost ? { ...log, lost: last } : log);
  raft.unheard = raft.unheard.filter((member) => member !== from);
}

export function distrust(step: Step): void {
  const { raft } = step;
  raft.unheard = raft.id.members.filter((member) => member !== raft.self);
  stepDown(step, 'its disk was rolled back');
}
