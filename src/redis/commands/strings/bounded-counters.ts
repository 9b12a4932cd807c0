// INCREX, which adds to a number only within bounds, and sets the expiry in the same step. That
// makes a rate limiter a single command.

import { INT64_MAX, INT64_MIN, integer64, isInteger64 } from '../../../base/integer64.ts';
import {
  differenceOf,
  type Finite,
  formatLongDouble,
  isBelow,
  LONG_DOUBLE_MAX,
  type LongDouble,
  parseLongDouble,
  sumOf,
} from '../../../parts/datatypes/strings/long-double.ts';
import { type CollectionKeys, onLeader, throwReply } from '../access/collection-keys.ts';
import { fail, failSyntax, optionOf, parseBigInteger } from '../arguments.ts';
import type { Call } from '../call.ts';
import { commandGroup } from '../command.ts';
import { EXPIRIES, UNIT_OF_OPTION } from '../expiry.ts';
import { oneKey } from '../key-specs.ts';
import type { Reply } from '../replies/reply.ts';
import { ADDITION } from '../trait-families.ts';
import { parseSetExpiry } from './strings.ts';

/** The operations on integers, or on floats. */
interface Arithmetic<Value> {
  readonly event: 'incrby' | 'incrbyfloat';
  readonly zero: Value;
  /** Parses a stored value or the increment, which must be finite. */
  parse(word: Buffer, role: 'value' | 'Increment'): Value;
  /** Without a word, the bound is the limit of the type. */
  parseBound(word: Buffer | undefined, role: 'LBOUND' | 'UBOUND'): Value;
  /** Returns undefined if the result exceeds the type. */
  add(a: Value, b: Value): Value | undefined;
  subtract(a: Value, b: Value): Value | undefined;
  isBelow(a: Value, b: Value): boolean;
  format(value: Value): string;
  toReply(value: Value): Reply;
}

const INTEGERS: Arithmetic<bigint> = {
  event: 'incrby',
  zero: 0n,
  parse: (word, role) => parseBigInteger(word, `${role} is not an integer or out of range`),
  parseBound(word, role) {
    if (word === undefined) return role === 'LBOUND' ? INT64_MIN : INT64_MAX;
    return integer64(word) ?? fail(`${role} is not an integer or out of range`);
  },
  add: (a, b) => (isInteger64(a + b) ? a + b : undefined),
  subtract: (a, b) => (isInteger64(a - b) ? a - b : undefined),
  isBelow: (a, b) => a < b,
  format: String,
  toReply: (value) => value,
};

const MINUS = 0x2d;

const FLOATS: Arithmetic<Finite> = {
  event: 'incrbyfloat',
  zero: { mantissa: 0n, exponent: 0 },
  parse(word, role) {
    const name = role === 'value' ? role : 'BYFLOAT increment';
    return finiteOf(parseFloatOf(word, role)) ?? fail(`${name} cannot be Infinity`);
  },
  parseBound(word, role) {
    const bound = word && parseFloatOf(word, role);
    if (bound !== undefined && bound !== 'infinite') return bound;
    const isLowest = word === undefined ? role === 'LBOUND' : word[0] === MINUS;
    const { mantissa, exponent } = LONG_DOUBLE_MAX;
    // A number far beyond the type stands for infinity, so no result can be saturated to it.
    const beyond = bound === undefined ? 0 : 2;
    return { mantissa: isLowest ? -mantissa : mantissa, exponent: exponent + beyond };
  },
  add: (a, b) => finiteOf(sumOf(a, b)),
  subtract: (a, b) => finiteOf(differenceOf(a, b)),
  isBelow,
  format: formatLongDouble,
  toReply: (value) => ({ kind: 'double', text: formatLongDouble(value) }),
};

function parseFloatOf(word: Buffer, role: string): LongDouble {
  return parseLongDouble(word.toString('latin1')) ?? fail(`${role} is not a valid float`);
}

function finiteOf(number: LongDouble): Finite | undefined {
  return number === 'infinite' ? undefined : number;
}

/** Maps each option to its group. A command may have one option of each group. */
const GROUPS: ReadonlyMap<string, string> = new Map([
  ...['byint', 'byfloat'].map((option) => [option, 'increment'] as const),
  ...[...UNIT_OF_OPTION.keys(), 'persist'].map((option) => [option, 'expiry'] as const),
  ...['saturate', 'lbound', 'ubound', 'enx'].map((option) => [option, option] as const),
]);
const WITHOUT_OPERAND = ['saturate', 'persist', 'enx'];
const ONE = Buffer.from('1');

/** Maps each given option to its operand. An option without an operand has its own word. */
type Options = ReadonlyMap<string, Buffer>;

function parseOptions(args: readonly Buffer[]): Options {
  const options = new Map<string, Buffer>();
  const groups = new Set<string>();
  for (let at = 2; at < args.length; at++) {
    const option = optionOf(args[at]);
    const group = GROUPS.get(option);
    const operand = WITHOUT_OPERAND.includes(option) ? args[at] : args[++at];
    if (group === undefined || operand === undefined || groups.has(group)) failSyntax();
    groups.add(group);
    options.set(option, operand);
    if (options.has('persist') && options.has('enx')) failSyntax();
    // Redis reports a malformed increment before the errors in later options.
    if (group === 'increment') (option === 'byint' ? INTEGERS : FLOATS).parse(operand, 'Increment');
  }
  return options;
}

/** Returns the expiry time that the options set, if any. */
function parseExpiry(options: Options, call: Call): number | undefined {
  for (const [option, unit] of UNIT_OF_OPTION) {
    const word = options.get(option);
    if (word === undefined) continue;
    const expiresAt = parseSetExpiry(word, unit, call, 'increx');
    return typeof expiresAt === 'number' ? expiresAt : throwReply(expiresAt.refused);
  }
  return options.has('enx') ? fail('ENX flag requires an expiration') : undefined;
}

function increment<Value>(
  numbers: Arithmetic<Value>,
  keys: CollectionKeys,
  { call, options }: { readonly call: Call; readonly options: Options },
): Reply {
  const key = call.args[1] as Buffer;
  const by = numbers.parse(options.get('byint') ?? options.get('byfloat') ?? ONE, 'Increment');
  const lower = numbers.parseBound(options.get('lbound'), 'LBOUND');
  const upper = numbers.parseBound(options.get('ubound'), 'UBOUND');
  if (numbers.isBelow(upper, lower)) fail("LBOUND can't be greater than UBOUND");
  const expiry = parseExpiry(options, call);
  const stored = keys.peekString(key);
  const old = stored === undefined ? numbers.zero : numbers.parse(stored.value, 'value');
  const sum = numbers.add(old, by);
  const isTooLow =
    sum === undefined ? numbers.isBelow(by, numbers.zero) : numbers.isBelow(sum, lower);
  const isWithin = sum !== undefined && !isTooLow && !numbers.isBelow(upper, sum);
  if (!isWithin && !options.has('saturate')) return [old, numbers.zero].map(numbers.toReply);
  const result = isWithin ? sum : isTooLow ? lower : upper;
  const applied = numbers.subtract(result, old) ?? fail('applied increment would overflow');
  const hadExpiry = (stored?.expiresAt ?? 0) !== 0;
  const expiresAt = hadExpiry && options.has('enx') ? undefined : expiry;
  if (expiresAt !== undefined && expiresAt <= keys.nowMs) {
    if (keys.delete(key)) keys.publish('del', key);
  } else {
    const otherwise = options.has('persist') ? 0 : (stored?.expiresAt ?? 'default');
    keys.putString(key, Buffer.from(numbers.format(result)), expiresAt ?? otherwise);
    keys.publish(numbers.event, key);
    if (expiresAt !== undefined) keys.publish('expire', key);
    else if (hadExpiry && options.has('persist')) keys.publish('persist', key);
  }
  return [result, applied].map(numbers.toReply);
}

export const BOUNDED_COUNTER_COMMANDS = commandGroup('string', [
  {
    name: 'increx',
    arity: -2,
    flags: 'write denyoom fast',
    keys: oneKey('RW access update'),
    traits: ADDITION,
    syntax:
      'key [BYINT integer | BYFLOAT float] [LBOUND bound] [UBOUND bound] [SATURATE] ' +
      `[${EXPIRIES} | PERSIST] [ENX]`,
    summary: 'Adds to a number within bounds; returns the number and the amount that was added.',
    since: '8.8.0',
    run: onLeader((call: Call, keys) => {
      const request = { call, options: parseOptions(call.args) };
      if (request.options.has('byfloat')) return increment(FLOATS, keys, request);
      return increment(INTEGERS, keys, request);
    }),
  },
]);
