// The library `struct`: packs values into binary records. Sizes and the default byte order are
// those of x86-64. A format is a sequence of these options:
//
//   > <      big-endian, little-endian      ![n]     align to at most n bytes      x   a zero byte
//   b B h H  integers of 1 and 2 bytes      l L T    of 8 bytes                    i[n] I[n]  of n
//   f d      floats of 4 and 8 bytes        s        zero-terminated string        c[n]  n bytes
//
// Lower-case integers are signed. `c0` packs a whole string, and unpacks as many bytes as the
// previous value says.

import {
  argumentError,
  checkInt64,
  checkNumber,
  checkResultCount,
  checkString,
} from '../runtime/arguments.ts';
import { libraryError } from '../runtime/errors.ts';
import { spend } from '../runtime/meter.ts';
import { toUint64 } from '../runtime/number-parse.ts';
import { toNumber } from '../runtime/operations.ts';
import { StringBuilder, substring, truncateAtNul } from '../runtime/strings.ts';
import type { LuaValue, Values } from '../runtime/values.ts';
import { floatBytes, floatOfBytes, integerBytes, integerOfBytes } from './binary-numbers.ts';
import type { Members } from './library-table.ts';

interface Field {
  readonly option: string;
  readonly size: number;
  readonly alignment: number;
  readonly isLittleEndian: boolean;
}

const FIXED_SIZES = new Map(
  Object.entries({ b: 1, B: 1, h: 2, H: 2, l: 8, L: 8, T: 8, f: 4, d: 8, x: 1, s: 0 }),
);
const INTEGER_SIZE_MAX = 32;
const NATIVE_ALIGNMENT = 8;

export const STRUCT_FUNCTIONS: Members = { pack, size, unpack };

/**
 * Parses a struct format. `struct.size` passes `ignored`, because redis-server skips unknown
 * letters and digits only in that function.
 */
function* parseFormat(text: string, ignored = / /): Generator<Field> {
  const format = truncateAtNul(text);
  let at = 0;
  let isLittleEndian = true;
  let alignmentMax = 1;
  const readCount = (fallback: number) => {
    let count: number | undefined;
    for (; /\d/.test(format[at] ?? ''); at++) {
      spend(30);
      count = (count ?? 0) * 10 + Number(format[at]);
      if (count >= 2 ** 31) throw libraryError('integral size overflow');
    }
    return count ?? fallback;
  };
  while (at < format.length) {
    spend(100);
    const option = format[at++] as string;
    let size = FIXED_SIZES.get(option);
    if (option === 'c') size = readCount(1);
    else if (option === 'i' || option === 'I') {
      size = readCount(4);
      if (size > INTEGER_SIZE_MAX) {
        throw libraryError(`integral size ${size} is larger than limit of ${INTEGER_SIZE_MAX}`);
      }
    }
    if (size !== undefined) {
      const alignment = option === 'c' || size === 0 ? 1 : Math.min(size, alignmentMax);
      yield { option, size, alignment, isLittleEndian };
    } else if (option === '<' || option === '>') isLittleEndian = option === '<';
    else if (option === '!') {
      alignmentMax = readCount(NATIVE_ALIGNMENT);
      if (alignmentMax === 0 || (alignmentMax & (alignmentMax - 1)) !== 0) {
        throw libraryError(`alignment ${alignmentMax} is not a power of 2`);
      }
    } else if (!ignored.test(option)) throw argumentError(0, `invalid format option '${option}'`);
  }
}

function paddingAt(offset: number, { alignment }: Field): number {
  const mask = alignment - 1;
  return (alignment - (offset & mask)) & mask;
}

/** Converts between big-endian and the byte order of a field, in either direction. */
function inByteOrder(bytes: string, { isLittleEndian }: Field): string {
  return isLittleEndian ? [...bytes].reverse().join('') : bytes;
}

function pack(args: Values): string {
  const result = new StringBuilder();
  let argument = 1;
  // A missing value is reported as nil.
  const values = [...args, undefined];
  for (const field of parseFormat(checkString(args, 0))) {
    const { option, size } = field;
    result.add('\0'.repeat(paddingAt(result.length, field)));
    if (option === 'x') result.add('\0');
    else if (option === 's' || option === 'c') {
      const text = checkString(values, argument++);
      if (text.length < size) throw argumentError(argument, 'string too short');
      result.add(size === 0 ? text : text.slice(0, size));
      if (option === 's') result.add('\0');
    } else {
      const value = checkNumber(values, argument++);
      const isFloat = option === 'f' || option === 'd';
      const bytes = isFloat
        ? floatBytes(value, size as 4 | 8)
        : integerBytes(toUint64(value), size);
      result.add(inByteOrder(bytes, field));
    }
  }
  return result.finish();
}

function unpack(args: Values): Values {
  const format = checkString(args, 0);
  const data = checkString(args, 1);
  let at = checkInt64(args, 2, 1) - 1;
  if (at === -1) throw argumentError(2, 'offset must be 1 or greater');
  const values: LuaValue[] = [];
  const checkRoom = (size: number) => {
    if (at < 0 || size < 0 || at + size > data.length) {
      throw argumentError(1, 'data string too short');
    }
  };
  for (const field of parseFormat(format)) {
    const { option } = field;
    let { size } = field;
    at += paddingAt(at, field);
    checkRoom(size);
    checkResultCount(args, values.length + 2, 'too many results');
    if (option === 's') {
      const end = data.indexOf('\0', at);
      spend((end < 0 ? data.length : end) - at);
      if (end < 0) throw libraryError('unfinished string in data');
      values.push(substring(data, at, end));
      size = end + 1 - at;
    } else if (option === 'c') {
      if (size === 0) size = takeLength(values);
      checkRoom(size);
      values.push(substring(data, at, at + size));
    } else if (option !== 'x') {
      const bytes = inByteOrder(data.slice(at, at + size), field);
      const isFloat = option === 'f' || option === 'd';
      values.push(isFloat ? floatOfBytes(bytes) : integerOfBytes(bytes, option >= 'a'));
    }
    at += size;
  }
  return [...values, at + 1];
}

function takeLength(values: LuaValue[]): number {
  const length = toNumber(values.pop());
  if (length === undefined) throw libraryError("format 'c0' needs a previous size");
  return Number(toUint64(length));
}

function size(args: Values): number {
  let total = 0;
  for (const field of parseFormat(checkString(args, 0), /[ \dA-Za-z]/)) {
    if (field.option === 's') throw argumentError(0, "option 's' has no fixed size");
    if (field.option === 'c' && field.size === 0) {
      throw argumentError(0, "option 'c0' has no fixed size");
    }
    total += paddingAt(total, field) + field.size;
  }
  return total;
}
