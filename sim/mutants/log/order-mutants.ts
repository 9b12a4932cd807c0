// Mutants of the order of a connection across keys, and of the atomicity of MSET and MGET.

import type { Mutant } from '../mutant.ts';

export const ORDER_MUTANTS: readonly Mutant[] = [
  {
    name: 'the fast path overtakes a command for the leader',
    file: 'src/server/resp/connection/command-order.ts',
    text: 'if (this.#sequenced > 0) return false;',
    becomes: '',
  },
  {
    name: 'a DEL on the fast path is overtaken',
    file: 'src/server/resp/connection/pipeline.ts',
    text: "return traits.fastPath !== 'delete';",
    becomes: 'return true;',
  },
  {
    name: 'a command behind SELECT gets the order of the previous keyspace',
    file: 'src/server/resp/connection/pipeline.ts',
    text: 'this.#selecting === undefined ? window : 1',
    becomes: 'window',
  },
  {
    name: 'MGET trusts reads of different instants',
    file: 'src/redis/routing/instant-reads.ts',
    text: 'return this.#keyCount > 1;',
    becomes: 'return false;',
  },
  {
    name: 'the reads of a connection go to all leaders at once',
    file: 'src/redis/routing/leader-call.ts',
    text: 'if (isPlain) return true;',
    becomes: 'if (isPlain || this.isSingleRead) return true;',
  },
  {
    name: 'MSET is ordered before an earlier SET that its leader has missed',
    file: 'src/redis/commands/command-keys.ts',
    text: 'isOnOneString(command, args) || isSeparable(command)',
    becomes: 'isOnOneString(command, args)',
  },
  {
    name: 'later commands overtake an MGET that is too large for a transaction',
    file: 'src/redis/commands/transactions/transaction-runner.ts',
    text: ' || this.#mustFailAlone(thrown)',
    becomes: '',
  },
  {
    name: 'a script without keys lists them before its turn',
    file: 'src/redis/routing/leader-call.ts',
    text: 'isEarly && hasListedKeys(call, result)',
    becomes: 'false',
  },
  {
    name: 'a command runs on its node behind a dropped command',
    file: 'src/redis/routing/leader-call.ts',
    text: 'call.proposal?.isDropped ? SILENCE : run(call)',
    becomes: 'run(call)',
  },
];
