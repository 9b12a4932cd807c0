// Recognizes UTF-16 text files, which Windows editors and shells often write.

/** Returns the encoding that a byte-order mark declares, or undefined if it declares no UTF-16. */
export function utf16Form(bytes: Buffer): 'utf-16le' | 'utf-16be' | undefined {
  const mark = bytes.length < 2 ? 0 : bytes.readUInt16BE(0);
  if (mark === 0xfeff) return 'utf-16be';
  return mark === 0xfffe ? 'utf-16le' : undefined;
}
