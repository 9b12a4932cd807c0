// Mutants of the rules for copied disks, and for clusters at each other's addresses.

import type { Mutant } from '../mutant.ts';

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
    name: 'a branch of a cluster claims a member of its original',
    file: 'src/cluster/node/identity/foreign-clusters.ts',
    text: 'haveSameOrigin(identity.uuid, clusterUuid && uuidFromBytes(clusterUuid))',
    becomes: 'false',
  },
];
