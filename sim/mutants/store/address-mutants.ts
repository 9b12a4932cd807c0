// Mutants of the rules for copied disks, and for clusters at each other's addresses.

import type { Mutant } from '../mutant.ts';

const LEFT_BEHIND = 'src/cluster/node/identity/left-behind.ts';
const VERDICT = 'src/cluster/node/identity/move-verdict.ts';

export const ADDRESS_MUTANTS: readonly Mutant[] = [
  {
    name: 'a directory at a new address takes part without admission',
    file: 'src/cluster/node/identity/last-address.ts',
    text: 'return last.peerAddress === peerAddress ? undefined : last;',
    becomes: 'return undefined;',
  },
  {
    name: 'a copy ignores its running original',
    file: VERDICT,
    text: 'if (originalAt !== undefined)',
    becomes: 'if (false)',
  },
  {
    name: 'an outdated copy does not wait for its original',
    file: VERDICT,
    text: 'isOutdated && facts.answeredMs < ORIGINAL_MS',
    becomes: 'false',
  },
  {
    name: 'a copy is admitted while the members reach its original',
    file: VERDICT,
    text: 'if (takenAt !== undefined)',
    becomes: 'if (false)',
  },
  {
    name: 'a disk that has worked with copies is admitted',
    file: VERDICT,
    text: 'hasDiverged && isAhead',
    becomes: 'false',
  },
  {
    name: 'copied files pass for a member in a rolling change of the list',
    file: VERDICT,
    text: 'isOutdated || facts.isCopied',
    becomes: 'isOutdated',
  },
  {
    name: 'a moved node follows any branch with its origin',
    file: 'src/cluster/node/identity/lineage.ts',
    text: 'if (identity.has(parent)) return true;',
    becomes: 'return true;',
  },
  {
    name: 'a member follows copies that do not expect it',
    file: LEFT_BEHIND,
    text: 'if (!introduction.expectsReceiver) return false;',
    becomes: '',
  },
  {
    name: 'a member follows copies without waiting for their originals',
    file: LEFT_BEHIND,
    text: 'return nowMs >= this.#dueMs;',
    becomes: 'return true;',
  },
  {
    name: 'a member follows copies while it reaches an original',
    file: LEFT_BEHIND,
    text: ' || this.#mayReachOriginal(answer)',
    becomes: '',
  },
  {
    name: 'a branch of a cluster claims a member of its original',
    file: 'src/cluster/node/identity/foreign-clusters.ts',
    text: 'haveSameOrigin(identity.uuid, clusterUuid && uuidFromBytes(clusterUuid))',
    becomes: 'false',
  },
];
