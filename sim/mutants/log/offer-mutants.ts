// Mutants of the offers that carry an entry together with its check.

import type { Mutant } from '../mutant.ts';

const CORE = 'src/log/raft/offer.ts';
const BATCH = 'src/log/leader/execution/batch.ts';
const RESPONDER = 'src/log/leader/check/check-responder.ts';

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
    text: 'checkers.length + 2 < intersectingCountOf(id.members)',
    becomes: 'false',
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
    name: 'a follower accepts an offer after the expiry of its key',
    file: RESPONDER,
    text: 'return mayConfirmRun(check.expiresAt, nowMs);',
    becomes: 'return true;',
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
];
