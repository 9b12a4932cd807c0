// EVAL, FCALL and their variants. Each command first resolves its script. The client's node does
// that to route the call, and a leader on another node does it again.

import { assert } from '../../../base/assert.ts';
import { toByteString } from '../../../base/byte-strings.ts';
import { TimeSlices } from '../../../base/host/time-slices.ts';
import { integer64, parseShortInteger } from '../../../base/integer64.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { OUT_OF_MEMORY } from '../../../dynamo/protocol/size-limit.ts';
import { type Call, declineUnlessMayWait } from '../call.ts';
import { commandGroup, type Handler } from '../command.ts';
import type { KeySpec } from '../command-spec.ts';
import { countedKeys } from '../key-specs.ts';
import { findUnsupportedCommand } from '../missing-commands.ts';
import { NOT_AN_INTEGER, replyOfRefusal } from '../replies/error-replies.ts';
import { error, isError, type Refused, type Reply } from '../replies/reply.ts';
import { TransactionAborted } from '../replies/transaction-aborted.ts';
import { SCRIPT_CALL } from '../trait-families.ts';
import { type LibraryFunction, libraryErrorReply } from './libraries.ts';
import { runScript } from './run-script.ts';
import {
  FIRST_KEY_AT,
  isLongText,
  isSha,
  type Script,
  type ScriptCall,
  scriptOf,
} from './script-cache.ts';
import { unknownCommand } from './script-commands.ts';
import type { Scripts } from './scripts.ts';
import { checkScript } from './source-check.ts';

const FLAGS = 'noscript stale skip_monitor no_mandatory_keys movablekeys';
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
    traits: { ...SCRIPT_CALL, scriptSource: 'text' },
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
    traits: { ...SCRIPT_CALL, scriptSource: 'sha' },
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
    traits: { ...SCRIPT_CALL, scriptSource: 'text' },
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
    traits: { ...SCRIPT_CALL, scriptSource: 'sha' },
    syntax: 'sha1 numkeys [key [key ...]] [arg [arg ...]]',
    summary: 'Runs a read-only script by its SHA-1.',
    since: '7.0.0',
    run: scriptHandler((call) => resolveScript(call, resolveScriptBySha, true)),
  },
  {
    ...FUNCTION,
    name: 'fcall',
    keys: scriptKeys('RW access update', MAY_WRITE),
    traits: { ...SCRIPT_CALL, scriptSource: 'function' },
    summary: 'Runs a function of a library, as EVAL runs a script.',
    run: scriptHandler((call) => resolveFunction(call, false)),
  },
  {
    ...FUNCTION,
    name: 'fcall_ro',
    flags: `readonly ${FLAGS}`,
    keys: scriptKeys('RO access', MAY_READ),
    traits: { ...SCRIPT_CALL, scriptSource: 'function' },
    summary: 'Runs a read-only function.',
    run: scriptHandler((call) => resolveFunction(call, true)),
  },
]);

function scriptKeys(access: string, notes?: string): KeySpec {
  return { ...countedKeys(2, access), notes };
}

function scriptHandler(resolve: (call: Call) => MaybePromise<ScriptCall | Refused>): Handler {
  const run = (call: Call) => {
    const found = resolve(call);
    return found instanceof Promise ? runWhenResolved(call, found) : runResolved(call, found);
  };
  return Object.assign(run, { resolveScript: resolve });
}

async function runWhenResolved(call: Call, found: Promise<ScriptCall | Refused>): Promise<Reply> {
  return runResolved(call, await found);
}

function runResolved(call: Call, found: ScriptCall | Refused): MaybePromise<Reply> {
  return 'refused' in found ? found.refused : runInTransaction(call, found);
}

function resolveScript(
  call: Call,
  find: (call: Call) => MaybePromise<Script | Refused>,
  isReadOnly: boolean,
): MaybePromise<ScriptCall | Refused> {
  const count = parseKeyCount(call, NOT_AN_INTEGER);
  if (typeof count !== 'number') return count;
  const script = find(call);
  if (script instanceof Promise) return bindWhenFound(script, count, isReadOnly);
  return bindArguments(script, count, isReadOnly);
}

async function bindWhenFound(
  script: Promise<Script | Refused>,
  count: number,
  isReadOnly: boolean,
) {
  return bindArguments(await script, count, isReadOnly);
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
    return typeof count === 'number' ? bindArguments(found.script, count, isReadOnly) : count;
  };
  if (!(finding instanceof Promise)) return bind(finding);
  return finding.then(bind, (thrown) => ({ refused: libraryErrorReply(thrown) }));
}

function parseKeyCount({ args }: Call, notAnInteger: Reply): number | Refused {
  const count = parseShortInteger(args[2] as Buffer) ?? integer64(args[2] as Buffer);
  if (count === undefined) return { refused: notAnInteger };
  if (count > args.length - FIRST_KEY_AT) return { refused: TOO_MANY_KEYS };
  return count < 0 ? { refused: NEGATIVE_KEYS } : Number(count);
}

function bindArguments(
  script: Script | Refused,
  keyCount: number,
  isReadOnly: boolean,
): ScriptCall | Refused {
  if ('refused' in script) return script;
  const { flags } = script;
  const writesNothing = flags.includes('no-writes');
  if (flags.includes('no-cluster')) return { refused: NO_CLUSTER };
  if (isReadOnly && flags.includes('shebang') && !writesNothing)
    return { refused: WRITE_FLAG_ERROR };
  return { script, keyCount, isReadOnly: isReadOnly || writesNothing };
}

function resolveScriptByText(call: Call): MaybePromise<Script | Refused> {
  const { scripts } = call.environment;
  const text = call.args[1] as Buffer;
  if (isLongText(text)) declineUnlessMayWait(call);
  const sha = scripts.known.shaOf(text);
  return scripts.known.find(sha) ?? addScript(scripts, scriptOf(Buffer.from(text), false, sha));
}

function resolveScriptBySha(call: Call): MaybePromise<Script | Refused> {
  const { scripts } = call.environment;
  const typed = toByteString(call.args[1] as Buffer);
  const known = scripts.known.find(typed) ?? scripts.known.find(typed.toLowerCase());
  if (known !== undefined) return known;
  const sha = typed.toLowerCase();
  if (!isSha(sha)) return { refused: NO_SCRIPT };
  declineUnlessMayWait(call);
  return fetchScript(scripts, sha);
}

async function fetchScript(scripts: Scripts, sha: string): Promise<Script | Refused> {
  await scripts.learn(sha);
  return scripts.known.find(sha) ?? { refused: NO_SCRIPT };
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
  if (script.isSlow) await slices.pause();
  try {
    const checked = await checkScript(scripts, script);
    if ('problem' in checked) scripts.known.remove(script.sha);
    // The check and the first run each have their own budget, so they must not share a tick.
    await slices.next();
    return 'problem' in checked ? { refused: error(`ERR ${checked.problem}`) } : script;
  } catch (thrown) {
    if (!(thrown instanceof TransactionAborted)) throw thrown;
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

/** Runs the script. If it throws TransactionAborted, transaction-runner.ts undoes the writes. */
export function runInTransaction(call: Call, found: ScriptCall): MaybePromise<Reply> {
  assert(call.transaction !== undefined, 'a script runs in a transaction');
  const isOutOfMemory = call.transaction.isOutOfMemory && needsRoom(found);
  if (isOutOfMemory && !startsWithoutRoom(found)) return replyOfRefusal(OUT_OF_MEMORY);
  try {
    const reply = runScript(call, found, isOutOfMemory);
    return reply instanceof Promise
      ? reply.catch(explainAbort.bind(undefined, found.script))
      : reply;
  } catch (thrown) {
    return explainAbort(found.script, thrown);
  }
}

function explainAbort(script: Script, thrown: unknown): never {
  const cause = thrown instanceof TransactionAborted ? thrown.reply : null;
  const isCrossSlot = isError(cause) && cause.text.startsWith('CROSSSLOT');
  const unsupported = isCrossSlot ? unsupportedCommandOf(script) : undefined;
  throw unsupported === undefined ? thrown : new TransactionAborted(unsupported);
}

/**
 * Returns the error for an unsupported command in the script, with which other keys cannot help.
 */
export function unsupportedCommandOf({ functionName, text }: Script): Reply | undefined {
  if (functionName !== undefined) return undefined;
  const missing = findUnsupportedCommand(text.toString('latin1'));
  return missing === undefined ? undefined : unknownCommand(missing);
}
