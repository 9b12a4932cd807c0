// Mutants of the offers that carry an entry together with its check, and of held commits.

import type { Mutant } from '../mutant.ts';

const CORE = 'src/raft/offer.ts';
const BATCH = 'src/leader/execution/batch.ts';
const RESPONDER = 'src/leader/check/check-responder.ts';
const OFFERS = 'src/leader/leadership/offers.ts';

export const OFFER_MUTANTS: readonly Mutant[] = [
  {
    name: 'a leader logs an offer that a follower has refused',
    file: CORE,
    text: 'reply?.isMatched === true',
    becomes: 'true',
  },
  {
    name: 'a late offer replaces its withdrawal',
    file: CORE,
    text: 'previous === lastOf(raft.log) && ',
    becomes: '',
  },
  {
    name: 'a follower with a lost disk accepts an offer',
    file: CORE,
    text: 'lastOf(raft.log) && isTrusted(raft, view)',
    becomes: 'lastOf(raft.log)',
  },
  {
    name: 'a group of five gets offers',
    file: CORE,
    text: 'leader?.followers.length !== 2',
    becomes: 'leader === undefined',
  },
  {
    name: 'a withdrawal takes the position of the offered entry',
    file: CORE,
    text: 'position: position + 1,',
    becomes: 'position,',
  },
  {
    name: 'a follower accepts an offer that has missed a write',
    file: RESPONDER,
    text: "nowMs) !== 'seen') return false",
    becomes: "nowMs) === 'on-disk') return false",
  },
  {
    name: 'a follower accepts an offer for a slot that it is rebuilding',
    file: RESPONDER,
    text: 'if (context.rebuild.isRebuilding(item.key)) return false;',
    becomes: '',
  },
  {
    name: 'a follower accepts an offer after the expiry of its key',
    file: RESPONDER,
    text: 'return mayConfirmRun(check.expiresAt, nowMs);',
    becomes: 'return true;',
  },
  {
    name: 'an offer leaves no expiry mark on its leader',
    file: 'src/leader/execution/batch-expiries.ts',
    text: 'replica.expiryMarks.add(span.of(record.at));\n      earliest',
    becomes: 'span.of(record.at);\n      earliest',
  },
  {
    name: 'a batch runs again before its withdrawal is committed',
    file: OFFERS,
    text: 'if (this.#leader.group.raft.committed < offer.withdrawal.position) return undefined;',
    becomes: '',
  },
  {
    name: 'a follower of the previous release gets an offer',
    file: OFFERS,
    text: '!context.view.hasRelease(OFFERS_RELEASE)',
    becomes: 'false',
  },
  {
    name: 'an offer rests on a tentative put',
    file: BATCH,
    text: ' || reads.hasTentative ||',
    becomes: ' ||',
  },
  {
    name: 'an offer rests on a write that a crash can undo',
    file: BATCH,
    text: ' || !reads.isDurable) return false',
    becomes: ') return false',
  },
  {
    name: 'an offer serves a blocked command',
    file: BATCH,
    text: ' || run.wakeups !== undefined',
    becomes: '',
  },
  {
    name: 'a large transaction may lock the keys of an offer',
    file: BATCH,
    text: 'large.isAnyRunning || ',
    becomes: '',
  },
  {
    name: 'one follower checks an offer although R needs both',
    file: BATCH,
    text: 'isMetByMajority(context.view, this.#need, group) && ',
    becomes: '',
  },
  {
    name: 'a leader holds a commit for which a request waits',
    file: 'src/leader/leadership/executor.ts',
    text: 'this.#heldCommit.isRequested || ',
    becomes: '',
  },
];
