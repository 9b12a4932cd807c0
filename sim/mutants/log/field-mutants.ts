// Mutants of the expiry of hash fields.

import type { Mutant } from '../mutant.ts';

export const FIELD_MUTANTS: readonly Mutant[] = [
  {
    name: 'a new expiry may lie among those of expired fields',
    file: 'src/parts/datatypes/expiring-fields.ts',
    text: 'expiredCount > 0 && wantedMs < nextMs',
    becomes: 'false',
  },
];
