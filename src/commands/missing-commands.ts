// Redis commands that Kvorum does not support, grouped by data type or by their replacement, so
// that their error messages can explain this.

const MISSING: Readonly<Record<string, string>> = {
  'expiry of single members':
    'saddex sexpire sexpireat sexpiretime spersist spexpire spexpireat spexpiretime spttl sttl',
  arrays:
    'arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen ' +
    'armget armset arnext arop arring arscan arseek arset bitrangeintarray',
  'vector sets':
    'vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr ' +
    'vsim',
};

const KINDS: ReadonlyMap<string, string> = new Map(
  Object.entries(MISSING).flatMap(([kind, names]) => names.split(' ').map((name) => [name, kind])),
);

/** Redis administration commands, with a hint on what to do instead in Kvorum. */
const ALTERNATIVES: readonly (readonly [names: string, hint: string])[] = [
  [
    'backup bgrewriteaof bgsave lastsave save',
    'writes are persisted automatically; for backups, see docs/operating/backup.md',
  ],
  [
    'failover psync replconf replicaof slaveof sync trimslots',
    'to add or remove nodes, see docs/operating/scale.md',
  ],
  ['migrate', 'to copy data to another store, see docs/guides/migration.md'],
  ['bless delex digest hotkeys increx msetex', 'newer than Redis 7, which Kvorum follows'],
  ['bzmove himport sdiffcard sunioncard zmove zmovemember', 'newer than Redis 7'],
  ['blmovem lmovem xackdel xcfgset xdelex xidmprecord xnack', 'newer than Redis 7'],
  ['shutdown', 'stop a node with SIGTERM; see docs/operating/install.md'],
  ['waitaof', 'WAIT counts the nodes that have the write on disk'],
];

/** Further commands and subcommands of Redis 7, Redis 8 and Valkey 9, which need no hint. */
const WITHOUT_HINT = [
  'clusterscan commandlog delifeq lolwut client|import-source',
  'cluster|addslots cluster|addslotsrange cluster|bumpepoch cluster|cancelslotmigrations',
  'cluster|count-failure-reports cluster|delslots cluster|delslotsrange cluster|failover',
  'cluster|flushslot cluster|flushslots cluster|forget cluster|getslotmigrations cluster|meet',
  'cluster|migrateslots cluster|migration cluster|myshardid cluster|replicas cluster|replicate',
  'cluster|reset cluster|saveconfig cluster|set-config-epoch cluster|setslot cluster|slaves',
  'cluster|slot-stats cluster|syncslots',
  'sentinel|config sentinel|debug sentinel|failover sentinel|flushconfig sentinel|info-cache',
  'sentinel|is-master-down-by-addr sentinel|is-primary-down-by-addr sentinel|monitor',
  'sentinel|pending-scripts sentinel|remove sentinel|reset sentinel|set sentinel|simulate-failure',
  'module|load module|loadex module|unload script|show',
];

/** All unsupported commands named in this file. A test compares them with those of real servers. */
export const MISSING_COMMANDS: ReadonlySet<string> = new Set([
  ...KINDS.keys(),
  ...[...ALTERNATIVES.map(([names]) => names), ...WITHOUT_HINT].flatMap((names) =>
    names.split(' '),
  ),
]);

/** The start of the hint for a command on a data type that Kvorum does not support. */
export const UNSUPPORTED_PREFIX = 'Kvorum has no';

/** Matches module commands: JSON, search, Bloom and cuckoo filters, sketches and time series. */
const MODULE_COMMAND = /^(json|ft|bf|cf|cms|topk|tdigest|ts)\./i;

/**
 * Returns the hint for an unsupported command's error: the missing feature or its replacement.
 * Empty if the command is unknown to Redis too.
 */
export function missingHint(name: string): string {
  const lower = name.toLowerCase();
  const [, alternative] = ALTERNATIVES.find(([names]) => names.split(' ').includes(lower)) ?? [];
  if (alternative !== undefined) return `(${alternative})`;
  const kind = MODULE_COMMAND.test(name) ? 'modules' : KINDS.get(lower);
  return kind === undefined ? '' : `(${UNSUPPORTED_PREFIX} ${kind}: docs/reference/redis.md)`;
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
