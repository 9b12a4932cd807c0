// Parses JSON text (RFC 8259). Errors have the words and positions that Redis reports, because
// clients compare them. An integer that fits 64 bits, signed or not, stays exact.

import { INT64_MIN, UINT64_MAX } from '../../../base/integer64.ts';
import { finish, type Steps } from '../steps.ts';
import {
  type Container,
  DEPTH_MAX,
  isContainer,
  type Json,
  JsonError,
  ValueCount,
} from './value.ts';

const END = -1;
const TAB = 0x09;
const NEWLINE = 0x0a;
const RETURN = 0x0d;
const SPACE = 0x20;
const QUOTE = 0x22;
const PLUS = 0x2b;
const COMMA = 0x2c;
const MINUS = 0x2d;
const DOT = 0x2e;
const ZERO = 0x30;
const NINE = 0x39;
const COLON = 0x3a;
const UPPER_E = 0x45;
const OPEN_BRACKET = 0x5b;
const BACKSLASH = 0x5c;
const CLOSE_BRACKET = 0x5d;
const LOWER_E = 0x65;
const LOWER_F = 0x66;
const LOWER_N = 0x6e;
const LOWER_T = 0x74;
const LOWER_U = 0x75;
const OPEN_BRACE = 0x7b;
const CLOSE_BRACE = 0x7d;
const ASCII_MAX = 0x7f;

const SHORT_ESCAPES = new Set(Buffer.from('"\\/bfnrt'));
/** The value of each byte as a hexadecimal digit, or NaN. */
const HEX_DIGITS = Array.from({ length: 256 }, (_, byte) =>
  Number.parseInt(String.fromCharCode(byte), 16),
);
/** The length of the longest integer of 64 bits. */
const INTEGER_LENGTH_MAX = 20;
const UTF8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** Throws JsonError. */
export function parseJson(bytes: Uint8Array): Json {
  return finish(parseJsonInSteps(bytes));
}

/** Texts that go into one document share a `count`. */
export function parseJsonInSteps(bytes: Uint8Array, count = new ValueCount()): Steps<Json> {
  return new Parser(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length), count).parse();
}

/** Throws JsonError unless the bytes are UTF-8. */
export function decodeText(bytes: Uint8Array): string {
  try {
    return UTF8.decode(bytes);
  } catch {
    throw new JsonError("Couldn't parse as UTF-8 string");
  }
}

/** Converts the text of a JSON number. The result is infinite if no float can hold it. */
export function toNumber(text: string, isInteger: boolean): bigint | number {
  if (!isInteger || text.length > INTEGER_LENGTH_MAX || text === '-0') return Number(text);
  const integer = BigInt(text);
  return integer >= INT64_MIN && integer <= UINT64_MAX ? integer : Number(text);
}

class Parser {
  readonly #bytes: Buffer;
  readonly #count: ValueCount;
  #at = 0;

  constructor(bytes: Buffer, count: ValueCount) {
    this.#count = count;
    this.#bytes = bytes;
  }

  *parse(): Steps<Json> {
    const root = this.#beginValue();
    if (isContainer(root)) yield* this.#fill(root, 1);
    if (this.#peekToken() !== END) this.#failAtNext('trailing characters');
    this.#count.check();
    return root;
  }

  /** Reads the children of a container, and its closing bracket. */
  *#fill(container: Container, depth: number): Steps<void> {
    if (depth > DEPTH_MAX) this.#fail('recursion limit exceeded');
    const isArray = Array.isArray(container);
    for (let isFirst = true; this.#hasNextChild(isArray, isFirst); isFirst = false) {
      const key = isArray ? '' : this.#readKey();
      const child = this.#beginValue();
      if (isArray) container.push(child);
      else container.set(key, child);
      if (isContainer(child)) yield* this.#fill(child, depth + 1);
      if (this.#count.takeStep()) {
        this.#count.check();
        yield;
      }
    }
  }

  /** Reads the comma before a child, or the closing bracket. */
  #hasNextChild(isArray: boolean, isFirst: boolean): boolean {
    const closing = isArray ? CLOSE_BRACKET : CLOSE_BRACE;
    const token = this.#peekToken();
    if (token === END) this.#fail(`EOF while parsing ${isArray ? 'a list' : 'an object'}`);
    if (token === closing) {
      this.#at++;
      return false;
    }
    if (isFirst) return true;
    if (token !== COMMA) this.#failAtNext(`expected \`,\` or \`${isArray ? ']' : '}'}\``);
    this.#at++;
    const next = this.#peekToken();
    if (next === closing) this.#failAtNext('trailing comma');
    if (next === END) this.#fail('EOF while parsing a value');
    return true;
  }

  #readKey(): string {
    if (this.#peekToken() !== QUOTE) this.#failAtNext('key must be a string');
    const key = this.#readString();
    const token = this.#peekToken();
    if (token === END) this.#fail('EOF while parsing an object');
    if (token !== COLON) this.#failAtNext('expected `:`');
    this.#at++;
    return key;
  }

  /** Reads a whole scalar, or the opening bracket of a container. */
  #beginValue(): Json {
    const value = this.#readToken(this.#peekToken());
    this.#count.add(value);
    return value;
  }

  #readToken(first: number): Json {
    switch (first) {
      case QUOTE:
        return this.#readString();
      case OPEN_BRACKET:
        this.#at++;
        return [];
      case OPEN_BRACE:
        this.#at++;
        return new Map();
      case LOWER_T:
        return this.#readWord('true', true);
      case LOWER_F:
        return this.#readWord('false', false);
      case LOWER_N:
        return this.#readWord('null', null);
      case END:
        return this.#fail('EOF while parsing a value');
      default:
        if (first !== MINUS && !isDigit(first)) this.#failAtNext('expected value');
        return this.#readNumber();
    }
  }

  #readWord(word: string, value: Json): Json {
    for (let index = 0; index < word.length; index++, this.#at++) {
      if (this.#peek() === END) this.#fail('EOF while parsing a value');
      if (this.#peek() !== word.charCodeAt(index)) this.#failAtNext('expected ident');
    }
    return value;
  }

  #readNumber(): bigint | number {
    const from = this.#at;
    this.#skipIf(MINUS);
    if (!this.#skipIf(ZERO)) this.#skipDigits();
    else if (isDigit(this.#peek())) this.#failAtNext('invalid number');
    const integerEnd = this.#at;
    if (this.#skipIf(DOT)) this.#skipDigits();
    if (this.#skipIf(LOWER_E) || this.#skipIf(UPPER_E)) {
      if (!this.#skipIf(PLUS)) this.#skipIf(MINUS);
      this.#skipDigits();
    }
    const text = this.#bytes.toString('latin1', from, this.#at);
    const number = toNumber(text, this.#at === integerEnd);
    if (typeof number === 'number' && !Number.isFinite(number)) this.#fail('number out of range');
    return number;
  }

  #skipDigits(): void {
    if (this.#peek() === END) this.#fail('EOF while parsing a value');
    if (!isDigit(this.#peek())) this.#failAtNext('invalid number');
    while (isDigit(this.#peek())) this.#at++;
  }

  #readString(): string {
    const from = this.#at++;
    let isAscii = true;
    let hasEscapes = false;
    for (let byte = this.#takeInString(); byte !== QUOTE; byte = this.#takeInString()) {
      if (byte > ASCII_MAX) isAscii = false;
      else if (byte < SPACE) {
        this.#fail('control character (\\u0000-\\u001F) found while parsing a string');
      } else if (byte === BACKSLASH) {
        hasEscapes = true;
        this.#skipEscape();
      }
    }
    const quoted = isAscii
      ? this.#bytes.toString('latin1', from, this.#at)
      : decodeText(this.#bytes.subarray(from, this.#at));
    return hasEscapes ? JSON.parse(quoted) : quoted.slice(1, -1);
  }

  /** Checks what follows a backslash. A surrogate must have its partner, as UTF-8 requires. */
  #skipEscape(): void {
    const letter = this.#takeInString();
    if (SHORT_ESCAPES.has(letter)) return;
    if (letter !== LOWER_U) this.#fail('invalid escape');
    const unit = this.#readCodeUnit();
    if (unit < 0xd800 || unit > 0xdfff) return;
    if (unit >= 0xdc00) this.#fail('lone leading surrogate in hex escape');
    if (this.#takeInString() !== BACKSLASH || this.#takeInString() !== LOWER_U) {
      this.#fail('unexpected end of hex escape');
    }
    const second = this.#readCodeUnit();
    if (second < 0xdc00 || second > 0xdfff) this.#fail('lone leading surrogate in hex escape');
  }

  #readCodeUnit(): number {
    let unit = 0;
    for (let count = 0; count < 4; count++) {
      unit = 16 * unit + (HEX_DIGITS[this.#takeInString()] as number);
    }
    return Number.isNaN(unit) ? this.#fail('invalid escape') : unit;
  }

  #takeInString(): number {
    if (this.#at === this.#bytes.length) this.#fail('EOF while parsing a string');
    return this.#bytes[this.#at++] as number;
  }

  #peek(): number {
    return this.#at < this.#bytes.length ? (this.#bytes[this.#at] as number) : END;
  }

  /** Skips white space, and returns the next byte. */
  #peekToken(): number {
    for (; ; this.#at++) {
      const byte = this.#peek();
      if (byte !== SPACE && byte !== NEWLINE && byte !== TAB && byte !== RETURN) return byte;
    }
  }

  #skipIf(byte: number): boolean {
    if (this.#peek() !== byte) return false;
    this.#at++;
    return true;
  }

  #failAtNext(what: string): never {
    this.#at++;
    return this.#fail(what);
  }

  /** Reports the position of the last byte that was read. */
  #fail(what: string): never {
    // Invalid UTF-8 takes precedence over any error of syntax.
    decodeText(this.#bytes);
    let line = 1;
    let lineStart = 0;
    for (let at = 0; at < this.#at; at++) {
      if (this.#bytes[at] !== NEWLINE) continue;
      line++;
      lineStart = at + 1;
    }
    throw new JsonError(`${what} at line ${line} column ${this.#at - lineStart}`);
  }
}

function isDigit(byte: number): boolean {
  return byte >= ZERO && byte <= NINE;
}
