// Mutants of the rules for large transactions (leader/execution/large-transactions.ts).

import type { Mutant } from '../mutant.ts';

export const LOCK_MUTANTS: readonly Mutant[] = [
  {
    name: 'a command uses a key that a large transaction has locked',
    file: 'src/leader/locking/lock-free-guard.ts',
    text: "if (holder !== undefined) return participation.errorOf(holder) ?? 'locked';",
    becomes: '',
  },
  {
    name: 'a batch writes a key that was locked while it was being checked',
    file: 'src/leader/locking/lock-free-guard.ts',
    text: 'locks.isEmpty',
    becomes: 'true',
  },
  {
    name: 'a large transaction is logged after it has lost its locks',
    file: 'src/leader/locking/large-transaction.ts',
    text: "this.holder.state === 'active'",
    becomes: 'true',
  },
  {
    name: 'a large transaction is logged after a reply look-up has fenced it',
    file: 'src/leader/locking/large-transaction.ts',
    text: 'this.#batch.admission.isFenced(this.proposal)',
    becomes: 'false',
  },
  {
    name: 'a large transaction finds a key that expired before it was locked',
    file: 'src/leader/execution/batch.ts',
    text: "reads.expiries.requires('run-again', run)",
    becomes: 'false',
  },
  {
    name: 'a large transaction takes the keys of the commands before it in its batch',
    file: 'src/leader/execution/batch-run.ts',
    text: 'proposal.isLarge && this.executed.length > 0',
    becomes: 'false',
  },
  {
    name: 'a younger large transaction takes the locks of an older one',
    file: 'src/commit/lock-table.ts',
    text: '!isOlder(holder, other)',
    becomes: 'false',
  },
  {
    name: 'a large transaction misses the entries that are logged after its start',
    file: 'src/leader/execution/batch.ts',
    text: '{ keyspace, term, overlay, slowReads }',
    becomes: '{ keyspace, term, overlay: slowReads ? overlay : { find() {} }, slowReads }',
  },
  {
    name: 'a large transaction keeps its provisional positions',
    file: 'src/leader/locking/large-entry.ts',
    text: 'const distance = writeSet.base - last;',
    becomes: 'const distance = 0;',
  },
  {
    name: 'a large transaction keeps positions that a batch has taken',
    file: 'src/leader/locking/large-transaction.ts',
    text: 'if (last > gapEnd)',
    becomes: 'if (false)',
  },
  {
    name: 'batches wait while a large transaction is renumbered',
    file: 'src/leader/locking/large-transaction.ts',
    text: ' + renumberingGapOf(batch.run.writeSet)',
    becomes: '',
  },
  {
    name: 'a follower confirms no entry while it applies a large entry',
    file: 'src/leader/log/apply.ts',
    text: 'this.#onPause(group);',
    becomes: '',
  },
  {
    name: 'a pipelined command overtakes a deferred command',
    file: 'src/leader/proposals/client-queue.ts',
    text: 'if (proposal.isLarge) this.refuseAfter(proposal);',
    becomes: '',
  },
  {
    name: 'a deferred command keeps its deadline',
    file: 'src/leader/proposals/proposal.ts',
    text: ' * LARGE_EXTRA_MS;',
    becomes: ' * 0;',
  },
  {
    name: 'the blocked clients of a large transaction are not served',
    file: 'src/leader/leadership/executor.ts',
    text: 'waiters.size > 0 ? keys : []',
    becomes: '[]',
  },
  {
    name: 'a transaction goes on after its batch has given it up',
    file: 'src/leader/write-set/write-set.ts',
    text: "if (this.#state === 'discarded') throw this.#obstruct('large');",
    becomes: '',
  },
  {
    name: 'a transaction goes on after it has lost its locks',
    file: 'src/leader/write-set/write-set.ts',
    text: 'this.#options.guard.isAborted',
    becomes: 'false',
  },
  {
    name: 'a large transaction that hangs keeps its locks',
    file: 'src/leader/locking/large-transaction.ts',
    text: 'await this.#runUntilDeadline()',
    becomes: 'await this.#run()',
  },
];
