// Mutants of the creation, alteration, swap and drop of keyspaces.

import type { Mutant } from '../mutant.ts';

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
    file: 'src/node/control/keyspaces/keyspace-eraser.ts',
    text: '!(await flush(number, isWanted)) || ',
    becomes: '',
  },
  {
    name: 'databases are swapped while their commands run',
    file: 'src/node/control/keyspaces/database-swapper.ts',
    text: 'servers.databaseUsers?.isDrained() ?? true',
    becomes: 'true',
  },
  {
    name: 'databases are swapped without a member that does not respond',
    file: 'src/node/control/keyspaces/database-swapper.ts',
    text: '(response ? []',
    becomes: '(response !== false ? []',
  },
  {
    name: 'a leader that has missed a swap checks the rights to the other database',
    file: 'src/commands/permissions.ts',
    text: 'transaction?.database ?? ',
    becomes: '',
  },
];
