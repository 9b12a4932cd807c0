// Detects UTF-16 text files, which Windows editors and shells often write.

/** A UTF-16 encoding label for TextDecoder. */
export type Utf16Form = 'utf-16le' | 'utf-16be';

/**
 * Returns the byte order of UTF-16 text; undefined for other encodings. Without a byte-order mark,
 * UTF-16 is recognized because every other byte of mostly ASCII text is 0.
 */
export function utf16Form(bytes: Buffer): Utf16Form | undefined {
  const mark = bytes.length < 2 ? 0 : bytes.readUInt16BE(0);
  if (mark === 0xfeff) return 'utf-16be';
  if (mark === 0xfffe) return 'utf-16le';
  const zeros = [0, 0];
  for (const [index, byte] of bytes.entries()) if (byte === 0) (zeros[index % 2] as number) += 1;
  const [even, odd] = zeros as [number, number];
  if (bytes.length % 2 === 1 || Math.max(even, odd) < bytes.length / 4) return undefined;
  if (even === 0) return 'utf-16le';
  return odd === 0 ? 'utf-16be' : undefined;
}
