// Reads a document in the CBOR (RFC 8949) that Redis 8.8 writes into RDB files and dumps.
//
//   item:         major type, 3 bits │ argument, 5 bits │ longer argument, 1 to 8 bytes │ content
//   typed array:  tag of RFC 8746 │ byte string with the elements, little-endian
//
// Redis writes no indefinite lengths and no other tags, so these are refused. The limits are those
// of JSON text, and no memory is reserved for a length that the input only claims.

import { INT64_MIN } from '../../../base/integer64.ts';
import type { Steps } from '../steps.ts';
import {
  BFLOAT16,
  decodeFloatBits,
  FLOAT16,
  FLOAT32,
  type FloatType,
  shortenFloat,
} from './float-types.ts';
import { decodeText } from './parser.ts';
import { type Container, DEPTH_MAX, type Json, JsonError, ValueCount } from './value.ts';

const MAJOR = { unsigned: 0, negative: 1, bytes: 2, text: 3, array: 4, map: 5, tag: 6 } as const;
/** The arguments of the last major type. */
const SIMPLE = { false: 20, true: 21, null: 22, float16: 25, float32: 26, float64: 27 } as const;
/** From this argument on, the value is in the next 1, 2, 4 or 8 bytes. */
const LONG_ARGUMENT = { min: 24, max: 27 };

interface ElementType {
  readonly width: number;
  read(bytes: Buffer, at: number): Json;
}

function unsigned(width: number): ElementType {
  return { width, read: (bytes, at) => BigInt(bytes.readUIntLE(at, width)) };
}

function signed(width: number): ElementType {
  return { width, read: (bytes, at) => BigInt(bytes.readIntLE(at, width)) };
}

function float16(type: FloatType): ElementType {
  const read = (bytes: Buffer, at: number) => decodeFloatBits(bytes.readUInt16LE(at), type);
  return { width: 2, read: (bytes, at) => toPackedValue(read(bytes, at), type) };
}

const ELEMENT_TYPES = new Map<number, ElementType>([
  [64, unsigned(1)],
  [69, unsigned(2)],
  [70, unsigned(4)],
  [71, { width: 8, read: (bytes, at) => bytes.readBigUInt64LE(at) }],
  [72, signed(1)],
  [77, signed(2)],
  [78, signed(4)],
  [79, { width: 8, read: (bytes, at) => bytes.readBigInt64LE(at) }],
  [84, float16(FLOAT16)],
  [85, { width: 4, read: (bytes, at) => toPackedValue(bytes.readFloatLE(at), FLOAT32) }],
  [86, { width: 8, read: (bytes, at) => toValue(bytes.readDoubleLE(at)) }],
  // The RFC has no tag for this type, so Redis has a private tag.
  [0x1_0000, float16(BFLOAT16)],
]);

/** JSON has only finite numbers. Redis shows null for any other float. */
function toValue(float: number): Json {
  return Number.isFinite(float) ? float : null;
}

function toPackedValue(float: number, type: FloatType): Json {
  return Number.isFinite(float) ? shortenFloat(float, type) : null;
}

/** Throws JsonError. */
export function parseCborInSteps(bytes: Buffer): Steps<Json> {
  return new CborParser(bytes).parse();
}

class CborParser {
  readonly #bytes: Buffer;
  readonly #count = new ValueCount();
  #at = 0;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  *parse(): Steps<Json> {
    const root = this.#isAtContainer() ? yield* this.#readContainer(1) : this.#readScalar();
    if (this.#at < this.#bytes.length) this.#fail('trailing bytes');
    this.#count.add(root);
    this.#count.check();
    return root;
  }

  *#readContainer(depth: number): Steps<Container> {
    if (depth > DEPTH_MAX) this.#fail('too many nested arrays and maps');
    const major = this.#peekMajor();
    const argument = Number(this.#readArgument());
    if (major === MAJOR.tag) return yield* this.#readTypedArray(argument);
    const container: Container = major === MAJOR.array ? [] : new Map();
    for (let left = argument; left > 0; left--) {
      const key = major === MAJOR.array ? '' : decodeText(this.#readString(MAJOR.text));
      const child = this.#isAtContainer()
        ? yield* this.#readContainer(depth + 1)
        : this.#readScalar();
      if (Array.isArray(container)) container.push(child);
      else container.set(key, child);
      if (this.#countValue(child)) yield;
    }
    return container;
  }

  *#readTypedArray(tag: number): Steps<Json[]> {
    const { width, read } = ELEMENT_TYPES.get(tag) ?? this.#fail(`the unknown tag ${tag}`);
    const bytes = this.#readString(MAJOR.bytes);
    if (bytes.length % width !== 0) this.#fail('a typed array that ends within an element');
    const array: Json[] = [];
    for (let at = 0; at < bytes.length; at += width) {
      const element = read(bytes, at);
      array.push(element);
      if (this.#countValue(element)) yield;
    }
    return array;
  }

  /** Counts the value, and returns whether to yield. Throws if there are too many values. */
  #countValue(value: Json): boolean {
    this.#count.add(value);
    if (!this.#count.takeStep()) return false;
    this.#count.check();
    return true;
  }

  #readScalar(): Json {
    switch (this.#peekMajor()) {
      case MAJOR.unsigned:
        return BigInt(this.#readArgument());
      case MAJOR.negative: {
        const integer = -1n - BigInt(this.#readArgument());
        return integer < INT64_MIN ? this.#fail('an integer of more than 64 bits') : integer;
      }
      case MAJOR.text:
        return decodeText(this.#readString(MAJOR.text));
      case MAJOR.bytes:
        return this.#fail('a byte string without a tag');
      default:
        return this.#readSimpleValue();
    }
  }

  /** A single float has the shortest form that keeps its value, so all its digits count. */
  #readSimpleValue(): Json {
    switch (this.#takeShortArgument()) {
      case SIMPLE.false:
        return false;
      case SIMPLE.true:
        return true;
      case SIMPLE.null:
        return null;
      case SIMPLE.float16:
        return toValue(decodeFloatBits(this.#bytes.readUInt16BE(this.#skip(2)), FLOAT16));
      case SIMPLE.float32:
        return toValue(this.#bytes.readFloatBE(this.#skip(4)));
      case SIMPLE.float64:
        return toValue(this.#bytes.readDoubleBE(this.#skip(8)));
      default:
        return this.#fail('a simple value that JSON does not have');
    }
  }

  #readString(major: number): Buffer {
    if (this.#peekMajor() !== major) this.#fail('another type in the place of a string');
    const from = this.#skip(Number(this.#readArgument()));
    return this.#bytes.subarray(from, this.#at);
  }

  /** Reads the head of an item. Its argument is an integer, a length, a count or a tag. */
  #readArgument(): number | bigint {
    const short = this.#takeShortArgument();
    if (short < LONG_ARGUMENT.min) return short;
    if (short > LONG_ARGUMENT.max) this.#fail('an indefinite length');
    const width = 1 << (short - LONG_ARGUMENT.min);
    const from = this.#skip(width);
    return width === 8 ? this.#bytes.readBigUInt64BE(from) : this.#bytes.readUIntBE(from, width);
  }

  #takeShortArgument(): number {
    return (this.#bytes[this.#skip(1)] as number) & 0x1f;
  }

  #isAtContainer(): boolean {
    const major = this.#peekMajor();
    return major === MAJOR.array || major === MAJOR.map || major === MAJOR.tag;
  }

  #peekMajor(): number {
    return (this.#bytes[this.#at] ?? this.#fail('an early end')) >> 5;
  }

  /** Returns the position of the skipped bytes. */
  #skip(length: number): number {
    if (length > this.#bytes.length - this.#at) this.#fail('an early end');
    this.#at += length;
    return this.#at - length;
  }

  #fail(what: string): never {
    throw new JsonError(`ERR the CBOR of the document has ${what} at byte ${this.#at}`);
  }
}
