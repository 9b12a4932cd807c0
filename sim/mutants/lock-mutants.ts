// Mutants of the rules for large transactions (replication/leader/locking/large-transactions.ts).

import type { Mutant } from './mutant.ts';

const LEADER = 'src/replication/leader';

export const LOCK_MUTANTS: readonly Mutant[] = [
  {
    name: 'a command uses a key that a large transaction has locked',
    file: `${LEADER}/execution/batch.ts`,
    text: 'return !large.locks.isLocked(name);',
    becomes: 'return true;',
  },
  {
    name: 'a batch writes a key that was locked while it was being checked',
    file: `${LEADER}/execution/batch.ts`,
    text: 'large.locks.isAnyLocked(writeSet.writes.keys())',
    becomes: 'false',
  },
  {
    name: 'a large transaction is logged after it has lost its locks',
    file: `${LEADER}/execution/batch.ts`,
    text: '!large.locks.isOpen(apart.locks)',
    becomes: 'false',
  },
  {
    name: 'a large transaction is logged after a reply look-up has fenced it',
    file: `${LEADER}/execution/batch.ts`,
    text: 'this.proposals.some((each) => this.#isFenced(each))',
    becomes: 'false',
  },
  {
    name: 'a large transaction finds a key that expired before it was locked',
    file: `${LEADER}/execution/batch.ts`,
    text: 'if (this.#hasMissedExpiry(writeSet)) continue;',
    becomes: '',
  },
  {
    name: 'a large transaction takes the keys of the commands before it in its batch',
    file: `${LEADER}/execution/batch.ts`,
    text: 'if (!isLarge || !mayStart || earlier.length === 0) return false;',
    becomes: 'if (earlier.length >= 0) return false;',
  },
  {
    name: 'a younger large transaction takes the locks of an older one',
    file: `${LEADER}/locking/key-locks.ts`,
    text: 'this.#sets.indexOf(holder) < age',
    becomes: 'false',
  },
  {
    name: 'a large transaction misses the entries that are logged after its start',
    file: `${LEADER}/execution/executor.ts`,
    text: 'overlay: () => this.#overlay,',
    becomes: 'overlay: ((overlay) => () => overlay)(this.#overlay),',
  },
  {
    name: 'a large transaction keeps its provisional positions',
    file: `${LEADER}/execution/write-set.ts`,
    text: 'const distance = this.#readableMax - last;',
    becomes: 'const distance = 0;',
  },
  {
    name: 'a large transaction keeps positions that a batch has taken',
    file: `${LEADER}/execution/executor.ts`,
    text: 'if (this.#lastUsedPosition > gapEnd)',
    becomes: 'if (false)',
  },
  {
    name: 'batches wait while a large transaction is renumbered',
    file: `${LEADER}/execution/executor.ts`,
    text: 'this.#lastUsedPosition + writeSet.renumberingGap',
    becomes: 'this.#lastUsedPosition',
  },
  {
    name: 'a follower confirms no entry while it applies a large entry',
    file: `${LEADER}/log/apply.ts`,
    text: 'onPause();',
    becomes: '',
  },
  {
    name: 'a pipelined command overtakes a deferred command',
    file: `${LEADER}/routing/router.ts`,
    text: 'queue.deferredSinceMs !== undefined || (isDeferred && !queue.isIdle)',
    becomes: 'false',
  },
  {
    name: 'a deferred command keeps its deadline',
    file: `${LEADER}/routing/proposal.ts`,
    text: 'this.options.deadlineMs += DEFERRED_MS;',
    becomes: '',
  },
  {
    name: 'the blocked clients of a large transaction are not served',
    file: `${LEADER}/execution/executor.ts`,
    text: 'for (const name of names) this.#waiters.wakeKey(name);',
    becomes: 'void names;',
  },
];
