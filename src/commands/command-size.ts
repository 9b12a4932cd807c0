// The maximum size of each command. The parser accepts a million words and 64 MiB
// (sessions/limits.ts), but only the commands that process their keys in time slices
// can be that large. All others do their work in one piece, so they are refused beyond a size that
// takes about a tenth of a second.
//
// A new command has the default size unless it is listed here. docs/reference/limits.md has the
// same table.

import type { Call } from './call.ts';
import type { CommandSpec } from './command-spec.ts';
import { replyOf } from './replies/error-replies.ts';
import { error, type Reply } from './replies/reply.ts';

/**
 * Maximum number of words in one transaction: 100,000 commands such as `SET key value EX 60 NX`.
 * The leader needs a few seconds for this many.
 */
export const QUEUED_WORDS_MAX = 600_000;

const TIME_SLICED_COMMANDS = ['mget', 'mset', 'del', 'unlink', 'exists', 'touch'];
const SCRIPTS = ['eval', 'evalsha', 'eval_ro', 'evalsha_ro', 'fcall', 'fcall_ro'];
/** After a reconnect, client libraries renew all their subscriptions in one command. */
const SUBSCRIPTIONS = ['', 'p', 's'].flatMap((kind) => [`${kind}subscribe`, `${kind}unsubscribe`]);
const COUNTS = [
  'pubsub|numsub',
  'pubsub|shardnumsub',
  'command|getkeys',
  'command|getkeysandflags',
];

/** Default maximum number of arguments, not counting the command name. */
const DEFAULT_ARGUMENTS_MAX = 10_000;
/** Commands on collections may take as long as a transaction, because bulk loads use them. */
const ELEMENTS_MAX = QUEUED_WORDS_MAX;
/** The lowest argument limit of any command. */
const LOWEST_ARGUMENTS_MAX = 1_000;
const ARGUMENTS_MAX = new Map([
  ...each(TIME_SLICED_COMMANDS, Number.POSITIVE_INFINITY),
  ...each([...SCRIPTS, ...SUBSCRIPTIONS, ...COUNTS, 'watch', 'bitop'], 100_000),
  ...each(['bitfield', 'bitfield_ro'], 30_000),
  // These commands have a low argument limit, because each argument adds kilobytes to the reply, or
  // a pass over a table.
  ...each(['command|info', 'command|docs', 'config|get', 'info'], LOWEST_ARGUMENTS_MAX),
]);

/** Maximum size of commands without keys, whose arguments are names, options and rules. */
const KEYLESS_BYTES_MAX = 1024 * 1024;
/** These commands have no keys, but their arguments are client data. */
const KEYLESS_DATA_COMMANDS = new Set([
  ...SUBSCRIPTIONS,
  ...COUNTS,
  'echo',
  'ping',
  'publish',
  'script|load',
]);

function each(names: readonly string[], maximum: number): (readonly [string, number])[] {
  return names.map((name) => [name, maximum]);
}

/** Returns the error for a command that is too large, and undefined for any other. */
export function checkCommandSize(command: CommandSpec, args: readonly Buffer[]): Reply | undefined {
  const { name, keys, run } = command;
  const count = args.length - 1;
  if (count > LOWEST_ARGUMENTS_MAX) {
    const maximum =
      ARGUMENTS_MAX.get(name) ?? (run?.isOnLeader ? ELEMENTS_MAX : DEFAULT_ARGUMENTS_MAX);
    if (count > maximum) return tooLarge(name, `${count} arguments; the maximum is ${maximum}`);
  }
  if (keys.first !== 0 || KEYLESS_DATA_COMMANDS.has(name)) return undefined;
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
