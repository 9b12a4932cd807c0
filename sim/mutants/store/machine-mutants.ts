// Mutants of the rules that make the processes of a machine one failure domain.

import type { Mutant } from '../mutant.ts';

export const MACHINE_MUTANTS: readonly Mutant[] = [
  {
    name: 'a process joins on a host of its own',
    file: 'src/topology/steps.ts',
    text: '{ ...withKnownPlacement(topology, member), number }',
    becomes: '{ ...member, number }',
  },
  {
    name: 'a machine renames its host without its further processes',
    file: 'src/topology/steps.ts',
    text: 'return { ...member, capacity, host, ',
    becomes: 'return { ...member, capacity, ',
  },
  {
    name: 'each process of a machine may be a voter',
    file: 'src/topology/voters.ts',
    text: '(processes) => processes.slice(0, 1)',
    becomes: '(processes) => processes',
  },
  {
    name: 'a machine is declared lost while a further process runs',
    file: 'src/node/control/members/member-changes.ts',
    text: 'return !verdicts.includes(false);',
    becomes: 'return verdicts.includes(true);',
  },
  {
    name: 'a reservation to stop covers only one process of a machine',
    file: 'src/node/control/members/stop-advice.ts',
    text: '[...holders].flatMap((member) => map.processesOf(member))',
    becomes: 'holders',
  },
];
