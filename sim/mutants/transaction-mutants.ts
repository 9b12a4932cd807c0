// Mutants of transactions, and of the leases that prevent two leaders of a slot from acting
// concurrently.

import type { Mutant } from './mutant.ts';

const TRANSACTOR = 'src/replication/leader/transactor.ts';

/** Faults and a load with many transactions and few other requests. */
const FAULTS: Pick<Mutant, 'faultProfile' | 'load'> = {
  faultProfile: ['hasCrashes', 'hasPartitions', 'hasPauses', 'hasClogs'],
  load: {
    ...{ clients: 1, sessions: 0, pipelines: 0, linear: 0, counters: 0 },
    ...{ transactions: 4, plainTransactions: 4 },
    operations: [60, 80],
    thinkMs: [60, 120],
    flushChance: 0,
    inspectionChance: 0,
  },
};

export const TRANSACTION_MUTANTS: readonly Mutant[] = [
  {
    name: 'two nodes carry out transactions of a slot at the same time',
    file: 'src/replication/leader/leases.ts',
    text: 'if (isHeldByOther || this.isSilent) return false;',
    becomes: 'if (this.isSilent) return false;',
    ...FAULTS,
  },
  {
    name: 'a transaction replaces what was written since its keys were read',
    oracle: /^not one after another:/,
    file: TRANSACTOR,
    text: 'if (!areUnchangedSinceRead(turn.objects, items)) return CONFLICT;',
    becomes: '',
    ...FAULTS,
  },
  {
    name: 'nobody ends the transaction that a lost leader has begun',
    file: TRANSACTOR,
    text: 'await this.#completeIntent(at, last.object, deadlineMs)',
    becomes: 'true',
    ...FAULTS,
  },
  {
    name: 'the next leader of a linearizable slot ignores what the last one was about to write',
    file: 'src/replication/leader/linear-keys.ts',
    text: 'if (intended === undefined || intended.isTombstone || isOurs) return true;',
    becomes: 'if (intended !== null) return true;',
    ...FAULTS,
  },
];
