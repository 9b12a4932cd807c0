// The complete semantics of the operators, with coercions, metamethods and errors (section 2.8 of
// the manual). Compiled code handles the common operand types itself and comes here for the rest.

import { call } from './calls.ts';
import { operandError, runtimeError } from './errors.ts';
import type { Origin } from './functions.ts';
import { isFunction } from './functions.ts';
import { allocateString, spend } from './meter.ts';
import { formatNumber } from './number-format.ts';
import { parseNumber } from './number-parse.ts';
import { state } from './run-state.ts';
import { LuaTable } from './table.ts';
import { firstResult, isTruthy, type LuaValue, typeName } from './values.ts';

const METATABLE_CHAIN_MAX = 100;

export const ARITHMETIC = {
  '+': { event: '__add', apply: (a: number, b: number) => a + b },
  '-': { event: '__sub', apply: (a: number, b: number) => a - b },
  '*': { event: '__mul', apply: (a: number, b: number) => a * b },
  '/': { event: '__div', apply: (a: number, b: number) => a / b },
  '%': { event: '__mod', apply: modulo },
  '^': { event: '__pow', apply: power },
  negate: { event: '__unm', apply: (a: number) => -a },
} as const;

export interface ArithmeticSite {
  readonly operator: keyof typeof ARITHMETIC;
  readonly leftOrigin: Origin | undefined;
  readonly rightOrigin: Origin | undefined;
}

export function modulo(a: number, b: number): number {
  return a - Math.floor(a / b) * b;
}

/** Computes a power like C's `pow`, which unlike JavaScript defines 1^NaN and (±1)^∞ as 1. */
export function power(base: number, exponent: number): number {
  if (base === 1 || (base === -1 && Math.abs(exponent) === Infinity)) return 1;
  return base ** exponent;
}

export function toNumber(value: LuaValue): number | undefined {
  if (typeof value === 'number') return value;
  return typeof value === 'string' ? parseNumber(value) : undefined;
}

/** Returns a string unchanged, or the text of a number; undefined for all other values. */
export function toText(value: LuaValue): string | undefined {
  if (typeof value === 'string') return value;
  return typeof value === 'number' ? formatNumber(value) : undefined;
}

export function metatableOf(value: LuaValue): LuaTable | undefined {
  if (value instanceof LuaTable) return value.metatable;
  return typeof value === 'string' ? (state.stringMetatable as LuaTable) : undefined;
}

export function metamethod(value: LuaValue, event: string): LuaValue {
  return metatableOf(value)?.get(event);
}

function eitherMetamethod(a: LuaValue, b: LuaValue, event: string): LuaValue {
  const first = metamethod(a, event);
  return first === undefined ? metamethod(b, event) : first;
}

export function index(object: LuaValue, key: LuaValue, origin?: Origin): LuaValue {
  let current = object;
  for (let hops = 0; hops < METATABLE_CHAIN_MAX; hops++) {
    const value = current instanceof LuaTable ? current.get(key) : undefined;
    if (value !== undefined) return value;
    const handler = metamethod(current, '__index');
    if (handler === undefined) {
      if (current instanceof LuaTable) return undefined;
      throw operandError('index', current, hops === 0 ? origin : undefined);
    }
    if (isFunction(handler)) return firstResult(call(handler, [current, key]));
    spend(20);
    current = handler;
  }
  throw runtimeError('loop in gettable');
}

export function assignIndex(object: LuaValue, key: LuaValue, value: LuaValue, origin?: Origin) {
  let current = object;
  for (let hops = 0; hops < METATABLE_CHAIN_MAX; hops++) {
    const handler = metamethod(current, '__newindex');
    if (current instanceof LuaTable) {
      current.checkWritable();
      const isInvalidKey = key === undefined || Number.isNaN(key);
      if (handler === undefined || isInvalidKey || current.get(key) !== undefined) {
        current.set(key, value);
        return;
      }
    } else if (handler === undefined) {
      throw operandError('index', current, hops === 0 ? origin : undefined);
    }
    if (isFunction(handler)) {
      call(handler, [current, key, value]);
      return;
    }
    spend(20);
    current = handler;
  }
  throw runtimeError('loop in settable');
}

export function arithmetic(site: ArithmeticSite, a: LuaValue, b: LuaValue): LuaValue {
  const { event, apply } = ARITHMETIC[site.operator];
  const left = toNumber(a);
  const right = toNumber(b);
  if (left !== undefined && right !== undefined) return apply(left, right);
  const handler = eitherMetamethod(a, b, event);
  if (handler !== undefined) return firstResult(call(handler, [a, b]));
  if (left === undefined) throw operandError('perform arithmetic on', a, site.leftOrigin);
  throw operandError('perform arithmetic on', b, site.rightOrigin);
}

export function lengthOf(value: LuaValue, origin: Origin | undefined): number {
  if (typeof value === 'string') return value.length;
  if (value instanceof LuaTable) return value.length();
  throw operandError('get length of', value, origin);
}

/** Concatenates from right to left, which decides the order of metamethods and errors. */
export function concatenate(values: LuaValue[], origins: readonly (Origin | undefined)[]) {
  let right = values[values.length - 1];
  let chargedLength = 0;
  for (let at = values.length - 2; at >= 0; at--) {
    const left = values[at];
    const leftText = toText(left);
    const rightText = toText(right);
    if (leftText !== undefined && rightText !== undefined) {
      const length = leftText.length + rightText.length;
      // The intermediate result is not reachable yet, so its length is charged again.
      allocateString(length > 1_024 ? length : length - chargedLength);
      chargedLength = length;
      right = leftText + rightText;
      continue;
    }
    const handler = eitherMetamethod(left, right, '__concat');
    if (handler === undefined) {
      if (leftText === undefined) throw operandError('concatenate', left, origins[at]);
      throw operandError('concatenate', right, origins[at + 1]);
    }
    right = firstResult(call(handler, [left, right]));
    chargedLength = 0;
  }
  return right;
}

export function rawEquals(a: LuaValue, b: LuaValue): boolean {
  if (typeof a === 'string' && typeof b === 'string' && a.length === b.length) {
    spend(a.length >>> 3);
  }
  return a === b;
}

export function equals(a: LuaValue, b: LuaValue): boolean {
  if (rawEquals(a, b)) return true;
  if (!(a instanceof LuaTable && b instanceof LuaTable)) return false;
  return compareByMetamethod(a, b, '__eq') ?? false;
}

/**
 * Compares two values by their metamethod. Returns undefined unless both operands have the same
 * metamethod.
 */
function compareByMetamethod(a: LuaValue, b: LuaValue, event: string): boolean | undefined {
  const handler = metamethod(a, event);
  if (handler === undefined || handler !== metamethod(b, event)) return undefined;
  return isTruthy(firstResult(call(handler, [a, b])));
}

export function lessThan(a: LuaValue, b: LuaValue): boolean {
  if (typeof a === 'number' && typeof b === 'number') return a < b;
  if (typeof a === 'string' && typeof b === 'string') {
    spend(Math.min(a.length, b.length));
    return a < b;
  }
  return compareByMetamethod(a, b, '__lt') ?? failComparison(a, b);
}

export function lessOrEqual(a: LuaValue, b: LuaValue): boolean {
  if (typeof a === 'number' && typeof b === 'number') return a <= b;
  if (typeof a === 'string' && typeof b === 'string') return !lessThan(b, a);
  return (
    compareByMetamethod(a, b, '__le') ??
    !(compareByMetamethod(b, a, '__lt') ?? failComparison(a, b))
  );
}

function failComparison(a: LuaValue, b: LuaValue): never {
  const left = typeName(a);
  const right = typeName(b);
  const operands = left === right ? `two ${left} values` : `${left} with ${right}`;
  throw runtimeError(`attempt to compare ${operands}`);
}
