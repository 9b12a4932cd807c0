// Converts between numbers and their bytes, for `struct` and `cmsgpack`. Bytes are big-endian.

import { spend } from '../runtime/meter.ts';

const scratch = Buffer.alloc(8);

/** Returns the low `size` bytes of an integer in two's complement. */
export function integerBytes(value: number | bigint, size: number): string {
  let bytes = '';
  if (typeof value === 'number' && size <= 4) {
    for (let at = size - 1; at >= 0; at--) bytes += String.fromCharCode((value >> (8 * at)) & 0xff);
    return bytes;
  }
  spend(200);
  scratch.writeBigUInt64BE(BigInt.asUintN(64, BigInt(value)));
  return scratch.toString('latin1', Math.max(0, 8 - size)).padStart(size, '\0');
}

/**
 * Decodes an integer from its bytes. If there are more than eight bytes, only the last eight count.
 */
export function integerOfBytes(bytes: string, isSigned: boolean): number {
  const size = Math.min(bytes.length, 8);
  if (size <= 6) {
    let value = 0;
    for (let at = 0; at < size; at++) value = value * 256 + bytes.charCodeAt(at);
    return isSigned && bytes.charCodeAt(0) >= 0x80 ? value - 256 ** size : value;
  }
  spend(200);
  scratch.write(bytes.slice(-8).padStart(8, '\0'), 'latin1');
  const value = scratch.readBigUInt64BE();
  return Number(isSigned ? BigInt.asIntN(8 * size, value) : value);
}

export function floatBytes(value: number, size: 4 | 8): string {
  // Encode NaN with the bits that 0/0 gives on x86-64, regardless of the bits that V8 has kept.
  if (Number.isNaN(value)) return (size === 4 ? '\xff\xc0' : '\xff\xf8').padEnd(size, '\0');
  spend(100);
  if (size === 4) scratch.writeFloatBE(value);
  else scratch.writeDoubleBE(value);
  return scratch.toString('latin1', 0, size);
}

export function floatOfBytes(bytes: string): number {
  spend(100);
  scratch.write(bytes, 'latin1');
  return bytes.length === 4 ? scratch.readFloatBE() : scratch.readDoubleBE();
}
