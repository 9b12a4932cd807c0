// The containers in which Redis packs small collections into one string. All integers are little
// endian unless noted. The decoders check every length, and throw BAD_BYTES.
//
//   listpack  u32 bytes │ u16 count │ { encoding │ data │ length of both, 1 to 5 bytes }* │ 255
//   ziplist   u32 bytes │ u32 last entry │ u16 count │ { previous length │ encoding │ data }* │ 255
//   zipmap    u8 count │ { length │ field │ length │ u8 unused bytes │ value │ unused }* │ 255
//   intset    u32 width │ u32 count │ integers in ascending order
//
// The length that follows an item of a listpack is its back-length. For the lengths 2^14 - 1,
// 2^21 - 1 and 2^28 - 1, servers before Redis 8.8 and Valkey 9.1 put a zero byte before it. The RDB
// version does not tell the two forms apart, and each server accepts only its own form. The decoder
// accepts both. The encoder writes the padded form, like the servers of the RDB version it
// declares.

import { badBytes } from '../../base/bytes.ts';

/** An item is a string, or an integer that stands for its decimal text. */
export type PackedItem = Buffer | bigint;

const END = 0xff;
/** A header with this count leaves the number of items open. */
const UNKNOWN_COUNT = 0xffff;
/** In ziplists and zipmaps, this first byte of a length is followed by the length in four bytes. */
const LONG_LENGTH = 254;
const LISTPACK_HEADER_BYTES = 6;
const BOUNDARY_LENGTHS = [2 ** 14 - 1, 2 ** 21 - 1, 2 ** 28 - 1];
const LISTPACK_INTEGER_BYTES = new Map([
  [0xf1, 2],
  [0xf2, 3],
  [0xf3, 4],
  [0xf4, 8],
]);
const ZIPLIST_INTEGER_BYTES = new Map([
  [0xfe, 1],
  [0xc0, 2],
  [0xf0, 3],
  [0xd0, 4],
  [0xe0, 8],
]);

export function itemBytes(item: PackedItem): Buffer {
  return typeof item === 'bigint' ? Buffer.from(String(item), 'latin1') : item;
}

class Cursor {
  at = 0;
  readonly #bytes: Buffer;
  readonly #name: string;

  constructor(bytes: Buffer, name: string) {
    this.#bytes = bytes;
    this.#name = name;
  }

  /** Consumes the end marker if it is next, and checks that nothing follows it. */
  isAtEnd(): boolean {
    if (this.peek() !== END) return false;
    this.check(this.at + 1 === this.#bytes.length);
    return true;
  }

  take(length: number): Buffer {
    this.check(this.at + length <= this.#bytes.length);
    this.at += length;
    return this.#bytes.subarray(this.at - length, this.at);
  }

  peek(): number | undefined {
    return this.#bytes[this.at];
  }

  u8(): number {
    this.check(this.at < this.#bytes.length);
    return this.#bytes[this.at++] as number;
  }

  u32(): number {
    return this.take(4).readUInt32LE();
  }

  /** Reads a signed integer. `width` is undefined for an unknown encoding. */
  integer(width: number | undefined): bigint {
    this.check(width !== undefined);
    const bytes = this.take(width as number);
    return width === 8 ? bytes.readBigInt64LE() : BigInt(bytes.readIntLE(0, bytes.length));
  }

  shortOrLongLength(): number {
    const first = this.u8();
    return first === LONG_LENGTH ? this.u32() : first;
  }

  check(isValid: boolean): void {
    if (!isValid) throw badBytes(`a malformed ${this.#name}`);
  }
}

export function* decodeListpack(bytes: Buffer): Generator<PackedItem, void> {
  const cursor = new Cursor(bytes, 'listpack');
  cursor.check(cursor.u32() === bytes.length);
  const declared = cursor.take(2).readUInt16LE();
  let count = 0;
  for (; !cursor.isAtEnd(); count++) {
    const start = cursor.at;
    const item = readListpackItem(cursor);
    readBackLength(cursor, cursor.at - start);
    yield item;
  }
  cursor.check(declared === count || declared === UNKNOWN_COUNT);
}

function readListpackItem(cursor: Cursor): PackedItem {
  const first = cursor.u8();
  if (first < 0x80) return BigInt(first);
  if (first < 0xc0) return cursor.take(first & 0x3f);
  if (first < 0xe0) return BigInt.asIntN(13, BigInt(((first & 0x1f) << 8) | cursor.u8()));
  if (first < 0xf0) return cursor.take(((first & 0x0f) << 8) | cursor.u8());
  if (first === 0xf0) return cursor.take(cursor.u32());
  return cursor.integer(LISTPACK_INTEGER_BYTES.get(first));
}

/** Checks that the back-length of an item matches the length of its encoding and data. */
function readBackLength(cursor: Cursor, length: number): void {
  for (const byte of backLengthOf(length, cursor.peek() === 0)) cursor.check(cursor.u8() === byte);
}

/**
 * Returns a back-length, which has seven bits in each byte. Redis reads it from right to left, so
 * the high bit of a byte says that another byte precedes it.
 */
function backLengthOf(length: number, padsBoundaries: boolean): number[] {
  if (length < 128) return [length];
  const groups = padsBoundaries && BOUNDARY_LENGTHS.includes(length) ? [0] : [];
  const padding = groups.length;
  for (let rest = length; rest > 0; rest >>>= 7) groups.splice(padding, 0, rest & 0x7f);
  return groups.map((bits, at) => (at === 0 ? bits : 0x80 | bits));
}

/** Encodes a listpack. Integers must fit into 64 signed bits. */
export function encodeListpack(items: readonly PackedItem[]): Buffer {
  const header = Buffer.alloc(LISTPACK_HEADER_BYTES);
  const pieces: Buffer[] = [header];
  for (const item of items) {
    const encoded = typeof item === 'bigint' ? encodeInteger(item) : encodeString(item);
    pieces.push(encoded, Buffer.from(backLengthOf(encoded.length, true)));
  }
  const listpack = Buffer.concat([...pieces, Buffer.of(END)]);
  listpack.writeUInt32LE(listpack.length);
  listpack.writeUInt16LE(Math.min(items.length, UNKNOWN_COUNT), 4);
  return listpack;
}

function encodeInteger(value: bigint): Buffer {
  if (value >= 0n && value < 128n) return Buffer.of(Number(value));
  if (BigInt.asIntN(13, value) === value) {
    return Buffer.of(0xc0 | ((Number(value) >> 8) & 0x1f), Number(value) & 0xff);
  }
  const [mark, width] = [...LISTPACK_INTEGER_BYTES].find(([, bytes]) => {
    return BigInt.asIntN(8 * bytes, value) === value;
  }) as [number, number];
  const encoded = Buffer.alloc(9, mark);
  encoded.writeBigInt64LE(value, 1);
  return encoded.subarray(0, 1 + width);
}

function encodeString(text: Buffer): Buffer {
  const { length } = text;
  if (length < 64) return Buffer.concat([Buffer.of(0x80 | length), text]);
  if (length < 4_096) return Buffer.concat([Buffer.of(0xe0 | (length >> 8), length & 0xff), text]);
  const header = Buffer.alloc(5, 0xf0);
  header.writeUInt32LE(length, 1);
  return Buffer.concat([header, text]);
}

export function* decodeZiplist(bytes: Buffer): Generator<PackedItem, void> {
  const cursor = new Cursor(bytes, 'ziplist');
  cursor.check(cursor.u32() === bytes.length);
  const declaredLast = cursor.u32();
  const declared = cursor.take(2).readUInt16LE();
  let count = 0;
  let last = cursor.at;
  for (; !cursor.isAtEnd(); count++) {
    const previousLength = cursor.at - last;
    last = cursor.at;
    cursor.check(cursor.shortOrLongLength() === previousLength);
    yield readZiplistItem(cursor);
  }
  cursor.check(count === 0 || declaredLast === last);
  cursor.check(declared === count || declared === UNKNOWN_COUNT);
}

/** Reads an item of a ziplist, where the lengths of strings are big endian. */
function readZiplistItem(cursor: Cursor): PackedItem {
  const first = cursor.u8();
  if (first < 0x40) return cursor.take(first);
  if (first < 0x80) return cursor.take(((first & 0x3f) << 8) | cursor.u8());
  if (first < 0xc0) return cursor.take(cursor.take(4).readUInt32BE());
  if (first > 0xf0 && first < 0xfe) return BigInt(first - 0xf1);
  return cursor.integer(ZIPLIST_INTEGER_BYTES.get(first));
}

export function* decodeZipmap(bytes: Buffer): Generator<PackedItem, void> {
  const cursor = new Cursor(bytes, 'zipmap');
  cursor.u8();
  while (!cursor.isAtEnd()) {
    yield cursor.take(cursor.shortOrLongLength());
    const length = cursor.shortOrLongLength();
    const unused = cursor.u8();
    yield cursor.take(length + unused).subarray(0, length);
  }
}

export function* decodeIntset(bytes: Buffer): Generator<PackedItem, void> {
  const cursor = new Cursor(bytes, 'intset');
  const width = cursor.u32();
  const count = cursor.u32();
  cursor.check([2, 4, 8].includes(width) && cursor.at + width * count === bytes.length);
  let previous: bigint | undefined;
  for (let left = count; left > 0; left--) {
    const value = cursor.integer(width);
    cursor.check(previous === undefined || previous < value);
    yield value;
    previous = value;
  }
}
