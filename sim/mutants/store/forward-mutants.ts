// Mutants of the batches for forwarded keys, fallbacks and migrating slots.

import type { Mutant } from '../mutant.ts';

export const FORWARD_MUTANTS: readonly Mutant[] = [
  {
    name: 'a forwarded request does not wait for the earlier write of its client',
    file: 'src/server/resp/connection/plain-commands.ts',
    text: "if (!this.#followRemoteWrite()) return 'loading';",
    becomes: '',
    nodes: 6,
  },
  {
    name: 'a forwarded put that may have arrived is sent again',
    file: 'src/dynamo/replication/quorum/retry-rules.ts',
    text: "if (response.kind === 'lost') return response.wasSent;",
    becomes: "if (response.kind === 'lost') return false;",
    nodes: 6,
  },
  {
    name: 'a remote read does not compare the versions of its replicas',
    file: 'src/dynamo/replication/fast-path/reads/remote-read.ts',
    text: '!this.#hasVersionOf(entry)',
    becomes: 'false',
    nodes: 6,
  },
  {
    name: 'a remote read takes any digest for the version of a replica',
    file: 'src/dynamo/replication/fast-path/reads/remote-read.ts',
    text: 'isSameDigest(each.digest, agreed)',
    becomes: 'true',
    nodes: 6,
  },
  {
    name: 'a replica confirms a version although the digest of its slot differs',
    file: 'src/dynamo/replication/fast-path/reads/vouching.ts',
    text: ' && isSameDigest(own, digest)',
    becomes: '',
  },
  {
    name: 'a remote read shows a copy that is not durable',
    file: 'src/dynamo/replication/fast-path/reads/read-responder.ts',
    text: 'if (sequence > this.#lastSequence) this.#lastSequence = sequence;',
    becomes: '',
    nodes: 6,
  },
  {
    name: 'a fallback confirms a batch of hints before it is durable',
    file: 'src/dynamo/replication/fast-path/store-hints.ts',
    text: '    await replica.whenVisible(configured, merged);\n',
    becomes: '',
    nodes: 6,
  },
  {
    name: 'a batch of a moving slot needs a quorum on one side only',
    file: 'src/dynamo/replication/fast-path/replica-sets.ts',
    text: ',\n        ...restrictToMembers(needThere, other.primaries),\n      ];',
    becomes: '];',
  },
];
