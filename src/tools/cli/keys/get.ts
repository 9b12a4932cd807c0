// `kvorum get KEY` prints a value on standard output.

import { isUtf8 } from 'node:buffer';
import type { Command } from 'commander';
import { escapeControls, escapeControlsInLines, printable } from '../../../base/byte-text.ts';
import { KvorumError } from '../../../base/errors.ts';
import { parseRead } from '../../client/kv-reply.ts';
import type { RespValue } from '../../client/reply-parser.ts';
import { EXIT } from '../terminal/exit-code.ts';
import { printData, printJson, printNote } from '../terminal/output.ts';
import { addKeyOptions, type KeyFlags, levelOption, sendCommand } from './key-command.ts';

const HELP = `
Examples:
  $ kvorum get greeting
  hello
  $ kvorum get greeting --json
  {"key":"greeting","isFound":true,"value":"hello"}
  $ kvorum get picture --raw > picture.png
  $ kvorum get greeting --r local-quorum    overrides the keyspace's R for this request

If the key does not exist, the exit code is 4 and standard output is empty.
KVORUM_URL is the default for --url.`;

interface GetFlags extends KeyFlags {
  readonly raw?: boolean;
  readonly r?: string;
}

export function defineGet(command: Command): void {
  addKeyOptions(command)
    .argument('<key>')
    .addOption(levelOption('--r', 'replicas to read from'))
    .option('--raw', 'exactly the bytes of the value, without a line end')
    .addHelpText('after', HELP)
    .action(async (key: string, flags: GetFlags) => {
      const value = await readValue(flags, key);
      if (!Buffer.isBuffer(value)) {
        if (flags.json) printJson({ key, isFound: false });
        else printNote(`There is no key "${escapeControls(key)}".`);
        process.exitCode = EXIT.notFound;
      } else if (flags.json) printJson({ key, isFound: true, ...toJsonValue(value) });
      else if (flags.raw) printData(value);
      else if (process.stdout.isTTY) printData(`${escapeForTerminal(value)}\n`);
      else printData(Buffer.concat([value, Buffer.from('\n')]));
    });
}

async function readValue(flags: GetFlags, key: string): Promise<RespValue | undefined> {
  if (flags.r === undefined) return sendCommand(flags, ['GET', key]);
  const { value, mergeFailed } = parseRead(await sendCommand(flags, ['KV.GET', key, 'R', flags.r]));
  if (mergeFailed === undefined) return value;
  const fix = 'KV.GET shows all siblings; write one value with its context.';
  throw new KvorumError('MERGE_FAILED', mergeFailed, fix);
}

/** A stored value must not be able to move the cursor or send commands to the terminal. */
function escapeForTerminal(value: Buffer): string {
  return isUtf8(value) ? escapeControlsInLines(value.toString()) : printable(value);
}

/** JSON cannot contain bytes, so a value that is not text is given in base64 and marked. */
function toJsonValue(value: Buffer): { readonly value: string; readonly encoding?: 'base64' } {
  if (isUtf8(value)) return { value: value.toString('utf8') };
  return { value: value.toString('base64'), encoding: 'base64' };
}
