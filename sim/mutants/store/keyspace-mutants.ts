// Mutants of the swap of databases.

import type { Mutant } from '../mutant.ts';

export const KEYSPACE_MUTANTS: readonly Mutant[] = [
  {
    name: 'databases are swapped while their commands run',
    file: 'src/cluster/node/control/keyspaces/database-swapper.ts',
    text: 'servers.databaseUsers?.isDrained() ?? true',
    becomes: 'true',
  },
  {
    name: 'databases are swapped without a member that does not respond',
    file: 'src/cluster/node/control/keyspaces/database-swapper.ts',
    text: '(response ? []',
    becomes: '(response !== false ? []',
  },
];
