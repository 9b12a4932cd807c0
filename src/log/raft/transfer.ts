// Transfers the leadership to a chosen follower.
//
//   leader     stops proposing ─► the successor has the whole log ─► steps down, and nominates it
//   successor  asks for votes at once, without the pre-vote that loyal members would refuse
//
// The nomination is Raft's TimeoutNow. It only begins an election, so safety does not depend on it.
// If it is lost, the commands that the former leader forwards begin that election.
//
// Source: Ongaro: "Consensus: Bridging Theory and Practice" (2014), section 3.10.

import type { MemberIndex } from '../../dynamo/protocol/addressing.ts';
import { lastOf } from './log-state.ts';
import { stepDown } from './member.ts';
import type { Raft, Step, View } from './state.ts';

/** Whether this member leads, and the follower responds and has its whole log durably. */
export function maySucceed({ leader, log }: Raft, member: MemberIndex, view: View): boolean {
  const follower = leader?.followers.find((each) => each.member === member);
  if (follower === undefined || follower.isFailing || !view.isAlive(member)) return false;
  return follower.matched === lastOf(log);
}

export function transfer(step: Step, successor: MemberIndex, why: string): void {
  const { actions, raft, view } = step;
  if (!maySucceed(raft, successor, view)) return;
  actions.push({ kind: 'nominate', to: successor, term: raft.log.term });
  actions.push({ kind: 'follow', leader: successor });
  stepDown(step, why);
}
