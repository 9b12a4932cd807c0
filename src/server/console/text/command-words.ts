// Splits a command line into words, and quotes words, with the rules of redis-cli: double quotes
// allow escapes such as \n and \xff, and single quotes allow only \'.

import { bytesOfText, textOfBytes } from './value-text.ts';

/** A word: unquoted text, then at most one quoted part, which must end the word. */
const WORD =
  /([^ \t\r\n"']*)(?:"((?:[^"\\]|\\.)*)"|'((?:[^'\\]|\\'|\\(?!'))*)')?(?:[ \t\r\n]+|$)/sy;
const ESCAPE = /(\\x[0-9a-fA-F]{2}|\\.)/su;
const CHARACTERS: Readonly<Record<string, string>> = {
  n: '\n',
  r: '\r',
  t: '\t',
  b: '\b',
  a: '\x07',
};
const ESCAPES: ReadonlyMap<string, string> = new Map([
  ...Object.entries(CHARACTERS).map(([letter, character]) => [character, `\\${letter}`] as const),
  ['"', '\\"'],
  ['\\', '\\\\'],
]);

/** Returns the words of a line, or undefined if its quotes are unbalanced or misplaced. */
export function splitWords(line: string): Uint8Array[] | undefined {
  const words: Uint8Array[] = [];
  const text = line.replace(/^[ \t\r\n]+/, '');
  for (let at = 0; at < text.length; at = WORD.lastIndex) {
    WORD.lastIndex = at;
    const [, bare, double = '', single = ''] = WORD.exec(text) ?? [];
    if (bare === undefined) return undefined;
    const plain = bytesOfText(bare + single.replaceAll("\\'", "'"));
    words.push(Uint8Array.from([...plain, ...double.split(ESCAPE).flatMap(unescapePiece)]));
  }
  return words;
}

/** Every second piece is an escape. */
function unescapePiece(piece: string, index: number): number[] {
  if (index % 2 === 0) return [...bytesOfText(piece)];
  if (piece.length === 4) return [Number.parseInt(piece.slice(2), 16)];
  return [...bytesOfText(CHARACTERS[piece.slice(1)] ?? piece.slice(1))];
}

/** Quotes a word so that splitWords() returns it. Unlike in redis-cli, UTF-8 stays readable. */
export function quoteWord(bytes: Uint8Array): string {
  const hex = (byte: number) => `\\x${byte.toString(16).padStart(2, '0')}`;
  const text = textOfBytes(bytes);
  if (text !== undefined) {
    const escaped = text.replace(/["\\\p{C}\p{Zl}\p{Zp}]/gu, (character) => {
      return ESCAPES.get(character) ?? Array.from(bytesOfText(character), hex).join('');
    });
    return `"${escaped}"`;
  }
  const characters = Array.from(bytes, (byte) => {
    const character = String.fromCharCode(byte);
    return ESCAPES.get(character) ?? (byte >= 0x20 && byte < 0x7f ? character : hex(byte));
  });
  return `"${characters.join('')}"`;
}

/** Formats words as a command line, with quotes only where they are needed. */
export function joinWords(words: readonly Uint8Array[]): string {
  return words.map((word) => quoteWord(word).replace(/^"([^\s"'\\]+)"$/, '$1')).join(' ');
}
