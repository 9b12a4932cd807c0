// The basic functions (section 5.1 of the manual) that the sandbox of Redis offers. It has no
// `print`, `dofile`, `loadfile`, `getfenv`, `setfenv` or `newproxy`.

import { loadChunk } from '../compiler/load-chunk.ts';
import {
  argumentError,
  checkFunction,
  checkInt32,
  checkOption,
  checkPresent,
  checkString,
  checkTable,
  NATIVE_VALUES_MAX,
  optional,
} from '../runtime/arguments.ts';
import { call, NATIVE_DEPTH_MAX, protectedCall } from '../runtime/calls.ts';
import { libraryError, positionAtLevel } from '../runtime/errors.ts';
import { Closure, isFunction, NativeFunction } from '../runtime/functions.ts';
import { IPAIRS_ITERATOR, next, PAIRS_ITERATOR } from '../runtime/iterators.ts';
import { LuaError } from '../runtime/lua-error.ts';
import { allocateString, meter, spend } from '../runtime/meter.ts';
import { skipSpaces } from '../runtime/number-parse.ts';
import { metamethod, metatableOf, rawEquals, toNumber, toText } from '../runtime/operations.ts';
import { RunLocal, state } from '../runtime/run-state.ts';
import { StringBuilder, truncateAtNul } from '../runtime/strings.ts';
import { LuaTable } from '../runtime/table.ts';
import {
  allResults,
  firstResult,
  isTruthy,
  type LuaValue,
  NO_VALUES,
  NULL,
  type Results,
  typeName,
  type Values,
} from '../runtime/values.ts';
import type { Members } from './library-table.ts';

const UINT64_MAX = 2n ** 64n - 1n;
const COLLECTOR_OPTIONS = [
  'stop',
  'restart',
  'collect',
  'count',
  'step',
  'setpause',
  'setstepmul',
] as const;

/**
 * The displayed addresses of Lua objects. Objects are numbered in the order in which a run displays
 * them, so a rerun produces the same text.
 */
const addresses = new RunLocal(() => ({ count: 0, known: new WeakMap<object, number>() }));
/** The settings of the collector are only stored: the memory limit decides when it runs. */
const collectorSettings = new RunLocal(() => ({ setpause: 200, setstepmul: 200 }));

export const BASE_FUNCTIONS: Members = {
  _VERSION: 'Lua 5.1',
  assert(args) {
    if (isTruthy(checkPresent(args, 0))) return args;
    throw libraryError(truncateAtNul(checkString(args, 1, 'assertion failed!')));
  },
  collectgarbage,
  error(args) {
    const level = checkInt32(args, 1, 1);
    const text = level > 0 ? toText(args[0]) : undefined;
    if (text === undefined) throw new LuaError(args[0]);
    allocateString(text.length);
    throw new LuaError(positionAtLevel(level) + text);
  },
  gcinfo: () => Math.floor(meter.usedBytes / 1_024),
  getmetatable(args) {
    const metatable = metatableOf(checkPresent(args, 0));
    return metatable?.get('__metatable') ?? metatable;
  },
  ipairs: (args) => [IPAIRS_ITERATOR, checkTable(args, 0), 0],
  load,
  loadstring(args) {
    const text = checkString(args, 0);
    return tryLoading(() => text, checkString(args, 1, text));
  },
  next,
  pairs: (args) => [PAIRS_ITERATOR, checkTable(args, 0), undefined],
  pcall: (args) => withStatus(protectedCall(checkPresent(args, 0), args.slice(1))),
  rawequal: (args) => rawEquals(checkPresent(args, 0), checkPresent(args, 1)),
  rawget: (args) => checkTable(args, 0).get(checkPresent(args, 1)),
  rawset(args) {
    checkTable(args, 0).set(checkPresent(args, 1), checkPresent(args, 2));
    return args[0];
  },
  select,
  setmetatable,
  tonumber,
  tostring(args) {
    const value = checkPresent(args, 0);
    const handler = metamethod(value, '__tostring');
    return handler === undefined ? toDisplayText(value) : firstResult(call(handler, [value]));
  },
  type: (args) => typeName(checkPresent(args, 0)),
  unpack,
  xpcall(args) {
    const handler = checkPresent(args, 1);
    return withStatus(protectedCall(args[0], NO_VALUES, (error) => handleError(handler, error)));
  },
};

/**
 * Builds the results of `pcall` and `coroutine.resume`: a status followed by the values or the
 * error.
 */
export function withStatus(outcome: Results | LuaError): Values {
  if (outcome instanceof LuaError) return [false, outcome.value];
  const values = allResults(outcome);
  spend(4 * values.length);
  return [true, ...values];
}

/** An error in a message handler is passed to the same handler, until the stack would overflow. */
function handleError(handler: LuaValue, error: LuaError): LuaError {
  let { value } = error;
  for (let depth = state.nativeDepth; depth < NATIVE_DEPTH_MAX && isFunction(handler); depth++) {
    const outcome = protectedCall(handler, [value]);
    if (!(outcome instanceof LuaError)) return new LuaError(firstResult(outcome));
    value = outcome.value;
  }
  return new LuaError('error in error handling');
}

/** Converts a value to text, ignoring its `__tostring` metamethod. */
export function toDisplayText(value: LuaValue): string {
  if (value === undefined) return 'nil';
  if (typeof value !== 'object') return toText(value) ?? String(value);
  if (value === NULL) return 'userdata: (nil)';
  spend(300);
  const own = addresses.get();
  const address = own.known.get(value) ?? ++own.count;
  own.known.set(value, address);
  return `${value.typeName}: 0x${(16 * address).toString(16).padStart(12, '0')}`;
}

function collectgarbage(args: Values): Results {
  const option = checkOption(args, 0, COLLECTOR_OPTIONS, 'collect');
  const amount = checkInt32(args, 1, 0);
  if (option === 'count') return meter.usedBytes / 1_024;
  if (option === 'setpause' || option === 'setstepmul') {
    const settings = collectorSettings.get();
    const previous = settings[option];
    settings[option] = amount;
    return previous;
  }
  if (option === 'collect' || option === 'step') meter.collect(0);
  // `collectgarbage("step")` returns true, because every step completes a collection cycle.
  return option === 'step' ? true : 0;
}

function load(args: Values): Results {
  const chunkName = checkString(args, 1, '=(load)');
  const reader = checkFunction(args, 0);
  return tryLoading(() => {
    const text = new StringBuilder();
    for (;;) {
      const piece = toText(firstResult(call(reader, NO_VALUES)) ?? '');
      if (piece === undefined) throw libraryError('reader function must return a string');
      if (piece === '') return text.finish();
      text.add(piece);
    }
  }, chunkName);
}

/** Loads a chunk and returns its function, or nil and an error message. */
function tryLoading(readText: () => string, chunkName: string): Results {
  const { frame, nativeDepth } = state;
  // The loader takes the place of the calling native function, and adds no level of its own.
  const loader = new NativeFunction(() => {
    state.frame = frame;
    state.nativeDepth = nativeDepth;
    return new Closure(loadChunk(readText(), truncateAtNul(chunkName)), []);
  });
  const outcome = protectedCall(loader, NO_VALUES);
  return outcome instanceof LuaError ? [undefined, outcome.value] : outcome;
}

function select(args: Values): Results {
  const [selector] = args;
  if (typeof selector === 'string' && selector.startsWith('#')) return args.length - 1;
  const position = checkInt32(args, 0);
  const from = position < 0 ? args.length + position : position;
  if (from < 1) throw argumentError(0, 'index out of range');
  return args.slice(from);
}

function setmetatable(args: Values): Results {
  const table = checkTable(args, 0);
  const metatable = optional(args, 1);
  if (args.length < 2 || !(metatable === undefined || metatable instanceof LuaTable)) {
    throw argumentError(1, 'nil or table expected');
  }
  if (metamethod(table, '__metatable') !== undefined) {
    throw libraryError('cannot change a protected metatable');
  }
  table.checkWritable();
  table.metatable = metatable;
  return table;
}

function tonumber(args: Values): Results {
  const base = checkInt32(args, 1, 10);
  if (base === 10) return toNumber(checkPresent(args, 0));
  const text = truncateAtNul(checkString(args, 0));
  if (base < 2 || base > 36) throw argumentError(1, 'base out of range');
  return parseUnsigned(text, base);
}

/**
 * Parses an unsigned integer like C's `strtoul`: a minus sign wraps around, and a value that is too
 * large saturates.
 */
function parseUnsigned(text: string, base: number): number | undefined {
  let at = skipSpaces(text, 0);
  const isNegative = text[at] === '-';
  if (isNegative || text[at] === '+') at++;
  if (base === 16 && /^0x[\da-f]/i.test(text.slice(at, at + 3))) at += 2;
  const firstDigit = at;
  let value = 0n;
  for (; at < text.length; at++) {
    const digit = Number.parseInt(text[at] as string, base);
    if (Number.isNaN(digit)) break;
    spend(100);
    if (value <= UINT64_MAX) value = value * BigInt(base) + BigInt(digit);
  }
  if (at === firstDigit || skipSpaces(text, at) < text.length) return undefined;
  if (value > UINT64_MAX) return Number(UINT64_MAX);
  return Number(isNegative ? BigInt.asUintN(64, -value) : value);
}

function unpack(args: Values): Results {
  const table = checkTable(args, 0);
  const first = checkInt32(args, 1, 1);
  const last = optional(args, 2) === undefined ? table.length() : checkInt32(args, 2);
  const count = last - first + 1;
  if (count <= 0) return NO_VALUES;
  if (args.length + count > NATIVE_VALUES_MAX) throw libraryError('too many results to unpack');
  spend(8 * count);
  const values = new Array<LuaValue>(count);
  for (let at = 0; at < count; at++) values[at] = table.get(first + at);
  return values;
}
