// The glob patterns of Redis, matched by bytes: `*` any bytes, `?` one byte, `[a-z0]` one byte of a
// class, `[^…]` one byte outside it, `\x` the byte x itself.
//
// The stars divide a pattern into parts, whose tokens match exactly one byte each:
//
//   head * part * part * tail
//
// The head must match the beginning of the key and the tail its end. Each inner part is searched
// for once, from the end of the previous part, because its leftmost match leaves the most room for
// the rest. The search is Shift-And (Baeza-Yates and Gonnet, 1992): one step for each byte of the
// key and each 32 tokens of the part. There is no backtracking.

import { KvorumError } from './errors.ts';

/** A token is a byte value or one of these constants. Class i is the token FIRST_CLASS + i. */
const ANY = 256;
const FIRST_CLASS = 257;

const WORD_BITS = 32;
const BYTE_VALUES = 256;
/** A class is a bit set of byte values. */
const CLASS_WORDS = BYTE_VALUES / WORD_BITS;

/** Maximum pattern size, enough for the longest key with every byte escaped. */
export const PATTERN_BYTES_MAX = 64 * 1024;
/** Maximum number of tokens between two stars. At this limit each byte of a key takes 32 steps. */
export const INNER_TOKENS_MAX = 1_024;

const [STAR_BYTE, QUESTION_MARK, OPEN, CLOSE, CARET, DASH, BACKSLASH] = Buffer.from('*?[]^-\\');
const NO_WORDS = new Int32Array(0);

export class Glob {
  /** The tokens without the stars. */
  readonly #tokens: number[] = [];
  /** For each run of stars, the number of tokens before it. */
  readonly #stars: number[] = [];
  readonly #classes: number[] = [];
  /**
   * The Shift-And masks, built by the first search. Bit t is set in `masks[(t >> 5) * 256 + byte]`
   * if inner token t matches the byte.
   */
  #masks = NO_WORDS;
  /** Number of tokens of the longest inner part. */
  readonly #innerTokensMax: number = 0;

  /** Compiles a pattern of any size. Use parseClientGlob() for the argument of a request. */
  constructor(pattern: Buffer) {
    const tokens = this.#tokens;
    const stars = this.#stars;
    for (let at = 0; at < pattern.length; at++) {
      const byte = pattern[at] as number;
      if (byte === OPEN) at = this.#readClass(pattern, at + 1);
      else if (byte === QUESTION_MARK) tokens.push(ANY);
      else if (byte !== STAR_BYTE) {
        if (byte === BACKSLASH && at + 1 < pattern.length) at++;
        tokens.push(pattern[at] as number);
      } else if (stars.at(-1) !== tokens.length) {
        const partTokens = tokens.length - (stars.at(-1) ?? tokens.length);
        this.#innerTokensMax = Math.max(this.#innerTokensMax, partTokens);
        stars.push(tokens.length);
      }
    }
  }

  /**
   * The worst-case number of steps per key byte. It is 0 if the pattern has no inner part, because
   * the work then depends only on the pattern's length.
   */
  get stepsPerByte(): number {
    return Math.ceil(this.#innerTokensMax / WORD_BITS);
  }

  /** Whether the pattern matches the whole key. */
  matches(key: Buffer): boolean {
    const stars = this.#stars;
    const { length } = this.#tokens;
    if (stars.length === 0) return key.length === length && this.#matchesAt(key, 0, 0, length);
    if (key.length < length) return false;
    const headEnd = stars[0] as number;
    const tailStart = stars[stars.length - 1] as number;
    const end = key.length - (length - tailStart);
    if (!this.#matchesAt(key, 0, 0, headEnd)) return false;
    if (!this.#matchesAt(key, end, tailStart, length)) return false;
    let at = headEnd;
    for (let part = 1; part < stars.length && at >= 0; part++)
      at = this.#search(part, key, at, end);
    return at >= 0;
  }

  /** Whether the pattern matches the prefix and ends with a star, and so matches all its keys. */
  includesPrefix(prefix: Buffer): boolean {
    return this.#stars.at(-1) === this.#tokens.length && this.matches(prefix);
  }

  /** Whether the tokens before the first star allow a key that begins with the prefix. */
  overlapsPrefix(prefix: Buffer): boolean {
    const headLength = this.#stars[0] ?? this.#tokens.length;
    if (this.#stars.length === 0 && headLength < prefix.length) return false;
    return this.#matchesAt(prefix, 0, 0, Math.min(headLength, prefix.length));
  }

  /** Whether the tokens from `first` up to `end` match the key at `at`. */
  #matchesAt(key: Buffer, at: number, first: number, end: number): boolean {
    for (let index = first; index < end; index++) {
      if (!this.#matchesByte(this.#tokens[index] as number, key[at + index - first] as number)) {
        return false;
      }
    }
    return true;
  }

  #matchesByte(token: number, byte: number): boolean {
    if (token < ANY) return token === byte;
    if (token === ANY) return true;
    const word = this.#classes[(token - FIRST_CLASS) * CLASS_WORDS + (byte >> 5)] as number;
    return (word & (1 << byte)) !== 0;
  }

  /**
   * Finds the part that ends at star number `part` in `key[from … end)`. Returns the position after
   * its leftmost match, or -1. Bit t of the state says that the part matches up to token t.
   */
  #search(part: number, key: Buffer, from: number, end: number): number {
    if (this.#masks === NO_WORDS) this.#masks = this.#buildMasks();
    const masks = this.#masks;
    const headEnd = this.#stars[0] as number;
    const first = (this.#stars[part - 1] as number) - headEnd;
    const last = (this.#stars[part] as number) - headEnd - 1;
    // Shifts count modulo 32, so these are the bits within the first and the last word.
    const firstBit = 1 << first;
    const lastBit = 1 << last;
    const offset = (first >> 5) * BYTE_VALUES;
    const words = (last >> 5) - (first >> 5) + 1;
    if (words === 1) {
      for (let at = from, state = 0; at < end; at++) {
        state = ((state << 1) | firstBit) & (masks[offset + (key[at] as number)] as number);
        if ((state & lastBit) !== 0) return at + 1;
      }
      return -1;
    }
    const states = new Int32Array(words);
    for (let at = from; at < end; at++) {
      const column = offset + (key[at] as number);
      for (let word = 0, carry = firstBit; word < words; word++) {
        const state = states[word] as number;
        states[word] = ((state << 1) | carry) & (masks[column + word * BYTE_VALUES] as number);
        carry = state >>> 31;
      }
      if (((states[words - 1] as number) & lastBit) !== 0) return at + 1;
    }
    return -1;
  }

  #buildMasks(): Int32Array<ArrayBuffer> {
    const inner = this.#tokens.slice(this.#stars[0], this.#stars.at(-1));
    const masks = new Int32Array(Math.ceil(inner.length / WORD_BITS) * BYTE_VALUES);
    for (const [index, token] of inner.entries()) {
      const offset = (index >> 5) * BYTE_VALUES;
      const [from, end] = token < ANY ? [token, token + 1] : [0, BYTE_VALUES];
      for (let byte = from; byte < end; byte++) {
        if (!this.#matchesByte(token, byte)) continue;
        masks[offset + byte] = (masks[offset + byte] as number) | (1 << index);
      }
    }
    return masks;
  }

  /**
   * Reads a class whose first byte is at `from`, and returns the position of its closing bracket. A
   * class that is never closed ends with the pattern.
   */
  #readClass(pattern: Buffer, from: number): number {
    const isNegated = pattern[from] === CARET;
    const members = new Array<number>(CLASS_WORDS).fill(0);
    let at = isNegated ? from + 1 : from;
    for (; at < pattern.length && pattern[at] !== CLOSE; at++) {
      const isEscaped = pattern[at] === BACKSLASH && at + 1 < pattern.length;
      if (isEscaped) at++;
      const byte = pattern[at] as number;
      if (!isEscaped && pattern[at + 1] === DASH && at + 2 < pattern.length) at += 2;
      const other = pattern[at] as number;
      addRange(members, Math.min(byte, other), Math.max(byte, other));
    }
    this.#tokens.push(FIRST_CLASS + this.#classes.length / CLASS_WORDS);
    for (const word of members) this.#classes.push(isNegated ? ~word : word);
    return at;
  }
}

/** Sets the bits from `low` to `high`, both included. */
function addRange(bits: number[], low: number, high: number): void {
  for (let word = low >> 5; word <= high >> 5; word++) {
    const fromLow = word === low >> 5 ? -1 << low : -1;
    const toHigh = word === high >> 5 ? -1 >>> (31 - (high & 31)) : -1;
    bits[word] = (bits[word] as number) | (fromLow & toHigh);
  }
}

/** Compiles the pattern of a request. Throws VALUE_TOO_LARGE if it exceeds a limit. */
export function parseClientGlob(pattern: Buffer): Glob {
  const fix = 'Use a shorter pattern, and filter the rest in the client.';
  if (pattern.length > PATTERN_BYTES_MAX) {
    const message = `the pattern has ${pattern.length} bytes; the maximum is ${PATTERN_BYTES_MAX}`;
    throw new KvorumError('VALUE_TOO_LARGE', message, fix);
  }
  const glob = new Glob(pattern);
  if (glob.stepsPerByte > INNER_TOKENS_MAX / WORD_BITS) {
    const message = `the pattern has more than ${INNER_TOKENS_MAX} characters between two stars`;
    throw new KvorumError('VALUE_TOO_LARGE', message, fix);
  }
  return glob;
}

/**
 * Returns the prefix that all matching keys share: the pattern's bytes before its first special
 * byte. It shows whether a hash tag confines the pattern to one slot.
 */
export function literalPrefix(pattern: Buffer): Buffer {
  const end = pattern.findIndex((byte) =>
    [STAR_BYTE, QUESTION_MARK, OPEN, BACKSLASH].includes(byte),
  );
  return end < 0 ? pattern : pattern.subarray(0, end);
}
