// Mutants of the rules by which coordinators and leaders drive the core of atomic commit.

import type { Mutant } from '../mutant.ts';

export const COORDINATION_MUTANTS: readonly Mutant[] = [
  {
    name: 'a lock returns the object from before its batch',
    file: 'src/leader/locking/participation.ts',
    text: 'record.written === undefined ? record.object! : record.toObject()',
    becomes: 'record.object!',
  },
  {
    name: 'the write of a NOLOOP client hides an earlier write of its batch',
    file: 'src/leader/execution/transaction-execution.ts',
    text: 'position <= this.#queueStart',
    becomes: 'false',
  },
  {
    name: 'a resolved write keeps its provisional positions',
    file: 'src/leader/locking/resolution.ts',
    text: 'withFinalPositions(writeSet, object, positions)',
    becomes: 'object',
  },
  {
    name: 'two coordinators get the same ids for their collections',
    file: 'src/leader/write-set/write-set.ts',
    text: 'if (count > 0) ids.last = last + count;',
    becomes: '',
  },
  {
    name: 'a coordinator renews its leases only once',
    file: 'src/leader/cross-group/batch-commit.ts',
    text: 'this.#renewal = this.#dependencies.context.clock.after(RENEWAL_MS, this.#renew);',
    becomes: '',
  },
  {
    name: 'a coordinated command overtakes a command that waits for a lock',
    file: 'src/leader/cross-group/coordinated-batch.ts',
    text: ' || proposal.queue.isBehindRefusal(proposal)',
    becomes: '',
  },
  {
    name: 'a coordinator takes a locked key for a missing key',
    file: 'src/leader/cross-group/remote-reads.ts',
    text: 'this.obstacles.set(record.name, obstacle);',
    becomes: '',
  },
  {
    name: 'a resolution serves no blocked client',
    file: 'src/leader/leadership/executor.ts',
    text: 'large.resumeWaiting(holder.names)',
    becomes: 'large.resumeWaiting([])',
  },
  {
    name: 'a coordinator finds a key that expired before it was locked',
    file: 'src/leader/cross-group/coordinated-batch.ts',
    text: ' && reads.passedExpiryMs <= writeSet.nowMs',
    becomes: '',
  },
  {
    name: 'a decide without an answer counts as not executed',
    file: 'src/leader/proposals/commit-calls.ts',
    text: " && result.kind !== 'unknown'",
    becomes: '',
  },
  {
    name: 'a leader validates reads without confirming its term',
    file: 'src/leader/execution/commit-requests.ts',
    text: 'isValidating || ',
    becomes: '',
  },
  {
    name: 'a leader recovers a decision that is not committed',
    file: 'src/leader/locking/record-recovery.ts',
    text: ', group.raft.committed)',
    becomes: ')',
  },
  {
    name: 'the lease of a dead coordinator never ends',
    file: 'src/leader/locking/participation.ts',
    text: 'this.#core.expire(id);',
    becomes: '',
  },
  {
    name: 'a coordinator waits for collection ids from a group that has failed',
    file: 'src/leader/cross-group/coordinated-batch.ts',
    text: 'group.failure !== undefined',
    becomes: 'false',
  },
  {
    name: 'a coordinator pops for a client that has left during its wait for a lock',
    file: 'src/leader/cross-group/coordinated-batch.ts',
    text: "proposal.isCancelled && this.#options.lockWait === 'until-free'",
    becomes: 'false',
  },
  {
    name: 'transactions lock the keys of a blocked client in turns',
    file: 'src/leader/locking/participation.ts',
    text: 'waiters.size === 0',
    becomes: 'true',
  },
  {
    name: 'each transaction waits for the slow obstacle of a blocked client',
    file: 'src/leader/locking/participation.ts',
    text: 'this.#slowHolders.add(obstacle);',
    becomes: '',
  },
  {
    name: 'a batch waits for a lock with its other locks',
    file: 'src/leader/cross-group/coordinated-batch.ts',
    text: 'awaitedKey !== undefined &&',
    becomes: 'false &&',
  },
  {
    name: 'the commands that wait for different keys share a batch',
    file: 'src/leader/cross-group/coordination.ts',
    text: 'nameOfSlotKey(awaitedKey)',
    becomes: 'String()',
  },
  {
    name: 'a leader answers a commit request whose entry meets a write stall',
    file: 'src/leader/locking/participation.ts',
    text: 'engine.wouldStall(bytes, changeCount)',
    becomes: 'false',
  },
  {
    name: 'clients of different groups share a transaction',
    file: 'src/leader/cross-group/batch-plan.ts',
    text: 'Map.groupBy(batches, ({ groups }) => {',
    becomes: "Map.groupBy(batches, ({ groups }) => { return '';",
  },
  {
    name: 'a script takes other clients into a further group',
    file: 'src/leader/cross-group/coordination.ts',
    text: 'plan.isMerged ?',
    becomes: 'false ?',
  },
  {
    name: 'a batch of unrelated clients waits for a lock',
    file: 'src/leader/locking/participation.ts',
    text: 'if (request.neverWaits) return',
    becomes: 'if (false) return',
  },
  {
    name: 'the vote of a parallel commit is not remembered',
    file: 'src/leader/locking/participation.ts',
    text: 'isVote || (takesEffect',
    becomes: '(takesEffect',
  },
  {
    name: 'a combined request serves only its first transaction',
    file: 'src/commit/participant.ts',
    text: 'listIds(request).map(',
    becomes: '[request.id].map(',
  },
  {
    name: 'one member confirms a term to a coordinator',
    file: 'src/leader/proposals/term-check.ts',
    text: 'group.isMajority(responses)',
    becomes: 'true',
  },
];
