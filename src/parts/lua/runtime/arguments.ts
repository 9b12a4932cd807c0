// Checks the arguments of native functions. Positions count from 0 here, and from 1 in messages.

import { libraryError } from './errors.ts';
import { isFunction, type LuaFunction } from './functions.ts';
import type { LuaError } from './lua-error.ts';
import { toInt64 } from './number-parse.ts';
import { toNumber, toText } from './operations.ts';
import { state } from './run-state.ts';
import { truncateAtNul } from './strings.ts';
import { LuaTable } from './table.ts';
import { type LuaValue, typeName, type Values } from './values.ts';

/** Maximum combined number of arguments and results of a native function. */
export const NATIVE_VALUES_MAX = 8_000;

export function argumentError(at: number, problem: string): LuaError {
  const origin = state.frame.site?.origin;
  const name = truncateAtNul(origin?.name ?? '?');
  const position = origin?.kind === 'method' ? at : at + 1;
  if (origin?.kind === 'method' && position === 0) {
    return libraryError(`calling '${name}' on bad self (${problem})`);
  }
  return libraryError(`bad argument #${position} to '${name}' (${problem})`);
}

export function argumentTypeError(args: Values, at: number, expected: string): LuaError {
  const actual = at < args.length ? typeName(args[at]) : 'no value';
  return argumentError(at, `${expected} expected, got ${actual}`);
}

export function optional(args: Values, at: number): LuaValue {
  return at < args.length ? args[at] : undefined;
}

export function checkPresent(args: Values, at: number): LuaValue {
  if (at >= args.length) throw argumentError(at, 'value expected');
  return args[at];
}

export function checkTable(args: Values, at: number): LuaTable {
  const value = args[at];
  if (!(value instanceof LuaTable)) throw argumentTypeError(args, at, 'table');
  return value;
}

export function checkFunction(args: Values, at: number): LuaFunction {
  const value = args[at];
  if (!isFunction(value)) throw argumentTypeError(args, at, 'function');
  return value;
}

export function checkString(args: Values, at: number, fallback?: string): string {
  const value = optional(args, at);
  const text = value === undefined ? fallback : toText(value);
  if (text === undefined) throw argumentTypeError(args, at, 'string');
  return text;
}

export function checkNumber(args: Values, at: number, fallback?: number): number {
  const value = optional(args, at);
  const number = value === undefined ? fallback : toNumber(value);
  if (number === undefined) throw argumentTypeError(args, at, 'number');
  return number;
}

export function checkInt64(args: Values, at: number, fallback?: number): number {
  return toInt64(checkNumber(args, at, fallback));
}

/** Checks an integer argument and keeps its low 32 bits, as redis-server does. */
export function checkInt32(args: Values, at: number, fallback?: number): number {
  return checkInt64(args, at, fallback) | 0;
}

export function checkOption<Option extends string>(
  args: Values,
  at: number,
  options: readonly Option[],
  fallback?: Option,
): Option {
  const name = truncateAtNul(checkString(args, at, fallback));
  const option = options.find((each) => each === name);
  if (option === undefined) throw argumentError(at, `invalid option '${name}'`);
  return option;
}

/** Throws unless a native function with these arguments may return `count` values. */
export function checkResultCount(args: Values, count: number, what: string): void {
  if (args.length + count > NATIVE_VALUES_MAX) throw libraryError(`stack overflow (${what})`);
}
