// Mutants that affect the ordering of commands that race on one key, and deletes that do not see
// the value they should remove.

import type { Mutant } from './mutant.ts';

const SUCCESSOR = 'src/causality/successor.ts';
const CHANGE = 'src/replication/replica/change.ts';

export const RACE_MUTANTS: readonly Mutant[] = [
  {
    name: 'an increment counts on top of a SET that raced with it',
    file: 'src/causality/counter.ts',
    text: 'base.node === NO_NODE || compareOrigins(origin, base) >= 0;',
    becomes: 'base !== undefined;',
  },
  {
    name: 'a put is written again on top of what was derived from it',
    file: SUCCESSOR,
    text: 'if (!isPut(base) && !isPut(sibling.deleted) && covers(',
    becomes: 'if ((sibling.origin !== undefined || !isPut(base)) && covers(',
  },
  {
    name: 'a key that was deleted and purged counts as unchanged',
    file: CHANGE,
    text: 'if (siblings.length === 0) return context.length === 0 || descends(context, known);',
    becomes: '',
  },
  {
    name: 'a delete that finds no value never writes a tombstone',
    file: 'src/replication/replica/replica.ts',
    text: "const decideOn = coverage === 'all' ? decide : decideOnStaleCopy;",
    becomes: 'const decideOn = decide;',
  },
];
