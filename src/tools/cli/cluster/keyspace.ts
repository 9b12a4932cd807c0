// `kvorum keyspace list`, `describe NAME` and `check FILE` show and check the keyspaces.

import { existsSync } from 'node:fs';
import type { Command } from 'commander';
import { badOption } from '../../../base/errors.ts';
import type { MergeRule } from '../../../dynamo/merge/merge-function.ts';
import { isPlainDatabase, type Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import type { ListResponse } from '../../../server/api/keyspaces.ts';
import { fetchJson, type HttpFlags, keyspacePath } from '../../admin/http-request.ts';
import { formatRanges } from '../../admin/progress.ts';
import { isWrongType } from '../../client/failure.ts';
import { connect } from '../../client/kvorum-client.ts';
import { resolveMergeRule } from '../../config/keyspace-list.ts';
import { mergesOf, nodeConfigs, readConfiguration } from '../../config/node-config.ts';
import { checkMergeFunctionsAlone, formatCheckResult } from '../../daemon/merge-candidates.ts';
import { type KeyFlags, resolveDestination } from '../keys/key-command.ts';
import { addHttpOptions, addUrlOption } from '../terminal/http-options.ts';
import { type Column, printData, printJson, printOutput, textTable } from '../terminal/output.ts';
import { defineChangeCommands, formatAwaited, formatChange } from './keyspace-change.ts';
import { definePartitionCommands } from './keyspace-partition.ts';

const HELP = `
Examples:
  $ kvorum keyspace list
  Number  Name      N  R  W  Conflicts  Durability
       0  default   3  2  2  latest     fsync
       1  siblings  3  2  2  siblings   fsync
  Redis databases with the defaults: 2-15
  $ kvorum keyspace create locks --consistency linearizable
  $ kvorum keyspace alter locks --copies 5 --wait
  $ kvorum keyspace describe 1 --json
  $ kvorum keyspace gather jobs          keep a job queue on the same N nodes
  $ kvorum keyspace check kvorum.toml    before a node starts with it

Redis clients use a keyspace with SELECT and its name or number. A configuration file can define
keyspaces too, until a command changes them. KVORUM_URL is the default for --url.`;

const COLUMNS: readonly Column<Keyspace>[] = [
  { title: 'Number', align: 'right', text: ({ number }) => String(number) },
  { title: 'Name', text: ({ name }) => name },
  { title: 'N', align: 'right', text: formatCopies },
  { title: 'R', align: 'right', text: ({ r }) => String(r) },
  { title: 'W', align: 'right', text: ({ w }) => String(w) },
  { title: 'Quorum', text: quorumModeOf },
  { title: 'Conflicts', text: ({ conflictRule, merge }) => merge?.name ?? conflictRule },
  { title: 'Durability', text: ({ durability }) => durability },
];

export function defineKeyspace(command: Command): void {
  command.addHelpText('after', HELP);
  addHttpOptions(command.command('list').description('list all keyspaces, one per line')).action(
    async (flags: HttpFlags) => {
      const list = await fetchJson<ListResponse>(flags, '/v1/keyspaces');
      if (flags.json) return printJson(list.keyspaces);
      const table = keyspaceTable(list.keyspaces as readonly object[] as Keyspace[]);
      printData(`${[table, ...describeProgress(list)].join('\n')}\n`);
    },
  );
  addHttpOptions(command.command('describe').description('show all settings of one keyspace'))
    .argument('<name>', 'keyspace name or number')
    .action(async (nameOrNumber: string, flags: HttpFlags) => {
      const keyspace = await fetchJson<Keyspace>(flags, keyspacePath(nameOrNumber));
      printOutput(flags, keyspace, describe);
    });
  defineChangeCommands(command);
  definePartitionCommands(command);
  defineKeyspaceCheck(
    command.command('check').description('check a configuration or a merge function before use'),
  );
}

/**
 * Formats the keyspaces as a table. The built-in databases share one line because their settings
 * are identical.
 */
export function keyspaceTable(keyspaces: readonly Keyspace[]): string {
  const named = keyspaces.filter((each) => !isPlainDatabase(each));
  const plain = keyspaces.filter(isPlainDatabase).map(({ number }) => number);
  const table = textTable(COLUMNS, named);
  return plain.length === 0
    ? table
    : `${table}\nRedis databases with the defaults: ${formatRanges(plain).join(', ')}`;
}

/** Returns a line for each change in progress. */
function describeProgress({ dropping, keyspaces }: ListResponse): string[] {
  const named = keyspaces.filter(({ name, number }) => name !== String(number));
  return [
    ...named.flatMap((keyspace) => formatChange(keyspace) ?? []),
    ...dropping.map(({ name, number, waitsFor }) => {
      return `${name} is dropped, and number ${number} is being erased${formatAwaited(waitsFor)}`;
    }),
  ];
}

function describe(keyspace: Keyspace): string {
  const { number, name, n, copies, r, w, ttlMs, limits, ...rules } = keyspace;
  const { siblingsWarned, siblingsMax, objectBytesMax } = limits;
  return [
    `Keyspace ${name}, number ${number}`,
    `Copies:      N=${formatCopies({ n, copies })}, on distinct hosts`,
    `Consistency: a read waits for R=${r}, a write for W=${w}`,
    `Quorum:      ${QUORUMS[quorumModeOf(rules)]}`,
    `Conflicts:   ${rules.isActiveActive ? ACTIVE_ACTIVE_CONFLICTS : formatConflictRule(rules)}`,
    `Durability:  ${DURABILITIES[rules.durability]}`,
    `Partition:   ${PARTITIONS[rules.partition ?? 'auto']}`,
    `Order:       ${ORDERS[rules.order ?? 'connection']}`,
    `Default TTL: ${ttlMs === 0 ? 'none' : `${ttlMs} ms`}`,
    `Limits:      ${siblingsMax} siblings (${siblingsWarned}: warned), ${objectBytesMax} bytes`,
  ].join('\n');
}

/**
 * Formats the replication factor: `5 (east 3, west 2)`, or only `3` if the replicas are not
 * assigned to several data centers.
 */
function formatCopies({ n, copies = {} }: Pick<Keyspace, 'n' | 'copies'>): string {
  const counts = Object.entries(copies).map(([name, count]) => `${name} ${count}`);
  return counts.length < 2 ? String(n) : `${n} (${counts.join(', ')})`;
}

function formatConflictRule({
  conflictRule,
  merge,
}: Pick<Keyspace, 'conflictRule' | 'merge'>): string {
  return merge === undefined
    ? CONFLICTS[conflictRule]
    : `${CONFLICTS[conflictRule]} ${merge.name}, within ${merge.limitMs} ms`;
}

function quorumModeOf({ isLinearizable, isSloppy }: Pick<Keyspace, 'isLinearizable' | 'isSloppy'>) {
  if (isLinearizable) return 'linearizable';
  return isSloppy ? 'sloppy' : 'strict';
}

const ACTIVE_ACTIVE_CONFLICTS =
  'active-active: each data center writes by itself, and elements and increments merge';

const QUORUMS = {
  linearizable: 'linearizable: each request takes effect at a single point in time',
  sloppy: 'sloppy: fallback nodes count in place of unreachable primaries',
  strict: 'strict: only the primaries of a key count',
} as const;

const ORDERS = {
  connection: 'connection: pipelines keep their order, and MSET and MGET are atomic',
  key: 'key: pipelines, MSET and MGET keep only the order of each key',
};
const PARTITIONS = {
  auto: 'auto: spread or gathered by size and load; kvorum status says which',
  slots: 'slots: spread over all nodes; a transaction or script stays in one slot',
  none: 'none: all keys on the same N nodes; transactions and scripts may span slots',
} as const;

const CONFLICTS: Readonly<Record<Keyspace['conflictRule'], string>> = {
  latest: 'latest: the newest of concurrent values wins',
  siblings: 'siblings: concurrent values are all kept until a client resolves them',
  merge: 'concurrent values are all kept, and a read merges them by',
};

const DURABILITIES: Readonly<Record<Keyspace['durability'], string>> = {
  fsync: 'fsync: acknowledged when on the disk of W nodes',
  interval: 'interval: acknowledged when in the memory of W nodes, synced to disk later',
};

const CHECK_HELP = `
Examples:
  $ kvorum keyspace check ./cart-merge.ts
  ./cart-merge.ts: lawful, 1764 equations hold on generated values
  $ kvorum keyspace check kvorum.toml      all keyspaces of a configuration

Recorded values make a better check. Put up to 60 beside the module, one a line:
  $ kvorum get cart:17 --keyspace carts >> cart-merge.corpus
Or try it on what a running cluster holds, before one of its keyspaces names it:
  $ kvorum keyspace check ./cart-merge.ts --keyspace carts
KVORUM_URL is the default for --url.`;

/**
 * `kvorum keyspace check FILE` checks the keyspaces in a configuration and the laws of their merge
 * functions, or the laws of a single merge module.
 */
function defineKeyspaceCheck(command: Command): void {
  addUrlOption(command, 'redis')
    .argument('<file>', 'a configuration file (.toml), or the module of a merge function')
    .option('--keyspace <name>', 'also test the module on the values of this keyspace')
    .option('--timeout <duration>', 'how long to wait for a reply', '5s')
    .option('--json', 'print JSON')
    .addHelpText('after', CHECK_HELP)
    .action(async (file: string, flags: KeyFlags) => {
      const rules = await loadMergeRules(file);
      const results = await checkMergeFunctionsAlone(rules, await loadStoredSample(file, flags));
      const lines = results.map(formatCheckResult);
      printOutput(flags, results, () => lines.join('\n') || 'no keyspace merges siblings');
    });
}

async function loadStoredSample(file: string, { keyspace, ...flags }: KeyFlags) {
  if (keyspace === undefined) return undefined;
  if (isConfiguration(file)) {
    throw badOption('--keyspace requires a merge module', `Pass a module instead of ${file}.`);
  }
  return { keyspace, values: await readStoredValues({ keyspace, ...flags }) };
}

async function loadMergeRules(file: string): Promise<MergeRule[]> {
  // A path on the command line is relative to the working directory.
  if (!isConfiguration(file)) return [resolveMergeRule(file, 'keyspace check', 'here')];
  // Skips the check for open access, because a flag of `kvorum start` often decides whether other
  // machines may reach the node.
  const flags = { config: file, insecureNoAuth: true };
  const [{ topology }] = nodeConfigs(await readConfiguration(flags, process.env));
  return mergesOf(topology);
}

/**
 * Returns true for a `.toml` file and for any existing file without a JavaScript or TypeScript
 * extension.
 */
function isConfiguration(file: string): boolean {
  return /\.toml$/i.test(file) || (!/\.[cm]?[jt]s$/i.test(file) && existsSync(file));
}

/** Maximum number of values to sample, because all pairs of them are tested (see laws.ts). */
const VALUES_MAX = 60;

/**
 * Reads values, siblings included, from a keyspace of a running cluster, to test a merge function
 * on real data. Rejects with the client's errors.
 */
async function readStoredValues(flags: KeyFlags): Promise<Buffer[]> {
  const { nodes, keyspace, login, tls, timeoutMs } = await resolveDestination(flags);
  const urls = nodes.map((address) => `${tls ? 'rediss' : 'redis'}://${address}`);
  await using client = await connect({ nodes: urls, keyspace, timeoutMs, tls, ...login });
  const values: Buffer[] = [];
  for await (const key of client.keys()) {
    const read = await client.get(key).catch((error): undefined => {
      // A merge function never sees a collection.
      if (!isWrongType(error)) throw error;
    });
    values.push(...(read?.values ?? []));
    if (values.length >= VALUES_MAX) break;
  }
  return values;
}
