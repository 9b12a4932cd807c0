// The library `cmsgpack`: the MessagePack format, without the types `bin` and `ext`, which Redis
// does not support either.

import {
  argumentError,
  checkInt32,
  checkResultCount,
  checkString,
  NATIVE_VALUES_MAX,
} from '../runtime/arguments.ts';
import { libraryError } from '../runtime/errors.ts';
import { OBJECT_BYTES, spend } from '../runtime/meter.ts';
import { hold } from '../runtime/run-state.ts';
import { StringBuilder, substring } from '../runtime/strings.ts';
import { LuaTable } from '../runtime/table.ts';
import type { LuaValue, Values } from '../runtime/values.ts';
import { floatBytes, floatOfBytes, integerBytes, integerOfBytes } from './binary-numbers.ts';
import type { Members } from './library-table.ts';

/** Maximum nesting depth for packing. Deeper tables are packed as nil, which also ends a cycle. */
const PACK_DEPTH_MAX = 16;
const UNPACK_DEPTH_MAX = 1_000;

const TAG = {
  fixMap: 0x80,
  fixArray: 0x90,
  fixString: 0xa0,
  nil: 0xc0,
  false: 0xc2,
  true: 0xc3,
  float32: 0xca,
  float64: 0xcb,
  uint8: 0xcc,
  int8: 0xd0,
  int64: 0xd3,
  string8: 0xd9,
  array16: 0xdc,
  map16: 0xde,
  negativeFixInt: 0xe0,
} as const;

export const CMSGPACK_FUNCTIONS: Members = {
  _NAME: 'cmsgpack',
  _VERSION: 'lua-cmsgpack 0.4.0',
  pack(args) {
    if (args.length === 0) throw argumentError(-1, 'MessagePack pack needs input.');
    if (2 * args.length > NATIVE_VALUES_MAX) {
      throw argumentError(-1, 'Too many arguments for MessagePack pack.');
    }
    const output = new StringBuilder();
    for (const value of args) packValue(value, output, 0);
    return output.finish();
  },
  unpack: (args) => unpack(checkString(args, 0), { limit: 0, offset: 0 }),
  unpack_limit(args) {
    const data = checkString(args, 0);
    return unpack(data, { limit: checkInt32(args, 1), offset: checkInt32(args, 2, 0) });
  },
  unpack_one(args) {
    const offset = checkInt32(args, 1, 0);
    return unpack(checkString(args, 0), { limit: 1, offset });
  },
};

const byte = String.fromCharCode;

function packValue(value: LuaValue, output: StringBuilder, depth: number): void {
  if (typeof value === 'number') output.add(packNumber(value));
  else if (typeof value === 'boolean') output.add(byte(value ? TAG.true : TAG.false));
  else if (typeof value === 'string') {
    const { length } = value;
    output.add(length < 32 ? byte(TAG.fixString + length) : packUnsigned(TAG.string8, length));
    output.add(value);
  } else if (value instanceof LuaTable && depth < PACK_DEPTH_MAX) packTable(value, output, depth);
  else output.add(byte(TAG.nil));
}

/**
 * Packs an unsigned integer. The MessagePack tags for 1, 2, 4 and 8 bytes are consecutive, starting
 * at `firstTag`.
 */
function packUnsigned(firstTag: number, value: number): string {
  let step = 0;
  while (value >= 256 ** (1 << step)) step++;
  return byte(firstTag + step) + integerBytes(value, 1 << step);
}

function packNumber(value: number): string {
  if (!Number.isInteger(value) || value >= 2 ** 63 || value < -(2 ** 63)) {
    if (Math.fround(value) === value) return byte(TAG.float32) + floatBytes(value, 4);
    return byte(TAG.float64) + floatBytes(value, 8);
  }
  if (value >= -32 && value < 128) return byte(value & 0xff);
  if (value > 0) return packUnsigned(TAG.uint8, value);
  let step = 0;
  while (value < -(256 ** (1 << step)) / 2) step++;
  return byte(TAG.int8 + step) + integerBytes(value, 1 << step);
}

/** Packs a table, as an array if its keys are exactly 1 to n, and otherwise as a map. */
function packTable(table: LuaTable, output: StringBuilder, depth: number): void {
  let count = 0;
  let largestKey = 0;
  for (let at = table.nextCursor(0); at !== 0; at = table.nextCursor(at)) {
    spend(10);
    const key = table.keyAt(at);
    const isIndex = typeof key === 'number' && Number.isInteger(key) && key > 0;
    largestKey = Math.max(largestKey, isIndex ? key : Infinity);
    count++;
  }
  const isArray = largestKey === count;
  const wideTag = isArray ? TAG.array16 : TAG.map16;
  if (count < 16) output.add(byte((isArray ? TAG.fixArray : TAG.fixMap) + count));
  else if (count < 2 ** 16) output.add(byte(wideTag) + integerBytes(count, 2));
  else output.add(byte(wideTag + 1) + integerBytes(count, 4));
  if (isArray) {
    for (let key = 1; key <= count; key++) packValue(table.get(key), output, depth + 1);
    return;
  }
  for (let at = table.nextCursor(0); at !== 0; at = table.nextCursor(at)) {
    packValue(table.keyAt(at), output, depth + 1);
    packValue(table.valueAt(at), output, depth + 1);
  }
}

/**
 * Unpacks MessagePack data. With a limit or an offset, the first result is the next offset, or -1
 * at the end.
 */
function unpack(data: string, { limit, offset }: { limit: number; offset: number }): Values {
  if (offset < 0 || limit < 0) {
    throw libraryError(
      `Invalid request to unpack with offset of ${offset} and limit of ${data.length}.`,
    );
  }
  if (offset > data.length) {
    throw libraryError(`Start offset ${offset} greater than input length ${data.length}.`);
  }
  const isWhole = limit === 0 && offset === 0;
  const reader = new Unpacker(data, offset);
  const values: LuaValue[] = [];
  while (reader.offset < data.length && (isWhole || values.length < limit)) {
    checkResultCount(values, 2, 'too many values; use unpack_one or unpack_limit');
    values.push(reader.readValue(0));
  }
  return isWhole ? values : [reader.offset === data.length ? -1 : reader.offset, ...values];
}

class Unpacker {
  offset: number;
  readonly #data: string;

  constructor(data: string, offset: number) {
    this.#data = data;
    this.offset = offset;
  }

  readValue(depth: number): LuaValue {
    hold(OBJECT_BYTES.hashEntry / 2);
    spend(40);
    const tag = this.#data.charCodeAt(this.#skip(1));
    if (tag < TAG.fixMap) return tag;
    if (tag < TAG.fixArray) return this.#readTable(tag - TAG.fixMap, true, depth);
    if (tag < TAG.fixString) return this.#readTable(tag - TAG.fixArray, false, depth);
    if (tag < TAG.nil) return this.#readString(tag - TAG.fixString);
    if (tag >= TAG.negativeFixInt) return tag - 256;
    if (tag >= TAG.array16) {
      const count = integerOfBytes(this.#take(tag % 2 === 0 ? 2 : 4), false);
      return this.#readTable(count, tag >= TAG.map16, depth);
    }
    if (tag >= TAG.string8) {
      return this.#readString(integerOfBytes(this.#take(1 << (tag - TAG.string8)), false));
    }
    if (tag >= TAG.uint8 && tag <= TAG.int64) {
      const size = 1 << (tag % 4);
      // redis-server reads every integer of eight bytes as signed.
      return integerOfBytes(this.#take(size), tag >= TAG.int8 || size === 8);
    }
    if (tag === TAG.float32 || tag === TAG.float64) {
      return floatOfBytes(this.#take(tag === TAG.float32 ? 4 : 8));
    }
    if (tag === TAG.true || tag === TAG.false) return tag === TAG.true;
    if (tag === TAG.nil) return undefined;
    throw libraryError('Bad data format in input.');
  }

  /** Skips `count` bytes and returns their offset. */
  #skip(count: number): number {
    if (this.offset + count > this.#data.length) throw libraryError('Missing bytes in input.');
    this.offset += count;
    return this.offset - count;
  }

  #take(count: number): string {
    return this.#data.slice(this.#skip(count), this.offset);
  }

  #readString(length: number): string {
    const from = this.#skip(length);
    hold(length);
    return substring(this.#data, from, this.offset);
  }

  #readTable(count: number, isMap: boolean, depth: number): LuaTable {
    if (depth >= UNPACK_DEPTH_MAX) {
      throw libraryError(`stack overflow (more than ${UNPACK_DEPTH_MAX} nested tables)`);
    }
    hold(OBJECT_BYTES.table);
    const table = new LuaTable();
    for (let index = 1; index <= count; index++) {
      const key = isMap ? this.readValue(depth + 1) : index;
      table.set(key, this.readValue(depth + 1));
    }
    return table;
  }
}
