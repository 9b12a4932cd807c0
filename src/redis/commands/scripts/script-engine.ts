// Compiles and runs scripts and library functions on the Lua engine (src/parts/lua/).
//
// A run leaves nothing behind: all its effects go through its ScriptHost. The host may suspend the
// run at most commands. It may also throw at any point to abandon the run, and the same input with
// the same replies runs the same way again.

import { isUtf8 } from 'node:buffer';
import { printable } from '../../../base/byte-text.ts';
import { asBuffer } from '../../../base/bytes.ts';
import {
  allocateString,
  Closure,
  type ContinueRun,
  callFunction,
  compile,
  firstResult,
  type Limits,
  LuaError,
  LuaTable,
  type LuaValue,
  NO_VALUES,
  newGlobals,
  type Prototype,
  type Results,
  readOnlyLibrary,
  runSandboxed,
  STRICT_METATABLE,
  setGlobal,
  suspendedRun,
  switchGlobals,
  toDisplayText,
  toText,
  truncateAtNul,
  UncaughtError,
} from '../../../parts/lua/lua.ts';
import { type FunctionDeclaration, registerFunction, registry } from './function-registry.ts';
import { errorValue, fromLua } from './lua-conversion.ts';
import { BASIC_API, FULL_API, redisGlobals, scriptState } from './redis-api.ts';
import type { ScriptHost } from './script-host.ts';
import { type ScriptText, type ScriptValue, toBuffer, ValueLimitError } from './script-values.ts';

export interface ScriptSource {
  readonly sha: string;
  /** Set if the source is a library: the function to run. */
  readonly functionName?: string;
  readonly text: Uint8Array;
  /** The offset at which Lua begins, after a first line such as `#!lua flags=no-writes`. */
  readonly luaFrom: number;
}

/** The input of one script run. Its strings hold one byte per character. */
export interface ScriptInput {
  readonly keys: readonly string[];
  readonly args: readonly string[];
  /** The RNG seed. Runs with the same seed get the same random numbers. */
  readonly randomState: number;
}

/**
 * The cache is bounded because some clients embed arguments in the script text, which makes every
 * script unique.
 */
const CACHED_SCRIPTS_MAX = 1_000;
const CACHED_BYTES_MAX = 32 * 1024 * 1024;

/**
 * The top-level code of a library is limited by work instead of time, so that all nodes get the
 * same result.
 */
const LOAD_WORK_MAX = 50_000_000;
const LOAD_TIMEOUT = new Error('ERR FUNCTION LOAD timeout');

const FULL_GLOBALS = redisGlobals(readOnlyLibrary(FULL_API));
const LOAD_API = readOnlyLibrary({ ...BASIC_API, register_function: registerFunction });
LOAD_API.metatable = STRICT_METATABLE;
const GLOBALS = {
  script: newGlobals({ ...FULL_GLOBALS, KEYS: false, ARGV: false }),
  libraryLoad: newGlobals(redisGlobals(LOAD_API)),
  libraryFunction: newGlobals(FULL_GLOBALS),
};

/** Keeps compiled scripts by their SHA-1, and drops the oldest when there are too many. */
export class CompiledScripts {
  readonly #programs = new Map<string, Prototype>();
  #bytes = 0;

  find(script: ScriptSource): Prototype | undefined {
    return this.#programs.get(cacheKeyOf(script));
  }

  /** Returns the compiled script or its syntax error. Propagates exceptions from `limits`. */
  compile(script: ScriptSource, limits: Limits): Prototype | string {
    const { text, luaFrom, functionName } = script;
    const isLibrary = functionName !== undefined;
    const known = this.find(script);
    if (known !== undefined) return known;
    const source = asBuffer(text).toString('latin1', luaFrom);
    const options = { globals: GLOBALS.script, limits, randomState: 0 };
    const program = compile(source, isLibrary ? '@user_function' : '@user_script', options);
    if (program instanceof LuaError) {
      const message = toBuffer(String(program.value));
      return isUtf8(message) ? message.toString() : printable(message);
    }
    this.#programs.set(cacheKeyOf(script), program);
    this.#bytes += program.chunk.bytes;
    for (const [oldest, { chunk }] of this.#programs) {
      if (this.#programs.size <= CACHED_SCRIPTS_MAX && this.#bytes <= CACHED_BYTES_MAX) break;
      this.#programs.delete(oldest);
      this.#bytes -= chunk.bytes;
    }
    return program;
  }

  clear(): void {
    this.#programs.clear();
    this.#bytes = 0;
  }
}

function cacheKeyOf({ functionName, sha }: ScriptSource): string {
  return functionName === undefined ? sha : `library ${sha}`;
}

/** The reply of a script, which may be an error, or the function that continues the script. */
export type ScriptOutcome = ScriptValue | (() => ScriptOutcome);

type RunInput = ScriptInput & Pick<ScriptSource, 'sha' | 'functionName'>;

/**
 * Runs a script until it ends or `host` suspends it. Throws ValueLimitError, and propagates
 * exceptions from `host`.
 */
export function runProgram(program: Prototype, input: RunInput, host: ScriptHost): ScriptOutcome {
  const { functionName, randomState } = input;
  const globals = functionName === undefined ? GLOBALS.script : GLOBALS.libraryLoad;
  const reply = runSandboxed({ globals, limits: host, randomState }, () => {
    scriptState.get().host = host;
    if (functionName !== undefined) {
      return outcomeOf(callLibraryFunction(program, functionName, input), input, undefined);
    }
    const tables = [toTable(input.keys), toTable(input.args)] as const;
    const results = withArguments(tables, callProgram.bind(undefined, program));
    return outcomeOf(results, input, tables);
  });
  return reply instanceof LuaError ? engineFailure(reply) : reply;
}

function callProgram(program: Prototype): Results | UncaughtError {
  return callFunction(new Closure(program, []), NO_VALUES);
}

/** KEYS and ARGV; undefined for a library function, which gets them as arguments. */
type ArgumentTables = readonly [LuaTable, LuaTable] | undefined;

function outcomeOf(
  results: Results | UncaughtError,
  input: RunInput,
  tables: ArgumentTables,
): ScriptOutcome {
  const run = suspendedRun();
  if (run !== undefined) return continueProgram.bind(undefined, run, input, tables);
  if (!(results instanceof UncaughtError)) {
    return fromLua(firstResult(results), scriptState.get().protocol);
  }
  const position = `on ${results.source}:${results.line}.`;
  const text = `${errorText(results)} script: ${input.functionName ?? input.sha}, ${position}`;
  return errorValue(text, results.value);
}

function continueProgram(run: ContinueRun, input: RunInput, tables: ArgumentTables): ScriptOutcome {
  const reply = run((call) => outcomeOf(withArguments(tables, call), input, tables));
  return reply instanceof LuaError ? engineFailure(reply) : reply;
}

/** The functions that a library declares (a script has none), or the text of an error reply. */
export type CheckResult =
  { readonly functions: readonly FunctionDeclaration[] } | { readonly problem: string };

/**
 * Compiles a script or a library, and runs the top-level code of a library. Propagates exceptions
 * from `host`.
 */
export function checkSource(
  compiled: CompiledScripts,
  source: ScriptSource,
  host: ScriptHost,
): CheckResult {
  const program = compiled.compile(source, host);
  const isLibrary = source.functionName !== undefined;
  if (typeof program === 'string') {
    const what = isLibrary ? 'function' : 'script (new function)';
    return { problem: `Error compiling ${what}: ${program}` };
  }
  if (!isLibrary) return { functions: [] };
  const listed = listFunctions(program, host);
  if (!('kind' in listed)) return { functions: listed };
  return { problem: `Error registering functions: ${toBuffer(listed.text).toString()}` };
}

function listFunctions(
  program: Prototype,
  host: ScriptHost,
): readonly FunctionDeclaration[] | ScriptText {
  let work = 0;
  const limits: Limits = {
    memoryBytesMax: host.memoryBytesMax,
    onMemoryExhausted: () => host.onMemoryExhausted?.(),
    onWork(units) {
      host.onWork(units);
      work += units;
      if (work > LOAD_WORK_MAX) throw LOAD_TIMEOUT;
    },
  };
  const options = { globals: GLOBALS.libraryLoad, limits, randomState: 0 };
  try {
    const listed = runSandboxed(options, () => {
      scriptState.get().host = host;
      const outcome = callProgram(program);
      if (outcome instanceof UncaughtError) return errorValue(errorText(outcome));
      return registry.get().declarations;
    });
    return listed instanceof LuaError ? engineFailure(listed) : listed;
  } catch (thrown) {
    if (thrown !== LOAD_TIMEOUT && !(thrown instanceof ValueLimitError)) throw thrown;
    return { kind: 'error', text: LOAD_TIMEOUT.message };
  }
}

/** All scripts share their globals, so KEYS and ARGV are set only while a script executes. */
function withArguments<Result>(tables: ArgumentTables, call: () => Result): Result {
  if (tables === undefined) return call();
  try {
    setGlobal(GLOBALS.script, 'KEYS', tables[0]);
    setGlobal(GLOBALS.script, 'ARGV', tables[1]);
    return call();
  } finally {
    setGlobal(GLOBALS.script, 'KEYS', false);
    setGlobal(GLOBALS.script, 'ARGV', false);
  }
}

/** Every call runs the top-level code again, so its locals cannot carry state between calls. */
function callLibraryFunction(
  program: Prototype,
  name: string,
  { keys, args }: ScriptInput,
): Results | UncaughtError {
  const current = scriptState.get();
  current.isLogMuted = true;
  const loaded = callProgram(program);
  current.isLogMuted = false;
  if (loaded instanceof UncaughtError) return loaded;
  const registered = registry.get();
  registered.isOpen = false;
  switchGlobals(GLOBALS.libraryFunction);
  return callFunction(registered.callbacks.get(name), [toTable(keys), toTable(args)]);
}

function toTable(words: readonly string[]): LuaTable {
  for (const word of words) allocateString(word.length);
  return LuaTable.fromSequence(words.slice());
}

function errorText({ value }: LuaError): string {
  if (!(value instanceof LuaTable)) return `ERR ${truncateAtNul(toDisplayText(value))}`;
  return truncateAtNul(toText(value.get('err')) ?? 'ERR unknown error');
}

/** An error outside the script's own code, such as too little memory for its arguments. */
function engineFailure({ value }: { readonly value: LuaValue }): ScriptText {
  return { kind: 'error', text: `ERR ${String(value)}` };
}
