// `kvorum export --follow` writes the keys of one keyspace, and then their changes.

import { hash, randomBytes } from 'node:crypto';
import { hostname } from 'node:os';
import { basename, resolve } from 'node:path';
import { type Command, Option } from 'commander';
import { encodeUtf8 } from '../../../base/byte-text.ts';
import { badOption, hasCode, KvorumError } from '../../../base/errors.ts';
import { errnoOf } from '../../../base/host/disk/node-disk-file.ts';
import { onStopSignals } from '../../../base/host/stop-signals.ts';
import { parseRecordedDefinition } from '../../../parts/search/definition.ts';
import { readCursorFile } from '../../admin/entries/cursor-file.ts';
import { describeOmissions, type FeedHeader } from '../../admin/entries/feed-lines.ts';
import { type MovedIndex, toJsonIndex } from '../../admin/entries/moved-index.ts';
import { mayReadAllKeys } from '../../admin/export/export-omissions.ts';
import { readExportedIndexes } from '../../admin/export/exported-indexes.ts';
import { exportFeed } from '../../admin/export/feed-export.ts';
import { FeedOutput } from '../../admin/export/feed-output.ts';
import { ProxiedCluster } from '../../admin/export/proxied-cluster.ts';
import { resolveRedisUrl } from '../../admin/http-request.ts';
import { FENCE_KEY } from '../../admin/import/follow/fenced-target.ts';
import { requestKeyspaces } from '../../admin/listed-keyspaces.ts';
import { parseNodeUrl } from '../../admin/node-urls.ts';
import { checkFeedOptions, readFeed, removeConsumer } from '../../client/change-feed.ts';
import { abortable, Cluster } from '../../client/cluster.ts';
import { TunnelRefusedError } from '../../client/open-socket.ts';
import { durationMs, parseTimeoutMs } from '../../config/node-setting.ts';
import { describeDestination, type KeyFlags } from '../keys/key-command.ts';
import { exitBySignal } from '../terminal/exit-code.ts';
import { printNote } from '../terminal/output.ts';
import { withOutputFiles } from '../terminal/output-files.ts';

export interface FollowFlags extends KeyFlags {
  readonly follow?: boolean;
  readonly cursor?: string;
  readonly resumeFrom?: string;
  readonly consumer?: string;
  readonly from?: 'copy' | 'now';
  readonly prefix?: string;
  readonly keysOnly?: boolean;
  readonly retention?: string;
  readonly untilCaughtUp?: boolean;
  /** False with --no-indexes. */
  readonly indexes?: boolean;
}

/** Nobody resumes an export without a cursor file, so its consumer expires soon after a kill. */
const TEMPORARY_RETENTION = '1h';

const OPTIONS = [
  new Option('--cursor <file>', 'save the progress in this file, and resume from it'),
  new Option(
    '--resume-from <file>',
    'resume from a file that the reader of the pipe saves',
  ).conflicts('cursor'),
  new Option('--consumer <name>', 'the name in kvorum consumer list (default: after the file)'),
  new Option('--from <start>', 'begin with all keys (default), or without').choices([
    'copy',
    'now',
  ]),
  new Option('--prefix <text>', 'only keys that begin with this'),
  new Option('--keys-only', 'write no values'),
  new Option('--retention <duration>', 'the lag at which a new cursor expires (default: 24h)'),
  new Option('--until-caught-up', 'exit once all earlier writes are delivered'),
];

export function addFollowOptions(command: Command): void {
  command.option('--follow', 'write the keys of one keyspace, and then keep writing their changes');
  for (const option of OPTIONS) command.addOption(option.helpGroup('With --follow:'));
}

/** Throws BAD_OPTION for an option that needs --follow. */
export function rejectFollowOptions(flags: FollowFlags): void {
  const given = OPTIONS.find((option) => option.attributeName() in flags);
  if (given === undefined) return;
  throw badOption(`${given.long} needs --follow`, 'Add --follow, and perhaps --until-caught-up.');
}

export async function runFollowingExport(
  file: string | undefined,
  flags: FollowFlags,
): Promise<void> {
  const cursorFile = flags.cursor ?? flags.resumeFrom;
  if (file !== undefined && cursorFile !== undefined && resolve(file) === resolve(cursorFile)) {
    throw badOption(`${file} is both the output and the cursor file`, 'Name two files.');
  }
  // The file of --resume-from is written, and locked, by the reader of the pipe.
  const paths = [file === '-' ? undefined : file, flags.cursor];
  await withOutputFiles(paths, () => follow(file, flags));
}

async function follow(file: string | undefined, flags: FollowFlags): Promise<void> {
  const { cursorFile, consumer, options } = await planFeed(flags);
  const cluster = await createClient(flags);
  const output = new FeedOutput(file);
  const stopping = new AbortController();
  const { signal } = stopping;
  const ignoreSignals = onStopSignals({
    onStop: (name) => stopping.abort(name),
    onSecond: exitBySignal,
  });
  // A failed write is handled below, so that a temporary consumer is removed before the exit.
  process.stdout.removeAllListeners('error').on('error', () => undefined);
  let isRemovable = false;
  try {
    if (cluster instanceof Cluster) await cluster.open();
    const header: FeedHeader = {
      consumer,
      ...(await describeSource(cluster, flags)),
      awaitsCutover: await hasFence(cluster),
      prefix: flags.prefix,
      keysOnly: flags.keysOnly,
      isConfined: (await mayReadAllKeys(cluster, cluster.options.keyspace)) ? undefined : true,
      indexes: await listIndexes(cluster, flags),
      savedBy: flags.cursor ? 'export' : flags.resumeFrom ? 'reader' : undefined,
      cursor: options.cursor,
    };
    for (const note of describeOmissions(header)) printNote(`warning: ${note}`);
    isRemovable = cursorFile === undefined;
    const onRetry = ({ message }: Error) => printNote(`warning: ${message}; trying again`);
    const parts = readFeed(cluster, consumer, { ...options, onRetry, signal });
    await abortable(exportFeed({ header, parts, output, cursorFile, notify: printNote }), signal);
  } catch (error) {
    if (hasCode(error, 'IO_ERROR') && errnoOf(error.cause) === 'EPIPE') stopping.abort('SIGPIPE');
    if (hasCode(error, 'CURSOR_EXPIRED') && cursorFile !== undefined) {
      const fix = `Delete ${cursorFile} to start from a full copy.`;
      throw new KvorumError('CURSOR_EXPIRED', error.message, fix);
    }
    if (!signal.aborted) throw error;
  } finally {
    // If the removal fails, the consumer expires.
    if (isRemovable) await Promise.allSettled([removeConsumer(cluster, consumer)]);
    await cluster.close();
    ignoreSignals();
  }
  if (signal.aborted) exitBySignal(signal.reason);
}

async function createClient(flags: FollowFlags): Promise<Cluster | ProxiedCluster> {
  const toOptions = async (url: URL) => {
    const { keyspace = '0', ...access } = await describeDestination(url, flags);
    return { ...access, keyspace };
  };
  try {
    return new Cluster(await toOptions(await resolveRedisUrl(flags)));
  } catch (error) {
    if (!(error instanceof TunnelRefusedError)) throw error;
    const url = await parseNodeUrl(flags.url, parseTimeoutMs(flags.timeout));
    return new ProxiedCluster(await toOptions(url));
  }
}

/** Combines the flags with the cursor file. Rejects with BAD_OPTION. */
async function planFeed(flags: FollowFlags) {
  const cursorFile = flags.cursor ?? flags.resumeFrom;
  if (cursorFile === '') throw badOption('the name of the cursor file is empty', 'Name a file.');
  if (cursorFile === undefined && flags.consumer !== undefined) {
    throw badOption('a name is not enough to resume a consumer', 'Add --cursor FILE.');
  }
  const saved = cursorFile === undefined ? undefined : await readCursorFile(cursorFile);
  const consumer = flags.consumer ?? saved?.consumer ?? nameConsumer(cursorFile);
  if (saved !== undefined && saved.consumer !== consumer) {
    const why = `${cursorFile} belongs to the consumer ${saved.consumer}`;
    throw badOption(why, 'Omit --consumer, or name another file.');
  }
  const retention = flags.retention ?? (cursorFile === undefined ? TEMPORARY_RETENTION : undefined);
  const options = {
    cursor: saved?.cursor,
    // A file without a cursor stems from a reset, after which all keys must follow.
    from: saved === undefined ? flags.from : 'copy',
    prefix: flags.prefix,
    values: flags.keysOnly !== true,
    retentionMs: retention === undefined ? undefined : durationMs(retention, '--retention'),
    untilCaughtUp: flags.untilCaughtUp,
  } as const;
  checkFeedOptions(consumer, options);
  return { cursorFile, consumer, options };
}

/** A file always gives the same name, so that a new start leaves no second consumer behind. */
function nameConsumer(cursorFile: string | undefined): string {
  if (cursorFile === undefined) return `export-${randomBytes(4).toString('hex')}`;
  const place = hash('sha256', `${hostname()}:${resolve(cursorFile)}`).slice(0, 8);
  return `${basename(cursorFile)
    .replaceAll(/[^\w.]/g, '_')
    .slice(0, 40)}-${place}`;
}

/** Also names the keyspaces that an export without --follow would have included. */
async function describeSource(cluster: Cluster | ProxiedCluster, flags: FollowFlags) {
  const { keyspace } = cluster.options;
  const uuid = await cluster.send({ key: undefined, words: ['KV.CLUSTER'], isRead: true });
  const all = await requestKeyspaces(cluster).catch((error) => {
    if (hasCode(error, 'NOT_PERMITTED')) return undefined;
    throw error;
  });
  const own = all?.find(({ name, number }) => keyspace === name || keyspace === String(number));
  const others = all?.filter((each) => each !== own && each.keys > 0).map(({ name }) => name);
  if (flags.keyspace === undefined && keyspace === '0' && others?.length !== 0) {
    const rest = others ?? 'any other keyspace';
    printNote(`warning: only keyspace 0 is followed. Run an export with --keyspace for: ${rest}`);
  }
  return { cluster: String(uuid), keyspace: own?.name ?? keyspace, database: own?.number };
}

/** Returns the indexes that can cover a key of the feed. */
async function listIndexes(
  cluster: Cluster | ProxiedCluster,
  flags: FollowFlags,
): Promise<FeedHeader['indexes']> {
  if (flags.indexes === false || flags.keysOnly) return undefined;
  const wanted = encodeUtf8(flags.prefix ?? '');
  const overlaps = ({ words }: MovedIndex) => {
    const { prefixes } = parseRecordedDefinition(words);
    return prefixes.some((prefix) => prefix.startsWith(wanted) || wanted.startsWith(prefix));
  };
  const indexes = await readExportedIndexes(cluster, (text) => printNote(`warning: ${text}`));
  return indexes?.filter(overlaps).map(toJsonIndex);
}

/** Returns undefined if the user may not read the fence of an import. */
async function hasFence(cluster: Cluster | ProxiedCluster): Promise<boolean | undefined> {
  const request = { key: FENCE_KEY, words: ['EXISTS', FENCE_KEY], isRead: true };
  try {
    return (await cluster.send(request)) === 1;
  } catch (error) {
    if (hasCode(error, 'NOT_PERMITTED')) return undefined;
    throw error;
  }
}
