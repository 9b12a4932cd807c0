// Mutants of the replicated log (docs/internals/replicated-log.md). The mutant whose name marks it
// as a canary belongs to the oracle of sim/runs/races.ts.

import type { Mutant } from '../mutant.ts';

const CHECK = 'src/log/leader/check/check.ts';
const EXECUTOR = 'src/log/leader/leadership/executor.ts';
const FORWARDING = 'src/log/leader/routing/forwarding.ts';
const HAND_OVER = 'src/log/leader/log/hand-over.ts';
const READS = 'src/log/leader/execution/batch-reads.ts';
const STORE = 'src/log/leader/log/log-store.ts';
const BATCH = 'src/log/leader/execution/batch.ts';

const RAFT: readonly Mutant[] = [
  {
    name: 'a restart forgets the terms that were promised',
    file: STORE,
    text: 'const header = { term: v.varint(),',
    becomes: 'const header = { term: 0 * v.varint(),',
  },
];

const EXECUTION: readonly Mutant[] = [
  {
    name: 'a leader ignores the newer values that its followers report',
    oracle: /^out of real-time order:/,
    firstSeed: 13,
    isSerial: true,
    file: BATCH,
    text: 'reads.learn(checked.newer)',
    becomes: 'false',
    faultProfile: ['hasLossyNetwork', 'hasClogs'],
    nodes: 3,
  },
  {
    name: 'a leader does not have its reads checked',
    file: READS,
    text: 'if (!isTrusted || !this.isOwnWrite(record))',
    becomes: 'if (false)',
  },
  {
    name: 'a read does not ask whether its node still leads',
    file: BATCH,
    text: ' || this.#mustConfirmTerm(run)',
    becomes: '',
  },
  {
    name: 'a check ignores that a follower has promised a later term',
    file: CHECK,
    text: 'if (reply.term > term) {',
    becomes: 'if (false) {',
  },
  {
    name: 'a batch does not see the entries that are not applied yet',
    oracle: /^(not exactly once|not strictly serializable|torn)/,
    isSerial: true,
    file: READS,
    text: 'if (logged !== undefined) {',
    becomes: 'if (false) {',
  },
  {
    name: 'a read does not wait for the write that it shows',
    file: 'src/log/leader/leadership/logged-batches.ts',
    text: 'marker === undefined && this.#mayOvertake(batch)',
    becomes: 'marker === undefined',
  },
  {
    name: 'canary: a logged write is ordered by the present time',
    file: 'src/log/leader/write-set/batch-keys.ts',
    text: 'order: hasOrder ? order : undefined,',
    becomes: 'order: undefined,',
  },
  {
    name: 'a conditional write loses to the version that its client has read',
    file: 'src/log/leader/write-set/batch-keys.ts',
    text: "isBehind ? 'blind' : ",
    becomes: '',
  },
  {
    name: 'a leader that cannot apply its entries goes on leading',
    file: 'src/log/leader/execution/disk-health.ts',
    text: 'isApplyStuck || ',
    becomes: '',
  },
  {
    name: 'a leader whose disk hangs goes on leading',
    file: EXECUTOR,
    text: 'const work = findHungWork(this.leader, this.#batch);',
    becomes: 'const work = undefined;',
  },
  {
    name: 'an expiry that a client has seen is not logged',
    file: 'src/log/leader/write-set/batch-keys.ts',
    text: 'if (latest.dot.actor === LOG && (isAlive || latest.isTombstone)) return object;',
    becomes: 'if (latest.dot.actor === LOG) return object;',
  },
  {
    name: 'a command that may have been executed is sent again',
    file: FORWARDING,
    text: 'if (wasSent) proposal.abandon();',
    becomes: 'if (false) proposal.abandon();',
  },
  {
    name: 'a lost log prevents elections although no other member remains',
    file: 'src/log/raft/trust.ts',
    text: 'needsAll ? { ...log, lost: 0 } : log',
    becomes: 'log',
  },
  {
    name: 'a primary writes directly without asking its fallback for a majority',
    file: 'src/dynamo/replication/coordinator/coordinator.ts',
    text: 'if (fallback === undefined || !mayOffer) return',
    becomes: 'if (true) return',
  },
  {
    name: 'a command overtakes a refused command of its connection',
    file: 'src/log/leader/execution/batch-admission.ts',
    text: '!queue.isBehindRefusal(proposal) &&',
    becomes: '',
  },
];

const SURROUNDINGS: readonly Mutant[] = [
  {
    name: 'a flush does not cover logged writes',
    file: 'src/cluster/keyspace/flush/flush-keyspace.ts',
    text: 'if (term === 0) return EMPTY_VECTOR;',
    becomes: 'if (term !== undefined) return EMPTY_VECTOR;',
  },
  {
    name: 'logged writes do not reach the other side of a migration',
    file: HAND_OVER,
    text: 'if (parts.size === 0) return true;',
    becomes: 'if (parts.size >= 0) return true;',
  },
  {
    name: 'a group executes in a new slot before the former group has stopped',
    file: HAND_OVER,
    text: 'if (former === undefined) return 0;',
    becomes: 'if (former !== null) return 0;',
  },
];

export const LOG_MUTANTS: readonly Mutant[] = [...RAFT, ...EXECUTION, ...SURROUNDINGS];
