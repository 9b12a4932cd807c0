// Mutants of the rules that protect leases from the pause of a virtual machine, and from drift.

import type { Mutant } from '../mutant.ts';

const GRANT = 'src/dynamo/replication/replica/leases/grant.ts';
const PEERS = 'src/cluster/node/transport/remote-peers.ts';
const SERVER = 'src/server/resp/resp-server.ts';
const SUBSCRIPTIONS = 'src/redis/services/pubsub/subscription-leases.ts';

export const PAUSE_MUTANTS: readonly Mutant[] = [
  {
    name: 'a holder starts commands before it has read its revocations',
    file: SERVER,
    text: 'this.node.plain.holdsLease === true || this.remoteSubscribers.holdsLease',
    becomes: 'false',
    oracle: /^stale read/,
    isSerial: true,
    hasLeases: true,
    faultProfile: [],
    nodes: 3,
  },
  {
    name: 'a holder trusts a poll from before its pause for a whole pipeline',
    file: 'src/server/resp/connection/flow/held-input.ts',
    text: 'isOneCommand && this.isEmpty',
    becomes: 'true',
  },
  {
    name: 'a grant expires without a revocation',
    file: GRANT,
    text: 'if (nowMs >= this.#untilMs - NOTICE_MS) this.revoke();',
    becomes: "if (nowMs >= this.#untilMs - NOTICE_MS) this.#state = 'revoked';",
  },
  {
    name: 'an overdue grant ends before its revocation can arrive',
    file: GRANT,
    text: 'Math.max(this.#untilMs, this.#clock.monotonicMs() + NOTICE_MS)',
    becomes: 'this.#untilMs',
  },
  {
    name: 'a revocation waits behind the data',
    file: PEERS,
    text: "this.#frameOf(message), 'revocation')",
    becomes: "this.#frameOf(message), 'data')",
  },
  {
    name: 'a lease outlasts the connection to its grantor',
    file: PEERS,
    text: 'holder.endLeasesFrom(member)',
    becomes: 'void holder',
  },
  {
    name: 'a connection checks a lease only for its first read',
    file: 'src/server/resp/connection/connection.ts',
    text: 'this.#fastPath.beginRun();',
    becomes: '',
  },
  {
    name: 'a publisher starts commands before it has read its revocations',
    file: SERVER,
    text: ' || this.remoteSubscribers.holdsLease',
    becomes: '',
  },
  {
    name: 'an expired lease on subscriptions is not revoked',
    file: SUBSCRIPTIONS,
    text: 'this.#giveNotice(grant.node)',
    becomes: 'Promise.resolve()',
  },
  {
    name: 'a lease on subscriptions allows for no drift',
    file: SUBSCRIPTIONS,
    text: 'lengthenByDrift(LEASE_MS)',
    becomes: 'LEASE_MS',
  },
  {
    name: "a forwarded write is dated without the drift of its leader's clock",
    file: 'src/dynamo/protocol/leader-clocks.ts',
    text: 'shortenByDrift(sinceMs)',
    becomes: 'sinceMs',
  },
];
