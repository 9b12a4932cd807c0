// The environment in which scripts run: read-only globals with the standard libraries, and a fresh
// state and budget for every run.

import { loadChunk } from './compiler/load-chunk.ts';
import { BASE_FUNCTIONS } from './library/base-library.ts';
import { BIT_FUNCTIONS } from './library/bit-library.ts';
import { CJSON_FUNCTIONS } from './library/cjson-library.ts';
import { CMSGPACK_FUNCTIONS } from './library/cmsgpack-library.ts';
import { COROUTINE_FUNCTIONS } from './library/coroutine-library.ts';
import { type Members, readOnlyLibrary } from './library/library-table.ts';
import { MATH_FUNCTIONS } from './library/math-library.ts';
import { STRING_FUNCTIONS } from './library/string-library.ts';
import { STRUCT_FUNCTIONS } from './library/struct-library.ts';
import { TABLE_FUNCTIONS } from './library/table-library.ts';
import { protectedCall, toLuaError } from './runtime/calls.ts';
import { libraryError } from './runtime/errors.ts';
import type { Prototype } from './runtime/functions.ts';
import { measureHeap } from './runtime/heap.ts';
import { LuaError } from './runtime/lua-error.ts';
import { type Limits, Meter, meter, setMeter } from './runtime/meter.ts';
import { toText } from './runtime/operations.ts';
import { RunState, setState, state } from './runtime/run-state.ts';
import { truncateAtNul } from './runtime/strings.ts';
import type { LuaTable } from './runtime/table.ts';
import { type LuaValue, NO_VALUES, type Results, type Values } from './runtime/values.ts';
import { Lexer } from './syntax/lexer.ts';
import { parseChunk } from './syntax/parser.ts';
import type { FunctionDefinition } from './syntax/syntax-tree.ts';

const STRING_LIBRARY = readOnlyLibrary(STRING_FUNCTIONS);
const STRING_METATABLE = readOnlyLibrary({ __index: STRING_LIBRARY });
const STANDARD_GLOBALS: Members = {
  ...BASE_FUNCTIONS,
  bit: readOnlyLibrary(BIT_FUNCTIONS),
  cjson: readOnlyLibrary(CJSON_FUNCTIONS),
  cmsgpack: readOnlyLibrary(CMSGPACK_FUNCTIONS),
  coroutine: readOnlyLibrary(COROUTINE_FUNCTIONS),
  math: readOnlyLibrary(MATH_FUNCTIONS),
  string: STRING_LIBRARY,
  struct: readOnlyLibrary(STRUCT_FUNCTIONS),
  table: readOnlyLibrary(TABLE_FUNCTIONS),
};

/** The metatable of a table in which reading a missing name is an error. */
export const STRICT_METATABLE = readOnlyLibrary({
  __index(args) {
    const name = toText(args[1]);
    throw libraryError(
      name === undefined
        ? 'Second argument to luaProtectedTableError must be a string or number'
        : `Script attempted to access nonexistent global variable '${truncateAtNul(name)}'`,
    );
  },
});

/**
 * Creates read-only globals with the standard libraries and `extras`. All script runs can share
 * them.
 */
export function newGlobals(extras: Members): LuaTable {
  const globals = readOnlyLibrary({ ...STANDARD_GLOBALS, ...extras });
  globals.metatable = STRICT_METATABLE;
  setGlobal(globals, '_G', globals);
  return globals;
}

/** Lets the host write to read-only globals. */
export function setGlobal(globals: LuaTable, name: string, value: LuaValue): void {
  globals.isReadOnly = false;
  try {
    globals.set(name, value);
  } finally {
    globals.isReadOnly = true;
  }
}

export interface RunOptions {
  readonly globals: LuaTable;
  readonly limits: Limits;
  /**
   * The RNG state, an integer below 2^48. Runs with the same state generate the same random
   * numbers.
   */
  readonly randomState: number;
}

/**
 * Runs `body`, which may use all functions of this folder, as one run with its own state and
 * budget. Returns a Lua error that `body` throws. Any other exception, such as one from the limits,
 * passes through and leaves nothing behind, so a run can be abandoned at any point and started
 * again.
 */
export function runSandboxed<Result>(options: RunOptions, body: () => Result): Result | LuaError {
  const own = new RunState(options.globals, STRING_METATABLE, options.randomState);
  return runWith(own, new Meter(options.limits, measureHeap), body);
}

/** Continues a suspended run. Within `body`, `continueCall` works like callFunction(). */
export type ContinueRun = <Result>(
  body: (continueCall: () => Results | UncaughtError) => Result,
) => Result | LuaError;

/** Returns undefined unless a native function has suspended the last call of the current run. */
export function suspendedRun(): ContinueRun | undefined {
  const { continuation } = state;
  return continuation && continueWith(continuation);
}

function continueWith(continuation: LuaValue): ContinueRun {
  const own = state;
  const ownMeter = meter;
  return (body) => runWith(own, ownMeter, () => body(() => callFunction(continuation, NO_VALUES)));
}

function runWith<Result>(own: RunState, ownMeter: Meter, body: () => Result): Result | LuaError {
  const outerState = state;
  const outerMeter = meter;
  setMeter(ownMeter);
  setState(own);
  try {
    return body();
  } catch (thrown) {
    return toLuaError(thrown);
  } finally {
    setState(outerState);
    setMeter(outerMeter);
  }
}

/** Changes the globals for the rest of the current run. */
export function switchGlobals(globals: LuaTable): void {
  state.globals = globals;
}

/** Compiles a chunk, or returns its syntax error. The result can be used in any number of runs. */
export function compile(
  text: string,
  chunkName: string,
  options: RunOptions,
): Prototype | LuaError {
  return runSandboxed(options, () => loadChunk(text, chunkName));
}

/** Returns the syntax tree of a chunk, or its syntax error. */
export function parse(text: string, options: RunOptions): FunctionDefinition | LuaError {
  return runSandboxed(options, () => parseChunk(new Lexer(text, ''), 0));
}

/** An error that no `pcall` has caught, with the position at which it was raised. */
export class UncaughtError extends LuaError {
  /** The chunk name, or `=[C]` if native code was called by native code. */
  readonly source: string;
  readonly line: number;

  constructor(value: LuaValue) {
    super(value);
    const frame = state.frame.closure === undefined ? state.frame.caller : state.frame;
    this.source = frame?.closure?.prototype.source ?? '=[C]';
    this.line = frame?.closure === undefined ? -1 : frame.line;
  }
}

/** Calls a function within the current run. */
export function callFunction(callee: LuaValue, args: Values): Results | UncaughtError {
  return protectedCall(callee, args, locateError) as Results | UncaughtError;
}

function locateError({ value }: LuaError): UncaughtError {
  return new UncaughtError(value);
}
