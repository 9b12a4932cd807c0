// Mutants of the modes of keyspaces, and of commands on several replica groups.

import type { Mutant } from '../mutant.ts';

export const PARTITION_MUTANTS: readonly Mutant[] = [
  {
    name: 'the slots of an unpartitioned keyspace migrate one by one',
    file: 'src/topology/placed-topology.ts',
    text: 'this.#stages[this.movesAsOne(number) ? 0 : slot]',
    becomes: 'this.#stages[slot]',
  },
  {
    name: 'an unpartitioned keyspace switches when its first slot is handed over',
    file: 'src/replication/repair/handover.ts',
    text: 'view.movesAsOne(keyspace) ? SlotSet.ALL.first(1) : slots;',
    becomes: 'view.movesAsOne(keyspace) ? slots : slots;',
  },
  {
    name: 'a request across slots does not keep its keyspace together',
    file: 'src/node/control/keyspaces/partitioner.ts',
    text: 'if (!this.#choosing.has(keyspace)) this.#startChoosing(keyspace);',
    becomes: '',
  },
  {
    name: 'a transaction that is refused a slot keeps its writes and runs again',
    file: 'src/commands/transactions/transaction-runner.ts',
    text: "execution.decline();\n    return new TransactionResult('across-slots');",
    becomes: "return new TransactionResult('across-slots');",
  },
  {
    name: 'a request runs after its client has given up waiting for the keyspace',
    file: 'src/routing/leader-call.ts',
    text: 'if (isAbandoned) throw STILL_MOVING;',
    becomes: '',
  },
  {
    name: 'a transaction that has waited for its keyspace runs commands that its user has lost',
    file: 'src/routing/leader-call.ts',
    text: ' ?? this.#work.multi?.recheck();',
    becomes: ';',
  },
  {
    name: 'a node without slots of the first keyspace has no share of maxmemory',
    file: 'src/keyspace/eviction/limited-keys.ts',
    text: 'const keyspace = view.keyspace(number);\n      return sum',
    becomes: 'const keyspace = view.keyspace(this.keyspaces[0]);\n      return sum',
  },
  {
    name: 'a served watcher lets later waiters take its element',
    file: 'src/leader/execution/wakeups.ts',
    text: 'if (!isSharedNeed(queue.need)) break;',
    becomes: '',
  },
  {
    name: 'a command overtakes a client that waits across groups',
    file: 'src/leader/execution/batch-run.ts',
    text: 'mustYield(rule, this.describeWaiters(name))',
    becomes: 'false',
  },
  {
    name: 'a coordinator ignores the reservation of a key',
    file: 'src/leader/cross-group/reserved-keys.ts',
    text: "'unserved' : waiters",
    becomes: "'unserved' : 'idle'",
  },
  {
    name: 'a coordinated batch pops what it has pushed for a blocked client',
    file: 'src/leader/cross-group/reserved-keys.ts',
    text: 'this.#woken.has(name)',
    becomes: 'false',
  },
  {
    name: 'pushes prolong a reservation without end',
    file: 'src/leader/execution/batch-run.ts',
    text: 'waiters.isCongested(key)',
    becomes: 'false',
  },
  {
    name: 'the latest command gets a reserved key first',
    file: 'src/leader/execution/large-transactions.ts',
    text: 'isOlder(a.age, b.age)',
    becomes: 'isOlder(b.age, a.age)',
  },
  {
    name: 'a successor does not wait for the blocked commands',
    file: 'src/leader/leadership/executor.ts',
    text: 'this.leader.waiters.isIncomplete',
    becomes: 'false',
  },
  {
    name: 'one element wakes all commands that wait across groups',
    file: 'src/leader/blocking/key-watchers.ts',
    text: 'idle.take(count)',
    becomes: 'idle',
  },
  {
    name: 'a wait across groups ends while its transaction pops an element',
    file: 'src/leader/blocking/wait-across-groups.ts',
    text: 'if (this.#proposal === undefined) this.#end',
    becomes: 'if (true) this.#end',
  },
  {
    name: 'an upgrade spreads a large keyspace',
    file: 'src/topology/partition-decision.ts',
    text: '!isInherited || isOnAllNodes',
    becomes: 'true',
  },
  {
    name: 'WAIT counts only the home group of a write',
    file: 'src/server/resp/commands/durability-commands.ts',
    text: 'receipt.groups ?? [receipt]',
    becomes: 'receipt.groups?.slice(0, 1) ?? [receipt]',
  },
  {
    name: 'a keyspace spreads for load whatever its order costs',
    file: 'src/topology/partition-decision.ts',
    text: ' && gainsBySpreading(keyspace)',
    becomes: '',
  },
  {
    name: 'a keyspace is gathered on a disk without room',
    file: 'src/topology/partition-decision.ts',
    text: 'disks.every((disk)',
    becomes: 'disks.some((disk)',
  },
  {
    name: 'a keyspace is gathered for its clients beside release 0.3.0',
    file: 'src/topology/partition-decision.ts',
    text: 'keyspace.knowsClients && ',
    becomes: '',
  },
  {
    name: 'the mode of a keyspace follows every turn of its clients',
    file: 'src/topology/partition-decision.ts',
    text: 'countRecentChanges(keyspace) + 1',
    becomes: '1',
  },
  {
    name: 'a plan moves a gathered keyspace to a disk without room',
    file: 'src/node/control/keyspaces/disk-guard.ts',
    text: '!canTakeOver(disk, total, rules)',
    becomes: 'false',
  },
];
