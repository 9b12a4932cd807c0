// Converts words between the Buffers of commands and the strings of Lua. A new Buffer takes more
// memory and time than many a command, and most words that a script passes on have a Buffer
// already: they are its keys and arguments, or constants such as the name of a command.

import { copyUnpooled } from '../../base/bytes.ts';
import { FIRST_KEY_AT } from './script-cache.ts';
import type { ScriptInput } from './script-engine.ts';
import { toBuffer } from './script-values.ts';

/** Longer lists of keys or arguments are not searched. */
const SEARCHED_WORDS_MAX = 16;
const CONSTANT_BYTES_MAX = 16;
const CONSTANTS_MAX = 1_024;
/** A word with other characters is probably an id, which will not recur. */
const CONSTANT = /^(?:[a-z*~+-]*|-?\d)$/i;

const constants = new Map<string, Buffer>();

export function toByteStrings(words: readonly Buffer[], from: number, to: number): string[] {
  const texts = new Array<string>(to - from);
  for (let at = from; at < to; at++) texts[at - from] = (words[at] as Buffer).toString('latin1');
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
    const index = at === 0 ? -1 : findInInput(word, input);
    buffers[at] = index < 0 ? convertWord(word) : (received[FIRST_KEY_AT + index] as Buffer);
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

function convertWord(word: string): Buffer {
  if (word.length > CONSTANT_BYTES_MAX) return toBuffer(word);
  const known = constants.get(word);
  if (known !== undefined) return known;
  if (!CONSTANT.test(word)) return toBuffer(word);
  if (constants.size >= CONSTANTS_MAX) constants.clear();
  const bytes = copyUnpooled(toBuffer(word));
  // `word` may be a slice that keeps a large string alive.
  constants.set(bytes.toString('latin1'), bytes);
  return bytes;
}
