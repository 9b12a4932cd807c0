// Mutants of the leadership transfer. None of them is unsafe, but each causes pauses or errors.

import type { Mutant } from '../mutant.ts';

export const LEADER_TRANSFER_MUTANTS: readonly Mutant[] = [
  {
    name: 'a follower is nominated before it has the whole log',
    file: 'src/log/raft/transfer.ts',
    text: 'return follower.matched === lastOf(log);',
    becomes: 'return true;',
  },
  {
    name: 'a late nomination skips the pre-vote',
    file: 'src/log/raft/election.ts',
    text: 'nominatedIn === Math.max(log.term, seenTerm)',
    becomes: 'nominatedIn !== undefined',
  },
];
