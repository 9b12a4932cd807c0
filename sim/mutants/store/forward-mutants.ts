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
    name: 'forwarded requests overtake a put that their coordinator declined',
    file: 'src/replication/fast-path/forward-responder.ts',
    text: '(blocked ??= new Set()).add(key.slot);',
    becomes: 'blocked = undefined;',
    nodes: 6,
  },
  {
    name: 'a forwarded put that may have arrived is sent again',
    file: 'src/replication/quorum/retry-rules.ts',
    text: "if (response.kind === 'lost') return response.wasSent;",
    becomes: "if (response.kind === 'lost') return false;",
    nodes: 6,
  },
  {
    name: 'a remote read does not compare the versions of its replicas',
    file: 'src/replication/fast-path/reads/remote-read.ts',
    text: '!this.#hasVersionOf(entry)',
    becomes: 'false',
    nodes: 6,
  },
  {
    name: 'a remote read shows a copy that is not durable',
    file: 'src/replication/fast-path/reads/read-responder.ts',
    text: 'if (sequence > this.#lastSequence) this.#lastSequence = sequence;',
    becomes: '',
    nodes: 6,
  },
  {
    name: 'a replica that is being rebuilt answers remote reads',
    file: 'src/replication/fast-path/reads/vouching.ts',
    text: ' && !rebuild.isRebuilding(key)',
    becomes: '',
    nodes: 6,
  },
  {
    name: 'a replica that is being rebuilt stores a batch that other primaries have not confirmed',
    file: 'src/replication/fast-path/rebuild-checks.ts',
    text: 'for (const at of differing) unconfirmed.add(indexes[at] as number);',
    becomes: '',
  },
  {
    name: 'a fallback confirms a batch of hints before it is durable',
    file: 'src/replication/fast-path/store-hints.ts',
    text: '    await replica.whenKept(configured, merged);\n',
    becomes: '',
    nodes: 6,
  },
  {
    name: 'the slots of a batch have different fallbacks',
    file: 'src/replication/fast-path/replica-sets.ts',
    text: '[primaries, other, absent, fallbacks]',
    becomes: '[primaries, other, absent]',
    nodes: 6,
  },
  {
    name: 'a batch counts a fallback although a slow primary could give the copy',
    file: 'src/replication/fast-path/put-batch.ts',
    text: 'if (!quorum.canSucceedWithoutFallbacks()) this.#confirm();',
    becomes: 'if (quorum.fallbacks.length >= 0) this.#confirm();',
    nodes: 6,
  },
  {
    name: 'a batch of a moving slot needs a quorum on one side only',
    file: 'src/replication/fast-path/replica-sets.ts',
    text: ',\n        ...restrictToMembers(needThere, other.primaries),\n      ];',
    becomes: '];',
  },
];
