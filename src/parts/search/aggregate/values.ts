// The values in the rows of an aggregation, and Redis' rules for converting, comparing and printing
// them. Strings are byte strings.

import { abbreviate, parseNumber, refuse } from '../option-reader.ts';

export type Scalar = number | string | null;
/** Lists come from split(), TOLIST and RANDOM_SAMPLE. */
export type Value = Scalar | readonly Value[];

/** A value of a document that a reply shows in another form than expressions see it. */
export class FormattedValue {
  readonly value: Scalar;
  readonly text: string;

  constructor(value: Scalar, text: string) {
    this.value = value;
    this.text = text;
  }
}

/** Stands for a value that the index does not hold, until the document has been read. */
export const UNREAD: unique symbol = Symbol('unread');

/** One property of a row. It is undefined if the document lacks the field. */
export type Cell = Value | FormattedValue | undefined | typeof UNREAD;

/** Redis prints fractions with this precision, and integers of up to 64 bits in full. */
const SIGNIFICANT_DIGITS = 12;
const INTEGER_LIMIT = 2 ** 63;
/** Like `%g` of C, it uses an exponent for smaller numbers. */
const FIXED_EXPONENT_MIN = -4;

/** The approximate sizes in V8's heap, each with the reference to it. */
const NUMBER_BYTES = 24;
const STRING_BYTES = 32;
const LIST_BYTES = 56;

/** Many cells may refer to one list, so a list of more bytes is measured only once. */
const REMEASURED_BYTES_MAX = 16 * 1024;
const listSizes = new WeakMap<readonly Value[], number>();

export function isList(cell: Cell): cell is readonly Value[] {
  return Array.isArray(cell);
}

/** Returns the value that expressions, reducers and sorting use. */
export function readCell(cell: Cell): Value | undefined {
  if (typeof cell === 'object') return cell instanceof FormattedValue ? cell.value : cell;
  return cell === UNREAD ? undefined : cell;
}

export function measureCell(cell: Cell): number {
  if (typeof cell === 'string') return STRING_BYTES + cell.length;
  if (cell instanceof FormattedValue) return measureCell(cell.value) + measureCell(cell.text);
  return isList(cell) ? (listSizes.get(cell) ?? measureList(cell)) : NUMBER_BYTES;
}

function measureList(list: readonly Value[]): number {
  let bytes = LIST_BYTES;
  for (const element of list) bytes += measureCell(element);
  if (bytes > REMEASURED_BYTES_MAX) listSizes.set(list, bytes);
  return bytes;
}

export function toNumber(value: Value | undefined): number | undefined {
  if (typeof value === 'number') return value;
  return typeof value === 'string' ? parseNumber(value) : undefined;
}

/** Null and lists have no text. */
export function toText(value: Value): string {
  if (typeof value === 'number') return printNumber(value);
  return typeof value === 'string' ? value : '';
}

export function isTrue(value: Value): boolean {
  if (typeof value === 'number') return value !== 0;
  return value !== null && value.length > 0;
}

export function printNumber(value: number): string {
  if (Number.isSafeInteger(value)) return `${value}`;
  if (Number.isNaN(value)) return 'nan';
  if (!Number.isFinite(value)) return value > 0 ? 'inf' : '-inf';
  if (Number.isInteger(value) && value >= -INTEGER_LIMIT && value < INTEGER_LIMIT) {
    return `${BigInt(value)}`;
  }
  const [mantissa, power] = roundHalfToEven(value).split('e') as [string, string];
  const exponent = Number(power);
  if (exponent >= FIXED_EXPONENT_MIN && exponent < SIGNIFICANT_DIGITS) {
    return `${Number(`${mantissa}e${power}`)}`;
  }
  return `${Number(mantissa)}e${power[0]}${power.slice(1).padStart(2, '0')}`;
}

/** Returns the exponential form. JavaScript alone would round an exact tie away from zero. */
function roundHalfToEven(value: number): string {
  const decimals = SIGNIFICANT_DIGITS - 1;
  const isTieAfterEvenDigit =
    /[02468]5e/.test(value.toExponential(decimals + 1)) &&
    /^-?\d\.\d{11}50*e/.test(value.toExponential(3 * decimals));
  if (isTieAfterEvenDigit) return value.toExponential(decimals + 1).replace('5e', 'e');
  return value.toExponential(decimals);
}

/**
 * Returns a negative number, zero or a positive number. Null is the least value, lists are compared
 * by their first elements, and a string is converted if the other value is a number. Returns
 * undefined if that conversion fails.
 */
export function compareValues(one: Value, other: Value): number | undefined {
  if (one === null || other === null) return Number(one !== null) - Number(other !== null);
  if (typeof one === 'number' || typeof other === 'number') {
    const left = toNumber(one);
    const right = toNumber(other);
    return left === undefined || right === undefined ? undefined : comparePrimitives(left, right);
  }
  if (!isList(one) || !isList(other)) return comparePrimitives(toText(one), toText(other));
  if (one.length === 0 || other.length === 0) return one.length - other.length;
  return compareValues(one[0] as Value, other[0] as Value);
}

/** Compares the operands of `<` and its relatives. */
export function compareOperands(one: Value, other: Value): number {
  const order = compareValues(one, other);
  if (order !== undefined) return order;
  const text = toText(typeof one === 'number' ? other : one);
  return refuse(`Error converting string '${abbreviate(text)}' to number`);
}

/** Compares any two values. A number and a word are compared as texts. */
export function compareForSorting(one: Value, other: Value): number {
  return compareValues(one, other) ?? comparePrimitives(toText(one), toText(other));
}

function comparePrimitives<Kind extends number | string>(one: Kind, other: Kind): number {
  return one < other ? -1 : Number(one > other);
}

/** Returns a text that only equal values share. The number 1 differs from the string "1". */
export function identify(value: Value): string {
  if (typeof value === 'string') return `${value.length}:${value}`;
  return isList(value) ? `[${value.map(identify).join('')}]` : `${value};`;
}
