// The maximum size of each command. The parser accepts a million words and 64 MiB
// (sessions/limits.ts), but only the commands that process their keys in time slices
// can be that large. All others do their work in one piece, so they are refused beyond a size that
// takes about a tenth of a second.
//
// A command's row has its limit (`argumentsMax`), and docs/reference/limits.md lists the limits.

import type { Call } from './call.ts';
import type { CommandSpec } from './command-spec.ts';
import { replyOf } from './replies/error-replies.ts';
import { error, type Reply } from './replies/reply.ts';

/**
 * Maximum number of words in one transaction: 100,000 commands such as `SET key value EX 60 NX`.
 * The leader needs a few seconds for this many.
 */
export const QUEUED_WORDS_MAX = 600_000;

/** The argument limit of commands that do little work for each argument. */
export const MANY_ARGUMENTS_MAX = 100_000;
/**
 * The lowest argument limit. It is for commands in which each argument adds kilobytes to the reply,
 * or a pass over a table.
 */
export const LOWEST_ARGUMENTS_MAX = 1_000;

/** Maximum size of commands without keys, whose arguments are names, options and rules. */
const KEYLESS_BYTES_MAX = 1024 * 1024;

/** Returns the error for a command that is too large, and undefined for any other. */
export function checkCommandSize(command: CommandSpec, args: readonly Buffer[]): Reply | undefined {
  const { name, keys, traits } = command;
  const count = args.length - 1;
  if (count > traits.argumentsMax) {
    return tooLarge(name, `${count} arguments; the maximum is ${traits.argumentsMax}`);
  }
  if (keys.first !== 0 || traits.carriesData) return undefined;
  let bytes = 0;
  for (const word of args) bytes += word.length;
  if (bytes <= KEYLESS_BYTES_MAX) return undefined;
  return tooLarge(name, `${bytes} bytes; the maximum is ${KEYLESS_BYTES_MAX}`);
}

function tooLarge(name: string, size: string): Reply {
  const what = `this ${name.replace('|', ' ').toUpperCase()} has ${size}`;
  return replyOf('VALUE_TOO_LARGE', `${what} (Nothing was executed. Send smaller commands.)`);
}

/** Checks the sizes of keys and values before any of them is hashed, sent or stored. */
export function checkKeyAndValueSizes(call: Call, keys: readonly Buffer[]): Reply | undefined {
  const { keyBytesMax, valueBytesMax } = call.environment.limits;
  for (const key of keys) {
    if (key.length > keyBytesMax) return keyTooLong(key.length, keyBytesMax);
  }
  if (!call.command.flags.includes('write')) return undefined;
  for (const word of call.args) {
    if (word.length > valueBytesMax) return valueTooLarge(word.length, valueBytesMax);
  }
  return undefined;
}

function keyTooLong(length: number, max: number): Reply {
  const hint = `it has ${length} bytes; use a hash of the key instead`;
  return error(`ERR key is longer than ${max} bytes (${hint}) [KEY_TOO_LONG]`);
}

function valueTooLarge(length: number, max: number): Reply {
  const hint = `it has ${length} bytes; compress it, or split it over several keys`;
  return error(`ERR value is larger than ${max} bytes (${hint}) [VALUE_TOO_LARGE]`);
}
