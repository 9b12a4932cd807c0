// The tests of the guarantees in docs/concepts/guarantees.md. A key is the bold text of a
// guarantee, or its beginning. An ellipsis stands for a substitution in the title of a test.

export type NamedTest = readonly [path: string, title: string];
export type GuaranteeTests = Readonly<Record<string, readonly NamedTest[]>>;

const ACTIVE_ACTIVE_RUN = [
  'sim/active-active/active-active-run.long.test.ts',
  'data centers serve and merge their writes under faults, seed …',
] as const;
const READABLE_WRITES = 'sim/tests/redis/services/pubsub/readable-writes.long.test.ts';
const CONFLICT_TABLE = [
  'sim/tests/dynamo/crdt/conflict-table.long.test.ts',
  'each conflict leaves what the table of the manual says',
] as const;

export const GUARANTEE_TESTS: GuaranteeTests = {
  'On a healthy cluster, concurrent clients see one Redis': [
    ['sim/tests/redis/routing/histories.long.test.ts', 'one order explains each history: …, …'],
    ['test/clients/histories.long.test.ts', 'one order explains each history of database …'],
  ],
  "A key's events and messages arrive in the order of their commits": [
    [
      'sim/tests/redis/services/pubsub/commit-order.long.test.ts',
      'the events of racing writes all arrive, and the last agrees with the key',
    ],
    [
      'sim/tests/redis/services/pubsub/lost-messages.long.test.ts',
      'a subscriber gets no message after one that has died with its node',
    ],
  ],
  'A notice does not overtake its write': [
    [READABLE_WRITES, '…: a message follows the writes of other nodes on a busy link'],
    [READABLE_WRITES, '…: an event follows its write after a cut'],
    [READABLE_WRITES, 'a message follows the writes of a node that … with their hints'],
    [READABLE_WRITES, 'the invalidation of TRACKING ON … follows its write on a busy link'],
    [READABLE_WRITES, 'a line of the feed can be read in the data center of its consumer'],
  ],
  'An acknowledged write is on W disks': [
    ['sim/runs/scenario.test.ts', '… seeds with crashes, partitions and bad disks pass'],
  ],
  'While its three primaries are up, one key is linearizable': [
    [
      'sim/tests/dynamo/replication/register/key-races.long.test.ts',
      'one key is linearizable: …, …',
    ],
    [
      'sim/tests/dynamo/replication/register/moving-slots.long.test.ts',
      'one key is linearizable while its keyspace …',
    ],
    ['test/clients/key-races.long.test.ts', 'racing commands on one key are linearizable'],
    [
      'sim/tests/dynamo/replication/leases/paused-machines.test.ts',
      'a read sees the write if the poll has reported its socket before the pause',
    ],
  ],
  'A time to live lasts as long as it says': [
    [
      'sim/tests/dynamo/membership/common-time.test.ts',
      'a lock lasts its time while one of … clocks steps and restarts',
    ],
    [
      'src/cluster/node/time/cluster-time.test.ts',
      'no step of a minority of the clocks moves cluster time',
    ],
  ],
  'A read sees, and a write replaces, every earlier acknowledged write of its key': [
    [
      'sim/tests/dynamo/replication/coordinator/one-client.long.test.ts',
      'each request sees all previously completed requests, seed …',
    ],
    [
      'sim/tests/dynamo/replication/register/order.test.ts',
      '…: a clock … ms ahead, a link of … ms',
    ],
  ],
  'The rules `siblings` and `merge` keep both of two concurrent writes': [
    [
      'test/cluster/faults/partition.long.test.ts',
      'both sides of a partition accept writes, and no write is lost',
    ],
    [
      'sim/tests/dynamo/merge/merge.test.ts',
      'every node returns siblings merged until a client writes the result back',
    ],
  ],
  'A deleted key does not come back': [
    [
      'sim/tests/dynamo/replication/tombstone-gc/erased-deletes.test.ts',
      'a purge waits for the hints of fallbacks that are up',
    ],
    [
      'sim/tests/dynamo/replication/tombstone-gc/tombstone-gc.long.test.ts',
      'a disk restored from before the delete does not resurrect the value',
    ],
  ],
  'On a healthy cluster, two commands that race on one key': [
    ['sim/runs/races.long.test.ts', 'any two commands that race on one key end in a serial order'],
  ],
  'The commands of a connection take effect in their order': [
    [
      'sim/tests/server/resp/connection-order.test.ts',
      'a read does not overtake a write of another key',
    ],
    [
      'sim/tests/server/resp/connection-order.long.test.ts',
      'reads that need a leader keep their order across groups',
    ],
    [
      'sim/tests/server/resp/redirects.test.ts',
      'no command overtakes a redirected command of its slot',
    ],
  ],
  '`MSET`, `MGET`, `DEL`, `UNLINK`, `EXISTS` and `BITOP` are atomic': [
    [
      'sim/tests/server/resp/connection-order.long.test.ts',
      'commands on several keys are atomic and in order across groups',
    ],
  ],
  'Every acknowledged `INCR` counts exactly once': [
    [
      'sim/tests/dynamo/causality/counters.long.test.ts',
      'increments on both sides of a partition add up, seed …',
    ],
  ],
  'Concurrent writes never cancel each other out': [
    [
      'sim/tests/dynamo/causality/counter-overwrites.test.ts',
      'a text, a counter and an overwrite on three isolated nodes leave a value',
    ],
  ],
  'Transactions and scripts act as if they ran one at a time': [
    [
      'sim/runs/scenario.long.test.ts',
      'transactions, scripts and counters are strictly serializable under faults',
    ],
    [
      'sim/tests/log/leader/cross-group/spread-run.long.test.ts',
      'transactions across groups are strictly serializable under faults',
    ],
  ],
  'A transaction never overwrites a plain `SET` that races with it': [
    [
      'sim/tests/cluster/node/failure-examples.long.test.ts',
      'a SET that races with a transfer is never lost, on … nodes',
    ],
  ],
  'When a leader fails, the commands that were sent to it still run exactly once': [
    [
      'sim/tests/log/leader/blocking/failover.long.test.ts',
      'a pipeline runs once and in order, at whatever moment its leader is killed',
    ],
  ],
  'A leader that makes no progress is replaced within seconds': [
    [
      'sim/tests/log/leader/leadership/stalled-leader.long.test.ts',
      'a command that does not end fails alone',
    ],
  ],
  "If the client's node dies, no key stays locked": [
    [
      'sim/tests/log/leader/cross-group/open-records.long.test.ts',
      'the survivors end a transaction whose coordinator dies before any step',
    ],
    [
      'sim/tests/log/leader/cross-group/open-records.long.test.ts',
      'plain requests and listings wait for the intent of an acknowledged transaction',
    ],
  ],
  'If a group loses its majority': [
    [
      'sim/tests/log/leader/cross-group/open-records.long.test.ts',
      'only the keys of an undecided intent fail, and the error names the cause',
    ],
    [
      'sim/tests/log/leader/cross-group/parallel-commit.long.test.ts',
      'a group that does not vote holds up no client that has not used it',
    ],
  ],
  'Each acknowledged push is popped once or is still there': [
    [
      'sim/tests/log/leader/pages/pages.long.test.ts',
      'collections keep their members and leave no pages under faults, seed …',
    ],
  ],
  'A read of a collection is strictly serializable too, and goes on during an election': [
    [
      'sim/tests/log/leader/replica-reads/faults.long.test.ts',
      'reads without the leader are strictly serializable under faults and …',
    ],
    [
      'sim/tests/log/leader/replica-reads/serving.long.test.ts',
      'collections are read while their group has no leader',
    ],
  ],
  'A blocked client gets a new element before a later command can remove it': [
    [
      'sim/tests/log/leader/blocking/blocking-across-groups.long.test.ts',
      'no later command takes the element of a blocked client',
    ],
    [
      'sim/tests/log/leader/blocking/blocking-across-groups.long.test.ts',
      'the readers of all nodes get an entry that is removed at once',
    ],
  ],
  'In a linearizable keyspace, every request takes effect at one instant': [
    [
      'sim/tests/log/leader/log/linearizable.test.ts',
      'requests are linearizable under faults, seed …',
    ],
  ],
  'When `FLUSHDB` has succeeded, no earlier value remains': [
    [
      'sim/tests/cluster/keyspace/flush/flush.long.test.ts',
      'a flush on … nodes removes all keys of only that keyspace',
    ],
    [
      'sim/tests/cluster/keyspace/flush/late-flush.test.ts',
      'a leader that is elected before a late last step carries no value over a flush',
    ],
  ],
  '`SWAPDB` takes effect at one instant on all nodes': [
    [
      'sim/tests/cluster/node/control/keyspaces/swapdb.long.test.ts',
      'a node that misses the swap serves neither database, also after a restart',
    ],
  ],
  'A backup or an export is a state that the cluster has had': [
    [
      'sim/tests/tools/admin/backup/backups.long.test.ts',
      'each backup is a state that the cluster has had, under faults, seed …',
    ],
    [
      'sim/tests/tools/admin/backup/backups.long.test.ts',
      'a backup keeps the order of all writes, although it reaches some nodes late',
    ],
  ],
  'After damage to any one file, each backup is restored exactly': [
    ['test/cli/backup-damage.long.test.ts', 'damage to a backup directory'],
  ],
  'A consumer gets the latest state of each changed key at least once': [
    [
      'sim/tests/cluster/node/feed/feed.long.test.ts',
      'a copy from the feed equals its keyspace after faults, seed …',
    ],
  ],
  'Each data center serves the mergeable commands by itself': [ACTIVE_ACTIVE_RUN],
  'All replicas end with equal values': [ACTIVE_ACTIVE_RUN, CONFLICT_TABLE],
  'A lock is never granted on both sides of a cut': [ACTIVE_ACTIVE_RUN, CONFLICT_TABLE],
  'A query sees every write that was acknowledged before it': [
    [
      'sim/tests/cluster/node/search/search.long.test.ts',
      'queries agree with a scan of the model under faults, seed …',
    ],
    ['sim/tests/cluster/node/search/rights.test.ts', 'hidden documents change no reply to a query'],
  ],
  'A query sees each transaction as a whole or not at all': [
    [
      'sim/tests/cluster/node/search/search.long.test.ts',
      'queries see whole transactions under continuous writes on … nodes',
    ],
    ['sim/tests/cluster/node/search/cuts.test.ts', 'a query fails rather than mix two states'],
  ],
  'Without a majority, transactions, scripts and commands on collections fail': [
    [
      'sim/tests/redis/routing/transactions.test.ts',
      'without a majority, transactions are refused, and nothing is written',
    ],
    [
      'sim/tests/log/leader/pages/pages.test.ts',
      'without a majority a collection is refused, and stays as it is',
    ],
  ],
  'So does every derived write that cannot be merged': [
    [
      'sim/tests/dynamo/replication/register/splits.long.test.ts',
      'the minority side refuses every write that cannot be merged',
    ],
  ],
  'A copy of a disk never changes its running original': [
    [
      'sim/tests/cluster/node/identity/copied-disks.long.test.ts',
      'a copy beside its original is refused for good, and reported for a while',
    ],
    [
      'sim/tests/cluster/node/identity/copied-disks.long.test.ts',
      'three copies that have worked in isolation stay apart when connected',
    ],
  ],
  'A restored node counts towards no read quorum and no majority until it has caught up': [
    [
      'sim/tests/dynamo/replication/replica/recovery/rolled-back-nodes.test.ts',
      'a restored node that has run beside a witness does not vote for a stale log',
    ],
  ],
};
