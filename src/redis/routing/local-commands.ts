// Decides where the commands without keys run in a transaction. The leader runs the commands with
// keys, and the client's node runs the others after the commit. That is only correct while no later
// command with keys can tell the difference. Otherwise a listing or a flush moves into the atomic
// part (transaction-listings.ts), and after any other command the later command is rejected when it
// is queued.

import { asciiLowerCase } from '../../base/byte-text.ts';
import type { ElementsType } from '../../base/data-types.ts';
import { isScript, mayWrite } from '../commands/command-keys.ts';
import type { CommandSpec } from '../commands/command-spec.ts';
import { replyOfThrown } from '../commands/replies/error-replies.ts';
import type { Reply } from '../commands/replies/reply.ts';
import { sha1Of } from '../commands/scripts/script-cache.ts';
import { type InTransaction, resolveTrait } from '../commands/traits.ts';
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

/** Maps the first word of an encoding limit to the categories of the commands that apply it. */
const ENCODED_CATEGORIES: Readonly<Record<string, readonly string[]>> = {
  hash: ['@hash'],
  set: ['@set'],
  zset: ['@sortedset', '@geo'],
  list: ['@list'],
  stream: ['@stream'],
  hll: ['@hyperloglog'],
} satisfies Record<ElementsType | 'hll', unknown>;

/** The rule for each value of the trait `inTransaction`; undefined if it has no local place. */
const RULES: Readonly<Record<InTransaction, Place | undefined>> = {
  atomic: undefined,
  immediate: undefined,
  refused: undefined,
  independent: placeAfterCommit,
  listing: placeListing,
  flush: placeFlush,
  inspection: placeListing,
  message: placeMessage,
  selection: placeAfterCommit,
  login: ({ args }) => (isLogin(args) ? precedingNothing('HELLO with AUTH') : {}),
  'touch-mode': ({ store }) => (store.limits.isOn ? precedingNothing('CLIENT NO-TOUCH') : {}),
  settings: placeSettings,
  'script-load': placeAfterCommit,
  'script-look-up': placeScriptLookUp,
  'script-flush': placeScriptFlush,
};

/** Returns the place of a command without keys, or undefined if a transaction cannot run it. */
export function placeLocalCommand(
  { traits }: CommandSpec,
  call: ClientCall,
  transaction: OpenTransaction,
): Placement | undefined {
  return RULES[resolveTrait(traits.inTransaction, call.args)]?.(call, transaction);
}

/**
 * Records which queued SCRIPT LOAD commands must also run before the commit, because a later
 * EVALSHA names their scripts. Call it after the command is queued.
 */
export function recordScriptUse(
  { traits }: CommandSpec,
  { args }: ClientCall,
  { loadedScripts, neededLoads, localCommands }: OpenTransaction,
): void {
  if (traits.inTransaction === 'script-flush') loadedScripts.clear();
  else if (traits.inTransaction === 'script-load') {
    loadedScripts.set(sha1Of(args[2] as Buffer), localCommands.length - 1);
  } else if (traits.scriptSource === 'sha') {
    const index = loadedScripts.get(wordOf(args[1]));
    if (index !== undefined) neededLoads.add(index);
  }
}

/** Returns an option or a SHA-1 in lower case. Longer words are cut, and so match neither. */
function wordOf(word: Buffer | undefined): string {
  return asciiLowerCase(word?.toString('latin1', 0, 41) ?? '');
}

function placeAfterCommit(): Placement {
  return {};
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

function addsScript({ traits }: CommandSpec): boolean {
  if (traits.scriptSource === 'text') return true;
  return traits.inTransaction === 'script-load' || traits.inTransaction === 'script-flush';
}

/** A listing sees the writes before it only after the commit, or inside the atomic part. */
function placeListing(
  { command }: ClientCall,
  { usedCommands, selectedKeyspace }: OpenTransaction,
): Placement {
  if (selectedKeyspace === undefined && !usedCommands.some(mayWrite)) {
    return { isEarly: true };
  }
  if (command.traits.inTransaction === 'listing') return {};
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
    const { inTransaction, wholeKeyspaces } = queued.command.traits;
    if (queued.isEarly || (queued.keyspace !== keyspace && wholeKeyspaces !== 'all')) continue;
    const isFlush = inTransaction === 'flush';
    const precedesWrite = isFlushedLater || index < localsBeforeWrite;
    if (isFlush || (precedesWrite && inTransaction === 'listing')) atomic.add(queued);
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
  const affects: Dependency['affects'] = ({ traits }, args) => {
    return traits.scriptSource === 'sha' && !loadedScripts.has(wordOf(args[1]));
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
  if (parameter === 'maxmemory-policy') {
    return ({ traits }) => traits.dependsOn === 'eviction-policy';
  }
  if (TUNING_PARAMETERS.get(parameter)?.limit === undefined) return undefined;
  const categories = ENCODED_CATEGORIES[parameter.split('-', 1)[0] as string];
  return (command) => {
    if (!mayWrite(command)) return false;
    if (isScript(command) || command.traits.dependsOn === 'all-encodings') return true;
    return categories?.some((each) => command.categories.includes(each)) ?? true;
  };
}
