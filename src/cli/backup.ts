// `kvorum backup` copies the keys, users, functions and keyspace definitions of a running cluster
// into a directory.

import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { Command } from 'commander';
import { readBackups, withoutSecrets } from '../admin/backup/backup-directory.ts';
import { type BackupReport, backUp } from '../admin/backup/backup-run.ts';
import { ClusterCopies } from '../admin/backup/cluster-copies.ts';
import type { HttpFlags } from '../admin/http-request.ts';
import { Progress } from '../admin/progress.ts';
import { messageOf } from '../base/errors.ts';
import { formatByteSize } from '../base/size-text.ts';
import { badOption } from '../config/bad-option.ts';
import { restrictToOwner } from '../daemon/private-directory.ts';
import { openNodeDisk } from '../host/node-disk.ts';
import { addHttpOptions } from './http-options.ts';
import { printData, printJson, printNote } from './output.ts';

const HELP = `
Examples:
  $ kvorum backup /backups/shop
  backup 1: 1000000 keys, 139 MB; fetched 139 MB in 21.3 s; 3 users, 1 function libraries
  $ kvorum backup /backups/shop --keep 7     the next night: only what has changed is fetched
  backup 2: 1000212 keys, 139 MB; fetched 1.8 MB in 1.2 s; 3 users, 1 function libraries

A backup contains every write that was acknowledged before it began, and the users, functions and
keyspace definitions. Nodes may be down or restart as long as reads succeed. An interrupted backup
cannot be restored, but the next backup reuses its files.
KVORUM_HTTP_URL is the default for --url. More: docs/operating/backup.md`;

interface BackupFlags extends HttpFlags {
  readonly keep?: string;
  readonly adopt?: boolean;
}

export function defineBackup(command: Command): void {
  addHttpOptions(command, '30s')
    .argument('<directory>', 'directory for the backups of this cluster; created if missing')
    .option('--keep <number>', 'keep only this many of the latest backups (default: keep all)')
    .option('--adopt', 'treat backups without a cluster UUID as backups of this cluster')
    .addHelpText('after', HELP)
    .action(async (directory: string, flags: BackupFlags) => {
      const keep = flags.keep === undefined ? undefined : parseKeepCount(flags.keep);
      const startMs = performance.now();
      const cluster = await ClusterCopies.open(flags);
      const disk = await openNodeDisk(directory);
      // Validate the directory first, because taking the lock creates files in it.
      await readBackups(directory);
      const lock = await disk.lock();
      try {
        await makeDirectoryPrivate(directory);
        const progress = new Progress('backup', { isForTerminals: true });
        const report = await backUp({
          directory,
          disk,
          cluster,
          progress,
          keep,
          adoptsAll: flags.adopt,
        });
        for (const warning of listWarnings(report)) printNote(`warning: ${warning}`);
        if (flags.json) printJson(withoutSecrets(report));
        else printData(`${formatReport(report, performance.now() - startMs)}\n`);
      } finally {
        await lock.release();
      }
    });
}

/**
 * Restricts the directory to its owner if possible. New files are private anyway, and a file system
 * without permissions must not prevent a backup.
 */
async function makeDirectoryPrivate(directory: string): Promise<void> {
  try {
    await restrictToOwner(directory);
    for (const name of await readdir(directory)) await restrictToOwner(join(directory, name));
  } catch (error) {
    printNote(`warning: other users may be able to read ${directory}: ${messageOf(error)}`);
  }
}

function listWarnings({ damage, spared }: BackupReport): string[] {
  const warnings = damage.map((why) => {
    return `${why}. Its slots were fetched again; earlier backups that need the file are damaged.`;
  });
  if (spared.length === 0) return warnings;
  const what = `--keep did not remove backup ${spared.join(', ')}, which may be of another cluster`;
  const why = 'it has no cluster UUID, and no key in common with this cluster was found';
  const fix =
    'If it belongs to this cluster, add --adopt. If not, give each cluster its own directory.';
  return [...warnings, `${what}: ${why}. ${fix}`];
}

function parseKeepCount(text: string): number {
  if (/^[1-9]\d{0,5}$/.test(text)) return Number(text);
  throw badOption(`--keep cannot be "${text}"`, 'Give the number of backups to keep, such as 7.');
}

function formatReport(report: BackupReport, tookMs: number): string {
  const { number, keyspaces, fetched, definitions } = report;
  const keys = keyspaces.reduce((sum, each) => sum + each.keys, 0);
  const bytes = keyspaces.reduce((sum, each) => sum + each.bytes, 0);
  const seconds = (tookMs / 1_000).toFixed(1);
  const fetchedText = `fetched ${formatByteSize(fetched.bytes)} in ${seconds} s`;
  const { users = [], libraries = [] } = definitions ?? {};
  const others = `${users.length} users, ${libraries.length} function libraries`;
  return `backup ${number}: ${keys} keys, ${formatByteSize(bytes)}; ${fetchedText}; ${others}`;
}
