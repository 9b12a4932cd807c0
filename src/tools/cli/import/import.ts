// `kvorum import` loads keys into a cluster from a file of `kvorum export`, from the RDB or
// append-only files of a Redis server, or from a running server. It reads the whole source first,
// and writes nothing if the source is invalid. Exit code 0 means that everything in the source was
// imported. The modes --follow, --cutover and --check are in import/ and feed/.

import { type Command, Option } from 'commander';
import { badOption } from '../../../base/errors.ts';
import { onStopSignals } from '../../../base/host/stop-signals.ts';
import { ClusterCopies } from '../../admin/backup/cluster-copies.ts';
import type { PlacedIndex } from '../../admin/entries/moved-index.ts';
import { SourceContent } from '../../admin/entries/source-content.ts';
import { readFileSource } from '../../admin/import/files/file-source.ts';
import { type LiveSource, resolveAddress } from '../../admin/import/follow/source-primaries.ts';
import { type NamedKey, readLiveSource } from '../../admin/import/live/redis-source.ts';
import { ImportPlan } from '../../admin/import/target/import-plan.ts';
import { ImportRecords } from '../../admin/import/target/import-records.ts';
import { ImportReport } from '../../admin/import/target/import-report.ts';
import { ImportTarget } from '../../admin/import/target/import-target.ts';
import { KeyImport } from '../../admin/import/target/key-import.ts';
import { KeyspaceLoads } from '../../admin/import/target/keyspace-loads.ts';
import { writeLibraries } from '../../admin/import/target/library-writer.ts';
import {
  recordFinishedImport,
  refuseRepeatedImport,
} from '../../admin/import/target/repeated-import.ts';
import { findSurplusKeys, type Surplus } from '../../admin/import/target/surplus-keys.ts';
import { writeIndexes } from '../../admin/import/target/target-indexes.ts';
import { formatInteger, Progress } from '../../admin/progress.ts';
import { addKeyOptions, resolveDestination } from '../keys/key-command.ts';
import { EXIT, exitBySignal } from '../terminal/exit-code.ts';
import { printNote } from '../terminal/output.ts';
import { withOutputFiles } from '../terminal/output-files.ts';
import { runCheck } from './check.ts';
import { EXPIRY_MARGIN, type FollowFlags, runCutover, runFollow } from './follow.ts';
import { runFeedImport } from './import-feed.ts';
import { printDryRun, printResult } from './import-summary.ts';
import { parseLiveSource, type SourceFlags } from './live-source.ts';
import { refuseReportOverSource } from './report-path.ts';

const HELP = `
Examples:
  $ kvorum import dump.rdb                       a file that a Redis server has saved
  $ kvorum import appendonlydir                  its append-only directory, or appendonly.aof
  $ kvorum import redis://10.0.0.5:6379          a running server, or a cluster of them
  $ kvorum import keys.jsonl                     what kvorum export has written
  $ redis-cli --rdb - | kvorum import

Moving from a live server (kvorum docs migration):
  $ kvorum import redis://10.0.0.5 --follow      copy it, and keep applying its writes
  $ kvorum import redis://10.0.0.5 --check       list the differences
  $ kvorum import redis://10.0.0.5 --cutover     after its writers have stopped

Keeping a Redis server or a second cluster up to date:
  $ kvorum export --follow --resume-from back.cursor |
      kvorum import --follow --cursor back.cursor --mirror --url redis://10.0.0.5:6379

By default, existing keys are not changed, so an import can be stopped and repeated.
After an import has finished, only --missing brings back the keys that clients have deleted.
Exit code 0 means that everything arrived, and ${EXIT.partial} that the output names what did not.
Databases of Redis become the keyspaces with their numbers: kvorum keyspace list.
KVORUM_URL is the default for --url.`;

const ADVICE_ON_REPEATING =
  'Repeat the command to continue. That also brings back the keys that clients delete until then.';

interface ImportFlags extends FollowFlags, SourceFlags {
  readonly missing?: boolean;
  readonly overwrite?: boolean;
  readonly skipUnsupported?: boolean;
  readonly dryRun?: boolean;
  readonly report?: string;
  readonly follow?: boolean;
  readonly cursor?: string;
  readonly cutover?: boolean;
  readonly check?: boolean;
}

interface Job {
  readonly content: SourceContent;
  readonly target: ImportTarget;
  readonly loads: KeyspaceLoads;
  readonly records: ImportRecords;
  readonly plan: ImportPlan;
  /** The indexes of the source, each with the keyspace of the target. */
  readonly indexes: readonly PlacedIndex[];
  readonly flags: ImportFlags;
  readonly overwrites: boolean;
}

interface Written {
  readonly report: ImportReport;
  readonly emptyKeyspaces: ReadonlySet<string>;
}

export function defineImport(command: Command): void {
  const source = 'a file, a directory or redis://host:port/database; without it standard input';
  const follow = new Option('--follow', 'keep applying the changes of the source');
  const cutover = new Option('--cutover', 'wait until --follow has applied everything, and end it');
  const check = new Option('--check', 'compare types, values and expiries, and write nothing');
  const ofSingleImport = ['missing', 'overwrite', 'skipUnsupported', 'dryRun'];
  const append = (url: string, earlier: readonly string[] = []) => [...earlier, url];
  addKeyOptions(command, '30s')
    .argument('[source]', source, '-')
    .option('--missing', 'write what the target lacks, even if clients may have deleted it')
    .option('--overwrite', 'also replace existing keys, function libraries and indexes')
    .option('--mirror', 'overwrite, and delete the other keys of the keyspaces written to')
    .option(
      '--skip-unsupported',
      'skip values of modules and other data that the target cannot store',
    )
    .option('--dry-run', 'read everything and write nothing')
    .option('--report <file>', 'write the outcome for each key to a file, as JSON lines')
    .addOption(follow.conflicts(['missing', 'overwrite', 'dryRun', 'report']))
    .option('--cursor <file>', 'save how much of a followed export is applied')
    .addOption(cutover.conflicts([...ofSingleImport, 'report', 'mirror', 'follow']))
    .addOption(check.conflicts([...ofSingleImport, 'mirror', 'follow', 'cutover']))
    .option(
      '--expiry-margin <duration>',
      `how long --follow may stall without a new snapshot (${EXPIRY_MARGIN})`,
    )
    .option('--sentinel <url>', 'a sentinel that knows the source redis://NAME; repeatable', append)
    .option('--source-ca <file>', 'PEM file with the authority of a rediss:// source (--ca)')
    .option('--source-cert <file>', 'PEM file with a client certificate for a rediss:// source')
    .option('--source-key <file>', 'PEM file with the key of that certificate')
    .addHelpText('after', HELP)
    .action(runImport);
}

async function runImport(from: string, flags: ImportFlags): Promise<void> {
  const server = await parseLiveSource(from, flags);
  if (flags.expiryMargin !== undefined && !(server && flags.follow)) {
    throw badOption('--expiry-margin applies only to following a server', 'Remove it.');
  }
  if (server === undefined && flags.follow) {
    return await withOutputFiles([flags.cursor], () => runFeedImport(from, flags));
  }
  if (flags.cursor !== undefined) {
    throw badOption('--cursor applies only to following an export', 'Remove it.');
  }
  if (flags.follow && flags.skipUnsupported) {
    throw badOption('--skip-unsupported does not apply to following a server', 'Remove it.');
  }
  if (server !== undefined && flags.follow) return await runFollow(server, flags);
  if (server !== undefined && flags.cutover) return await runCutover(server, flags);
  if (flags.cutover) {
    throw badOption('the source is not a running server', 'Write it as redis://HOST:PORT.');
  }
  const { report } = flags;
  if (report !== undefined && server === undefined) {
    await refuseReportOverSource({ report, source: from });
  }
  await withOutputFiles([report], () => importOnce(from, server, flags));
}

async function importOnce(from: string, server: LiveSource | undefined, flags: ImportFlags) {
  const { keyspace, ...options } = await resolveDestination(flags);
  const progress = new Progress('read');
  const content = new SourceContent((done) => progress.show(done));
  const target = new ImportTarget(options);
  const openCluster = () => ClusterCopies.open(flags);
  const loads = new KeyspaceLoads(target, { openCluster, onNote: printNote });
  if (!flags.check && !flags.dryRun) loads.beginEarly(keyspace ?? server?.url.database ?? '0');
  const isMirror = flags.mirror === true;
  const overwrites = flags.overwrite === true || isMirror;
  try {
    const reading = server === undefined ? readFile(from, content) : readServer(server, content);
    await reading.finally(() => progress.end());
    for (const note of content.notes) printNote(note);
    if (content.gap !== undefined) printNote(`${content.name} may be incomplete: ${content.gap}.`);
    const compares = overwrites || flags.check === true;
    const plan = await ImportPlan.make(content, target, { keyspace, compares });
    const indexes = content.indexes.list().map((index) => {
      return { ...index, keyspace: keyspace ?? index.keyspace };
    });
    if (flags.check) {
      const coversAllDatabases = server !== undefined && !(keyspace ?? content.database);
      const readAgain = server && readServer.bind(undefined, server);
      const check = { content, plan, target, indexes, coversAllDatabases, readAgain };
      return await runCheck(check, flags);
    }
    await plan.findPartialKeys(content, target);
    if (flags.skipUnsupported !== true) plan.refuseOmissions(content);
    if (isMirror) refuseUnsafeMirror(content, plan);
    // Like Redis, an import ignores a truncated tail. Unlike Redis, it reports the result as
    // partial.
    if (content.truncatedTail !== undefined) {
      content.omissions.add('truncated command or transaction', content.truncatedTail);
    }
    const records = new ImportRecords(() => loads.connect());
    const job = { content, target, loads, records, plan, indexes, flags, overwrites };
    const outdated = overwrites || flags.missing ? [] : await refuseRepeatedImport(job);
    if (flags.dryRun !== true) {
      for (const name of outdated) await records.end(name);
      return await write(job);
    }
    const surplus = await compare(job);
    printDryRun({ content, plan, surplus, isMirror, isJson: flags.json === true }, indexes);
  } finally {
    await Promise.all([loads.endAll(), target.close()]);
    content.keys.close();
  }
}

async function readServer(source: LiveSource, content: SourceContent, keys?: readonly NamedKey[]) {
  const url = { ...source.url, address: await resolveAddress(source) };
  await readLiveSource(url, content, { ...source, keys });
}

async function readFile(from: string, content: SourceContent): Promise<void> {
  if (from !== '-' || !process.stdin.isTTY) return await readFileSource(from, content);
  throw badOption('there is nothing to import', 'Name a file: kvorum import dump.rdb');
}

function refuseUnsafeMirror(content: SourceContent, plan: ImportPlan): void {
  const { name, gap } = content;
  const fix = 'Nothing was written. --overwrite imports without deleting anything.';
  if (gap !== undefined) {
    throw badOption(`--mirror would delete keys that ${name} lacks only because ${gap}`, fix);
  }
  if (content.mayBeCutOff) {
    const what =
      `--mirror cannot tell whether ${name} is complete, because the writer of a pipe ` +
      'may fail';
    throw badOption(what, `${fix} To mirror, save the source as a file and name that.`);
  }
  // An empty source is accepted only if the URL names a database; otherwise the source may be a
  // mistake.
  const emptied = [...plan.sources.keys()].join(', ');
  if (plan.importable === 0 && content.database === undefined && emptied !== '') {
    const what = `${name} has no key to import, so --mirror would empty keyspace ${emptied}`;
    throw badOption(what, 'Nothing was written. Check the source; FLUSHDB empties a keyspace.');
  }
  if (plan.targetKeyspaces === undefined) {
    throw badOption('--mirror needs a Kvorum cluster, and the right to list its keys', fix);
  }
}

async function write(job: Job): Promise<void> {
  const { content, target, plan, flags, overwrites } = job;
  const report = new ImportReport(flags.report);
  const progress = new Progress('written');
  const ignoreSignals = onStopSignals({
    onStop(signal) {
      progress.end();
      printNote(`Stopped after ${formatInteger(report.done)} keys. ${ADVICE_ON_REPEATING}`);
      exitBySignal(signal);
    },
    onSecond: exitBySignal,
  });
  try {
    const emptyKeyspaces = await writeKeys(job, report, progress);
    const { omissions } = content;
    const libraries = await writeLibraries(content.libraries, target, { overwrites, omissions });
    const surplus = await compare(job, { report, emptyKeyspaces });
    const indexes = await writeIndexes(job.indexes, target, { overwrites });
    report.flush();
    // Keys that the target has rejected are not deleted keys, so the next run may try them again.
    if (report.counts.skipped <= plan.unsupportedKeys.count) await recordFinishedImport(job);
    const style = { isMirror: flags.mirror === true, isJson: flags.json === true };
    const result = { report, libraries, indexes, seconds: progress.seconds };
    printResult({ content, plan, surplus, ...style }, result);
    const isPartial = report.counts.kept + report.counts.skipped + omissions.count > 0;
    const lacksIndex = indexes.some(({ result }) => result === 'skipped');
    if (isPartial || lacksIndex) process.exitCode = EXIT.partial;
  } finally {
    ignoreSignals();
    report.close();
  }
}

/** Returns the names of the keyspaces that were empty. */
async function writeKeys(job: Job, report: ImportReport, progress: Progress) {
  const { content, target, loads, plan, overwrites } = job;
  const total = plan.importable + plan.unsupportedKeys.count;
  const { totalBytes } = plan;
  const keyImport = new KeyImport({
    staging: content.keys,
    plan,
    target,
    loads,
    overwrites,
    allowsLoss: job.flags.skipUnsupported === true,
    onDone: (keyspace, key, outcome) => report.add(keyspace, key, outcome),
    onProgress: (keys, bytes) => progress.show({ keys, bytes, share: bytes / (totalBytes || 1) }),
  });
  try {
    await keyImport.run();
    return keyImport.emptyKeyspaces;
  } catch (error) {
    progress.end();
    const done = `${formatInteger(report.done)} of ${formatInteger(total)} keys are done`;
    printNote(`${done}. ${ADVICE_ON_REPEATING}`);
    throw error;
  } finally {
    progress.end();
  }
}

/** Finds the keys that only the target has. With --mirror and without --dry-run, deletes them. */
async function compare(job: Job, written?: Written): Promise<Surplus | undefined> {
  const { content, target, plan, flags } = job;
  if (!job.overwrites) return undefined;
  if (plan.targetKeyspaces === undefined) {
    printNote(
      'Keys that are not in the source remain, because this target does not allow listing keys.',
    );
    return undefined;
  }
  const deletes = flags.mirror === true && flags.dryRun !== true;
  const outcome = deletes ? 'deleted' : 'remaining';
  return findSurplusKeys({
    content,
    plan,
    target,
    action: deletes ? 'delete' : flags.mirror ? 'all' : 'some',
    emptyKeyspaces: written?.emptyKeyspaces,
    onKey: (keyspace, key) => written?.report.record(keyspace, key, { outcome }),
  });
}
