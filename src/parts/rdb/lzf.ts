// Decompresses LZF, in which Redis stores long strings of an RDB file. A block is a sequence of
//
//   000LLLLL  L + 1 bytes                       those bytes as they are
//   LLLooooo  oooooooo                          L + 2 bytes from o + 1 bytes back      (L 1 … 6)
//   111ooooo  LLLLLLLL  oooooooo                L + 9 bytes from o + 1 bytes back

import { badBytes } from '../../base/bytes.ts';

/** Maximum expansion ratio: the longest back-reference takes three bytes and produces 264. */
const BYTES_PER_BYTE_MAX = 88;

/** Decompresses a block. Throws BAD_BYTES unless it produces exactly `length` bytes. */
export function decompressLzf(block: Buffer, length: number): Buffer {
  if (length > block.length * BYTES_PER_BYTE_MAX) throw corruptError();
  const text = Buffer.allocUnsafe(length);
  let at = 0;
  let end = 0;
  while (at < block.length) {
    const control = block[at++] as number;
    if (control < 32) {
      const count = control + 1;
      if (at + count > block.length || end + count > length) throw corruptError();
      end += block.copy(text, end, at, at + count);
      at += count;
      continue;
    }
    let count = (control >> 5) + 2;
    if (count === 9) count += block[at++] ?? 0;
    const from = end - ((control & 31) << 8) - (block[at++] ?? 0) - 1;
    if (at > block.length || from < 0 || end + count > length) throw corruptError();
    // Copy byte by byte, because a back-reference may overlap its own output.
    for (let i = 0; i < count; i++) text[end + i] = text[from + i] as number;
    end += count;
  }
  if (end !== length) throw corruptError();
  return text;
}

function corruptError() {
  return badBytes('a compressed string that does not match its declared length');
}
