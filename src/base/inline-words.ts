// Splits a line into words by the quoting rules of Redis: inline commands, and the first line of a
// script.

const LF = 0x0a;
const CR = 0x0d;
const TAB = 0x09;
const SPACE = 0x20;
const DOUBLE_QUOTE = 0x22;
const SINGLE_QUOTE = 0x27;
const BACKSLASH = 0x5c;
const LETTER_X = 0x78;

/** Maps each escape letter in a double-quoted string to the byte that it represents. */
const ESCAPES = new Map([
  [0x6e, LF],
  [0x72, CR],
  [0x74, TAB],
  [0x62, 0x08],
  [0x61, 0x07],
]);

/**
 * Splits an inline command, such as `SET greeting "hello world"` from telnet, by the rules of
 * Redis' sdssplitargs; undefined if its quotes are not balanced. `line` does not include the line
 * end.
 *
 * Words are separated by blanks. Double quotes support \xHH \n \r \t \b \a and take any other
 * escaped byte literally; single quotes support only \'. A closing quote must end its word.
 *
 * Only people and health checks use this form, so the code is written for clarity, not for speed.
 */
export function splitInlineWords(line: Buffer): Buffer[] | undefined {
  const args: Buffer[] = [];
  const word = Buffer.allocUnsafe(line.length);
  let at = 0;
  while (true) {
    while (isBlank(line[at])) at++;
    if (at >= line.length) return args;
    const end = readWord(line, at, word);
    if (end === undefined) return undefined;
    args.push(Buffer.from(word.subarray(0, end.length)));
    at = end.at;
  }
}

/** A position in the line, and the length of the word that is being filled. */
interface Position {
  readonly at: number;
  readonly length: number;
}

/**
 * Reads a word that starts at `from`. A quote in the middle begins a quoted part that ends the
 * word.
 */
function readWord(line: Buffer, from: number, word: Buffer): Position | undefined {
  let at = from;
  let length = 0;
  for (; at < line.length && !endsWord(line[at] as number); at++) {
    const byte = line[at] as number;
    if (byte === DOUBLE_QUOTE || byte === SINGLE_QUOTE) return readQuoted(line, at, word, length);
    word[length++] = byte;
  }
  return { at, length };
}

/** Appends the quoted text at `from` to `word`. Returns undefined if it is not properly closed. */
function readQuoted(
  line: Buffer,
  from: number,
  word: Buffer,
  wordLength: number,
): Position | undefined {
  const quote = line[from] as number;
  let length = wordLength;
  let at = from + 1;
  while (at < line.length && line[at] !== quote) {
    let byte = line[at] as number;
    let width = 1;
    const next = line[at + 1];
    if (byte === BACKSLASH && next !== undefined) {
      if (quote === DOUBLE_QUOTE) {
        const hex = next === LETTER_X ? hexByte(line, at + 2) : undefined;
        width = hex === undefined ? 2 : 4;
        byte = hex ?? ESCAPES.get(next) ?? next;
      } else if (next === SINGLE_QUOTE) {
        width = 2;
        byte = SINGLE_QUOTE;
      }
    }
    word[length++] = byte;
    at += width;
  }
  const isClosed = at < line.length;
  const endsItsWord = at + 1 >= line.length || isBlank(line[at + 1]);
  return isClosed && endsItsWord ? { at: at + 1, length } : undefined;
}

function hexByte(line: Buffer, at: number): number | undefined {
  const text = line.toString('latin1', at, at + 2);
  return /^[0-9a-fA-F]{2}$/.test(text) ? Number.parseInt(text, 16) : undefined;
}

/** Equivalent of C's isspace, which Redis applies between words. */
export function isBlank(byte: number | undefined): boolean {
  return byte !== undefined && (byte === SPACE || (byte >= TAB && byte <= CR));
}

/**
 * Whether a byte ends an unquoted word. Unlike in isBlank(), a vertical tab or form feed does not.
 */
function endsWord(byte: number): boolean {
  return byte === SPACE || byte === TAB || byte === LF || byte === CR;
}
