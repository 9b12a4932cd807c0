// The names under which earlier releases had parts of the manual. Their messages, alerts and units
// cite these names, so `kvorum docs` keeps accepting them.

type FormerPage = readonly [name: string, title: string, successor: string];

/** The names are below docs/. Internals come last, so that a short name prefers the user's page. */
export const FORMER_PAGES: readonly FormerPage[] = [
  ['concepts/linearizable', 'Linearizable keyspaces', 'concepts/guarantees#linearizable-keyspaces'],
  ['guides/collections', 'Collections and job queues', 'guides/recipes#job-queues'],
  ['guides/libraries', 'Libraries', 'guides/clients#libraries'],
  ['guides/migration', 'Migrating from and to Redis', 'guides/migration'],
  ['guides/sentinel', 'Sentinel clients', 'guides/clients#sentinel'],
  ['operating/console', 'Console', 'operating/monitor#console'],
  ['operating/partitioning', 'Partitioning', 'operating/keyspaces#partitioning'],
  ['internals/change-feed', 'The change feed', 'internals/data-transfer#the-change-feed'],
  ['internals/cluster', 'Placement and membership', 'internals/placement'],
  ['internals/collections', 'Collections', 'internals/data-types'],
  ['internals/commands', 'Commands, transactions and pipelines', 'internals/transactions'],
  ['internals/data-transfer', 'Reading data out and writing it in', 'internals/data-transfer'],
  ['internals/disk-format', 'Disk format', 'internals/formats'],
  [
    'internals/following',
    'Following a live Redis',
    'internals/data-transfer#following-a-live-redis',
  ],
  ['internals/formats', 'Format numbers', 'internals/formats'],
  ['internals/large-strings', 'Large strings', 'internals/data-types#large-strings'],
  ['internals/leader-placement', 'Leader placement', 'internals/replicated-log#leader-placement'],
  ['internals/listings', 'Listing keys', 'internals/replication#listings'],
  ['internals/queues', 'Queues', 'internals/transactions#blocking-commands'],
  [
    'internals/replica-reads',
    'Reads without the leader',
    'internals/replicated-log#reads-without-the-leader',
  ],
  ['internals/snapshots', 'Snapshots', 'internals/data-transfer#snapshots'],
  ['internals/transactions', 'Transactions across groups', 'internals/transactions'],
  ['internals/trees', 'Trees', 'internals/data-types#trees'],
  ['internals/wire-protocol', 'Wire protocol', 'internals/formats#between-nodes'],
];

/** The successors of sections whose pages still exist. */
export const FORMER_SECTIONS: ReadonlyMap<string, string> = new Map([
  ['operating/install#systemd', 'operating/production#systemd'],
  ['operating/install#before-going-live', 'operating/production'],
]);
