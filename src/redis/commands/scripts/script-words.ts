// Converts words between the Buffers of commands and the strings of Lua. A new Buffer takes more
// memory and time than many a command, and most words that a script passes on have a Buffer
// already: short words recur, and long words are usually its arguments.

import { CACHED_BYTES_MAX, toByteString } from '../../../base/byte-strings.ts';
import { NO_BYTES } from '../../../base/bytes.ts';
import { FIRST_KEY_AT } from './script-cache.ts';
import type { ScriptInput } from './script-engine.ts';

/** Longer lists of keys or arguments are not searched. */
const SEARCHED_WORDS_MAX = 16;
/** The number of entries in the direct-mapped cache of short words; a power of two. */
const CACHED_WORDS = 1_024;
/** From this length on, a string of V8 may be a slice that keeps a large string alive. */
const SLICE_LENGTH_MIN = 13;
const SLAB_BYTES = 64 * 1024;

const cachedWords = new Array<string>(CACHED_WORDS).fill('');
/** These buffers are views of the current slab, so the cache keeps no other memory alive. */
const cachedBuffers = new Array<Buffer>(CACHED_WORDS).fill(NO_BYTES);
let slab = NO_BYTES;
let slabUsed = 0;

export function toByteStrings(words: readonly Buffer[], from: number, to: number): string[] {
  const texts = new Array<string>(to - from);
  for (let at = from; at < to; at++) texts[at - from] = toByteString(words[at] as Buffer);
  return texts;
}

/** Converts the words of a command that a script calls. `input` was made from `received`. */
export function toBuffers(
  words: readonly string[],
  input: ScriptInput,
  received: readonly Buffer[],
): Buffer[] {
  const buffers = new Array<Buffer>(words.length);
  for (let at = 0; at < words.length; at++) {
    const word = words[at] as string;
    const { length } = word;
    if (length <= CACHED_BYTES_MAX) buffers[at] = convertShortWord(word, length);
    else {
      const index = findInInput(word, input);
      buffers[at] =
        index < 0 ? Buffer.from(word, 'latin1') : (received[FIRST_KEY_AT + index] as Buffer);
    }
  }
  return buffers;
}

/** Returns the position of a word among the keys and then the arguments, or -1. */
function findInInput(word: string, { args, keys }: ScriptInput): number {
  const keyAt = keys.length <= SEARCHED_WORDS_MAX ? keys.indexOf(word) : -1;
  if (keyAt >= 0) return keyAt;
  const argumentAt = args.length <= SEARCHED_WORDS_MAX ? args.indexOf(word) : -1;
  return argumentAt < 0 ? -1 : keys.length + argumentAt;
}

function convertShortWord(word: string, length: number): Buffer {
  if (length === 0) return NO_BYTES;
  // Reading characters takes longer than comparing whole strings, so only two are hashed.
  const hash = 181 * length + 29 * word.charCodeAt(length >> 1) + word.charCodeAt(length - 1);
  const index = hash & (CACHED_WORDS - 1);
  if (cachedWords[index] === word) return cachedBuffers[index] as Buffer;
  const bytes = allocateInSlab(length);
  bytes.write(word, 'latin1');
  cachedBuffers[index] = bytes;
  cachedWords[index] = length < SLICE_LENGTH_MIN ? word : toByteString(bytes);
  return bytes;
}

function allocateInSlab(length: number): Buffer {
  if (slabUsed + length > slab.length) {
    slab = Buffer.allocUnsafeSlow(SLAB_BYTES);
    slabUsed = 0;
    cachedWords.fill('');
    cachedBuffers.fill(NO_BYTES);
  }
  slabUsed += length;
  return slab.subarray(slabUsed - length, slabUsed);
}
