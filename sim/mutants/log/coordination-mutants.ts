// Mutants of the rules by which coordinators and leaders drive the core of atomic commit.

import type { Mutant } from '../mutant.ts';

export const COORDINATION_MUTANTS: readonly Mutant[] = [
  {
    name: 'a coordinated command overtakes a command that waits for a lock',
    file: 'src/log/leader/cross-group/coordinated-batch.ts',
    text: ' || proposal.queue.isBehindRefusal(proposal)',
    becomes: '',
  },
  {
    name: 'a coordinator finds a key that expired before it was locked',
    file: 'src/log/leader/cross-group/coordinated-batch.ts',
    text: ' && reads.passedExpiryMs <= writeSet.nowMs',
    becomes: '',
  },
  {
    name: 'a decide without an answer counts as not executed',
    file: 'src/log/leader/proposals/commit-calls.ts',
    text: " && result.kind !== 'unknown'",
    becomes: '',
  },
  {
    name: 'a leader validates reads without confirming its term',
    file: 'src/log/leader/execution/commit-requests.ts',
    text: 'isValidating || ',
    becomes: '',
  },
  {
    name: 'a leader recovers a decision that is not committed',
    file: 'src/log/leader/locking/record-recovery.ts',
    text: ', group.raft.committed)',
    becomes: ')',
  },
  {
    name: 'the lease of a dead coordinator never ends',
    file: 'src/log/leader/locking/participation.ts',
    text: 'this.#core.expire(id);',
    becomes: '',
  },
  {
    name: 'clients of different groups share a transaction',
    file: 'src/log/leader/cross-group/batch-plan.ts',
    text: 'Map.groupBy(batches, ({ groups }) => {',
    becomes: "Map.groupBy(batches, ({ groups }) => { return '';",
  },
  {
    name: 'a script takes other clients into a further group',
    file: 'src/log/leader/cross-group/coordination.ts',
    text: 'plan.isMerged ?',
    becomes: 'false ?',
  },
  {
    name: 'the vote of a parallel commit is not remembered',
    file: 'src/log/leader/locking/participation.ts',
    text: 'isVote || (takesEffect',
    becomes: '(takesEffect',
  },
  {
    name: 'a combined request serves only its first transaction',
    file: 'src/log/commit/participant.ts',
    text: 'listIds(request).map(',
    becomes: '[request.id].map(',
  },
  {
    name: 'one member confirms a term to a coordinator',
    file: 'src/log/leader/proposals/term-check.ts',
    text: 'group.isMajority(responses)',
    becomes: 'true',
  },
];
