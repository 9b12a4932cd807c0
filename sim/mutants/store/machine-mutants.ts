// Mutants of the rules that make the processes of a machine one failure domain.

import type { Mutant } from '../mutant.ts';

export const MACHINE_MUTANTS: readonly Mutant[] = [
  {
    name: 'each process of a machine may be a voter',
    file: 'src/cluster/topology/voters.ts',
    text: '(processes) => processes.slice(0, 1)',
    becomes: '(processes) => processes',
  },
];
