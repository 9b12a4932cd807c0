// Mutants of size limits and eviction.

import type { Mutant } from '../mutant.ts';

export const EVICTION_MUTANTS: readonly Mutant[] = [
  {
    name: 'an eviction is ordered by the present time',
    file: 'src/replication/replica/write-builder.ts',
    text: "#successorAuthor,\n      order: mayOrder(keyspace, before, true) ? 'derived' :",
    becomes: '#author,\n      order:',
  },
  {
    name: 'eviction ignores reads through other nodes',
    file: 'src/keyspace/eviction/size-limits.ts',
    text: 'else this.#exchange.queueAccess(member, hash);',
    becomes: '',
  },
  {
    name: 'a volatile policy evicts keys without an expiry',
    file: 'src/keyspace/eviction/victims.ts',
    text: "(policy !== 'noeviction' && expiresAt !== 0)",
    becomes: "policy !== 'noeviction'",
  },
  {
    name: 'expired keys are reported as used space',
    file: 'src/keyspace/eviction/limited-keys.ts',
    text: 'ledger.dropExpired(STEP_WORK);',
    becomes: 'ledger.dropExpired(0);',
  },
  {
    name: 'writes in flight do not count towards maxmemory',
    file: 'src/keyspace/eviction/write-room.ts',
    text: ' || this.#reservedBytes >= freeBytes()',
    becomes: ' || freeBytes() <= 0',
  },
  {
    name: 'a write waits for room that a later write of its connection holds',
    file: 'src/keyspace/eviction/write-room.ts',
    text: 'freeBytes > 0 && waitedMs >= STALL_MS',
    becomes: 'false',
  },
  {
    name: 'maxmemory evicts from a linearizable or added keyspace',
    file: 'src/keyspace/eviction/size-limits.ts',
    text: 'keyspaces.filter(sharesSizeLimit)',
    becomes: 'keyspaces',
  },
];
