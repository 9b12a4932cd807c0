// `kvorum export` writes all keys of a cluster as lines of JSON: see docs/guides/migration.md for
// their form.

import type { Command } from 'commander';
import { formatKeyCount, formatSeconds, Progress } from '../admin/progress.ts';
import { listKeyspaces, readKeyspace } from '../admin/transfer/cluster-reader.ts';
import { ExportOutput } from '../admin/transfer/export-output.ts';
import { formatEntryLine } from '../admin/transfer/json-entries.ts';
import { assert } from '../base/assert.ts';
import { onStopSignals } from '../host/stop-signals.ts';
import { exitBySignal } from './exit-code.ts';
import { addKeyOptions, type KeyFlags, resolveDestination } from './key-command.ts';
import { printJson, printNote } from './output.ts';

const HELP = `
Examples:
  $ kvorum export keys.jsonl
  $ kvorum export keys.jsonl.gz                  compressed
  $ kvorum export --keyspace siblings | jq .key

Each line is a key, or a piece of a large collection: docs/guides/migration.md describes it.
Without --keyspace all keyspaces are written. Next: kvorum import keys.jsonl
An export has keys only. kvorum backup also keeps users, functions and keyspace definitions.
KVORUM_URL is the default for --url.`;

export function defineExport(command: Command): void {
  addKeyOptions(command, '30s')
    .argument('[file]', 'output file (default: standard output)')
    .addHelpText('after', HELP)
    .action(async (file: string | undefined, flags: KeyFlags) => {
      const output = await ExportOutput.open(file);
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
        const { keys, seconds } = await exportTo(output, flags);
        // An import rejects an empty file, because a failed copy leaves such a file.
        if (keys === 0) await output.write('\n');
        await output.complete();
        if (flags.json && file !== undefined && file !== '-') printJson({ file, keys, seconds });
        else printNote(`${formatKeyCount(keys)} in ${formatSeconds(seconds)}`);
      } catch (error) {
        await output.discard();
        throw error;
      } finally {
        ignoreSignals();
      }
    });
}

async function exportTo(
  output: ExportOutput,
  flags: KeyFlags,
): Promise<{ readonly keys: number; readonly seconds: number }> {
  const { addresses, keyspace: only, login, tls, timeoutMs } = await resolveDestination(flags);
  const options = { nodes: addresses, login, timeoutMs, tls };
  const all = await listKeyspaces({ ...options, keyspace: only ?? '0' });
  const chosen = all.filter(({ number, name }) => {
    return only === undefined || only === name || only === String(number);
  });
  assert(chosen.length > 0, 'a keyspace that can be selected is listed');
  const total = chosen.reduce((sum, each) => sum + each.keys, 0);
  const progress = new Progress('written');
  const notes = new Set<string>();
  let keys = 0;
  try {
    for (const keyspace of chosen) {
      const found = await readKeyspace(keyspace, options, async (entries) => {
        keys += entries.filter((entry) => 'values' in entry || !entry.hasMore).length;
        await output.write(entries.map(formatEntryLine).join(''));
        progress.show({ keys, share: Math.min(1, keys / total) });
      });
      for (const note of found) notes.add(note);
    }
  } finally {
    progress.end();
  }
  for (const note of notes) printNote(note);
  return { keys, seconds: progress.seconds };
}
