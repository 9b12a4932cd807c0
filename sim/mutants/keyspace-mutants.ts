// Mutants of the creation, alteration and drop of keyspaces.

import type { Mutant } from './mutant.ts';

export const KEYSPACE_MUTANTS: readonly Mutant[] = [
  {
    name: 'new quorums apply without a migration',
    file: 'src/topology/keyspace-steps.ts',
    text: 'isPinned ? served : undefined',
    becomes: 'undefined',
  },
  {
    name: 'a change of R needs no handover',
    file: 'src/replication/repair/handover.ts',
    text: 'areSame && haveSameLevels(otherSide.keyspace, keyspace)',
    becomes: 'areSame',
  },
  {
    name: 'the number of a dropped keyspace is freed without a flush',
    file: 'src/node/control/keyspace-eraser.ts',
    text: '!(await flush(number, isWanted)) || ',
    becomes: '',
  },
];
