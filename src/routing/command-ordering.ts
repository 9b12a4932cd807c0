// Classifies commands for the order of their connection (command-order.ts). Some commands can keep
// their order by going to the leader one behind the other, instead of waiting for earlier replies.

import { isBarrier, isMessage, isSeparable, usesKeys } from '../commands/command-keys.ts';
import { bytesOf } from '../commands/replies/reply.ts';
import { routesItself } from '../commands/strings/compare-and-set.ts';
import type { ServerCommand } from '../server-state/client-call.ts';
import type { Claim } from './client-command.ts';

/**
 * `leader`: the command goes to the leader anyway. `optional`: it needs no leader, but takes that
 * path behind other such commands. `transaction`: it may use any keys, or begins a transaction.
 */
export type Ordering = 'leader' | 'optional' | 'transaction';

const ORDERINGS = new Map<string, Ordering>([
  ...each('leader', 'incr decr incrby decrby incrbyfloat append setrange setbit bitfield'),
  ...each('leader', 'setnx getset getdel getex del unlink'),
  ...each('leader', 'expire pexpire expireat pexpireat persist'),
  ...each('optional', 'get set setex psetex strlen getrange substr exists type digest'),
  ...each('optional', 'getbit bitcount bitpos bitfield_ro ttl pttl expiretime pexpiretime'),
  ...each('transaction', 'multi exec msetnx eval evalsha eval_ro evalsha_ro fcall fcall_ro'),
]);
/** With these options, SET depends on the previous value. */
const DEPENDENT_OPTIONS = ['nx', 'xx', 'get', 'keepttl', 'ifeq'];
const OPTION_BYTES_MAX = 7;
/**
 * A command with more arguments than this waits for all earlier commands, because checking each of
 * its keys would cost too much.
 */
const MANY_ARGUMENTS = 4_096;
/** A larger command may not fit into a transaction, and gains little from sharing a commit. */
const SEQUENCED_BYTES_MAX = 1024 * 1024;
/** The handlers of these commands choose between the leader and quorum requests. */
const SELF_ROUTING = new Set('set msetnx rename renamenx dump restore restore-asking'.split(' '));
/** These commands declare no keys, but they inspect or save keys, or change what writes do. */
const IMPLICIT_KEY_COMMANDS = new Set([
  'bgsave',
  'cluster|countkeysinslot',
  'cluster|getkeysinslot',
  'config|set',
  'debug',
  'save',
]);
/** These commands use no keys, and the commands behind them need not wait for earlier replies. */
const NON_BLOCKING_CLAIMS = new Map<string, Claim>([
  ['publish', 'deferred'],
  ['spublish', 'deferred'],
  ['ping', 'deferred'],
  ['echo', 'deferred'],
  ['client|caching', 'modifier'],
  ['client|reply', 'modifier'],
]);
/** These plain reads have their key behind a subcommand. */
const PLAIN_SUBCOMMANDS = new Set(['memory|usage', 'object|encoding', 'object|refcount']);
/** COPY has more words only with the option DB. */
const COPY_WORDS_MAX = 4;

function each(ordering: Ordering, names: string): (readonly [string, Ordering])[] {
  return names.split(' ').map((name) => [name, ordering]);
}

/** Returns undefined for a command that must wait for the earlier commands on its keys. */
export function orderingOf(command: ServerCommand, args: readonly Buffer[]): Ordering | undefined {
  const { keys, name, run } = command;
  if (run?.isOnLeader)
    return keys.first > 0 && keys.last === keys.first && !keys.countAt && !keys.find
      ? 'leader'
      : 'transaction';
  // MSETNX of one key makes a request of its own, which bypasses the client queue.
  if (name === 'msetnx' && args.length === 3) return undefined;
  const ordering = ORDERINGS.get(name);
  if (ordering === undefined || ordering === 'transaction') return ordering;
  if (keys.last === -1 && args.length > 2) return undefined;
  if (name === 'getex' && args.length === 2) return 'optional';
  return name === 'set' && args.length > 3 ? orderingOfSet(args) : ordering;
}

/** Returns the words behind a key and its value, in lower case. */
function optionsOf(args: readonly Buffer[]): string[] {
  return args.slice(3).map((word) => {
    return word.length > OPTION_BYTES_MAX ? '' : word.toString('latin1').toLowerCase();
  });
}

function orderingOfSet(args: readonly Buffer[]): Ordering | undefined {
  const options = optionsOf(args);
  if (options.some((option) => routesItself(option, args))) return undefined;
  return options.some((option) => DEPENDENT_OPTIONS.includes(option)) ? 'leader' : 'optional';
}

/**
 * How a command keeps its order towards the commands on other keys. `plain`: it runs beside other
 * plain commands, or is sequenced behind commands that are not plain. `unsequenced`: it cannot go
 * to the leader in its place, so it runs only beside plain commands.
 */
type Sequencing = 'plain' | 'unsequenced' | 'sequenced' | 'barrier';

/** Classifies a command for `order = "connection"`. `ordering` is the result of orderingOf(). */
export function sequencingOf(
  command: ServerCommand,
  args: readonly Buffer[],
  ordering: Exclude<Ordering, 'transaction'> | undefined,
): Sequencing {
  const { flags, name } = command;
  if (ordering !== undefined) return ordering === 'leader' ? 'sequenced' : 'plain';
  if (!usesKeys(command) || name.startsWith('kv.')) return 'unsequenced';
  if (PLAIN_SUBCOMMANDS.has(name)) return 'plain';
  const isCopyInKeyspace = name === 'copy' && args.length <= COPY_WORDS_MAX;
  if (isSeparable(command) || SELF_ROUTING.has(name) || isCopyInKeyspace) {
    const isLarge = args.length > MANY_ARGUMENTS || bytesOf(args) > SEQUENCED_BYTES_MAX;
    return isLarge ? 'barrier' : 'sequenced';
  }
  return flags.includes('readonly') ? 'unsequenced' : 'barrier';
}

/** Whether an unsequenced command on a key is not plain, so that nothing may run beside it. */
export function mustRunAlone(
  command: ServerCommand,
  args: readonly Buffer[],
  isLinearizable: boolean,
): boolean {
  const { name } = command;
  if (name === 'kv.del' || (isLinearizable && usesKeys(command))) return true;
  return name === 'kv.put' && optionsOf(args).includes('if');
}

/** Returns the claim of a command without keys that does not interrupt a pipeline. */
export function findNonBlockingClaim({ name }: ServerCommand): Claim | undefined {
  return NON_BLOCKING_CLAIMS.get(name);
}

/** Returns the claim of a command that does not keep its order by going to the leader. */
export function claimWithoutLeader(command: ServerCommand, args: readonly Buffer[]): Claim {
  if (isBarrier(command) || IMPLICIT_KEY_COMMANDS.has(command.name)) return 'barrier';
  // A sharded channel is in the position of a key, but messages need not wait for each other.
  if (isMessage(command)) return 'observer';
  // KV.SCAN must see the earlier writes too, but an export runs several scans side by side.
  if (command.name === 'kv.scan') return 'observer';
  if (command.keys.first === 0 || command.docs.group === 'pubsub') return 'free';
  if (args.length > MANY_ARGUMENTS) return 'barrier';
  return command.flags.includes('readonly') ? 'read' : 'write';
}
