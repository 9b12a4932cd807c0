// Mutants of read leases.

import type { Mutant } from '../mutant.ts';

const RULES = 'src/dynamo/replication/register/lease-rules.ts';

export const LEASE_MUTANTS: readonly Mutant[] = [
  {
    name: 'a grantor sends its put to both peers at once',
    file: RULES,
    text: 'holder === undefined ? others : [holder]',
    becomes: 'others',
    oracle: /^(stale read|read goes back)/,
    isSerial: true,
    hasLeases: true,
    faultProfile: [],
    nodes: 3,
  },
  {
    name: 'an entry commits without the holder of a lease',
    file: 'src/log/raft/leader.ts',
    text: 'holder !== undefined && !isLoggedBy(leader, holder, position)',
    becomes: 'false',
  },
  {
    name: 'a suspended holder trusts its monotonic clock',
    file: RULES,
    text: ' && now.wallMs - asked.wallMs < LEASE_MS',
    becomes: '',
  },
  {
    name: 'a holder answers alone after its lease has expired',
    file: RULES,
    text: 'return isLeased && ',
    becomes: 'return ',
  },
  {
    name: 'a holder answers alone in a slot that it lacks',
    file: RULES,
    text: ' && isComplete',
    becomes: '',
  },
  {
    name: 'a holder shows its tentative put',
    file: RULES,
    text: ' && !isTentative',
    becomes: '',
  },
  {
    name: 'a holder decides an expiry alone',
    file: RULES,
    text: ' && !isNearExpiry',
    becomes: '',
  },
  {
    name: 'a put of a node outside the group keeps the lease',
    file: RULES,
    text: 'members.includes(source)',
    becomes: 'true',
  },
  {
    name: 'a strict keyspace has leases',
    file: RULES,
    text: ' || !isSloppy',
    becomes: '',
  },
  {
    name: 'a grantor serves at once after a restart',
    file: 'src/cluster/node/start-node.ts',
    text: 'openedMs + HONORED_MS - clock.monotonicMs()',
    becomes: '0',
  },
];
