// Implements APPEND, SETRANGE and SETBIT.

import { NO_BYTES } from '../../../base/bytes.ts';
import { integer64 } from '../../../base/integer64.ts';
import type { EditResult, ValueBefore } from './edited.ts';
import {
  malformedResult,
  NOT_AN_INTEGER,
  patchedResult,
  replyOnlyResult,
  STRING_BYTES_MAX,
  TOO_LONG,
} from './edited.ts';
import { type ByteRange, viewString } from './excerpt.ts';

const BAD_OFFSET = malformedResult('ERR offset is out of range');
const BAD_BIT_OFFSET = malformedResult('ERR bit offset is not an integer or out of range');
const BAD_BIT = malformedResult('ERR bit is not an integer or out of range');

/** Applies APPEND. The only argument is the bytes to append. */
export function appendBytes(
  [tail = NO_BYTES]: readonly Buffer[],
  before?: ValueBefore,
): EditResult {
  const old = viewString(before);
  const length = old.length + tail.length;
  if (length > STRING_BYTES_MAX) return TOO_LONG;
  return patchedResult(old, length, length, (value) => value.set(tail, old.length));
}

/** Applies SETRANGE. The arguments are an offset and the bytes to write there. */
export function setRange(
  [at, bytes = NO_BYTES]: readonly Buffer[],
  before?: ValueBefore,
): EditResult {
  const offset = integer64(at);
  if (offset === undefined) return malformedResult(NOT_AN_INTEGER);
  if (offset < 0n) return BAD_OFFSET;
  const old = viewString(before);
  if (bytes.length === 0) return replyOnlyResult(old.length);
  if (offset + BigInt(bytes.length) > STRING_BYTES_MAX) return TOO_LONG;
  const from = Number(offset);
  const length = Math.max(old.length, from + bytes.length);
  return patchedResult(old, length, length, (value) => value.set(bytes, from));
}

/** Applies SETBIT. The arguments are a bit offset and 0 or 1. */
export function setBit([at, bit]: readonly Buffer[], before?: ValueBefore): EditResult {
  const offset = bitOffset(at);
  if (offset === undefined) return BAD_BIT_OFFSET;
  const wanted = integer64(bit);
  if (wanted !== 0n && wanted !== 1n) return BAD_BIT;
  const old = viewString(before);
  const index = Math.floor(offset / 8);
  const mask = 0x80 >> (offset % 8);
  const byte = old.at(index) ?? 0;
  const answer = (byte & mask) === 0 ? 0 : 1;
  return patchedResult(old, Math.max(old.length, index + 1), answer, (value) => {
    value.set([wanted === 1n ? byte | mask : byte & ~mask], index);
  });
}

/** Returns the byte that SETBIT reads. */
export function listBitRanges([at]: readonly Buffer[]): ByteRange[] {
  const index = Math.floor((bitOffset(at) ?? 0) / 8);
  return [{ start: index, end: index }];
}

/** Parses a bit offset as Redis does. Returns undefined if it is invalid. */
export function bitOffset(word: Buffer | undefined): number | undefined {
  const offset = integer64(word);
  const isInRange = offset !== undefined && offset >= 0n && offset / 8n < STRING_BYTES_MAX;
  return isInRange ? Number(offset) : undefined;
}
