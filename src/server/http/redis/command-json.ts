// Parses Redis commands from JSON, in the format of Upstash's REST API:
//
//   ["SET", "greeting", "hello", "EX", 60]          a command
//   [["INCR", "a"], ["GET", "b"]]                   a list of commands
//
// JSON.parse() would build millions of objects without a pause, and round large numbers. This
// scanner knows only the two forms above, so there is no nesting. It reads a body twice: first to
// check it, so that a malformed request runs no command, then to produce one command at a time. It
// yields `undefined` at short intervals, where the caller may pause.

import { isUtf8 } from 'node:buffer';
import { badRequest, Problem } from '../problem.ts';

export type Words = readonly Buffer[];
export type BodyForm = 'command' | 'list';

/** The scanner offers a pause after this many bytes, which hold at most 4,096 words. */
export const STEP_BYTES = 8 * 1024;
/** Maximum length of a number literal; far more digits than any command accepts. */
const LITERAL_BYTES_MAX = 4_096;
const LITERAL = /^(?:true|false|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?)$/;
const SURROGATE_PAIR = /^\\ud[89ab]..\\ud[c-f]..$/i;
/** With up to 15 digits, two different numbers are different doubles. */
const EXACT_CHARACTERS_MAX = 15;
const FORMAT_FIX =
  'Send a command as ["SET", "key", "value"], and several as an array of commands.';
const BOM = Buffer.from('\ufeff');
const NO_WORD: Buffer = Buffer.alloc(0);
const [OPEN, CLOSE, COMMA, QUOTE, BACKSLASH, LETTER_U] = Buffer.from('[],"\\u');
const SPACE = 0x20;

export interface BodyShape {
  /** Number of words in all commands. */
  readonly words: number;
  /** Number of words in the longest command. */
  readonly longest: number;
}

/** Checks a body without keeping any of it. Throws BAD_REQUEST or VALUE_TOO_LARGE. */
export function* checkBody(
  body: Buffer,
  form: BodyForm,
  wordsMax: number,
): Generator<undefined, BodyShape> {
  if (!isUtf8(body)) {
    const fix = 'Send JSON as UTF-8. Send binary values as the body of POST /redis/set/KEY.';
    throw badRequest('the body is not UTF-8', fix);
  }
  const scanner = new Scanner(body, { wordsMax, keepsWords: false });
  for (const command of scanner.scan(form)) if (command === undefined) yield;
  return scanner.shape;
}

/**
 * Yields the commands of a body that checkBody() has accepted. Their words may be views of `body`.
 */
export function parseCommands(body: Buffer, form: BodyForm): Generator<Words | undefined> {
  return new Scanner(body, { wordsMax: Number.POSITIVE_INFINITY, keepsWords: true }).scan(form);
}

interface ScanOptions {
  readonly wordsMax: number;
  readonly keepsWords: boolean;
}

class Scanner {
  readonly shape = { words: 0, longest: 0 };
  readonly #body: Buffer;
  readonly #options: ScanOptions;
  #at: number;
  /** The position at which the next pause is offered. */
  #pauseAt = STEP_BYTES;

  constructor(body: Buffer, options: ScanOptions) {
    this.#body = body;
    this.#options = options;
    this.#at = body.subarray(0, BOM.length).equals(BOM) ? BOM.length : 0;
  }

  *scan(form: BodyForm): Generator<Words | undefined> {
    if (form === 'command') yield yield* this.#command();
    else {
      while (this.#skipSpace()) yield;
      this.#expect(OPEN, 'an array of commands');
      while (this.#skipSpace()) yield;
      if (!this.#take(CLOSE)) {
        do {
          yield yield* this.#command();
          while (this.#skipSpace()) yield;
        } while (this.#take(COMMA));
        this.#expect(CLOSE, '"," or "]"');
      }
    }
    while (this.#skipSpace()) yield;
    if (this.#at < this.#body.length) throw this.#unexpected('the end of the body');
  }

  *#command(): Generator<undefined, Words> {
    const { wordsMax, keepsWords } = this.#options;
    const words: Buffer[] = [];
    let count = 0;
    while (this.#skipSpace()) yield;
    this.#expect(OPEN, 'a command');
    do {
      if (++count > wordsMax) throw tooManyWords(wordsMax);
      while (this.#skipSpace()) yield;
      const word = this.#take(QUOTE) ? yield* this.#string() : this.#literal();
      if (keepsWords) words.push(word);
      while (this.#skipSpace()) yield;
    } while (this.#take(COMMA));
    this.#expect(CLOSE, '"," or "]"');
    this.shape.words += count;
    this.shape.longest = Math.max(this.shape.longest, count);
    return words;
  }

  /** Reads a string after its opening quote. */
  *#string(): Generator<undefined, Buffer> {
    const start = this.#at;
    const pieces: Buffer[] = [];
    let hasEscapes = false;
    for (;;) {
      const from = this.#at;
      const isEscaped = this.#skipStringPiece();
      hasEscapes ||= isEscaped;
      pieces.push(isEscaped ? this.#unescape(from) : this.#view(from));
      if (this.#body[this.#at] === QUOTE) break;
      this.#pauseAt = this.#at + STEP_BYTES;
      yield;
    }
    let word = pieces[0] as Buffer;
    if (pieces.length > 1) word = hasEscapes ? Buffer.concat(pieces) : this.#view(start);
    this.#at++;
    return word;
  }

  /**
   * Advances to the closing quote, or by about STEP_BYTES to a character boundary. Returns whether
   * the skipped text contained an escape.
   */
  #skipStringPiece(): boolean {
    const body = this.#body;
    const end = this.#at + STEP_BYTES;
    let at = this.#at;
    let isEscaped = false;
    for (let byte = body[at]; byte !== QUOTE; byte = body[at]) {
      if (byte === undefined || byte < SPACE) {
        this.#at = Math.min(at, body.length);
        throw this.#unexpected('a character of a string, or its closing quote');
      }
      if (at >= end && this.#mayCutAt(at)) break;
      isEscaped ||= byte === BACKSLASH;
      at += byte !== BACKSLASH ? 1 : body[at + 1] === LETTER_U ? 6 : 2;
    }
    this.#at = at;
    return isEscaped;
  }

  /**
   * Whether a string may be split at `at`: not inside a UTF-8 sequence or an escaped surrogate
   * pair.
   */
  #mayCutAt(at: number): boolean {
    if (((this.#body[at] as number) & 0xc0) === 0x80) return false;
    return !SURROGATE_PAIR.test(this.#body.toString('latin1', at - 6, at + 6));
  }

  #view(from: number): Buffer {
    return this.#options.keepsWords ? this.#body.subarray(from, this.#at) : NO_WORD;
  }

  #unescape(from: number): Buffer {
    let text: string;
    try {
      text = JSON.parse(`"${this.#body.toString('utf8', from, this.#at)}"`);
    } catch {
      throw badRequest(
        `invalid JSON: a string has an invalid escape after byte ${from}`,
        FORMAT_FIX,
      );
    }
    return this.#options.keepsWords ? Buffer.from(text) : NO_WORD;
  }

  /** Reads a number or a boolean. A number keeps its digits, but 60.0 and 6e1 become 60. */
  #literal(): Buffer {
    const body = this.#body;
    const from = this.#at;
    const end = Math.min(from + LITERAL_BYTES_MAX, body.length);
    let to = from;
    while (to < end && (body[to] as number) > SPACE && body[to] !== COMMA && body[to] !== CLOSE)
      to++;
    const text = body.toString('latin1', from, to);
    if (!LITERAL.test(text)) throw this.#unexpected('a string, a number or a boolean');
    this.#at = to;
    const isInteger = text.length <= EXACT_CHARACTERS_MAX && Number.isSafeInteger(Number(text));
    const plain = isInteger ? String(Number(text)) : text;
    return plain === text ? this.#view(from) : Buffer.from(plain);
  }

  /**
   * Skips whitespace. Returns true if it stopped because a pause is due; call it again after that.
   */
  #skipSpace(): boolean {
    for (; this.#at < this.#pauseAt; this.#at++) {
      const byte = this.#body[this.#at];
      if (byte !== SPACE && byte !== 0x0a && byte !== 0x0d && byte !== 0x09) return false;
    }
    this.#pauseAt = this.#at + STEP_BYTES;
    return true;
  }

  #take(byte: number | undefined): boolean {
    if (this.#body[this.#at] !== byte) return false;
    this.#at++;
    return true;
  }

  #expect(byte: number | undefined, what: string): void {
    if (!this.#take(byte)) throw this.#unexpected(what);
  }

  #unexpected(expected: string): Problem {
    const at = this.#at;
    const found =
      at < this.#body.length ? JSON.stringify(this.#body.toString('utf8', at, at + 12)) : 'nothing';
    return badRequest(
      `expected ${expected} at byte ${at} of the body, but found ${found}`,
      FORMAT_FIX,
    );
  }
}

function tooManyWords(wordsMax: number): Problem {
  const message = `a command has more than ${wordsMax} words`;
  const fix = 'Split it into smaller commands; nothing was executed.';
  return new Problem({ status: 413, code: 'VALUE_TOO_LARGE', message, fix });
}
