// Splits text into words, and reduces words to the forms in which they are indexed and compared.
//
// A word consists of letters, digits, underscores and bytes above 127. A backslash makes the next
// character a part of the word. As in Redis, `e-mail` is two words, and `e\-mail` is one.

import { stem } from 'porter2';
import { asciiLowerCase, encodeUtf8 } from '../../base/byte-text.ts';

/** Redis' default list. */
export const DEFAULT_STOP_WORDS: ReadonlySet<string> = new Set(
  (
    'a an and are as at be but by for if in into is it no not of on or such that the their then ' +
    'there these they this to was will with'
  ).split(' '),
);

/** Longer words are not English. */
const STEMMED_BYTES_MAX = 64;
const BACKSLASH = 0x5c;
const NOT_ASCII = /[\x80-\xff]/;
const CHARACTER = /[\xc2-\xf4][\x80-\xbf]{1,3}|./gs;

const WORD_BYTES = Uint8Array.from({ length: 256 }, (_, byte) =>
  Number(/[\w\x80-\xff]/.test(String.fromCharCode(byte))),
);
/** A word that has only these bytes is in its indexed form already, as most words are. */
const PLAIN_BYTES = Uint8Array.from({ length: 256 }, (_, byte) =>
  Number(/[a-z\d_]/.test(String.fromCharCode(byte))),
);

/** Returns the end of the word that begins at `from`, which is `from` if there is no word. */
export function findWordEnd(text: string, from: number): number {
  let at = from;
  while (at < text.length) {
    const byte = text.charCodeAt(at);
    if (WORD_BYTES[byte] === 1) at += 1;
    else if (byte === BACKSLASH && at + 1 < text.length) at += 2;
    else break;
  }
  return at;
}

export function removeEscapes(text: string): string {
  return text.includes('\\') ? text.replace(/\\(.)/gs, '$1') : text;
}

/** Removes only the backslashes before punctuation and spaces, so that `C:\dir` stays as it is. */
export function removePunctuationEscapes(text: string): string {
  return text.replace(/\\([\t-\r -/:-@[-`{-~])/g, '$1');
}

/**
 * Converts UTF-8 to lower case. In other encodings, it converts only A to Z. The Greek final sigma
 * becomes an ordinary sigma, because the end of a prefix need not be the end of a word.
 */
export function foldCase(text: string): string {
  if (!NOT_ASCII.test(text)) return text.toLowerCase();
  const decoded = Buffer.from(text, 'latin1').toString();
  if (decoded.includes('\ufffd')) return asciiLowerCase(text);
  return encodeUtf8(decoded.toLowerCase().replaceAll('ς', 'σ'));
}

/** Returns the characters of UTF-8. In other encodings, most bytes are characters. */
export function splitCharacters(text: string): ArrayLike<string> {
  return NOT_ASCII.test(text) ? (text.match(CHARACTER) as string[]) : text;
}

/** Returns the indexed form of a word or a tag. */
export function normalize(text: string, isCaseSensitive = false): string {
  return isCaseSensitive ? text : foldCase(text);
}

/** Yields the normalized words of a text, including its stop words. */
export function* splitWords(text: string): Generator<string, void, void> {
  for (let at = 0; at < text.length; at++) {
    let plainEnd = at;
    while (plainEnd < text.length && PLAIN_BYTES[text.charCodeAt(plainEnd)] === 1) plainEnd += 1;
    const end = findWordEnd(text, plainEnd);
    if (end > at) {
      const word = text.slice(at, end);
      yield end === plainEnd ? word : normalize(removeEscapes(word));
    }
    at = end;
  }
}

/** Returns the stem of a normalized word, by the English algorithm of Snowball. */
export function findStem(word: string): string {
  return word.length > STEMMED_BYTES_MAX ? word : stem(word);
}

/** Copies a string, because V8 keeps the whole of a text alive for a slice of it. */
export function detach(text: string): string {
  return Buffer.from(text, 'latin1').toString('latin1');
}
