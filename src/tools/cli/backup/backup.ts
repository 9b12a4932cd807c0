// `kvorum backup` copies the keys, users, functions and keyspace definitions of a running cluster
// into a directory or S3-compatible storage, once or periodically.

import { readdir } from 'node:fs/promises';
import { resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Command } from 'commander';
import { badOption, hasCode, KvorumError, messageOf } from '../../../base/errors.ts';
import {
  LOCK_FILE_NAME,
  LOCK_NAME_PREFIX,
  openNodeDisk,
} from '../../../base/host/disk/node-disk.ts';
import { governMainHeap } from '../../../base/host/heap-governor.ts';
import { onStopSignals } from '../../../base/host/stop-signals.ts';
import { sumOf } from '../../../base/lists/sums.ts';
import { formatByteSize } from '../../../base/size-text.ts';
import {
  isBackupFile,
  refuseUnrelatedDirectory,
  withoutSecrets,
} from '../../admin/backup/backup-directory.ts';
import {
  type BackupOptions,
  type BackupReport,
  BackupSeries,
} from '../../admin/backup/backup-run.ts';
import type { BackupStore, StoreWriter } from '../../admin/backup/backup-store.ts';
import { ClusterCopies, TRANSIENT_ERRORS } from '../../admin/backup/cluster-copies.ts';
import { DirectoryStore } from '../../admin/backup/directory-store.ts';
import {
  DEFAULT_RETENTION,
  parseRetentionRules,
  type Retention,
} from '../../admin/backup/retention.ts';
import { queryOf } from '../../admin/http-request.ts';
import { Progress } from '../../admin/progress.ts';
import { StorageOutage } from '../../admin/s3/storage-outage.ts';
import { listCertificateFiles } from '../../admin/trusted-certificates.ts';
import { durationMs } from '../../config/node-setting.ts';
import { restrictAccess } from '../../daemon/private-directory.ts';
import { exitBySignal } from '../terminal/exit-code.ts';
import { addHttpOptions } from '../terminal/http-options.ts';
import { printData, printNote, printOutput } from '../terminal/output.ts';
import { runAsDirectoryOwner } from '../terminal/run-as-owner.ts';
import { addLocationOptions, type LocationFlags, openStore, S3_HELP } from './backup-location.ts';

const HELP = `
Examples:
  $ kvorum backup /backups/shop
  backup 1: 1000000 keys, 139 MB; fetched 139 MB in 21.3 s; 3 users, 2 function libraries
  $ kvorum backup /backups/shop --keep 7     the next night: only what has changed is fetched
  backup 2: 1000212 keys, 139 MB; fetched 1.8 MB in 1.2 s; 3 users, 2 function libraries
  $ kvorum backup /backups/shop --every 1m   keeps making restore points for kvorum restore --at
  $ kvorum backup s3://backups/shop --keep 7 --s3-endpoint https://storage.example.com

A backup is a snapshot: the state of the cluster at one moment, with every write that was
acknowledged before it began, and the users, functions and keyspace definitions. A minority of the
replicas may be down or restart. An interrupted backup cannot be restored, but the next backup
reuses its files.
${S3_HELP}
KVORUM_URL is the default for --url. More: docs/operating/backup.md`;

const EVERY_MS_MIN = 1_000;
const EVERY_MS_MAX = 7 * 86_400_000;
/** A periodic backup that has failed is repeated after its interval, or at most after this time. */
const RETRY_MS_MAX = 30_000;

type Schedule = Pick<BackupOptions, 'everyMs' | 'retention'>;

interface BackupFlags extends LocationFlags {
  readonly keep?: string;
  readonly every?: string;
  readonly retain?: string;
  /** False with --no-snapshot. Commander sets no default for a lazily defined option. */
  readonly snapshot?: boolean;
  readonly adopt?: boolean;
}

export function defineBackup(command: Command): void {
  addLocationOptions(addHttpOptions(command, '30s'))
    .argument('<location>', 'directory (created if missing) or s3://BUCKET/PREFIX for this cluster')
    .option('--keep <number>', 'keep only this many of the latest backups (default: keep all)')
    .option('--every <duration>', 'keep running, and make a backup at this interval, such as 1m')
    .option(
      '--retain <rules>',
      `which backups of --every stay, as [INTERVAL:]PERIOD (default: ${DEFAULT_RETENTION})`,
    )
    .option('--adopt', 'treat backups without a cluster UUID as backups of this cluster')
    .option('--no-snapshot', 'pause no writes; the copy may then have parts of transactions')
    .addHelpText('after', HELP)
    .action(async (location: string, flags: BackupFlags) => {
      const schedule = parseSchedule(flags);
      const store = await openStore(location, flags);
      if (store instanceof DirectoryStore) runAsBackupOwner(store.location);
      // V8 alone would mark the whole heap for every few megabytes of buffers.
      governMainHeap();
      const job = new BackupJob(store, flags, schedule);
      try {
        await (schedule.everyMs === undefined ? job.run() : repeat(job, schedule.everyMs));
      } finally {
        await job.unlock();
      }
    });
}

function runAsBackupOwner(directory: string): void {
  const { KVORUM_PASSWORD_FILE: passwordFile } = process.env;
  runAsDirectoryOwner({
    directory,
    isOwnEntry: (name) => isBackupFile(name) || name === LOCK_FILE_NAME,
    inputs: [...listCertificateFiles(), ...(passwordFile === undefined ? [] : [passwordFile])],
  });
}

/**
 * Runs until the process is stopped. An outage of the cluster, the storage or the source of its
 * credentials is waited for. Other errors end the command only before its first backup, when they
 * probably come from a wrong setting.
 */
async function repeat(job: BackupJob, everyMs: number): Promise<never> {
  for (let hasSucceeded = false; ;) {
    let nextMs = performance.now() + everyMs;
    try {
      await job.run();
      hasSucceeded = true;
    } catch (error) {
      const isUnavailable =
        TRANSIENT_ERRORS.some((code) => hasCode(error, code)) || hasCode(error, 'SNAPSHOT_LOST');
      const mayPass = isUnavailable || hasSucceeded || error instanceof StorageOutage;
      if (hasCode(error, 'FOREIGN_DIRECTORY') || !mayPass) throw error;
      const fix = error instanceof KvorumError ? `. ${error.fix}` : '';
      printNote(`warning: the backup failed, and will be repeated: ${messageOf(error)}${fix}`);
      if (!isUnavailable) await job.unlock();
      nextMs = performance.now() + Math.min(everyMs, RETRY_MS_MAX);
    }
    await sleep(Math.max(0, nextMs - performance.now()));
  }
}

/** Makes and reports backups, and keeps the lock of their directory between them. */
class BackupJob {
  readonly #store: BackupStore;
  readonly #flags: BackupFlags;
  readonly #schedule: Schedule;
  #cluster: ClusterCopies | undefined;
  #writer: StoreWriter | undefined;
  #series: BackupSeries | undefined;
  #stopListening: (() => void) | undefined;

  constructor(store: BackupStore, flags: BackupFlags, schedule: Schedule) {
    this.#store = store;
    this.#flags = flags;
    this.#schedule = schedule;
  }

  async run(): Promise<void> {
    const flags = this.#flags;
    const store = this.#store;
    const { everyMs } = this.#schedule;
    const startMs = performance.now();
    this.#cluster = await (this.#cluster?.rediscover() ?? ClusterCopies.open(flags));
    this.#series ??= await this.#lock();
    const report = await this.#series.backUp(this.#cluster);
    for (const warning of [...report.warnings, ...listFileWarnings(report)])
      printNote(`warning: ${warning}`);
    const tookMs = Math.round(performance.now() - startMs);
    if (flags.json && everyMs !== undefined)
      printData(`${JSON.stringify(withoutSecrets(report))}\n`);
    else printOutput(flags, withoutSecrets(report), () => formatReport(report, tookMs));
    const location = store instanceof DirectoryStore ? resolve(store.location) : store.location;
    const body = { number: report.number, location, ...totalsOf(report), tookMs, everyMs };
    const path = `/v1/backups${queryOf({ consumer: report.consumer?.name })}`;
    // The console and the metrics show the latest backup. It is complete even if this fails.
    await this.#cluster.tryRequest({ method: 'POST', path, body });
  }

  async unlock(): Promise<void> {
    const writer = this.#writer;
    await this.#series?.close();
    this.#series = undefined;
    this.#writer = undefined;
    await writer?.release();
    this.#stopListening?.();
  }

  async #lock(): Promise<BackupSeries> {
    const store = this.#store;
    const isLocal = store instanceof DirectoryStore;
    if (isLocal) await openNodeDisk(store.location);
    // Validate the directory first, because taking the lock creates files in it.
    await refuseUnrelatedDirectory(store);
    const writer = await store.lock();
    this.#writer = writer;
    if (isLocal) await makeDirectoryPrivate(store.location);
    else this.#stopListening = releaseOnSignal(writer);
    return new BackupSeries({
      ...this.#schedule,
      store,
      writer,
      progress: new Progress('backup', { isForTerminals: true }),
      wantsSnapshot: this.#flags.snapshot !== false,
      adoptsAll: this.#flags.adopt,
    });
  }
}

/** Throws BAD_OPTION. */
function parseSchedule({ every, keep, retain }: BackupFlags): Schedule {
  const byCount: Retention | undefined =
    keep === undefined ? undefined : { keep: parseKeepCount(keep) };
  if (retain !== undefined && (every === undefined || keep !== undefined)) {
    const fix = 'Use --every with --retain or with --keep, and a single backup with --keep.';
    throw badOption('--retain needs --every, and cannot be combined with --keep', fix);
  }
  if (every === undefined) return { retention: byCount };
  const everyMs = durationMs(every, '--every');
  if (everyMs < EVERY_MS_MIN || everyMs > EVERY_MS_MAX) {
    throw badOption(`--every cannot be "${every}"`, 'Give an interval from 1s to 7d, such as 1m.');
  }
  return {
    everyMs,
    retention: byCount ?? { rules: parseRetentionRules(retain ?? DEFAULT_RETENTION) },
  };
}

/** Releases the lock on a stop signal, because a lock in object storage outlives its process. */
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
    const isOwn = (name: string) => isBackupFile(name) || name.startsWith(LOCK_NAME_PREFIX);
    await restrictAccess(directory, ['.', ...(await readdir(directory)).filter(isOwn)]);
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
  const keys = sumOf(keyspaces, (each) => each.keys);
  return { keys, bytes: sumOf(keyspaces, (each) => each.bytes) };
}

function formatReport(report: BackupReport, tookMs: number): string {
  const { number, fetched, definitions } = report;
  const { keys, bytes } = totalsOf(report);
  const seconds = (tookMs / 1_000).toFixed(1);
  const fetchedText = `fetched ${formatByteSize(fetched.bytes)} in ${seconds} s`;
  const { users = [], libraries = [], indexes = [] } = definitions ?? {};
  const indexCount = indexes.length > 0 ? `, ${indexes.length} indexes` : '';
  const others = `${users.length} users, ${libraries.length} function libraries${indexCount}`;
  return `backup ${number}: ${keys} keys, ${formatByteSize(bytes)}; ${fetchedText}; ${others}`;
}
