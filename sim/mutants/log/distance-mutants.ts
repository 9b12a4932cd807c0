// Mutants of the rules that save round trips between data centers.

import type { Mutant } from '../mutant.ts';

const HOMES = 'src/log/leader/execution/batch-homes.ts';

export const DISTANCE_MUTANTS: readonly Mutant[] = [
  {
    name: 'a far command ignores a large write of its data center',
    file: HOMES,
    text: ' || !hasSeen(record, checked.context)',
    becomes: '',
  },
  {
    name: 'the undeclared keys of a far script are not checked in its data center',
    file: 'src/log/leader/write-set/batch-keys.ts',
    text: 'writeSet.usedKeys?.add(record);',
    becomes: '',
  },
  {
    name: 'the far members of a home check count for a near command',
    file: HOMES,
    text: 'far.size < this.#proposals.filter(needsCheck).length) return 0',
    becomes: 'far.size < this.#proposals.filter(needsCheck).length) return 1',
  },
  {
    name: 'less than half of a group checks a batch',
    file: 'src/log/raft/majority.ts',
    text: 'members.length - majority(members.length) + 1',
    becomes: 'members.length - majority(members.length)',
  },
  {
    name: 'the node of a far client does not wait for its local copies',
    file: 'src/log/leader/routing/forwarding.ts',
    text: 'if (written.length === 0) return undefined;',
    becomes: 'return undefined;',
  },
  {
    name: 'a near read overtakes the entry that it has seen',
    file: 'src/log/leader/leadership/logged-batches.ts',
    text: 'Math.max(reads.highestPosition, reads.overlayPosition) > log.visible',
    becomes: 'false',
  },
];
