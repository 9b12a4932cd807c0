// `kvorum restore` writes a backup into a cluster, and lists and checks backups.

import type { Command } from 'commander';
import { type Manifest, readBackups, withoutSecrets } from '../admin/backup/backup-directory.ts';
import type { BackupStore } from '../admin/backup/backup-store.ts';
import { ClusterCopies } from '../admin/backup/cluster-copies.ts';
import {
  describeRecreated,
  planKeyspaces,
  recreateKeyspaces,
} from '../admin/backup/recreate-keyspaces.ts';
import {
  describeRestored,
  listOmitted,
  restoreDefinitions,
} from '../admin/backup/restore-definitions.ts';
import {
  checkFiles,
  checkRestore,
  describeDropped,
  type RestoredKeyspace,
  restore,
} from '../admin/backup/restore-run.ts';
import { printKeyspaces } from '../admin/backup/saved-keyspaces.ts';
import { badOption } from '../base/errors.ts';
import { formatByteSize } from '../base/size-text.ts';
import { addLocationOptions, type LocationFlags, openStore, S3_HELP } from './backup-location.ts';
import { EXIT } from './exit-code.ts';
import { addHttpOptions } from './http-options.ts';
import { type Column, printData, printJson, printNote, printOutput, textTable } from './output.ts';

const HELP = `
Examples:
  $ kvorum restore /backups/shop             into keyspaces without keys
  default: 1000212 keys written, 0 deleted, 0 left as they are
  users: 2 written (report, shop), 0 identical, 0 kept, 0 left out
  $ kvorum restore /backups/shop --missing   only keys that the cluster does not have
  $ kvorum restore /backups/shop --replace   every key as it was; later ones are deleted
  $ kvorum restore /backups/shop --list
  Backup  Begun                     Keys     Size    Files
       1  2026-11-20T02:00:00.112Z  1000000  139 MB      3
       2  2026-11-21T02:00:00.093Z  1000212  139 MB      4
  $ kvorum restore /backups/shop --backup 1 --check
  $ kvorum restore s3://backups/shop --backup 2026-11-20
  $ kvorum restore /backups/shop --print-keyspaces >> kvorum.toml

The cluster may have any number of nodes. Client writes during the restore are kept. If it is
interrupted, repeat it with --missing or --replace. KVORUM_HTTP_URL is the default for --url.
${S3_HELP}
Exit code 0 means that everything was restored. More: docs/operating/backup.md`;

const KEYS_ONLY =
  'This backup has keys only: an earlier release wrote it, without users, functions or keyspaces.';
const ADVICE_ON_OMITTED =
  'Remove the cause and repeat it with --missing. --replace overwrites users and libraries, ' +
  '--print-keyspaces shows the keyspaces to configure, and --keys-only ignores all of these.';

interface RestoreFlags extends LocationFlags {
  readonly backup?: string;
  readonly keyspace?: string;
  readonly missing?: boolean;
  readonly replace?: boolean;
  readonly keysOnly?: boolean;
  readonly dropSiblings?: boolean;
  readonly printKeyspaces?: boolean;
  readonly list?: boolean;
  readonly check?: boolean;
}

const COLUMNS: readonly Column<Manifest>[] = [
  { title: 'Backup', align: 'right', text: ({ number }) => String(number) },
  { title: 'Begun', text: ({ begunAt }) => begunAt },
  { title: 'Keys', align: 'right', text: ({ keyspaces }) => String(sumOf(keyspaces, 'keys')) },
  {
    title: 'Size',
    align: 'right',
    text: ({ keyspaces }) => formatByteSize(sumOf(keyspaces, 'bytes')),
  },
  { title: 'Files', align: 'right', text: ({ files }) => String(files.length) },
];

export function defineRestore(command: Command): void {
  addLocationOptions(addHttpOptions(command, '60s'))
    .argument('<location>', 'the backup directory, or s3://BUCKET/PREFIX')
    .option('--backup <number>', 'number or date of a backup, as in --list (default: the latest)')
    .option('--keyspace <name>', 'only this keyspace, and no users or functions')
    .option('--missing', 'write only keys that the cluster does not have')
    .option('--replace', 'reset every key to the backup, and delete keys created since')
    .option('--keys-only', 'ignore the users, functions, keyspaces and settings of the backup')
    .option('--drop-siblings', 'where the conflict rule has become latest, keep the newest value')
    .option('--print-keyspaces', "only print the backup's keyspaces as configuration")
    .option('--list', 'only list the backups')
    .option('--check', 'only verify all files of the backup')
    .addHelpText('after', HELP)
    .action(async (location: string, flags: RestoreFlags) => {
      const store = await openStore(location, flags);
      const { manifests } = await readBackups(store);
      if (flags.list) return list(manifests, flags);
      const manifest = selectBackup(store.location, manifests, flags.backup);
      if (flags.printKeyspaces) return printSavedKeyspaces(manifest);
      await checkFiles(store, manifest);
      if (flags.check) return printCheckResult(manifest, flags);
      await restoreAll(store, manifest, flags);
    });
}

async function restoreAll(store: BackupStore, manifest: Manifest, flags: RestoreFlags) {
  const extent = parseExtent(flags);
  const cluster = await ClusterCopies.open(flags);
  const { keyspace, dropSiblings: mayDropSiblings = false } = flags;
  const order = { store, manifest, cluster, extent, keyspace, mayDropSiblings };
  const saved = flags.keysOnly ? undefined : manifest.definitions;
  const steps = await planKeyspaces(cluster, saved?.keyspaces ?? [], keyspace);
  const planned = steps.map((step) => step.saved);
  const checked = await checkRestore(order, planned);
  const created = await recreateKeyspaces(cluster, steps);
  if (!flags.json) for (const each of created) printData(`${describeRecreated(each)}\n`);
  const keyspaces = await restore(checked);
  if (!flags.json) for (const each of keyspaces) printData(`${formatRestored(each)}\n`);
  const existing = flags.replace ? 'replace' : flags.missing ? 'keep' : 'refuse';
  const definitions =
    saved && (await restoreDefinitions(cluster, saved, { existing, onlyKeyspace: keyspace }));
  const omitted = definitions === undefined ? [] : listOmitted(definitions);
  if (flags.json) printJson({ backup: manifest.number, created, keyspaces, definitions, omitted });
  else for (const line of definitions ? describeRestored(definitions) : []) printData(`${line}\n`);
  if (manifest.definitions === undefined && !flags.keysOnly) printNote(KEYS_ONLY);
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

/**
 * Returns the manifest of the requested backup, by default the latest. A date, which may continue
 * with a time, selects the latest backup whose start time begins with it. Throws BAD_OPTION.
 */
function selectBackup(
  directory: string,
  manifests: readonly Manifest[],
  wanted?: string,
): Manifest {
  const found =
    wanted === undefined
      ? manifests.at(-1)
      : manifests.findLast(({ number, begunAt }) => {
          return /^\d{4}-\d\d-\d\d/.test(wanted)
            ? begunAt.startsWith(wanted)
            : String(number) === wanted;
        });
  if (found !== undefined) return found;
  if (manifests.length === 0) {
    throw badOption(`${directory} has no complete backup`, 'Create one with kvorum backup.');
  }
  const numbers = manifests.map(({ number }) => number).join(', ');
  throw badOption(
    `${directory} has no backup ${wanted}`,
    `Available backups: ${numbers}. --list shows their dates.`,
  );
}

function list(manifests: readonly Manifest[], flags: RestoreFlags): void {
  printOutput(flags, manifests.map(withoutSecrets), () => textTable(COLUMNS, manifests));
}

function printCheckResult({ number, files }: Manifest, { json }: RestoreFlags): void {
  if (json) printJson({ backup: number, files });
  else printData(`backup ${number} is intact: ${files.length} files read\n`);
}

function formatRestored(keyspace: RestoredKeyspace): string {
  const { name, written, deleted, left, expired = 0, dropped } = keyspace;
  return [
    `${name}: ${written} keys written, ${deleted} deleted, ${left - expired} left as they are`,
    ...(expired === 0 ? [] : [`${expired} expired`]),
    ...(dropped === undefined ? [] : [`dropped ${describeDropped(dropped)}`]),
  ].join(', ');
}

function sumOf(keyspaces: Manifest['keyspaces'], field: 'keys' | 'bytes'): number {
  return keyspaces.reduce((sum, each) => sum + each[field], 0);
}
