// Parses the cursor of SCAN, HSCAN, SSCAN and ZSCAN as Redis does from 7.2 on.

import { integer64 } from '../../../base/integer64.ts';

/** A longer cursor is rejected, even if it is mostly leading zeros. */
const CURSOR_BYTES_MAX = 64;
/** The syntax of `strtoull` in C, whose text ends at a zero byte. */
const C_INTEGER = /^[\t-\r ]*([+-]?)(\d+)(?:\0|$)/;

/**
 * Returns undefined if the word is not a cursor. Redis rejects a negative 64-bit integer, and
 * passes every other spelling to `strtoull`, in which a negative number wraps around. A cursor
 * beyond 2^53 is rounded; it lies after the last element anyway.
 */
export function parseCursor(word: Buffer): number | undefined {
  const plain = integer64(word);
  if (plain !== undefined) return plain < 0n ? undefined : Number(plain);
  if (word.length > CURSOR_BYTES_MAX) return undefined;
  const [, sign, digits] = C_INTEGER.exec(word.toString('latin1')) ?? [];
  if (digits === undefined || BigInt(digits) >= 2n ** 64n) return undefined;
  return Number(BigInt.asUintN(64, BigInt(sign + digits)));
}
