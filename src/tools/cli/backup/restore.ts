// `kvorum restore` writes a backup into a cluster, and lists and checks backups.

import { type Command, Option } from 'commander';
import { badOption } from '../../../base/errors.ts';
import { sumOf } from '../../../base/lists/sums.ts';
import { formatByteSize } from '../../../base/size-text.ts';
import {
  listBackupFiles,
  type Manifest,
  refuseUnrelatedDirectory,
  timeOf,
  withoutSecrets,
} from '../../admin/backup/backup-directory.ts';
import type { BackupStore } from '../../admin/backup/backup-store.ts';
import { checkFiles } from '../../admin/backup/check-backup.ts';
import { ClusterCopies } from '../../admin/backup/cluster-copies.ts';
import { describeDamaged, readManifests } from '../../admin/backup/manifest-file.ts';
import { formatSeconds } from '../../admin/progress.ts';
import {
  type DefinitionKind,
  describeUnasked,
  listReplacedKinds,
  parseKinds,
} from '../../admin/restore/definition-choice.ts';
import { describeEmptiedKeyspaces } from '../../admin/restore/emptied-keyspaces.ts';
import { describeOmittedIndexes } from '../../admin/restore/omitted-indexes.ts';
import {
  describeRecreated,
  previewKeyspaces,
  recreateKeyspaces,
} from '../../admin/restore/recreate-keyspaces.ts';
import {
  describeRestored,
  describeSaved,
  listOmitted,
  restoreDefinitions,
} from '../../admin/restore/restore-definitions.ts';
import {
  describeDropped,
  findSavedKeyspace,
  hasAnySelectedKey,
  planRestore,
  type RestorePlan,
} from '../../admin/restore/restore-plan.ts';
import { type RestoredKeyspace, restoreKeys } from '../../admin/restore/restore-run.ts';
import { parseRestoreTime } from '../../admin/restore/restore-time.ts';
import { printKeyspaces } from '../../admin/restore/saved-keyspaces.ts';
import { selectAndPinBackup } from '../../admin/restore/select-backup.ts';
import { EXIT } from '../terminal/exit-code.ts';
import { addHttpOptions } from '../terminal/http-options.ts';
import {
  type Column,
  printData,
  printJson,
  printNote,
  printOutput,
  textTable,
} from '../terminal/output.ts';
import { addLocationOptions, type LocationFlags, openStore, S3_HELP } from './backup-location.ts';

const HELP = `
Examples:
  $ kvorum restore /backups/shop             everything, into a new cluster
  backup 2 has the state of 2026-11-21T02:00:00.131Z
  default: 1000212 keys written, 0 deleted, 0 left as they are
  users: 2 written (report, shop), 0 identical, 0 kept, 0 left out
  $ kvorum restore /backups/shop --missing   only keys that the cluster does not have
  $ kvorum restore /backups/shop --replace   every key as it was; later keys are deleted
  $ kvorum restore /backups/shop --missing --with users,functions   these too, if they are absent
  $ kvorum restore /backups/shop --missing --match user:7 --at '10m ago'   one deleted key
  $ kvorum restore /backups/shop --replace --match 'tenant:42:*' --dry-run
  backup 2 has the state of 2026-11-21T02:00:00.131Z
  default: 310 keys would be written, 12 deleted, 4077 left as they are
  $ kvorum restore /backups/shop --at 2026-11-20T14:05:00Z --into before
  backup 845 has the state of 2026-11-20T14:04:12.031Z, 48 s before 2026-11-20T14:05:00.000Z
  $ kvorum restore /backups/shop --list
  Backup  Begun                     Keys     Size    Files
       1  2026-11-20T02:00:00.112Z  1000000  139 MB      3
       2  2026-11-21T02:00:00.093Z  1000212  139 MB      4
  $ kvorum restore /backups/shop --backup 1 --check
  $ kvorum restore s3://backups/shop --backup 2026-11-20
  $ kvorum restore /backups/shop --print-keyspaces >> kvorum.toml

A new cluster without keys gets all definitions. Any other cluster gets only those that --with
names, and the indexes of its empty keyspaces. The output lists what is left out.
The cluster may have any number of nodes. Client writes during the restore are kept, except in a
linearizable keyspace: stop its clients first. If the restore is interrupted, repeat the same
command, or give it up with --abandon. KVORUM_URL is the default for --url.
${S3_HELP}
Exit code 0 means that everything that you asked for was restored. More: docs/operating/backup.md`;

const KEYS_ONLY =
  'This backup has keys only: an earlier release wrote it, without users, functions or keyspaces.';
const ADVICE_ON_MATCH =
  'Expired keys do not count. Check the pattern, or choose another backup with --at or --backup.';
const ADVICE_ON_WITHHELD =
  'Clients may have deleted them since the interrupted restore began. To write them anyway, ' +
  'repeat the command with --missing, which brings back all deleted keys; --match selects some.';
const ADVICE_ON_OMITTED =
  'Remove the cause, and repeat it with --missing and --with for these kinds. With --replace, ' +
  'definitions are overwritten. --print-keyspaces shows the keyspaces to configure, and ' +
  '--keys-only ignores all of these.';

interface RestoreFlags extends LocationFlags {
  readonly backup?: string;
  readonly at?: string;
  readonly keyspace?: string;
  readonly into?: string;
  readonly match?: string;
  readonly dryRun?: boolean;
  readonly missing?: boolean;
  readonly replace?: boolean;
  readonly with?: ReadonlySet<DefinitionKind>;
  readonly keysOnly?: boolean;
  readonly dropSiblings?: boolean;
  readonly printKeyspaces?: boolean;
  readonly list?: boolean;
  readonly check?: boolean;
  readonly abandon?: string;
}

type ListRow = Pick<Manifest, 'number' | 'begunAt' | 'keyspaces'> & { readonly fileCount: number };

const COLUMNS: readonly Column<ListRow>[] = [
  { title: 'Backup', align: 'right', text: ({ number }) => String(number) },
  { title: 'Begun', text: ({ begunAt }) => begunAt },
  {
    title: 'Keys',
    align: 'right',
    text: ({ keyspaces }) => String(sumOf(keyspaces, ({ keys }) => keys)),
  },
  {
    title: 'Size',
    align: 'right',
    text: ({ keyspaces }) => formatByteSize(sumOf(keyspaces, ({ bytes }) => bytes)),
  },
  { title: 'Files', align: 'right', text: ({ fileCount }) => String(fileCount) },
];

function listNamedKinds(flags: RestoreFlags): RestoreFlags['with'] {
  if (!flags.replace || flags.keysOnly) return flags.with;
  const isWhole = (flags.keyspace ?? flags.into ?? flags.match) === undefined;
  return listReplacedKinds(isWhole ? 'all-keys' : 'some-keys').union(flags.with ?? new Set());
}

export function defineRestore(command: Command): void {
  const kinds = 'also restore users, functions, indexes, keyspaces, settings or all, as in a,b';
  addLocationOptions(addHttpOptions(command, '60s'))
    .argument('[location]', 'the backup directory, or s3://BUCKET/PREFIX')
    .option('--backup <number>', 'number or date of a backup, as in --list (default: the latest)')
    .option('--at <time>', 'the latest backup before this time: "2026-11-20 14:05", "10m ago"')
    .option('--keyspace <name>', 'only this keyspace or database number')
    .option('--match <pattern>', 'only keys that match this glob, as in SCAN', parsePattern)
    .option('--into <name>', 'write the keys into this other keyspace, which is created if missing')
    .option('--missing', 'write only keys that the cluster does not have')
    .option('--replace', 'reset keys and definitions, except users; delete later keys')
    .addOption(new Option('--with <kinds>', kinds).argParser(parseKinds).conflicts('keysOnly'))
    .option('--keys-only', 'ignore the users, functions, indexes, keyspaces and settings')
    .option('--drop-siblings', 'where the conflict rule has become latest, keep the newest value')
    .option('--dry-run', 'only count the keys that would be written and deleted')
    .option('--print-keyspaces', "only print the backup's keyspaces as configuration")
    .option('--list', 'only list the backups')
    .option('--check', 'only verify all files of the backup')
    .option('--abandon <keyspace>', 'only give up an interrupted restore, and keep the keys')
    .addHelpText('after', HELP)
    .action(async (location: string | undefined, flags: RestoreFlags) => {
      const { abandon, at, backup } = flags;
      if (abandon !== undefined) return await abandonRestore(abandon, location, flags);
      if (location === undefined) {
        throw badOption(
          'the location of the backup is missing',
          'Name it: kvorum restore DIRECTORY',
        );
      }
      if (at !== undefined && backup !== undefined) {
        throw badOption('--at and --backup cannot be combined', 'Give a time or a number.');
      }
      const atMs = at === undefined ? undefined : parseRestoreTime(at, Date.now());
      const store = await openStore(location, flags);
      if (flags.list) return await list(store, flags);
      const { manifest, pin } = await selectAndPinBackup(store, { backup, atMs }, warn);
      try {
        if (flags.printKeyspaces) return printSavedKeyspaces(manifest);
        if (!flags.json) printChoice(manifest, atMs, flags);
        await checkFiles(store, manifest);
        if (flags.check) return printCheckResult(manifest, flags);
        await restoreAll(store, manifest, flags);
      } finally {
        await pin?.release();
      }
    });
}

async function abandonRestore(name: string, location: string | undefined, flags: RestoreFlags) {
  if (location !== undefined || flags.dryRun) {
    const fix = `Run kvorum restore --abandon ${name}`;
    throw badOption('--abandon takes neither a location nor --dry-run', fix);
  }
  const cluster = await ClusterCopies.open(flags);
  const unfinished = [...(await cluster.unfinishedRestores()).keys()];
  if (!unfinished.includes(name)) {
    const fix = `The keyspaces with unfinished restores are: ${unfinished.join(', ') || 'none'}.`;
    throw badOption(`no restore into keyspace "${name}" is unfinished`, fix);
  }
  await cluster.endRestore([name]);
  printOutput(
    flags,
    { abandoned: name },
    () => `${name}: the restore is given up, and no key was changed`,
  );
}

/** Throws BAD_OPTION for a pattern that would not select what the user has in mind. */
function parsePattern(pattern: string, previous: string | undefined): string {
  if (previous !== undefined) {
    throw badOption('--match takes only one pattern', 'Run a restore for each pattern.');
  }
  if (pattern !== '') return pattern;
  throw badOption('the pattern of --match is empty', "Give a key, or a glob such as 'user:*'.");
}

async function restoreAll(store: BackupStore, manifest: Manifest, flags: RestoreFlags) {
  const extent = parseExtent(flags);
  const keyspace =
    flags.keyspace === undefined ? undefined : findSavedKeyspace(manifest, flags.keyspace);
  const isLatest = flags.at === undefined && flags.backup === undefined;
  const warnings = isLatest ? await describeEmptiedKeyspaces(store, manifest, keyspace?.name) : [];
  for (const warning of warnings) warn(warning);
  const plan = await planRestore({
    store,
    manifest,
    cluster: await ClusterCopies.open(flags),
    extent,
    keyspace,
    into: flags.into,
    match: flags.match,
    named: listNamedKinds(flags),
    isKeysOnly: flags.keysOnly,
    mayDropSiblings: flags.dropSiblings,
    isDryRun: flags.dryRun,
  });
  if (plan.isContinuation) printNote('Continuing an interrupted restore of this backup.');
  const omittedIndexes = await describeOmittedIndexes(plan);
  const results = await runPlan(plan, flags);
  warnings.push(...omittedIndexes);
  for (const warning of omittedIndexes) warn(warning);
  const { number: backup, snapshotAt } = manifest;
  const { unasked, untouched } = plan;
  const { dryRun, json, keysOnly, match } = flags;
  const hasWritten = results.keyspaces.some(({ written }) => written > 0);
  const lacksKeys = manifest.keyspaces.some(({ keys, name }) => {
    return keys > 0 && unasked.keyspaces?.includes(name);
  });
  if (match !== undefined && !hasWritten && !lacksKeys && !(await hasAnySelectedKey(plan))) {
    const pattern = JSON.stringify(match);
    const warning = `no key of backup ${backup} matches ${pattern}. ${ADVICE_ON_MATCH}`;
    warnings.push(warning);
    warn(warning);
  }
  if (json) printJson({ backup, snapshotAt, dryRun, ...results, unasked, untouched, warnings });
  for (const line of describeUnasked(unasked)) printNote(line);
  if (lacksKeys) process.exitCode = EXIT.partial;
  for (const name of untouched) warn(`keyspace ${name} is not in the backup, and keeps its keys`);
  if (manifest.definitions === undefined && !keysOnly && match === undefined) printNote(KEYS_ONLY);
  reportWithheld(results.keyspaces);
  reportOmitted(results.omitted);
}

/** Restores the keyspaces, the keys and the other definitions, and prints each result. */
async function runPlan(plan: RestorePlan, flags: RestoreFlags) {
  const { cluster, isDryRun } = plan.request;
  const print = (lines: readonly string[]) => {
    if (!flags.json) for (const line of lines) printData(`${line}\n`);
  };
  const created = await (isDryRun ? previewKeyspaces : recreateKeyspaces)(cluster, plan.steps);
  print(created.map(describeRecreated));
  const keyspaces = await restoreKeys(plan, printNote);
  print(keyspaces.map((each) => formatRestored(each, flags)));
  if (isDryRun) {
    if (plan.definitions !== undefined) print(describeSaved(plan.definitions));
    print(['This was a dry run. Nothing was changed.']);
  }
  if (isDryRun || plan.definitions === undefined) {
    await cluster.endRestore(plan.records.toEnd);
    return { created, keyspaces, omitted: [] };
  }
  const definitions = await restoreDefinitions(plan, plan.definitions);
  print(describeRestored(definitions));
  return { created, keyspaces, definitions, omitted: listOmitted(definitions) };
}

function reportWithheld(keyspaces: readonly RestoredKeyspace[]): void {
  const count = sumOf(keyspaces, ({ withheld = 0 }) => withheld);
  if (count === 0) return;
  printNote(`${count} keys of the backup are withheld. ${ADVICE_ON_WITHHELD}`);
  process.exitCode = EXIT.partial;
}

function reportOmitted(omitted: readonly string[]): void {
  if (omitted.length === 0) return;
  printNote(`The keys were restored, but ${omitted.length} definitions were skipped:`);
  for (const line of omitted) printNote(`  ${line}`);
  printNote(ADVICE_ON_OMITTED);
  process.exitCode = EXIT.partial;
}

/** Prints the backup's keyspace definitions. Throws BAD_OPTION if it has none. */
function printSavedKeyspaces({ number, definitions }: Manifest): void {
  if (definitions === undefined) {
    const fix = 'An earlier release wrote it. --list --json shows names and conflict rules.';
    throw badOption(`backup ${number} has no definitions of keyspaces`, fix);
  }
  printData(`${printKeyspaces(definitions.keyspaces)}\n`);
}

function parseExtent({ missing, replace }: RestoreFlags): 'missing' | 'all' | undefined {
  if (missing && replace) throw badOption('--missing and --replace cannot be combined', 'Choose.');
  if (replace) return 'all';
  return missing ? 'missing' : undefined;
}

/** Without `--at`, scripts expect the first line of the standard output to be a result. */
function printChoice(manifest: Manifest, atMs: number | undefined, { check }: RestoreFlags): void {
  if (atMs !== undefined) printData(`${describeChoice(manifest, atMs)}\n`);
  else if (!check) printNote(describeChoice(manifest, atMs));
}

function describeChoice(manifest: Manifest, atMs: number | undefined): string {
  const { number, snapshotAt, endedAt } = manifest;
  const state =
    snapshotAt === undefined
      ? `is not a snapshot, and ended at ${endedAt}`
      : `has the state of ${snapshotAt}`;
  if (atMs === undefined) return `backup ${number} ${state}`;
  const distance = formatSeconds((atMs - timeOf(manifest)) / 1_000);
  return `backup ${number} ${state}, ${distance} before ${new Date(atMs).toISOString()}`;
}

async function list(store: BackupStore, flags: RestoreFlags): Promise<void> {
  const { manifestNames } = await listBackupFiles(store);
  if (manifestNames.length === 0) await refuseUnrelatedDirectory(store);
  const manifests = readManifests(store, manifestNames, (each) => warn(describeDamaged(each)));
  if (flags.json) return printJson(await Array.fromAsync(manifests, withoutSecrets));
  const rows = await Array.fromAsync(manifests, ({ number, begunAt, keyspaces, files }) => {
    return { number, begunAt, keyspaces, fileCount: files.length };
  });
  printOutput(flags, rows, () => textTable(COLUMNS, rows));
}

function warn(text: string): void {
  printNote(`warning: ${text}`);
}

function printCheckResult({ number, files }: Manifest, { json }: RestoreFlags): void {
  if (json) printJson({ backup: number, files });
  else printData(`backup ${number} is intact: ${files.length} files read\n`);
}

function formatRestored(keyspace: RestoredKeyspace, { dryRun }: RestoreFlags): string {
  const { name, written, deleted, left, expired = 0, dropped, withheld } = keyspace;
  const verb = dryRun ? 'would be written' : 'written';
  return [
    `${name}: ${written} keys ${verb}, ${deleted} deleted, ${left - expired} left as they are`,
    ...(expired === 0 ? [] : [`${expired} expired`]),
    ...(withheld === undefined ? [] : [`${withheld} withheld`]),
    ...(dropped === undefined
      ? []
      : [`${dryRun ? 'would drop' : 'dropped'} ${describeDropped(dropped)}`]),
  ].join(', ');
}
