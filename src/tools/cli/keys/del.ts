// `kvorum del KEY…` deletes keys and prints how many existed.

import type { Command } from 'commander';
import { parseWritten } from '../../client/kv-reply.ts';
import { EXIT } from '../terminal/exit-code.ts';
import { printOutput } from '../terminal/output.ts';
import { addKeyOptions, type KeyFlags, levelOption, sendCommand } from './key-command.ts';

const HELP = `
Examples:
  $ kvorum del greeting
  1
  $ kvorum del a b c --json
  {"keys":["a","b","c"],"deleted":2}

  $ kvorum del greeting --w each-quorum     overrides the keyspace's W for this request
  1

The exit code is 4 if none of the keys existed.
KVORUM_URL is the default for --url.`;

interface DelFlags extends KeyFlags {
  readonly w?: string;
}

export function defineDel(command: Command): void {
  addKeyOptions(command)
    .argument('<keys...>')
    .addOption(levelOption('--w', 'replicas to wait for'))
    .addHelpText('after', HELP)
    .action(async (keys: readonly string[], flags: DelFlags) => {
      const deleted = await deleteKeys(flags, keys);
      printOutput(flags, { keys, deleted }, () => String(deleted));
      if (deleted === 0) process.exitCode = EXIT.notFound;
    });
}

/** Deletes the keys and returns how many of them existed. */
async function deleteKeys(flags: DelFlags, keys: readonly string[]): Promise<number> {
  if (flags.w === undefined) return Number(await sendCommand(flags, ['DEL', ...keys]));
  let deleted = 0;
  for (const key of keys) {
    const written = parseWritten(await sendCommand(flags, ['KV.DEL', key, 'W', flags.w]));
    if (written.isApplied) deleted += 1;
  }
  return deleted;
}
