// Decides where the commands without keys run in a transaction. The leader runs the commands with
// keys, and the client's node runs the others after the commit. That is only correct while no later
// command with keys can tell the difference. Otherwise a listing or a flush moves into the atomic
// part (transaction-listings.ts), and after any other command the later command is rejected when it
// is queued.
//
// A command that is not listed here is rejected, so a new command is safe by default.

import { asciiLowerCase } from '../base/byte-text.ts';
import type { CollectionType } from '../base/data-types.ts';
import { isScript, mayWrite } from '../commands/command-keys.ts';
import type { CommandSpec } from '../commands/command-spec.ts';
import { replyOfThrown } from '../commands/replies/error-replies.ts';
import type { Reply } from '../commands/replies/reply.ts';
import { sha1Of } from '../commands/scripts/script-cache.ts';
import type { ClientCall } from '../server-state/client-call.ts';
import { changedParameters, findUnsupportedParameter } from '../server-state/config-parameters.ts';
import { checkChannelName } from '../services/pubsub/channels.ts';
import { SCRIPT_LIMIT, TUNING_PARAMETERS } from '../services/settings/tuning-parameters.ts';
import type { Dependency, OpenTransaction, QueuedCommand } from '../sessions/open-transaction.ts';

/** What a transaction must know about a command without keys. */
interface Placement {
  /** Whether the command reads state that later commands may change, so it precedes the commit. */
  readonly isEarly?: boolean;
  /** The commands with keys that may not follow the command. */
  readonly dependencies?: readonly Dependency[];
  /** Set if the command is certain to fail after the commit, although Redis would run it. */
  readonly refused?: Reply | undefined;
}

type Place = (call: ClientCall, transaction: OpenTransaction) => Placement;

/** These commands neither depend on later commands with keys nor affect them. */
const INDEPENDENT = new Set([
  'ping',
  'echo',
  'time',
  'select',
  'unwatch',
  'readonly',
  'readwrite',
  'asking',
  'wait',
  'waitaof',
  'lastsave',
  'lolwut',
  'info',
  'role',
  'monitor',
  'pfselftest',
  'module|list',
  ...subcommands('command', 'count info docs list getkeys getkeysandflags'),
  'command',
  ...subcommands('client', 'id info list setname getname setinfo no-evict maint_notifications'),
  ...subcommands('client', 'capa reply getredir trackinginfo kill pause unpause unblock'),
  ...subcommands('pubsub', 'channels numsub numpat shardchannels shardnumsub'),
  ...subcommands('config', 'get resetstat rewrite'),
  ...subcommands('cluster', 'slots shards nodes info myid myshardid replicas slaves keyslot links'),
  ...subcommands('slowlog', 'get len reset'),
  ...subcommands('latency', 'latest history reset graph doctor histogram'),
  ...subcommands('memory', 'stats doctor malloc-stats purge'),
  ...subcommands('acl', 'getuser list users whoami cat genpass dryrun log save'),
  ...subcommands('script', 'debug kill load'),
  ...subcommands('function', 'list dump kill stats'),
]);
/** These commands can run in the atomic part of a transaction. */
const LISTINGS = ['keys', 'scan', 'dbsize', 'randomkey'];
const FLUSHES = ['flushdb', 'flushall'];
const DEBUG_LISTINGS = ['digest', 'digest-value', 'object'];
/** Maps the first word of an encoding limit to the categories of the commands that apply it. */
const ENCODED_CATEGORIES: Readonly<Record<string, readonly string[]>> = {
  hash: ['@hash'],
  set: ['@set'],
  zset: ['@sortedset', '@geo'],
  list: ['@list'],
  stream: ['@stream'],
  hll: ['@hyperloglog'],
} satisfies Record<CollectionType | 'hll', unknown>;

const RULES: ReadonlyMap<string, Place> = new Map<string, Place>([
  ...LISTINGS.map((name): [string, Place] => [name, placeListing]),
  ...FLUSHES.map((name): [string, Place] => [name, placeFlush]),
  ['cluster|countkeysinslot', placeListing],
  ['cluster|getkeysinslot', placeListing],
  [
    'debug',
    (call, transaction) =>
      DEBUG_LISTINGS.includes(wordOf(call.args[1])) ? placeListing(call, transaction) : {},
  ],
  ['hello', ({ args }) => (isLogin(args) ? precedingNothing('HELLO with AUTH') : {})],
  [
    'client|no-touch',
    ({ store }) => (store.limits.isOn ? precedingNothing('CLIENT NO-TOUCH') : {}),
  ],
  ['publish', placeMessage],
  ['spublish', placeMessage],
  ['config|set', placeSettings],
  ['script|exists', placeScriptLookUp],
  ['script|show', placeScriptLookUp],
  ['script|flush', placeScriptFlush],
]);

/** Returns the place of a command without keys, or undefined if a transaction cannot run it. */
export function placeLocalCommand(
  { name }: CommandSpec,
  call: ClientCall,
  transaction: OpenTransaction,
): Placement | undefined {
  if (INDEPENDENT.has(name) || name.endsWith('|help') || name.startsWith('sentinel|')) return {};
  return RULES.get(name)?.(call, transaction);
}

/**
 * Records which queued SCRIPT LOAD commands must also run before the commit, because a later
 * EVALSHA names their scripts. Call it after the command is queued.
 */
export function recordScriptUse(
  { name }: CommandSpec,
  { args }: ClientCall,
  { loadedScripts, neededLoads, localCommands }: OpenTransaction,
): void {
  if (name === 'script|flush') loadedScripts.clear();
  else if (name === 'script|load') {
    loadedScripts.set(sha1Of(args[2] as Buffer), localCommands.length - 1);
  } else if (name.startsWith('evalsha')) {
    const index = loadedScripts.get(wordOf(args[1]));
    if (index !== undefined) neededLoads.add(index);
  }
}

function subcommands(parent: string, names: string): string[] {
  return names.split(' ').map((name) => `${parent}|${name}`);
}

/** Returns an option or a SHA-1 in lower case. Longer words are cut, and so match neither. */
function wordOf(word: Buffer | undefined): string {
  return asciiLowerCase(word?.toString('latin1', 0, 41) ?? '');
}

function precedingNothing(cause: string): Placement {
  return { dependencies: [{ cause, affects: () => true }] };
}

function isLogin(args: readonly Buffer[]): boolean {
  return args.slice(2, -2).some((word) => wordOf(word) === 'auth');
}

function placeScriptLookUp(_: ClientCall, { usedCommands }: OpenTransaction): Placement {
  return { isEarly: !usedCommands.some(addsScript) };
}

function addsScript(command: CommandSpec): boolean {
  return /^(eval|eval_ro|script\|load|script\|flush)$/.test(command.name);
}

/** A listing sees the writes before it only after the commit, or inside the atomic part. */
function placeListing(
  { command }: ClientCall,
  { usedCommands, selectedKeyspace }: OpenTransaction,
): Placement {
  if (selectedKeyspace === undefined && !usedCommands.some(mayWrite)) {
    return { isEarly: true };
  }
  if (LISTINGS.includes(command.name)) return {};
  const cause = 'a listing of keys that follows a write or SELECT';
  return { dependencies: [{ cause, affects: mayWrite }] };
}

/** A flush must not move before an earlier command that runs after the commit and would see it. */
function placeFlush({ args, command }: ClientCall, transaction: OpenTransaction): Placement {
  return transaction.checkOrder(command, args) === undefined ? {} : precedingNothing('a flush');
}

/**
 * Returns the listings and flushes that must run in the atomic part, because they would otherwise
 * see later writes or undo them. Commands for another keyspace are independent of that part.
 */
export function findAtomicCommands(transaction: OpenTransaction): Set<QueuedCommand> {
  const { keyspace, localCommands, localsBeforeKeys, localsBeforeWrite } = transaction;
  const atomic = new Set<QueuedCommand>();
  let isFlushedLater = false;
  for (let index = localsBeforeKeys - 1; index >= 0; index--) {
    const queued = localCommands[index] as QueuedCommand;
    const { name } = queued.command;
    if (queued.isEarly || (queued.keyspace !== keyspace && name !== 'flushall')) continue;
    const isFlush = FLUSHES.includes(name);
    const precedesWrite = isFlushedLater || index < localsBeforeWrite;
    if (isFlush || (precedesWrite && LISTINGS.includes(name))) atomic.add(queued);
    isFlushedLater ||= isFlush;
  }
  return atomic;
}

function placeMessage({ args }: ClientCall): Placement {
  try {
    checkChannelName(args[1] as Buffer);
    return {};
  } catch (thrown) {
    return { refused: replyOfThrown(thrown) };
  }
}

function placeScriptFlush(_: ClientCall, { loadedScripts }: OpenTransaction): Placement {
  const affects: Dependency['affects'] = ({ name }, args) => {
    return name.startsWith('evalsha') && !loadedScripts.has(wordOf(args[1]));
  };
  return { dependencies: [{ cause: 'SCRIPT FLUSH', affects }] };
}

/**
 * Keyspace events and the slow log need no rule, because the client's node applies their settings
 * when it replays the journal. As in Redis, `maxmemory` is checked only before the transaction.
 */
function placeSettings(call: ClientCall): Placement {
  const dependencies = changedParameters(call).flatMap((name) => {
    const affects = findAffected(name);
    return affects === undefined ? [] : { cause: `CONFIG SET ${name}`, affects };
  });
  return { dependencies, refused: findUnsupportedParameter(call) };
}

/** Returns the test for the commands with keys whose results depend on a parameter, if any do. */
function findAffected(parameter: string): Dependency['affects'] | undefined {
  if (parameter === SCRIPT_LIMIT) return isScript;
  if (parameter === 'maxmemory-policy') return ({ name }) => /^object\|(freq|idletime)$/.test(name);
  if (TUNING_PARAMETERS.get(parameter)?.limit === undefined) return undefined;
  const categories = ENCODED_CATEGORIES[parameter.split('-', 1)[0] as string];
  return (command) => {
    if (!mayWrite(command)) return false;
    if (isScript(command) || command.name.startsWith('restore')) return true;
    return categories?.some((each) => command.categories.includes(each)) ?? true;
  };
}
