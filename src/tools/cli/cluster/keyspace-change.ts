// `kvorum keyspace create`, `alter` and `drop` change the keyspaces of a running cluster.

import { createInterface } from 'node:readline/promises';
import { type Command, Option } from 'commander';
import { badOption } from '../../../base/errors.ts';
import { machineOf } from '../../../base/process-names.ts';
import { formatByteSize } from '../../../base/size-text.ts';
import type { TopologyReport } from '../../../cluster/node/control/members/member-changes.ts';
import type { TransferProgress } from '../../../cluster/node/control/members/move-progress.ts';
import { ORDER_SETTINGS, PARTITION_SETTINGS, PRESETS } from '../../../dynamo/protocol/keyspace.ts';
import { EVICTION_POLICIES } from '../../../dynamo/protocol/size-limit.ts';
import type {
  ChangeResponse,
  DropResponse,
  ReportResponse,
} from '../../../server/api/keyspaces.ts';
import {
  fetchJson,
  type HttpFlags,
  keyspacePath,
  queryOf,
  sendJson,
} from '../../admin/http-request.ts';
import { addHttpOptions } from '../terminal/http-options.ts';
import { printData, printJson, printNote } from '../terminal/output.ts';
import { formatDisks } from './disk-table.ts';
import { formatDurationMs, listTransferFigures } from './migration-format.ts';
import { addWaitOptions, CHANGE_TIMEOUT, pollWithProgress } from './migration-wait.ts';

/** Each flag is the key of a [[keyspaces]] table, except that `--copies` is the key `n`. */
const OPTIONS: readonly (readonly [string, string, string, (readonly string[])?])[] = [
  ['consistency', 'model', 'linearizable is safe for locks', ['eventual', 'linearizable']],
  ['copies', 'n', 'copies of each key, in total or by data center: 5, or east=3,west=2'],
  ['preset', 'name', 'sets R and W; active-active also merges writes', Object.keys(PRESETS)],
  ['r', 'level', 'responses that a read waits for'],
  ['w', 'level', 'copies that a write waits for'],
  ['quorum', 'mode', 'whether fallback nodes count', ['sloppy', 'strict']],
  ['conflict-rule', 'rule', 'what becomes of concurrent values', ['latest', 'siblings']],
  ['merge', 'function', 'merges concurrent values, for example set-union'],
  ['merge-limit', 'duration', 'time limit of a merge module'],
  ['durability', 'mode', 'when a copy counts', ['fsync', 'interval']],
  ['partition', 'mode', 'none keeps all keys on the same N nodes', PARTITION_SETTINGS],
  ['order', 'scope', 'key is faster, but orders only the commands of each key', ORDER_SETTINGS],
  ['ttl', 'duration', 'default expiry of later writes: 30m, or never'],
  ['maxmemory', 'size', 'size limit of this keyspace; 0 removes it'],
  ['maxmemory-policy', 'policy', 'which keys are evicted at that limit', EVICTION_POLICIES],
  ['maxmemory-samples', 'number', 'keys examined for each evicted key'],
  ['siblings-warned', 'number', 'siblings beyond which a key is logged'],
  ['siblings-max', 'number', 'siblings beyond which a write is rejected'],
  ['object-max', 'size', 'maximum size of a key with all its siblings'],
];

const CREATE_HELP = `
Examples:
  $ kvorum keyspace create locks --consistency linearizable
  Created keyspace locks, number 16. In Redis: SELECT 16, or SELECT locks.
  $ kvorum keyspace create sessions --number 2 --ttl 30m      database 2 becomes the keyspace

The number of a dropped keyspace needs --force while an ACL rule such as db=2 names it.`;

const ALTER_HELP = `
Examples:
  $ kvorum keyspace alter locks --copies 5 --dry-run      only show the plan
  $ kvorum keyspace alter locks --copies 5 --wait
  $ kvorum keyspace alter sessions --ttl 2h

Copies, R and W change through a slot migration while all requests are served; kvorum plan --cancel
reverts it. The consistency, and the conflict rule to latest, change only in an empty keyspace.`;

const DROP_HELP = `
Examples:
  $ kvorum keyspace drop sessions --dry-run
  $ kvorum keyspace drop sessions --yes

First remove the users or ACL rules that name the keyspace, such as db=2.
The name is free at once, and the number when all nodes are up and have erased the keys.`;

interface ChangeFlags extends HttpFlags {
  readonly number?: string;
  readonly rename?: string;
  readonly dryRun?: boolean;
  readonly force?: boolean;
  readonly wait?: boolean;
  readonly yes?: boolean;
}

export function defineChangeCommands(parent: Command): void {
  const add = (verb: string, description: string, help: string) => {
    return addHttpOptions(parent.command(verb).description(description), CHANGE_TIMEOUT)
      .argument('<name>', 'name of the keyspace')
      .option('--dry-run', 'only show what would happen')
      .addHelpText('after', help);
  };
  addDefinitionFlags(add('create', 'create a keyspace on all nodes', CREATE_HELP))
    .option('--number <number>', 'its Redis database number (the first free one from 16)')
    .action(create);
  addDefinitionFlags(add('alter', 'change a keyspace on all nodes', ALTER_HELP))
    .option('--rename <name>', 'its new name; the number stays')
    .action(alter);
  add('drop', 'drop a keyspace with all its keys', DROP_HELP)
    .option('--yes', 'do not ask for confirmation')
    .action(drop);
}

function addDefinitionFlags(command: Command): Command {
  for (const [name, value, help, choices] of OPTIONS) {
    const option = new Option(`--${name} <${value}>`, help);
    command.addOption(choices === undefined ? option : option.choices(choices));
  }
  return addWaitOptions(command.option('--force', 'accept fewer copies, or disks without room'));
}

/** Returns the options that the flags give. Throws BAD_OPTION. */
function readOptions(command: Command): Record<string, unknown> {
  const given = OPTIONS.flatMap(([name]) => {
    const value: string | undefined = command.getOptionValue(
      new Option(`--${name}`).attributeName(),
    );
    if (value === undefined) return [];
    return [name === 'copies' ? ['n', parseCopies(value)] : [name, value]];
  });
  return Object.fromEntries(given);
}

function parseCopies(text: string): number | Record<string, number> {
  if (/^\d+$/.test(text)) return Number(text);
  const parts = text.split(',').map((part) => /^\s*([^=\s]+)\s*=\s*(\d+)\s*$/.exec(part));
  if (parts.every((part) => part !== null)) {
    return Object.fromEntries(parts.map(([, dataCenter, count]) => [dataCenter, Number(count)]));
  }
  throw badOption(`--copies is "${text}"`, 'Give a number, or one by data center: east=3,west=2.');
}

async function create(name: string, flags: ChangeFlags, command: Command): Promise<void> {
  const { dryRun, force, number } = flags;
  const body = { name, number, ...readOptions(command) };
  const path = `/v1/keyspaces${queryOf({ dryRun, force })}`;
  const change = await sendJson<ChangeResponse>(flags, 'POST', path, body);
  if (!flags.json) {
    const { number } = change.keyspace;
    const use = dryRun ? '' : ` In Redis: SELECT ${number}, or SELECT ${name}.`;
    const verb = change.existed ? 'Already created' : dryRun ? 'Would create' : 'Created';
    printData(`${verb} keyspace ${name}, number ${number}.${use}\n`);
    printPlan(change, flags);
  }
  await finish(change, flags);
}

async function alter(name: string, flags: ChangeFlags, command: Command): Promise<void> {
  const options = { ...readOptions(command), ...(flags.rename && { name: flags.rename }) };
  if (Object.keys(options).length === 0) {
    throw badOption(
      'nothing to change',
      'Give an option; kvorum keyspace alter --help lists them.',
    );
  }
  const send = (query: Parameters<typeof queryOf>[0]) => {
    const path = `${keyspacePath(name)}${queryOf(query)}`;
    return sendJson<ChangeResponse>(flags, 'PATCH', path, options);
  };
  const planned = await send({ dryRun: true });
  if (!flags.json) {
    const { changes } = planned.plan;
    const list = changes.map(({ option, from, to }) => {
      return `\n  ${option === 'n' ? 'copies' : option}: ${from} -> ${to}`;
    });
    printData(`Keyspace ${name}:${list.join('') || ' nothing changes'}\n`);
    printPlan(planned, flags);
  }
  const change = flags.dryRun ? planned : await send({ force: flags.force });
  const later = change.plan.warnings.filter((text) => !planned.plan.warnings.includes(text));
  if (!flags.json) for (const text of later) printNote(`note: ${text}`);
  await finish(change, flags);
}

export function printPlan(
  { plan }: { readonly plan: Omit<ChangeResponse['plan'], 'changes'> },
  { dryRun, force }: ChangeFlags,
): void {
  const { bytes, copyLoss, durationMs, slots, waitsFor, warnings } = plan;
  const costs = [
    `${slots} slots migrate`,
    ...(bytes ? [`about ${formatByteSize(bytes)} to copy`] : []),
    ...(durationMs === undefined ? [] : [`about ${formatDurationMs(durationMs)}`]),
    ...(waitsFor.length === 0 ? [] : [`waiting for ${waitsFor.join(', ')} (down)`]),
  ];
  if (slots > 0) printData(`Plan: ${costs.join(', ')}\n`);
  for (const line of formatDisks(plan, force === true && !dryRun)) printData(`${line}\n`);
  for (const text of [...warnings, ...copyLoss]) printNote(`note: ${text}`);
}

/** Waits for the migration if that is wanted, and prints the result. */
async function finish(change: ChangeResponse, flags: ChangeFlags): Promise<void> {
  let { keyspace } = change;
  const { name, options } = keyspace;
  if (flags.wait && !flags.dryRun) {
    let moves: TopologyReport['moves'];
    keyspace = await pollWithProgress(flags, keyspace, {
      async fetch() {
        ({ moves } = await fetchJson<TopologyReport>(flags, '/v1/topology'));
        return await fetchJson<ReportResponse>(flags, keyspacePath(name));
      },
      isFinished: (latest) => latest.change === undefined,
      describe: (latest) => formatChange(latest, moves),
    });
    const quorums = (each: typeof options) => JSON.stringify([each.n, each.r, each.w]);
    if (quorums(keyspace.options) !== quorums(options)) {
      const why = `the change of keyspace ${name} was cancelled or replaced by another request`;
      throw badOption(why, 'See kvorum keyspace list; repeat it if you want it.');
    }
  }
  if (flags.json) printJson({ ...change, keyspace });
  else if (flags.dryRun) printNote('This was a dry run; nothing was changed.');
  else if (keyspace.change !== undefined)
    printNote('Started; kvorum keyspace list shows the progress.');
  else if (change.plan.changes.length > 0) printData('Done.\n');
}

/** Formats the progress of a change of N, R or W; undefined if there is none. */
export function formatChange(
  { change, name }: ReportResponse,
  transfer?: TransferProgress,
): string | undefined {
  if (change === undefined) return undefined;
  const { slotsLeft, slotsTotal, state, to, waitsFor } = change;
  const moved = `${slotsTotal - slotsLeft} of ${slotsTotal} slots moved`;
  const figures = [moved, ...(transfer ? listTransferFigures(transfer) : [])];
  const progress = state === 'waiting' ? 'waiting for its turn' : figures.join(', ');
  const target = `N=${to.n}, R=${to.r}, W=${to.w}`;
  return `${name} is changing to ${target}: ${progress}${formatAwaited(waitsFor)}`;
}

export function formatAwaited(names: readonly string[]): string {
  const [first] = names.map(machineOf);
  if (first === undefined) return '';
  const remedies = `start or replace, or kvorum leave ${first} --lost`;
  return `; down: ${names.join(', ')} (if kvorum status on the other nodes agrees, ${remedies})`;
}

async function drop(nameOrNumber: string, flags: ChangeFlags): Promise<void> {
  const send = (query: Parameters<typeof queryOf>[0]) => {
    const path = `${keyspacePath(nameOrNumber)}${queryOf(query)}`;
    return sendJson<DropResponse>(flags, 'DELETE', path);
  };
  let dropped = await send({ dryRun: true });
  const { name, keys } = dropped;
  const count = keys === undefined ? '' : ` with ${keys} ${keys === 1 ? 'key' : 'keys'}`;
  const what = `keyspace ${name}${count}`;
  if (!flags.dryRun) dropped = await send({ confirm: flags.yes ? name : await askForName(what) });
  if (flags.json) return printJson(dropped);
  printData(`${flags.dryRun ? 'Would drop' : 'Dropped'} ${what}.\n`);
  const { number, waitsFor } = dropped;
  if (waitsFor.length === 0) return;
  printNote(
    `Number ${number} stays taken until all nodes have erased it${formatAwaited(waitsFor)}`,
  );
}

/** Asks the user to confirm a drop by typing the name. Returns undefined without a terminal. */
async function askForName(what: string): Promise<string | undefined> {
  if (!process.stdin.isTTY) return undefined;
  using terminal = createInterface({ input: process.stdin, output: process.stderr });
  return (await terminal.question(`Type its name to drop ${what}: `)).trim();
}
