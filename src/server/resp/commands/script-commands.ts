// EVAL, its variants, and SCRIPT. The code in scripts/ executes them.

import { hasCode, type KvorumError, messageOf } from '../../../base/errors.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import { integer64, NOT_AN_INTEGER } from '../../../commands/access/key-access.ts';
import { DECLINED, declineUnlessMayWait } from '../../../commands/call.ts';
import {
  type Call,
  type CommandEntry,
  commandGroup,
  type FindCommand,
  type Handler,
  type KeySpec,
  type Row,
} from '../../../commands/command.ts';
import { findUnsupportedCommand } from '../../../commands/missing-commands.ts';
import { replyOfRefusal } from '../../../commands/replies/error-replies.ts';
import { bytesOf, error, isError, OK, type Reply } from '../../../commands/replies/reply.ts';
import { runScript, type ScriptJob } from '../../../commands/scripts/run-script.ts';
import { ScriptAborted } from '../../../commands/scripts/script-aborted.ts';
import {
  isLongText,
  type Script,
  scriptOf,
  sha1Of,
} from '../../../commands/scripts/script-cache.ts';
import { unknownCommand } from '../../../commands/scripts/script-calls.ts';
import type { Scripts } from '../../../commands/scripts/scripts.ts';
import { checkScript } from '../../../commands/scripts/source-check.ts';
import { TimeSlices } from '../../../commands/time-slices.ts';
import { OUT_OF_MEMORY } from '../../../node/store.ts';
import {
  forgetEverywhere,
  killEverywhere,
  learnScripts,
  loadEverywhere,
} from '../notify/script-requests.ts';
import { listOfCall, runAtomically } from '../routing/run-atomically.ts';

export const FLAGS = 'noscript stale skip_monitor no_mandatory_keys movablekeys';
export const CATEGORIES = '@slow @scripting';
const SHA = /^[0-9a-f]{40}$/;
const NO_SCRIPT = error('NOSCRIPT No matching script. Please use EVAL.');
export const NOT_BUSY = error('NOTBUSY No scripts in execution right now.');
export const TOO_MANY_KEYS = error("ERR Number of keys can't be greater than number of args");
export const NEGATIVE_KEYS = error("ERR Number of keys can't be negative");
const NO_CLUSTER = error("ERR Can not run script on cluster, 'no-cluster' flag is set.");
const WRITE_FLAG_ERROR = error('ERR Can not execute a script with write flag using *_ro command.');
const SCRIPT_CACHE_FULL = error('ERR the script cache is full: SCRIPT FLUSH clears it');

export function keys(access: string, notes?: string): KeySpec {
  return { first: 3, last: 3, step: 1, countAt: 2, access: access.split(' '), notes };
}

export const MAY_WRITE =
  'The script decides what it does with these keys, so each counts as read and updated';
export const MAY_READ =
  'The script may return the value of any of these keys, so each counts as read';

/** Returns the script commands. Scripts use `find` to look up the commands that they call. */
export function scriptCommands(find: FindCommand): CommandEntry[] {
  const complexity = 'Depends on the script and the commands that it calls';
  const runs = (isReadOnly: boolean, given: EvalVariant['given']): Handler => {
    return (call) => evaluate(call, find, { isReadOnly, given });
  };
  return commandGroup('scripting', [
    {
      name: 'eval',
      arity: -3,
      flags: FLAGS,
      keys: keys('RW access update', MAY_WRITE),
      categories: CATEGORIES,
      syntax: 'script numkeys [key [key ...]] [arg [arg ...]]',
      summary: 'Runs a Lua script atomically.',
      since: '2.6.0',
      complexity,
      run: runs(false, resolveScriptByText),
    },
    {
      name: 'evalsha',
      arity: -3,
      flags: FLAGS,
      keys: keys('RW access update'),
      categories: CATEGORIES,
      syntax: 'sha1 numkeys [key [key ...]] [arg [arg ...]]',
      summary: 'Runs a script that is cached on any node, by its SHA-1.',
      since: '2.6.0',
      complexity,
      run: runs(false, resolveScriptBySha),
    },
    {
      name: 'eval_ro',
      arity: -3,
      flags: `readonly ${FLAGS}`,
      keys: keys('RO access', MAY_READ),
      categories: CATEGORIES,
      syntax: 'script numkeys [key [key ...]] [arg [arg ...]]',
      summary: 'Runs a read-only script.',
      since: '7.0.0',
      complexity,
      run: runs(true, resolveScriptByText),
    },
    {
      name: 'evalsha_ro',
      arity: -3,
      flags: `readonly ${FLAGS}`,
      keys: keys('RO access'),
      categories: CATEGORIES,
      syntax: 'sha1 numkeys [key [key ...]] [arg [arg ...]]',
      summary: 'Runs a read-only script by its SHA-1.',
      since: '7.0.0',
      complexity,
      run: runs(true, resolveScriptBySha),
    },
    {
      name: 'script',
      arity: -2,
      flags: '',
      categories: '@slow',
      summary: 'Manages the script cache.',
      since: '2.6.0',
      subcommands: SUBCOMMANDS,
    },
  ]);
}

const subcommandRow = (
  row: Omit<Row, 'flags' | 'categories'> & { readonly flags?: string },
): Row => ({
  ...row,
  flags: `noscript ${row.flags ?? ''}`.trim(),
  categories: CATEGORIES,
});

const SUBCOMMANDS: readonly Row[] = [
  subcommandRow({
    name: 'debug',
    arity: 3,
    syntax: '<YES | SYNC | NO>',
    summary: 'Accepts only NO, because Kvorum has no script debugger.',
    since: '3.2.0',
    run({ args }) {
      const mode = (args[2] as Buffer).toString('latin1').toLowerCase();
      if (!['yes', 'sync', 'no'].includes(mode)) return error('ERR Use SCRIPT DEBUG YES/SYNC/NO');
      return mode === 'no'
        ? OK
        : error('ERR there is no debugger for scripts: use redis-server --ldb');
    },
  }),
  subcommandRow({
    name: 'exists',
    arity: -3,
    tips: 'request_policy:all_shards response_policy:agg_logical_and',
    syntax: 'sha1 [sha1 ...]',
    summary: 'Returns which of the scripts are cached on any node.',
    since: '2.6.0',
    complexity: 'O(N) for N scripts',
    async run({ args, server, store }) {
      const shas = args.slice(2).map((each) => each.toString('latin1').toLowerCase());
      const wellFormed = shas.filter((sha) => SHA.test(sha));
      await learnScripts(server.scripts, store, wellFormed);
      return shas.map((sha) => (server.scripts.known.find(sha) === undefined ? 0 : 1));
    },
  }),
  subcommandRow({
    name: 'flush',
    arity: -2,
    tips: 'request_policy:all_nodes response_policy:all_succeeded',
    syntax: '[ASYNC | SYNC]',
    summary: 'Clears the script cache on all nodes.',
    since: '2.6.0',
    async run({ args, server, store }) {
      const mode = (args[2] ?? 'sync').toString('latin1');
      if (args.length > 3 || !/^a?sync$/i.test(mode)) {
        return error('ERR SCRIPT FLUSH only support SYNC|ASYNC option');
      }
      await forgetEverywhere(server.scripts, store);
      return OK;
    },
  }),
  subcommandRow({
    name: 'kill',
    arity: 2,
    flags: 'allow_busy',
    tips: 'request_policy:all_shards response_policy:one_succeeded',
    summary: 'Kills slow scripts on all nodes and discards their writes.',
    since: '2.6.0',
    run: async ({ server, store }) =>
      (await killEverywhere(server.scripts, store)) ? OK : NOT_BUSY,
  }),
  subcommandRow({
    name: 'load',
    arity: 3,
    flags: 'stale',
    tips: 'request_policy:all_nodes response_policy:all_succeeded',
    syntax: 'script',
    summary: 'Caches a script for EVALSHA on any node and returns its SHA-1.',
    since: '2.6.0',
    async run({ args, server, store }) {
      const added = await addScript(server.scripts, scriptOf(Buffer.from(args[2] as Buffer), true));
      if ('refused' in added) return added.refused;
      await loadEverywhere(store, added.text);
      return added.sha;
    },
  }),
];

type Added = Script | { readonly refused: Reply };

/**
 * Caches a script if it compiles. A string argument is the error found in the script's first line.
 */
async function addScript(scripts: Scripts, script: Script | string): Promise<Added> {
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

function resolveScriptByText({ args, program, server: { scripts } }: Call): Added | Promise<Added> {
  const text = args[1] as Buffer;
  if (isLongText(text)) declineUnlessMayWait(program);
  const sha = sha1Of(text);
  return scripts.known.find(sha) ?? addScript(scripts, scriptOf(Buffer.from(text), false, sha));
}

function resolveScriptBySha({ args, program, server, store }: Call): Added | Promise<Added> {
  const sha = (args[1] as Buffer).toString('latin1').toLowerCase();
  const known = server.scripts.known.find(sha);
  if (known !== undefined) return known;
  const unknown = { refused: NO_SCRIPT };
  if (!SHA.test(sha)) return unknown;
  const learning = learnScripts(server.scripts, store, [sha]);
  if (program?.mayWait !== false)
    return learning.then(() => server.scripts.known.find(sha) ?? unknown);
  // The leader does not wait for the script, but will know it the next time.
  learning.catch((why) => server.scripts.log.warn('script not fetched', { why: messageOf(why) }));
  throw DECLINED;
}

interface EvalVariant {
  readonly isReadOnly: boolean;
  given(call: Call): Added | Promise<Added>;
}

function evaluate(call: Call, find: FindCommand, kind: EvalVariant): MaybePromise<Reply> {
  const count = integer64(call.args[2] as Buffer);
  if (count === undefined) return NOT_AN_INTEGER;
  if (count > call.args.length - 3) return TOO_MANY_KEYS;
  if (count < 0) return NEGATIVE_KEYS;
  return thenOrNow(kind.given(call), (script) => {
    if ('refused' in script) return script.refused;
    return runScriptCall(call, find, { script, count: Number(count), isReadOnly: kind.isReadOnly });
  });
}

/**
 * Runs a script or a function with the call's `count` keys and its arguments. For a client's call
 * this function submits a program, in which the same command arrives here a second time.
 */
export function runScriptCall(
  call: Call,
  find: FindCommand,
  given: { readonly script: Script; readonly count: number; readonly isReadOnly: boolean },
): MaybePromise<Reply> {
  const { count, script } = given;
  const { flags } = script;
  const isReadOnly = given.isReadOnly || flags.includes('no-writes');
  if (flags.includes('no-cluster')) return NO_CLUSTER;
  if (given.isReadOnly && flags.includes('shebang') && !flags.includes('no-writes'))
    return WRITE_FLAG_ERROR;
  const firstArgument = 3 + count;
  const [keys, args] = [call.args.slice(3, firstArgument), call.args.slice(firstArgument)];
  const needsRoom = !isReadOnly && !flags.includes('allow-oom');
  const run = (refusal: KvorumError | undefined) => {
    // As in Redis, a script that declares no flags runs until it would add data.
    const isOutOfMemory = refusal === OUT_OF_MEMORY && !flags.includes('shebang');
    if (refusal !== undefined && !isOutOfMemory) return replyOfRefusal(refusal);
    const job = { script, keys, args, isReadOnly, isOutOfMemory };
    return call.program === undefined ? submit(call, find, job) : runInProgram(call, find, job);
  };
  if (!needsRoom) return run(undefined);
  if (call.program !== undefined)
    return run(call.program.isOutOfMemory ? OUT_OF_MEMORY : undefined);
  return call.store.limits.withRoom(call.session.keyspace, bytesOf(args), run);
}

async function submit(call: Call, find: FindCommand, job: ScriptJob): Promise<Reply> {
  const { isOutOfMemory = false, isReadOnly, keys, script } = job;
  const commands = listOfCall(call, keys);
  const work = { commands, isReadOnly, isOutOfMemory, mayPublish: mayPublish(script) };
  try {
    return await runAtomically(call, find, { ...work, script });
  } catch (thrown) {
    const reply = hasCode(thrown, 'CROSS_SLOT') ? unsupportedCommandOf(script) : undefined;
    if (reply === undefined) throw thrown;
    return reply;
  }
}

const mentionsPublish = new WeakMap<Script, boolean>();

function mayPublish(script: Script): boolean {
  const known = mentionsPublish.get(script);
  if (known !== undefined) return known;
  const isMentioned = isLongText(script.text) || /publish/i.test(script.text.toString('latin1'));
  mentionsPublish.set(script, isMentioned);
  return isMentioned;
}

/** Runs the script. Throws ScriptAborted, after which run-commands.ts undoes the writes. */
function runInProgram(call: Call, find: FindCommand, job: ScriptJob): MaybePromise<Reply> {
  const abort = (thrown: unknown): never => {
    const cause = thrown instanceof ScriptAborted ? thrown.reply : null;
    const isCrossSlot = isError(cause) && cause.text.startsWith('CROSSSLOT');
    const unsupported = isCrossSlot ? unsupportedCommandOf(job.script) : undefined;
    throw unsupported === undefined ? thrown : new ScriptAborted(unsupported);
  };
  try {
    const reply = runScript(call, find, job);
    return reply instanceof Promise ? reply.catch(abort) : reply;
  } catch (thrown) {
    return abort(thrown);
  }
}

/**
 * Returns the error for an unsupported command in the script, with which other keys cannot help.
 */
function unsupportedCommandOf({ functionName, text }: Script): Reply | undefined {
  if (functionName !== undefined) return undefined;
  const missing = findUnsupportedCommand(text.toString('latin1'));
  return missing === undefined ? undefined : unknownCommand(missing);
}
