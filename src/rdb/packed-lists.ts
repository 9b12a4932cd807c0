// The containers in which Redis packs small collections into one string. All integers are little
// endian unless noted. The decoders check every length, and throw BAD_BYTES.
//
//   listpack  u32 bytes │ u16 count │ { encoding │ data │ length of both, 1 to 5 bytes }* │ 255
//   ziplist   u32 bytes │ u32 last entry │ u16 count │ { previous length │ encoding │ data }* │ 255
//   zipmap    u8 count │ { length │ field │ length │ u8 unused bytes │ value │ unused }* │ 255
//   intset    u32 width │ u32 count │ integers

import { badBytes } from '../base/bytes.ts';

/** An item is a string, or an integer that stands for its decimal text. */
export type PackedItem = Buffer | bigint;

const END = 0xff;
/** A header with this count leaves the number of items open. */
const UNKNOWN_COUNT = 0xffff;
/** In ziplists and zipmaps, this first byte of a length is followed by the length in four bytes. */
const LONG_LENGTH = 254;
const LISTPACK_HEADER_BYTES = 6;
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
    if (this.#bytes[this.at] !== END) return false;
    this.check(this.at + 1 === this.#bytes.length);
    return true;
  }

  take(length: number): Buffer {
    this.check(this.at + length <= this.#bytes.length);
    this.at += length;
    return this.#bytes.subarray(this.at - length, this.at);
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
    cursor.take(backLengthBytes(cursor.at - start));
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

/** Returns the size of the length that follows an item. It has seven bits in each byte. */
function backLengthBytes(length: number): number {
  if (length < 128) return 1;
  if (length < 2 ** 14 - 1) return 2;
  if (length < 2 ** 21 - 1) return 3;
  return length < 2 ** 28 - 1 ? 4 : 5;
}

/** Encodes a listpack. Integers must fit into 64 signed bits. */
export function encodeListpack(items: readonly PackedItem[]): Buffer {
  const header = Buffer.alloc(LISTPACK_HEADER_BYTES);
  const pieces: Buffer[] = [header];
  for (const item of items) {
    const encoded = typeof item === 'bigint' ? encodeInteger(item) : encodeString(item);
    const backLength = Buffer.alloc(backLengthBytes(encoded.length));
    // It is read from right to left, and the high bit of a byte says that another byte precedes it.
    for (let at = backLength.length - 1, rest = encoded.length; at >= 0; at--, rest >>>= 7) {
      backLength[at] = (rest & 0x7f) | (at > 0 ? 0x80 : 0);
    }
    pieces.push(encoded, backLength);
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
  const declared = cursor.take(6).readUInt16LE(4);
  let count = 0;
  for (; !cursor.isAtEnd(); count++) {
    cursor.shortOrLongLength();
    yield readZiplistItem(cursor);
  }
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
  const [width, count] = [cursor.u32(), cursor.u32()];
  cursor.check([2, 4, 8].includes(width) && cursor.at + width * count === bytes.length);
  for (let left = count; left > 0; left--) yield cursor.integer(width);
}
