// Strings and lengths as Redis stores them in RDB files and DUMP payloads. The first two bits of a
// length determine its format. If they are 11, the string is stored as an integer or compressed.
// Source: rdb.c of Redis 7.4.

import { badBytes } from '../../base/bytes.ts';
import { integer64 } from '../../base/integer64.ts';
import type { ByteInput, Reading } from './byte-input.ts';
import { decompressLzf } from './lzf.ts';

const INTEGER_FORMS = [
  { bytes: 1, mark: 0xc0 },
  { bytes: 2, mark: 0xc1 },
  { bytes: 4, mark: 0xc2 },
] as const;
const LZF_MARK = 0xc3;
const ONE_BYTE_LENGTHS = Array.from({ length: 64 }, (_, length) => Buffer.of(length));

/** The encoding of a string in an RDB file. */
type StringForm =
  | { readonly kind: 'plain'; readonly length: number }
  | { readonly kind: 'integer'; readonly bytes: 1 | 2 | 4 }
  | { readonly kind: 'lzf'; readonly compressed: number; readonly length: number };

function* readForm(input: ByteInput): Reading<StringForm> {
  const first = yield* input.u8();
  if (first >> 6 !== 3) return { kind: 'plain', length: yield* lengthAfter(input, first) };
  const integer = INTEGER_FORMS.find(({ mark }) => mark === first);
  if (integer !== undefined) return { kind: 'integer', bytes: integer.bytes };
  if (first !== LZF_MARK) throw badBytes(`unknown string encoding ${first & 63}`);
  const compressed = yield* readLength(input);
  return { kind: 'lzf', compressed, length: yield* readLength(input) };
}

/** Reads the next string. If it has more than `bytesMax` bytes, skips it and returns undefined. */
export function* readString(input: ByteInput, bytesMax: number): Reading<Buffer | undefined> {
  const short = takeShortString(input, bytesMax);
  if (short !== undefined) return short;
  const form = yield* readForm(input);
  if (form.kind === 'integer') {
    return Buffer.from(String((yield* input.take(form.bytes)).readIntLE(0, form.bytes)));
  }
  const stored = form.kind === 'lzf' ? form.compressed : form.length;
  // The stored size is limited too, because Redis never stores a compressed form longer than the
  // text.
  if (form.length > bytesMax || stored > bytesMax) {
    yield* input.skip(stored);
    return undefined;
  }
  const bytes = yield* input.take(stored);
  return form.kind === 'lzf' ? decompressLzf(bytes, form.length) : bytes;
}

/** Most strings are plain, short and have arrived, and then need no further generators. */
export function takeShortString(input: ByteInput, bytesMax: number): Buffer | undefined {
  const first = input.byteAt(0);
  if (first === undefined || first >= 128) return undefined;
  const lengthBytes = first < 64 ? 1 : 2;
  const length = first < 64 ? first : ((first & 63) << 8) | (input.byteAt(1) ?? 0);
  const isReady = length <= bytesMax && lengthBytes + length <= input.left;
  return isReady ? input.takeArrived(lengthBytes, length) : undefined;
}

export function* skipString(input: ByteInput): Reading<void> {
  const form = yield* readForm(input);
  if (form.kind === 'integer') yield* input.skip(form.bytes);
  else yield* input.skip(form.kind === 'lzf' ? form.compressed : form.length);
}

export function* readLength(input: ByteInput): Reading<number> {
  return yield* lengthAfter(input, yield* input.u8());
}

/** Reads a length with all its 64 bits, as streams use it for ids and counters. */
export function* readLength64(input: ByteInput): Reading<bigint> {
  const first = yield* input.u8();
  if (first === 0x81) return (yield* input.take(8)).readBigUInt64BE();
  return BigInt(yield* lengthAfter(input, first));
}

/** Reads the rest of a length that begins with the byte `first`. */
function* lengthAfter(input: ByteInput, first: number): Reading<number> {
  if (first < 64) return first;
  if (first < 128) return ((first & 63) << 8) | (yield* input.u8());
  if (first === 0x80) return (yield* input.take(4)).readUInt32BE();
  // This form also encodes module ids, which use all 64 bits but are only skipped.
  if (first === 0x81) return Number((yield* input.take(8)).readBigUInt64BE());
  throw badBytes(`${first} is not a valid first byte of a length`);
}

/** Encodes a string as Redis does, but without compression, which gains nothing for a transfer. */
export function encodeString(value: Buffer): Buffer[] {
  const integer = value.length <= 11 ? integer64(value) : undefined;
  if (integer === undefined) return [encodeLength(value.length), value];
  const form = INTEGER_FORMS.find(({ bytes }) => BigInt.asIntN(8 * bytes, integer) === integer);
  if (form !== undefined) {
    const bytes = Buffer.alloc(1 + form.bytes, form.mark);
    bytes.writeIntLE(Number(integer), 1, form.bytes);
    return [bytes];
  }
  return [encodeLength(value.length), value];
}

/** The result may be shared, so it must not be changed. */
export function encodeLength(length: number | bigint): Buffer {
  const short = Number(length);
  if (short < 64) return ONE_BYTE_LENGTHS[short]!;
  if (short < 16_384) return Buffer.from([64 | (short >> 8), short & 0xff]);
  const isLong = short >= 2 ** 32;
  const bytes = isLong ? Buffer.alloc(9, 0x81) : Buffer.alloc(5, 0x80);
  if (isLong) bytes.writeBigUInt64BE(BigInt(length), 1);
  else bytes.writeUInt32BE(short, 1);
  return bytes;
}
