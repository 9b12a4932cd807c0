// A Lua 5.1 engine with the libraries of the Redis sandbox. Other folders import only this file.
//
//   syntax/     source text → tokens → syntax tree, with resolved variables
//   compiler/   syntax tree → a list of closures for each function; never JavaScript source
//   runtime/    values, tables, frames, calls, coroutines, and the budget of work and memory
//   library/    base, string, table, math, coroutine, cjson, cmsgpack, struct and bit
//   sandbox.ts  read-only globals, and the boundary of a run
//
// The engine has no clock, no I/O and no source of randomness: a run is a function of its inputs.
// The host adds its own functions as globals, which may suspend a run, or stop it by throwing.

export { toDisplayText, withStatus } from './library/base-library.ts';
export { type Members, readOnlyLibrary } from './library/library-table.ts';
export { checkPresent } from './runtime/arguments.ts';
export { maySuspend, protectedCall, suspend } from './runtime/calls.ts';
export { Closure, isFunction, type Prototype } from './runtime/functions.ts';
export { LuaError } from './runtime/lua-error.ts';
export { allocateString, type Limits, spend } from './runtime/meter.ts';
export { parseNumber, toInt64 } from './runtime/number-parse.ts';
export { index, toNumber, toText } from './runtime/operations.ts';
export { RunLocal, retain } from './runtime/run-state.ts';
export { mapBytes, truncateAtNul } from './runtime/strings.ts';
export { LuaTable } from './runtime/table.ts';
export {
  firstResult,
  type LuaValue,
  NO_VALUES,
  type Results,
  type Values,
} from './runtime/values.ts';
export {
  type ContinueRun,
  callFunction,
  compile,
  newGlobals,
  parse,
  runSandboxed,
  STRICT_METATABLE,
  setGlobal,
  suspendedRun,
  switchGlobals,
  UncaughtError,
} from './sandbox.ts';
export type {
  Call,
  Expression,
  FunctionDefinition,
  Statement,
  Variable,
} from './syntax/syntax-tree.ts';
