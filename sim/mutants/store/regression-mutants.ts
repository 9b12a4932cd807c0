// Bugs that the product once had, each found by one seed among hundreds. Any change to the wire
// protocol changes what a seed does, so a directed test replaces the seed.

import type { Mutant } from '../mutant.ts';

const CORRUPTION_REPAIR = 'src/dynamo/replication/repair/corruption-repair.ts';

export const REGRESSION_MUTANTS: readonly Mutant[] = [
  {
    name: 'a derived write is ordered by its own time',
    file: 'src/dynamo/causality/successor.ts',
    text: "write.origin = order === 'derived' ? derived :",
    becomes: 'write.origin = false ? derived :',
  },
  {
    name: 'a request that arrives twice is carried out twice',
    file: 'src/cluster/node/transport/request-deduplicator.ts',
    text: 'if (this.#later.has(name) || this.#earlier.has(name)) return false;',
    becomes: '',
  },
  {
    name: 'an older version or a purged key shows through a lost table',
    file: 'src/dynamo/replication/repair/slot-survey.ts',
    text: 'if (!this.#confirm(entry, witness)) rejected.add(nameOf(entry));',
    becomes: '',
  },
  {
    name: 'a flush drops later writes if another flush begins while it waits for the disk',
    file: 'src/dynamo/replication/replica/written-slots.ts',
    text: 'for (const record of this.#records) record.note(',
    becomes: 'for (const record of [...this.#records].slice(0, 1)) record.note(',
  },
  {
    name: 'a replica that is being rebuilt still counts after another answer is lost',
    file: 'src/dynamo/replication/quorum/read-quorum.ts',
    text: '[...this.#rebuilding, ...this.#trusted].filter(',
    becomes: 'this.#rebuilding.filter(',
  },
  {
    name: 'a node forgets a purged delete when it drops the empty slot for damage',
    file: CORRUPTION_REPAIR,
    text: "if (source === 'release' || !isEmpty) watermarks.lower(",
    becomes: 'watermarks.lower(',
  },
];
