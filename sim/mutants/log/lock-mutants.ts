// Mutants of the rules for large transactions (leader/execution/large-transactions.ts).

import type { Mutant } from '../mutant.ts';

export const LOCK_MUTANTS: readonly Mutant[] = [
  {
    name: 'a command uses a key that a large transaction has locked',
    file: 'src/log/leader/locking/lock-free-guard.ts',
    text: "if (holder !== undefined) return participation.errorOf(holder) ?? 'locked';",
    becomes: '',
  },
  {
    name: 'a batch writes a key that was locked while it was being checked',
    file: 'src/log/leader/locking/lock-free-guard.ts',
    text: 'locks.isEmpty',
    becomes: 'true',
  },
  {
    name: 'a large transaction is logged after it has lost its locks',
    file: 'src/log/leader/locking/large-transaction.ts',
    text: "this.holder.state === 'active'",
    becomes: 'true',
  },
  {
    name: 'a younger large transaction takes the locks of an older one',
    file: 'src/log/commit/lock-table.ts',
    text: '!isOlder(holder, other)',
    becomes: 'false',
  },
];
