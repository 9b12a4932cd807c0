// EVAL, FCALL and their variants. Each command first resolves its script. The client's node does
// that to route the call, and the leader does it again to run the script in its transaction.

import { assert } from '../../base/assert.ts';
import { messageOf } from '../../base/errors.ts';
import { integer64 } from '../../base/integer64.ts';
import { type MaybePromise, thenOrNow } from '../../base/maybe-promise.ts';
import { OUT_OF_MEMORY } from '../../protocol/size-limit.ts';
import { type Call, DECLINED, declineUnlessMayWait } from '../call.ts';
import { commandGroup, type Handler } from '../command.ts';
import type { KeySpec } from '../command-spec.ts';
import { countedKeys } from '../key-specs.ts';
import { findUnsupportedCommand } from '../missing-commands.ts';
import { NOT_AN_INTEGER, replyOfRefusal } from '../replies/error-replies.ts';
import { error, isError, type Refused, type Reply } from '../replies/reply.ts';
import { TimeSlices } from '../time-slices.ts';
import { type LibraryFunction, libraryErrorReply } from './libraries.ts';
import { runScript } from './run-script.ts';
import { isLongText, isSha, type Script, type ScriptCall, scriptOf } from './script-cache.ts';
import { unknownCommand } from './script-commands.ts';
import { ScriptAborted } from './script-host.ts';
import type { Scripts } from './scripts.ts';
import { checkScript } from './source-check.ts';

const FLAGS = 'noscript stale skip_monitor no_mandatory_keys movablekeys';
export const SCRIPT_CATEGORIES = '@slow @scripting';
const TOO_MANY_KEYS = error("ERR Number of keys can't be greater than number of args");
const NEGATIVE_KEYS = error("ERR Number of keys can't be negative");
const NO_CLUSTER = error("ERR Can not run script on cluster, 'no-cluster' flag is set.");
const WRITE_FLAG_ERROR = error('ERR Can not execute a script with write flag using *_ro command.');
const NO_SCRIPT = error('NOSCRIPT No matching script. Please use EVAL.');
const SCRIPT_CACHE_FULL = error('ERR the script cache is full: SCRIPT FLUSH clears it');
const MAY_WRITE =
  'The script decides what it does with these keys, so each counts as read and updated';
const MAY_READ = 'The script may return the value of any of these keys, so each counts as read';
const NOT_FOUND = error('ERR Function not found');
const BAD_COUNT = error('ERR Bad number of keys provided');

const SCRIPT = {
  flags: FLAGS,
  categories: SCRIPT_CATEGORIES,
  complexity: 'Depends on the script and the commands that it calls',
};
const FUNCTION = {
  ...SCRIPT,
  arity: -3,
  syntax: 'function numkeys [key [key ...]] [arg [arg ...]]',
  since: '7.0.0',
  complexity: 'Depends on the function and the commands that it calls',
};

export const EVAL_COMMANDS = commandGroup('scripting', [
  {
    ...SCRIPT,
    name: 'eval',
    arity: -3,
    keys: scriptKeys('RW access update', MAY_WRITE),
    syntax: 'script numkeys [key [key ...]] [arg [arg ...]]',
    summary: 'Runs a Lua script atomically.',
    since: '2.6.0',
    run: scriptHandler((call) => resolveScript(call, resolveScriptByText, false)),
  },
  {
    ...SCRIPT,
    name: 'evalsha',
    arity: -3,
    keys: scriptKeys('RW access update'),
    syntax: 'sha1 numkeys [key [key ...]] [arg [arg ...]]',
    summary: 'Runs a script that is cached on any node, by its SHA-1.',
    since: '2.6.0',
    run: scriptHandler((call) => resolveScript(call, resolveScriptBySha, false)),
  },
  {
    ...SCRIPT,
    name: 'eval_ro',
    arity: -3,
    flags: `readonly ${FLAGS}`,
    keys: scriptKeys('RO access', MAY_READ),
    syntax: 'script numkeys [key [key ...]] [arg [arg ...]]',
    summary: 'Runs a read-only script.',
    since: '7.0.0',
    run: scriptHandler((call) => resolveScript(call, resolveScriptByText, true)),
  },
  {
    ...SCRIPT,
    name: 'evalsha_ro',
    arity: -3,
    flags: `readonly ${FLAGS}`,
    keys: scriptKeys('RO access'),
    syntax: 'sha1 numkeys [key [key ...]] [arg [arg ...]]',
    summary: 'Runs a read-only script by its SHA-1.',
    since: '7.0.0',
    run: scriptHandler((call) => resolveScript(call, resolveScriptBySha, true)),
  },
  {
    ...FUNCTION,
    name: 'fcall',
    keys: scriptKeys('RW access update', MAY_WRITE),
    summary: 'Runs a function of a library, as EVAL runs a script.',
    run: scriptHandler((call) => resolveFunction(call, false)),
  },
  {
    ...FUNCTION,
    name: 'fcall_ro',
    flags: `readonly ${FLAGS}`,
    keys: scriptKeys('RO access', MAY_READ),
    summary: 'Runs a read-only function.',
    run: scriptHandler((call) => resolveFunction(call, true)),
  },
]);

function scriptKeys(access: string, notes?: string): KeySpec {
  return { ...countedKeys(2, access), notes };
}

function scriptHandler(resolve: (call: Call) => MaybePromise<ScriptCall | Refused>): Handler {
  const run = (call: Call) => {
    return thenOrNow(resolve(call), (found) => {
      return 'refused' in found ? found.refused : runInTransaction(call, found);
    });
  };
  return Object.assign(run, { resolveScript: resolve });
}

function resolveScript(
  call: Call,
  find: (call: Call) => MaybePromise<Script | Refused>,
  isReadOnly: boolean,
): MaybePromise<ScriptCall | Refused> {
  const count = parseKeyCount(call, NOT_AN_INTEGER);
  if (typeof count !== 'number') return count;
  return thenOrNow(find(call), (script) => {
    return 'refused' in script ? script : bindArguments(call, script, { count, isReadOnly });
  });
}

function resolveFunction(call: Call, isReadOnly: boolean): MaybePromise<ScriptCall | Refused> {
  const { node, scripts } = call.environment;
  const finding = scripts.libraries.find(
    node.libraries,
    (call.args[1] as Buffer).toString('latin1'),
  );
  const bind = (found: LibraryFunction | undefined) => {
    if (found === undefined) return { refused: NOT_FOUND };
    const count = parseKeyCount(call, BAD_COUNT);
    return typeof count === 'number'
      ? bindArguments(call, found.script, { count, isReadOnly })
      : count;
  };
  if (!(finding instanceof Promise)) return bind(finding);
  return finding.then(bind, (thrown) => ({ refused: libraryErrorReply(thrown) }));
}

function parseKeyCount({ args }: Call, notAnInteger: Reply): number | Refused {
  const count = integer64(args[2] as Buffer);
  if (count === undefined) return { refused: notAnInteger };
  if (count > args.length - 3) return { refused: TOO_MANY_KEYS };
  return count < 0 ? { refused: NEGATIVE_KEYS } : Number(count);
}

function bindArguments(
  { args }: Call,
  script: Script,
  { count, isReadOnly }: { readonly count: number; readonly isReadOnly: boolean },
): ScriptCall | Refused {
  const { flags } = script;
  const writesNothing = flags.includes('no-writes');
  if (flags.includes('no-cluster')) return { refused: NO_CLUSTER };
  if (isReadOnly && flags.includes('shebang') && !writesNothing)
    return { refused: WRITE_FLAG_ERROR };
  return {
    script,
    keys: args.slice(3, 3 + count),
    args: args.slice(3 + count),
    isReadOnly: isReadOnly || writesNothing,
  };
}

function resolveScriptByText(call: Call): MaybePromise<Script | Refused> {
  const { scripts } = call.environment;
  const text = call.args[1] as Buffer;
  if (isLongText(text)) declineUnlessMayWait(call);
  const sha = scripts.known.shaOf(text);
  return scripts.known.find(sha) ?? addScript(scripts, scriptOf(Buffer.from(text), false, sha));
}

function resolveScriptBySha({
  args,
  environment,
  transaction,
}: Call): MaybePromise<Script | Refused> {
  const { scripts } = environment;
  const sha = (args[1] as Buffer).toString('latin1').toLowerCase();
  const known = scripts.known.find(sha);
  if (known !== undefined) return known;
  const unknown = { refused: NO_SCRIPT };
  if (!isSha(sha)) return unknown;
  const learning = scripts.learn(sha);
  if (transaction?.mayWait !== false)
    return learning.then(() => scripts.known.find(sha) ?? unknown);
  // The leader does not wait for the script, but will know it the next time.
  learning.catch((why) => scripts.log.warn('script not fetched', { why: messageOf(why) }));
  throw DECLINED;
}

/**
 * Caches a script if it compiles. A string argument is the error found in the script's first line.
 */
export async function addScript(
  scripts: Scripts,
  script: Script | string,
): Promise<Script | Refused> {
  if (typeof script === 'string') return { refused: error(`ERR ${script}`) };
  const slices = new TimeSlices(scripts.clock);
  // An EVALSHA may follow in the same pipeline, and must find the script during a slow check.
  if (!scripts.known.add(script)) return { refused: SCRIPT_CACHE_FULL };
  // Hashing and copying a long text have already taken a part of this tick.
  if (script.isSlow) await slices.nextTick();
  try {
    const checked = await checkScript(scripts, script);
    if ('problem' in checked) scripts.known.remove(script.sha);
    // The check and the first run each have their own budget, so they must not share a tick.
    await slices.next();
    return 'problem' in checked ? { refused: error(`ERR ${checked.problem}`) } : script;
  } catch (thrown) {
    if (!(thrown instanceof ScriptAborted)) throw thrown;
    return { refused: thrown.reply };
  }
}

/** Whether `maxmemory` may delay or reject a call. */
export function needsRoom({ isReadOnly, script }: ScriptCall): boolean {
  return !isReadOnly && !script.flags.includes('allow-oom');
}

/** As in Redis, a script that declares no flags runs without memory until it would add data. */
export function startsWithoutRoom({ script }: ScriptCall): boolean {
  return !script.flags.includes('shebang');
}

/** Runs the script. Throws ScriptAborted, after which run-commands.ts undoes the writes. */
function runInTransaction(call: Call, found: ScriptCall): MaybePromise<Reply> {
  assert(call.transaction !== undefined, 'a script runs in a transaction');
  const isOutOfMemory = call.transaction.isOutOfMemory && needsRoom(found);
  if (isOutOfMemory && !startsWithoutRoom(found)) return replyOfRefusal(OUT_OF_MEMORY);
  const abort = (thrown: unknown): never => {
    const cause = thrown instanceof ScriptAborted ? thrown.reply : null;
    const isCrossSlot = isError(cause) && cause.text.startsWith('CROSSSLOT');
    const unsupported = isCrossSlot ? unsupportedCommandOf(found.script) : undefined;
    throw unsupported === undefined ? thrown : new ScriptAborted(unsupported);
  };
  try {
    const reply = runScript(call, found, isOutOfMemory);
    return reply instanceof Promise ? reply.catch(abort) : reply;
  } catch (thrown) {
    return abort(thrown);
  }
}

/**
 * Returns the error for an unsupported command in the script, with which other keys cannot help.
 */
export function unsupportedCommandOf({ functionName, text }: Script): Reply | undefined {
  if (functionName !== undefined) return undefined;
  const missing = findUnsupportedCommand(text.toString('latin1'));
  return missing === undefined ? undefined : unknownCommand(missing);
}
