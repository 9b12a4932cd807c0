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
  let same = 0;
  while (same < length && contents[start + same] === bytes[from + same]) same += 1;
  if (same === length && lengths[index] === length) return strings[index]!;
  const text = bytes.toString('latin1', from, to);
  for (let at = same; at < length; at++) contents[start + at] = bytes[from + at]!;
  lengths[index] = length;
  strings[index] = text;
  return text;
}
