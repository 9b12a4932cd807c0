// The commands of Redis and Valkey that Kvorum does not have, each with the hint that its error
// gives. docs/reference/redis-exceptions.md lists them for users.

/** The start of the hint for a command on a data type that Kvorum does not support. */
export const UNSUPPORTED_PREFIX = 'Kvorum has no';
const PAGE = 'docs/reference/redis-exceptions.md';
const NO_MODULES = outOfScope('modules');

function outOfScope(feature: string): string {
  return `${UNSUPPORTED_PREFIX} ${feature}: they are out of scope; see ${PAGE}`;
}

function subcommands(parent: string, names: string): string {
  return names.replace(/\S+/g, (name) => `${parent}|${name}`);
}

const GROUPS: readonly (readonly [hint: string, ...names: string[]])[] = [
  [
    outOfScope('arrays'),
    'arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen',
    'armget armset arnext arop arring arscan arseek arset bitrangeintarray',
  ],
  [
    outOfScope('vector sets'),
    'vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr vsim',
  ],
  [NO_MODULES, subcommands('module', 'load loadex unload')],
  [
    'neither Redis 8.8 nor Valkey 9.1, which Kvorum follows, has this command',
    'bless blmovem bzmove himport lmovem sdiffcard sunioncard zmove zmovemember',
    'saddex sexpire sexpireat sexpiretime spersist spexpire spexpireat spexpiretime spttl sttl',
  ],
  ['for a copy of the data, run `kvorum backup`', 'backup'],
  [
    'Kvorum manages its nodes and slots itself; see docs/operating/scale.md',
    'failover psync replconf replicaof slaveof sync trimslots',
    subcommands('cluster', 'addslots addslotsrange bumpepoch cancelslotmigrations delslots'),
    subcommands('cluster', 'count-failure-reports delslotsrange failover flushslot flushslots'),
    subcommands('cluster', 'forget getslotmigrations meet migrateslots migration replicate reset'),
    subcommands('cluster', 'saveconfig set-config-epoch setslot syncslots'),
    subcommands('sentinel', 'config debug failover flushconfig info-cache monitor pending-scripts'),
    subcommands('sentinel', 'is-master-down-by-addr is-primary-down-by-addr remove reset set'),
    subcommands('sentinel', 'simulate-failure'),
  ],
  ['to copy data between stores, see docs/guides/migration.md', 'migrate client|import-source'],
  ['stop a node with SIGTERM; see docs/operating/install.md', 'shutdown'],
  ['SCAN on any node covers the whole cluster', 'clusterscan'],
  ['see SLOWLOG and docs/reference/metrics.md', 'commandlog hotkeys cluster|slot-stats'],
];

const HINTS: ReadonlyMap<string, string> = new Map(
  GROUPS.flatMap(([hint, ...lines]) => {
    return lines.flatMap((line) => line.split(' ')).map((name) => [name, hint] as const);
  }),
);

/** All commands named in this file. A test compares them with those of real servers. */
export const MISSING_COMMANDS: ReadonlySet<string> = new Set(HINTS.keys());

/** Matches module commands: Bloom and cuckoo filters, sketches and time series. */
const MODULE_COMMAND = /^(bf|cf|cms|topk|tdigest|ts)\./i;
const SEARCH_COMMAND = /^ft\./i;

/**
 * Returns the hint for the error of a missing command, or of a subcommand like `module|load`. Empty
 * if the command is unknown to Redis too.
 */
export function missingHint(name: string): string {
  if (SEARCH_COMMAND.test(name)) return `(Kvorum has only some commands of search; see ${PAGE})`;
  const hint = MODULE_COMMAND.test(name) ? NO_MODULES : HINTS.get(name.toLowerCase());
  return hint === undefined ? '' : `(${hint})`;
}

/**
 * Matches `redis.call('LPUSH', …)`, any other function name that ends in `call`, and `pcall(…)`.
 */
const SCRIPT_CALL = /call\s*[(,]\s*['"]([\w.]+)/gi;

/** Returns the first unsupported command that the text of a script calls. */
export function findUnsupportedCommand(text: string): string | undefined {
  const names = [...text.matchAll(SCRIPT_CALL)].map(([, name = '']) => name);
  return names.find((name) => missingHint(name) !== '');
}
