// Mutants of the rules for copied disks, and for clusters at each other's addresses.

import type { Mutant } from '../mutant.ts';

const GUARD = 'src/node/identity/address-guard.ts';
const VERDICT = 'src/node/identity/move-verdict.ts';

export const ADDRESS_MUTANTS: readonly Mutant[] = [
  {
    name: 'a directory at a new address takes part without admission',
    file: 'src/node/identity/last-address.ts',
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
    name: 'a refused copy asks again at its next start',
    file: 'src/node/identity/last-address.ts',
    text: 'if (refusal !== undefined) throw',
    becomes: 'if (false) throw',
  },
  {
    name: 'a copy with a new list joins the members at their old addresses',
    file: VERDICT,
    text: 'if (misplaced !== undefined)',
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
    name: 'a copy is admitted although its seed is no member',
    file: VERDICT,
    text: 'if (facts.hasUnknownSeeds)',
    becomes: 'if (false)',
  },
  {
    name: 'a disk that has worked with copies is admitted',
    file: VERDICT,
    text: 'hasDiverged && isAhead',
    becomes: 'false',
  },
  {
    name: 'nodes that move together keep their UUID',
    file: GUARD,
    text: 'identity.generateBranch()',
    becomes: 'identity.bytes',
  },
  {
    name: 'a minority of moved nodes goes on by itself',
    file: VERDICT,
    text: '2 * moving <= machines',
    becomes: 'false',
  },
  {
    name: 'moved nodes leave a member behind that has kept its address',
    file: VERDICT,
    text: 'missing.length > 0',
    becomes: 'false',
  },
  {
    name: 'a member is accepted at two addresses',
    file: GUARD,
    text: 'isEmpty || map.isRunning(member)',
    becomes: 'isEmpty',
  },
  {
    name: 'a cloned machine does not notice that its address is taken',
    file: 'src/node/identity/own-address.ts',
    text: 'this.#unansweredProbes >= PROBES_MAX',
    becomes: 'false',
  },
  {
    name: 'a branch of a cluster claims a member of its original',
    file: 'src/node/identity/foreign-clusters.ts',
    text: 'haveSameOrigin(identity.uuid, clusterUuid && uuidFromBytes(clusterUuid))',
    becomes: 'false',
  },
  {
    name: 'an empty node takes the UUID of a caller that its list does not have',
    file: GUARD,
    text: 'hasUuid && identity.bytes === undefined && !isGossipAnswer(messages)',
    becomes: 'false',
  },
  {
    name: 'an empty node takes the topology of an unrelated cluster',
    file: 'src/node/transport/unknown-members.ts',
    text: 'identity.bytes === undefined && !isListedTopology(map, message.reply.topology)',
    becomes: 'false',
  },
  {
    name: 'a new cluster yields a node to an older cluster with other addresses',
    file: 'src/node/identity/foreign-clusters.ts',
    text: 'hasOwnAddress && isListedTopology(map, topology)',
    becomes: 'hasOwnAddress',
  },
  {
    name: 'a cluster accepts an empty node of another list',
    file: GUARD,
    text: 'isEmpty || map.isRunning(member)',
    becomes: 'map.isRunning(member)',
  },
  {
    name: 'a clone keeps the UUID of its original',
    file: 'src/node/identity/clone.ts',
    text: 'const uuid = deriveUuid(parent, options);',
    becomes: 'const uuid = parent ?? deriveUuid(parent, options);',
  },
];
