// `kvorum backup` copies the keys, users, functions and keyspace definitions of a running cluster
// into a directory or S3-compatible storage.

import { readdir } from 'node:fs/promises';
import { resolve } from 'node:path';
import type { Command } from 'commander';
import { readBackups, withoutSecrets } from '../admin/backup/backup-directory.ts';
import { type BackupReport, backUp } from '../admin/backup/backup-run.ts';
import type { StoreWriter } from '../admin/backup/backup-store.ts';
import { ClusterCopies } from '../admin/backup/cluster-copies.ts';
import { DirectoryStore } from '../admin/backup/directory-store.ts';
import { sendJson } from '../admin/http-request.ts';
import { Progress } from '../admin/progress.ts';
import { badOption, messageOf } from '../base/errors.ts';
import { formatByteSize } from '../base/size-text.ts';
import { restrictAccess } from '../daemon/private-directory.ts';
import { openNodeDisk } from '../host/node-disk.ts';
import { onStopSignals } from '../host/stop-signals.ts';
import { addLocationOptions, type LocationFlags, openStore, S3_HELP } from './backup-location.ts';
import { exitBySignal } from './exit-code.ts';
import { addHttpOptions } from './http-options.ts';
import { printNote, printOutput } from './output.ts';

const HELP = `
Examples:
  $ kvorum backup /backups/shop
  backup 1: 1000000 keys, 139 MB; fetched 139 MB in 21.3 s; 3 users, 1 function libraries
  $ kvorum backup /backups/shop --keep 7     the next night: only what has changed is fetched
  backup 2: 1000212 keys, 139 MB; fetched 1.8 MB in 1.2 s; 3 users, 1 function libraries
  $ kvorum backup s3://backups/shop --keep 7 --s3-endpoint https://storage.example.com

A backup is a snapshot: the state of the cluster at one moment, with every write that was
acknowledged before it began, and the users, functions and keyspace definitions. A minority of the
replicas may be down or restart. An interrupted backup cannot be restored, but the next backup
reuses its files.
${S3_HELP}
KVORUM_HTTP_URL is the default for --url. More: docs/operating/backup.md`;

interface BackupFlags extends LocationFlags {
  readonly keep?: string;
  /** False with --no-snapshot. Commander sets no default for a lazily defined option. */
  readonly snapshot?: boolean;
  readonly adopt?: boolean;
}

export function defineBackup(command: Command): void {
  addLocationOptions(addHttpOptions(command, '30s'))
    .argument('<location>', 'directory (created if missing) or s3://BUCKET/PREFIX for this cluster')
    .option('--keep <number>', 'keep only this many of the latest backups (default: keep all)')
    .option('--adopt', 'treat backups without a cluster UUID as backups of this cluster')
    .option('--no-snapshot', 'pause no writes; the copy may then have parts of transactions')
    .addHelpText('after', HELP)
    .action(async (location: string, flags: BackupFlags) => {
      const keep = flags.keep === undefined ? undefined : parseKeepCount(flags.keep);
      const startMs = performance.now();
      const store = await openStore(location, flags);
      const cluster = await ClusterCopies.open(flags);
      const isLocal = store instanceof DirectoryStore;
      if (isLocal) await openNodeDisk(location);
      // Validate the directory first, because taking the lock creates files in it.
      await readBackups(store);
      const writer = await store.lock();
      const stopListening = isLocal ? undefined : releaseOnSignal(writer);
      try {
        if (isLocal) await makeDirectoryPrivate(location);
        const progress = new Progress('backup', { isForTerminals: true });
        const report = await backUp({
          store,
          writer,
          cluster,
          progress,
          keep,
          wantsSnapshot: flags.snapshot !== false,
          adoptsAll: flags.adopt,
        });
        for (const warning of [...report.warnings, ...listFileWarnings(report)])
          printNote(`warning: ${warning}`);
        const tookMs = Math.round(performance.now() - startMs);
        printOutput(flags, withoutSecrets(report), () => formatReport(report, tookMs));
        const where = isLocal ? resolve(location) : store.location;
        const summary = { number: report.number, location: where, ...totalsOf(report), tookMs };
        // The console shows the latest backup. The backup is complete even if this fails.
        await sendJson(flags, 'POST', '/v1/backups', summary).catch(() => undefined);
      } finally {
        await writer.release();
        stopListening?.();
      }
    });
}

/** Unlike the lock of a directory, a lock in object storage outlives its process for a while. */
function releaseOnSignal(writer: StoreWriter): () => void {
  return onStopSignals({
    onStop: (signal) => void writer.release().finally(() => exitBySignal(signal)),
    onSecond: exitBySignal,
  });
}

/**
 * Restricts the directory to its owner if possible. New files are private anyway, and a file system
 * without permissions must not prevent a backup.
 */
async function makeDirectoryPrivate(directory: string): Promise<void> {
  try {
    await restrictAccess(directory, ['.', ...(await readdir(directory))]);
  } catch (error) {
    printNote(`warning: other users may be able to read ${directory}: ${messageOf(error)}`);
  }
}

function listFileWarnings({ damage, spared }: BackupReport): string[] {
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

function totalsOf({ keyspaces }: BackupReport): { keys: number; bytes: number } {
  const keys = keyspaces.reduce((sum, each) => sum + each.keys, 0);
  return { keys, bytes: keyspaces.reduce((sum, each) => sum + each.bytes, 0) };
}

function formatReport(report: BackupReport, tookMs: number): string {
  const { number, fetched, definitions } = report;
  const { keys, bytes } = totalsOf(report);
  const seconds = (tookMs / 1_000).toFixed(1);
  const fetchedText = `fetched ${formatByteSize(fetched.bytes)} in ${seconds} s`;
  const { users = [], libraries = [] } = definitions ?? {};
  const others = `${users.length} users, ${libraries.length} function libraries`;
  return `backup ${number}: ${keys} keys, ${formatByteSize(bytes)}; ${fetchedText}; ${others}`;
}
