// Mutants of the modes of keyspaces, and of commands on several replica groups.

import type { Mutant } from '../mutant.ts';

export const PARTITION_MUTANTS: readonly Mutant[] = [
  {
    name: 'the slots of an unpartitioned keyspace migrate one by one',
    file: 'src/cluster/topology/placed-topology.ts',
    text: 'this.#stages[this.movesAsOne(number) ? 0 : slot]',
    becomes: 'this.#stages[slot]',
  },
  {
    name: 'a served watcher lets later waiters take its element',
    file: 'src/log/leader/execution/wakeups.ts',
    text: 'if (!isSharedNeed(queue.need)) break;',
    becomes: '',
  },
  {
    name: 'a command overtakes a client that waits across groups',
    file: 'src/log/leader/execution/batch-run.ts',
    text: 'mustYield(rule, this.describeWaiters(name))',
    becomes: 'false',
  },
  {
    name: 'a coordinator ignores the reservation of a key',
    file: 'src/log/leader/cross-group/reserved-keys.ts',
    text: "'unserved' : waiters",
    becomes: "'unserved' : 'idle'",
  },
  {
    name: 'a coordinated batch pops what it has pushed for a blocked client',
    file: 'src/log/leader/cross-group/reserved-keys.ts',
    text: 'this.#woken.has(name)',
    becomes: 'false',
  },
  {
    name: 'an upgrade spreads a large keyspace',
    file: 'src/cluster/topology/partition-decision.ts',
    text: '!isInherited || isOnAllNodes',
    becomes: 'true',
  },
  {
    name: 'a keyspace spreads for load whatever its order costs',
    file: 'src/cluster/topology/partition-decision.ts',
    text: ' && gainsBySpreading(keyspace)',
    becomes: '',
  },
  {
    name: 'a keyspace is gathered on a disk without room',
    file: 'src/cluster/topology/partition-decision.ts',
    text: 'disks.every((disk)',
    becomes: 'disks.some((disk)',
  },
  {
    name: 'the mode of a keyspace follows every turn of its clients',
    file: 'src/cluster/topology/partition-decision.ts',
    text: 'countRecentChanges(keyspace) + 1',
    becomes: '1',
  },
];
