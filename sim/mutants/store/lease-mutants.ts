// Mutants of read leases.

import type { Mutant } from '../mutant.ts';

const RULES = 'src/dynamo/replication/register/lease-rules.ts';
const REPLICA = 'src/dynamo/replication/replica/replica.ts';
const KEY_MARKS = 'src/dynamo/replication/replica/key-marks.ts';
const TENTATIVE_PUTS = 'src/dynamo/replication/replica/tentative-puts.ts';
const BATCH_RESPONDER = 'src/dynamo/replication/fast-path/batch-responder.ts';
const QUORUM_WRITE = 'src/dynamo/replication/quorum/sloppy-quorum-write.ts';
const LEASES = 'src/dynamo/replication/leases/leases.ts';

export const LEASE_MUTANTS: readonly Mutant[] = [
  {
    name: 'a grantor sends its put to both peers at once',
    file: RULES,
    text: 'leaseholder === undefined ? others : [leaseholder]',
    becomes: 'others',
    oracle: /^(stale read|read goes back)/,
    firstSeed: 6,
    isSerial: true,
    hasLeases: true,
    faultProfile: [],
    nodes: 3,
  },
  {
    name: 'an entry commits without the holder of a lease',
    file: 'src/log/raft/leader.ts',
    text: 'leaseholder !== undefined && !isLoggedBy(leader, leaseholder, position)',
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
    file: 'src/dynamo/replication/register/change-source.ts',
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
    file: 'src/dynamo/replication/replica/replica-state.ts',
    text: 'openedMs + HONORED_MS - clock.monotonicMs()',
    becomes: '0',
  },
  {
    name: 'a direct write keeps the lease',
    file: REPLICA,
    text: "tentativeUntil === undefined ? 'direct-write' : 'put'",
    becomes: "'put'",
  },
  {
    name: 'a merged copy keeps the lease',
    file: REPLICA,
    text: 'source: options.source',
    becomes: "source: 'upkeep'",
  },
  {
    name: 'an eviction is shown before the holder has it',
    file: REPLICA,
    text: 'this.leases.findActiveAt(at) !== undefined',
    becomes: 'false',
  },
  {
    name: 'a batch of copies keeps the lease',
    file: BATCH_RESPONDER,
    text: "storing.sender ?? 'other-nodes'",
    becomes: "'upkeep'",
  },
  {
    name: 'a batch of copies is acknowledged before the revocation',
    file: BATCH_RESPONDER,
    text: 'replica.whenVisible(',
    becomes: 'replica.whenDurable(',
  },
  {
    name: 'a copy is acknowledged before the revocation',
    file: 'src/dynamo/replication/copy-responder.ts',
    text: 'replica.whenVisible(',
    becomes: 'replica.whenDurable(',
  },
  {
    name: 'a table keeps the lease',
    file: 'src/dynamo/replication/replica/copy-observers.ts',
    text: 'this.#leases.noteChangeOfSlots(keyspace, slots, source);',
    becomes: '',
  },
  {
    name: 'a table is acknowledged before the revocation',
    file: 'src/cluster/keyspace/bulk-load/load-replica.ts',
    text: 'replica.whenVisible(',
    becomes: 'replica.whenDurable(',
  },
  {
    name: 'a grantor vouches for a withheld copy',
    file: 'src/dynamo/replication/fast-path/reads/vouching.ts',
    text: ' || replica.leases.isWithheld(key)',
    becomes: '',
  },
  {
    name: 'a withheld slot counts as settled',
    file: TENTATIVE_PUTS,
    text: ' || this.#leases.isWithheld(at)',
    becomes: '',
  },
  {
    name: 'a read does not wait for the revocation',
    file: TENTATIVE_PUTS,
    text: 'this.#leases.whenRevoked(at.keyspace, at.slot)',
    becomes: 'undefined',
  },
  {
    name: 'a holder that skips entries keeps its lease',
    file: KEY_MARKS,
    text: 'this.#leases.noteMissedEntry(group.id);',
    becomes: '',
  },
  {
    name: 'a holder that drops a mark keeps its lease',
    file: KEY_MARKS,
    text: 'this.#leases.noteMissedEntry(mark.group.id);',
    becomes: '',
  },
  {
    name: 'a read repair bypasses the holder',
    file: 'src/dynamo/replication/quorum/quorum-reader.ts',
    text: 'this.#context.replica.leases.findActiveAt(at) !== undefined',
    becomes: 'false',
  },
  {
    name: 'a put does not look for a grant',
    file: QUORUM_WRITE,
    text: 'this.#findLease()?.grant',
    becomes: 'undefined',
  },
  {
    name: 'a put that fails on the holder keeps the lease',
    file: QUORUM_WRITE,
    text: 'this.#findLease()?.held?.end();',
    becomes: '',
  },
  {
    name: 'a leader does not look for a grant',
    file: 'src/log/leader/log/group.ts',
    text: 'replica.leases.findActive(group.id)?.grant?.leaseholder',
    becomes: 'undefined',
  },
  {
    name: 'a grant is renewed while an entry waits for the holder',
    file: 'src/log/leader/log/leaseholder-waits.ts',
    text: 'this.#leases.findActive(group.id)?.grant',
    becomes: 'undefined',
  },
  {
    name: 'a holder confirms a revocation and keeps the lease',
    file: LEASES,
    text: 'group?.held?.end();',
    becomes: '{}',
  },
  {
    name: 'a node that stops keeps its leases',
    file: LEASES,
    text: 'this.#context.replica.leases.reset();',
    becomes: '',
  },
  {
    name: 'a flush keeps the leases',
    file: 'src/dynamo/replication/replica/replica.ts',
    text: 'this.leases.endAllIn(keyspace);',
    becomes: '',
  },
  {
    name: 'a new topology keeps the leases',
    file: 'src/dynamo/replication/replication.ts',
    text: 'this.#context.replica.leases.reset();',
    becomes: '',
  },
];
