// Splits source text into tokens (section 2.1 of the manual), and builds syntax errors.

import { displayChunkName } from '../runtime/errors.ts';
import { LuaError } from '../runtime/lua-error.ts';
import { spend } from '../runtime/meter.ts';
import { isSpace, parseNumber } from '../runtime/number-parse.ts';
import { hold } from '../runtime/run-state.ts';
import { StringBuilder, truncateAtNul } from '../runtime/strings.ts';

export interface Token {
  /**
   * The token type: a keyword or symbol, or one of `<name>`, `<string>`, `<number>` and `<eof>`.
   */
  readonly type: string;
  /** The token's text: the name, the content of the string, or the digits of the number. */
  readonly text: string;
  /** The opening delimiter of a string. */
  readonly quote: string;
}

/** The approximate memory of the syntax tree and the closures for one token. */
export const BYTES_PER_TOKEN = 160;
const WORK_PER_TOKEN = 200;
/** Maximum width of a chunk name in a syntax error message. */
const CHUNK_NAME_WIDTH = 80;

const fixedToken = (type: string): Token => ({ type, text: type, quote: '' });
const tokensByText = (list: string) => new Map(list.split(' ').map((t) => [t, fixedToken(t)]));
const KEYWORDS = tokensByText(
  'and break do else elseif end false for function if in local nil not or repeat return then ' +
    'true until while',
);
const TWO_CHARACTER_SYMBOLS = tokensByText('== ~= <= >= ..');
const CHARACTERS = Array.from({ length: 256 }, (_, code) => {
  const isControl = code < 0x20 || code === 0x7f;
  return fixedToken(isControl ? `char(${code})` : String.fromCharCode(code));
});
const ELLIPSIS = fixedToken('...');
const END = fixedToken('<eof>');
const ESCAPES = new Map([...'abfnrtv'].map((letter, at) => [letter, '\x07\b\f\n\r\t\v'[at]]));

const NAME = /\w*/y;
const NUMERAL = /[\d.]*(?:[e\0][-+\0]?)?\w*/iy;
const REST_OF_LINE = /[^\r\n]*/y;
const PLAIN_IN_QUOTES = /[^\r\n\\'"]*/y;
const PLAIN_IN_BRACKETS = /[^\r\n\]]*/y;
const EQUAL_SIGNS = /=*/y;
const DECIMAL_ESCAPE = /\d{0,3}/y;

export class Lexer {
  token = END;
  /** The line that scanning has reached. */
  line = 1;
  /** The line on which the previous token ended. */
  previousLine = 1;
  tokenCount = 0;
  readonly #source: string;
  readonly #chunkName: string;
  #at = 0;
  #lookahead: Token | undefined;

  constructor(source: string, chunkName: string) {
    this.#source = source;
    this.#chunkName = chunkName;
    spend(source.length);
    this.advance();
  }

  advance(): void {
    this.previousLine = this.line;
    this.token = this.#lookahead ?? this.#scan();
    this.#lookahead = undefined;
    this.tokenCount++;
    hold(BYTES_PER_TOKEN);
    spend(WORK_PER_TOKEN);
  }

  peek(): Token {
    return (this.#lookahead ??= this.#scan());
  }

  /** Consumes the current token if it has this type. */
  accept(type: string): boolean {
    if (this.token.type !== type) return false;
    this.advance();
    return true;
  }

  expect(type: string): Token {
    const { token } = this;
    if (!this.accept(type)) throw this.errorNearToken(`'${type}' expected`);
    return token;
  }

  /** Consumes the token that closes the `opener` on `openLine`. */
  expectClosing(type: string, opener: string, openLine: number): void {
    if (this.token.type === type || openLine === this.line) this.expect(type);
    else throw this.errorNearToken(`'${type}' expected (to close '${opener}' at line ${openLine})`);
  }

  errorNearToken(message: string): LuaError {
    const { text, quote, type } = this.token;
    const near = quote + text + quote.replaceAll('[', ']');
    return this.error(message, type === 'char(0)' ? undefined : near);
  }

  error(message: string, near?: string): LuaError {
    const position = `${displayChunkName(this.#chunkName, CHUNK_NAME_WIDTH)}:${this.line}`;
    const suffix = near === undefined ? '' : ` near '${truncateAtNul(near)}'`;
    return new LuaError(`${position}: ${message}${suffix}`);
  }

  #scan(): Token {
    const source = this.#source;
    while (this.#at < source.length) {
      const code = source.charCodeAt(this.#at);
      spend(4);
      if (this.#skipNewline()) continue;
      if (isSpace(code)) this.#at++;
      else if (code === 0x2d && source.startsWith('--', this.#at)) this.#skipComment();
      else return this.#scanToken(code);
    }
    return END;
  }

  #scanToken(code: number): Token {
    const source = this.#source;
    if (code === 0x5f || ((code | 0x20) >= 0x61 && (code | 0x20) <= 0x7a)) {
      const text = this.#take(NAME);
      return KEYWORDS.get(text) ?? { type: '<name>', text, quote: '' };
    }
    const following = source.charCodeAt(this.#at + 1);
    if (isDigit(code) || (code === 0x2e && isDigit(following))) {
      // Lua 5.1 takes a zero byte for an exponent or its sign, and ends the number's text there.
      const [text = ''] = this.#take(NUMERAL).split('\0', 1);
      if (parseNumber(text) === undefined) throw this.error('malformed number', text);
      return { type: '<number>', text, quote: '' };
    }
    if (code === 0x22 || code === 0x27) return this.#scanQuotedString();
    if (code === 0x5b && (following === 0x5b || following === 0x3d)) {
      const quote = this.#takeBracket();
      if (!isLongBracket(quote)) throw this.error('invalid long string delimiter', quote);
      return { type: '<string>', text: this.#scanLongString(quote, 'string'), quote };
    }
    let symbol: Token | undefined;
    if (following === 0x3d || following === 0x2e) {
      const isEllipsis = source.startsWith('...', this.#at);
      const pair = source.slice(this.#at, this.#at + 2);
      symbol = isEllipsis ? ELLIPSIS : TWO_CHARACTER_SYMBOLS.get(pair);
    }
    this.#at += symbol?.type.length ?? 1;
    return symbol ?? (CHARACTERS[code] as Token);
  }

  /**
   * Consumes the text that a sticky pattern matches; every pattern of the lexer also matches the
   * empty string.
   */
  #take(pattern: RegExp): string {
    const from = this.#at;
    pattern.lastIndex = from;
    pattern.test(this.#source);
    this.#at = pattern.lastIndex;
    return this.#source.slice(from, this.#at);
  }

  /** LF, CR, CR LF and LF CR each end one line. */
  #skipNewline(): boolean {
    const code = this.#source.charCodeAt(this.#at);
    if (code !== 0x0a && code !== 0x0d) return false;
    this.#at += this.#source.charCodeAt(this.#at + 1) === 0x0a + 0x0d - code ? 2 : 1;
    this.line++;
    return true;
  }

  #skipComment(): void {
    this.#at += 2;
    spend(50);
    const quote = this.#source[this.#at] === '[' ? this.#takeBracket() : '';
    if (isLongBracket(quote)) this.#scanLongString(quote, 'comment');
    else this.#take(REST_OF_LINE);
  }

  /** Consumes `[`, any equal signs, and a second `[` if there is one. */
  #takeBracket(): string {
    this.#at++;
    const start = `[${this.#take(EQUAL_SIGNS)}`;
    if (this.#source[this.#at] !== '[') return start;
    this.#at++;
    return `${start}[`;
  }

  #scanLongString(opening: string, what: 'string' | 'comment'): string {
    const source = this.#source;
    const closing = opening.replaceAll('[', ']');
    const content = new StringBuilder();
    this.#skipNewline();
    for (;;) {
      content.add(this.#take(PLAIN_IN_BRACKETS));
      if (this.#at >= source.length) throw this.error(`unfinished long ${what}`, END.text);
      if (source.startsWith(closing, this.#at)) break;
      content.add(this.#skipNewline() ? '\n' : (source[this.#at++] as string));
    }
    this.#at += closing.length;
    return content.finish();
  }

  #scanQuotedString(): Token {
    const quote = this.#source[this.#at++] as string;
    const content = new StringBuilder();
    for (;;) {
      content.add(this.#take(PLAIN_IN_QUOTES));
      const character = this.#source[this.#at++];
      if (character === quote) return { type: '<string>', text: content.finish(), quote };
      if (character === undefined) throw this.error('unfinished string', END.text);
      if (character === '\n' || character === '\r') {
        throw this.error('unfinished string', quote + content.finish());
      }
      const part = character === '\\' ? this.#scanEscape() : character;
      if (part === undefined) {
        throw this.error('escape sequence too large', quote + content.finish());
      }
      content.add(part);
    }
  }

  /**
   * Scans an escape sequence and returns its character; undefined if the character code is above
   * 255.
   */
  #scanEscape(): string | undefined {
    if (this.#at >= this.#source.length) return '';
    if (this.#skipNewline()) return '\n';
    const digits = this.#take(DECIMAL_ESCAPE);
    if (digits !== '') return Number(digits) > 255 ? undefined : String.fromCharCode(+digits);
    const character = this.#source[this.#at++] as string;
    return ESCAPES.get(character) ?? character;
  }
}

function isDigit(code: number): boolean {
  return code >= 0x30 && code <= 0x39;
}

function isLongBracket(text: string): boolean {
  return text.length > 1 && text.endsWith('[');
}
