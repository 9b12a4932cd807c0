// Converts bytes to byte strings, which have one character for each byte. Keys, options and names
// recur, so short strings come from a direct-mapped cache. A hit saves a call of native code. It
// also saves the first look-up of a new string in a Map, which costs even more, because V8 interns
// the string for it.

export const CACHED_BYTES_MAX = 64;
const INDEX_BITS = 9;
/** The keys of an application usually differ near their ends, so only the end is hashed. */
const HASHED_BYTES_MAX = 6;
/** 2^32 / φ, which spreads the input over the high bits of a product. */
const HASH_FACTOR = 0x9e37_79b1 | 0;

const strings = new Array<string>(2 ** INDEX_BITS).fill('');
/** The length and the bytes of each string, which are compared much faster than its characters. */
const lengths = new Uint8Array(strings.length);
const contents = new Uint8Array(strings.length * CACHED_BYTES_MAX);

/** Returns the same result as `bytes.toString('latin1', from, to)` for a range within the bytes. */
export function toByteString(bytes: Buffer, from = 0, to = bytes.length): string {
  const length = to - from;
  if (length > CACHED_BYTES_MAX) return bytes.toString('latin1', from, to);
  let hash = Math.imul(length, HASH_FACTOR);
  for (let at = Math.max(from, to - HASHED_BYTES_MAX); at < to; at++) {
    hash = Math.imul(hash ^ bytes[at]!, HASH_FACTOR);
  }
  const index = hash >>> (32 - INDEX_BITS);
  const start = index * CACHED_BYTES_MAX;
  let difference = lengths[index]! ^ length;
  lengths[index] = length;
  for (let at = 0; at < length; at++) {
    const byte = bytes[from + at]!;
    difference |= contents[start + at]! ^ byte;
    contents[start + at] = byte;
  }
  if (difference !== 0) strings[index] = bytes.toString('latin1', from, to);
  return strings[index]!;
}
