// Mutants of the conditions: "Healthy" must be true, and safe-to-stop must be safe.

import type { Mutant } from '../mutant.ts';

export const CONDITION_MUTANTS: readonly Mutant[] = [
  {
    name: 'a member with an unusable disk counts as a copy for a stop',
    file: 'src/node/control/members/stop-advice.ts',
    text: 'if (kind !== undefined) return describeReported(kind, name).problem;',
    becomes: '',
  },
  {
    name: 'two members with a broken link count as copies for a stop',
    file: 'src/node/control/members/stop-advice.ts',
    text: '.filter((peer) => staying.includes(peer));',
    becomes: '.filter(() => false);',
  },
  {
    name: 'all nodes give up their clients if all disks are unusable',
    file: 'src/node/conditions/condition-list.ts',
    text: 'return live.some(isFit) ? reason : undefined;',
    becomes: 'return reason;',
  },
];
