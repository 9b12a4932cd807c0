// `kvorum export` writes all keys of a cluster as lines of JSON: see docs/guides/migration.md for
// their form.

import type { Command } from 'commander';
import { onStopSignals } from '../../../base/host/stop-signals.ts';
import { repeatIfSnapshotLost } from '../../admin/backup/cluster-snapshot.ts';
import { ExportOutput } from '../../admin/export/export-output.ts';
import { type ExportReport, ExportRun } from '../../admin/export/export-run.ts';
import { resolveRedisUrl } from '../../admin/http-request.ts';
import { formatKeyCount, formatSeconds, Progress } from '../../admin/progress.ts';
import { addKeyOptions, resolveDestination } from '../keys/key-command.ts';
import { exitBySignal } from '../terminal/exit-code.ts';
import { printJson, printNote } from '../terminal/output.ts';
import { withOutputFiles } from '../terminal/output-files.ts';
import {
  addFollowOptions,
  type FollowFlags,
  rejectFollowOptions,
  runFollowingExport,
} from './export-follow.ts';

const HELP = `
Examples:
  $ kvorum export keys.jsonl
  $ kvorum export keys.jsonl.gz                  compressed
  $ kvorum export --keyspace siblings | jq .key
  $ kvorum export --follow --prefix user: --cursor users.cursor changes.jsonl

An export is a snapshot: the keys as they were at one moment. That needs a user with @admin.
Each line is a key, a piece of a large collection, or an index: docs/guides/migration.md.
Without --keyspace all keyspaces are written. Next: kvorum import keys.jsonl
An export has keys and search indexes. kvorum backup also keeps users, functions and keyspaces.
--follow takes no snapshot, and may skip versions of a key: docs/guides/change-feed.md.
KVORUM_URL is the default for --url.`;

interface ExportFlags extends FollowFlags {
  /** False with --no-snapshot. Commander sets no default for a lazily defined option. */
  readonly snapshot?: boolean;
}

export function defineExport(command: Command): void {
  addKeyOptions(command, '30s')
    .argument('[file]', 'output file (default: standard output)')
    .option('--no-snapshot', 'pause no writes; the copy may then have parts of transactions')
    .option('--no-indexes', 'leave out the definitions of search indexes')
    .addHelpText('after', HELP)
    .action(async (file: string | undefined, flags: ExportFlags) => {
      if (flags.follow) return await runFollowingExport(file, flags);
      rejectFollowOptions(flags);
      // Only the final rename changes the file. The first check spares the user a futile export.
      const paths = file === '-' ? [] : [file];
      let output = await withOutputFiles(paths, () => ExportOutput.open(file));
      // For other commands a closed pipe is no failure, but here it leaves a partial copy.
      process.stdout.prependListener('error', (error: NodeJS.ErrnoException) => {
        if (error.code === 'EPIPE') exitBySignal('SIGPIPE');
      });
      const discard = async (signal: NodeJS.Signals) => {
        await output.discard();
        exitBySignal(signal);
      };
      const ignoreSignals = onStopSignals({ onStop: discard, onSecond: exitBySignal });
      try {
        const progress = new Progress('written');
        const attempt = async (isRepeated: boolean) => {
          if (isRepeated) {
            await output.discard();
            output = await ExportOutput.open(file);
          }
          return await exportTo(output, flags, progress);
        };
        const running = output.isRepeatable ? repeatIfSnapshotLost(attempt) : attempt(false);
        const { indexes, keys, notes, snapshotAt } = await running;
        const { seconds } = progress;
        for (const note of notes) printNote(note);
        // An import rejects an empty file, because a failed copy leaves such a file.
        if (keys === 0) await output.write('\n');
        await output.end();
        await withOutputFiles(paths, () => output.publish());
        if (flags.json && file !== undefined && file !== '-')
          printJson({ file, keys, seconds, snapshotAt, ...(indexes > 0 && { indexes }) });
        else printNote(`${formatKeyCount(keys)} in ${formatSeconds(seconds)}`);
      } catch (error) {
        await output.discard();
        throw error;
      } finally {
        ignoreSignals();
      }
    });
  addFollowOptions(command);
}

async function exportTo(
  output: ExportOutput,
  flags: ExportFlags,
  progress: Progress,
): Promise<ExportReport> {
  const { keyspace, ...redis } = await resolveDestination(flags);
  // The path of the URL may name the keyspace.
  const http = { ...flags, url: new URL('/', await resolveRedisUrl(flags)).href };
  const wantsSnapshot = flags.snapshot !== false;
  const wantsIndexes = flags.indexes !== false;
  const request = { http, redis, keyspace, wantsSnapshot, wantsIndexes, output, progress };
  return await new ExportRun(request).run();
}
