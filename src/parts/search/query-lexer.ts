// Splits a query into tokens. As in Redis, the longest token wins, and punctuation without a
// meaning separates tokens like a space.

import { abbreviate, refuse } from './option-reader.ts';
import { findWordEnd } from './words.ts';

const NUMBER = /[+-]?(?:(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?|inf)/iy;
/** In dialect 2 it follows the name of a field, if a number or a parameter comes next. */
const COMPARISON = /[ \t]*(==|!=|>=|<=|>|<)(?=[ \t]*[+-]?(?:[\d$]|\.\d|inf))/iy;
const SYMBOLS = '()[]{}|:;-~*%"';

export interface QueryToken {
  /** A wildcard is `w'…'`, a field `@…`, a parameter `$…`, and a symbol other punctuation. */
  readonly kind:
    | 'word'
    | 'number'
    | 'quoted'
    | 'wildcard'
    | 'field'
    | 'parameter'
    | 'symbol'
    | 'end';
  /** The text with its backslashes, but without its quotes, its stars, `@` and `$`. */
  readonly text: string;
  readonly offset: number;
  readonly hasLeadingStar: boolean;
  readonly hasTrailingStar: boolean;
}

interface Lexeme {
  readonly kind: QueryToken['kind'];
  readonly text: string;
  readonly end: number;
}

export interface LexerOptions {
  readonly dialect: number;
  isField(name: string): boolean;
}

export class QueryLexer {
  readonly #query: string;
  readonly #options: LexerOptions;
  /** The tokens that have been peeked at. */
  readonly #ahead: QueryToken[] = [];
  /** The quotes that do not occur unescaped in the rest of the query. */
  readonly #unclosedQuotes = new Set<string>();
  #at = 0;
  #last: QueryToken | undefined;

  constructor(query: string, options: LexerOptions) {
    this.#query = query;
    this.#options = options;
  }

  peek(distance = 0): QueryToken {
    while (this.#ahead.length <= distance) this.#scan();
    return this.#ahead[distance] as QueryToken;
  }

  next(): QueryToken {
    this.#last = this.peek();
    this.#ahead.shift();
    return this.#last;
  }

  isAt(symbol: string, distance = 0): boolean {
    const token = this.peek(distance);
    return token.kind === 'symbol' && token.text === symbol;
  }

  /** Consumes the next token if it is this symbol. */
  skip(symbol: string): boolean {
    if (!this.isAt(symbol)) return false;
    this.next();
    return true;
  }

  /** Consumes the next token if it is this word, in any case. */
  skipKeyword(keyword: string): boolean {
    const { kind, text } = this.peek();
    if (kind !== 'word' || text.toUpperCase() !== keyword) return false;
    this.next();
    return true;
  }

  expect(symbol: string): void {
    if (!this.skip(symbol)) this.refuseAt(this.peek());
  }

  expectKind(kind: QueryToken['kind']): QueryToken {
    return this.peek().kind === kind ? this.next() : this.refuseAt(this.peek());
  }

  refuseAt(token: QueryToken, problem = 'Syntax error'): never {
    const { offset, text } = token.kind === 'end' ? (this.#last ?? token) : token;
    return refuse(`${problem} at offset ${offset} near ${abbreviate(text)}`);
  }

  #scan(): void {
    const query = this.#query;
    for (; this.#at < query.length; this.#at++) {
      const offset = this.#at;
      const hasLeadingStar = query[offset] === '*';
      const term = this.#readTerm(hasLeadingStar ? offset + 1 : offset);
      if (term !== undefined) {
        const hasTrailingStar = query[term.end] === '*';
        this.#ahead.push({
          kind: term.kind,
          text: term.text,
          offset,
          hasLeadingStar,
          hasTrailingStar,
        });
        this.#at = hasTrailingStar ? term.end + 1 : term.end;
        return;
      }
      const lexeme = this.#readField(offset) ?? this.#readSymbol(offset);
      if (lexeme === undefined) continue;
      this.#push(lexeme);
      if (lexeme.kind !== 'field' || this.#options.dialect === 1) return;
      COMPARISON.lastIndex = this.#at;
      const operator = COMPARISON.exec(query)?.[1];
      if (operator !== undefined) {
        this.#push({ kind: 'symbol', text: operator, end: COMPARISON.lastIndex });
      }
      return;
    }
    this.#push({ kind: 'end', text: '', end: query.length });
  }

  #push({ kind, text, end }: Lexeme): void {
    this.#ahead.push({
      kind,
      text,
      offset: this.#at,
      hasLeadingStar: false,
      hasTrailingStar: false,
    });
    this.#at = end;
  }

  /** Reads a token that may have stars. */
  #readTerm(from: number): Lexeme | undefined {
    const query = this.#query;
    if (query[from] === '$') return this.#readName('parameter', from + 1);
    const isWildcard = query[from] === 'w';
    const quoted = this.#readQuoted(isWildcard ? from + 1 : from);
    if (quoted !== undefined) return isWildcard ? { ...quoted, kind: 'wildcard' } : quoted;
    const word = this.#readName('word', from);
    NUMBER.lastIndex = from;
    const number = NUMBER.exec(query)?.[0];
    if (number === undefined || number.length < (word?.text.length ?? 0)) return word;
    return { kind: 'number', text: number, end: from + number.length };
  }

  #readName(kind: Lexeme['kind'], from: number): Lexeme | undefined {
    const end = findWordEnd(this.#query, from);
    return end === from ? undefined : { kind, text: this.#query.slice(from, end), end };
  }

  #readQuoted(from: number): Lexeme | undefined {
    const query = this.#query;
    const quote = query[from];
    if (quote !== '"' && (quote !== "'" || this.#options.dialect === 1)) return undefined;
    if (this.#unclosedQuotes.has(quote)) return undefined;
    for (let at = from + 1; at < query.length; at += query[at] === '\\' ? 2 : 1) {
      if (query[at] === quote)
        return { kind: 'quoted', text: query.slice(from + 1, at), end: at + 1 };
    }
    this.#unclosedQuotes.add(quote);
    return undefined;
  }

  /** LangChain does not escape the dots and dashes of names, so a known name may contain them. */
  #readField(from: number): Lexeme | undefined {
    const query = this.#query;
    const field = query[from] === '@' ? this.#readName('field', from + 1) : undefined;
    if (field === undefined) return undefined;
    let end = field.end;
    while (query[end] === '.' || query[end] === '-') end = findWordEnd(query, end + 1);
    const text = query.slice(from + 1, end);
    return this.#options.isField(text) ? { kind: 'field', text, end } : field;
  }

  #readSymbol(from: number): Lexeme | undefined {
    if (this.#query.startsWith('=>', from)) return { kind: 'symbol', text: '=>', end: from + 2 };
    const text = this.#query[from] as string;
    return SYMBOLS.includes(text) ? { kind: 'symbol', text, end: from + 1 } : undefined;
  }
}
