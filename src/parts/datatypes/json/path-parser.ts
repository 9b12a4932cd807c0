// Parses the paths of JSON commands: JSONPath (RFC 9535), with what Redis accepts beyond it.
//
//   $.a.[0]   a dot before a bracket        $.a-b:1   digits and punctuation in a name
//   @.a =~ "x"  a regular expression        @.a == [1]  an array or object to compare with
//   .a, a     a legacy path, which is short for $.a, and has other replies
//   @.a in [1, 2]  membership in an array, which `nin` negates

import { toNumber } from './parser.ts';
import { type Json, JsonError } from './value.ts';

export interface JsonPath {
  readonly segments: readonly Segment[];
  readonly isLegacy: boolean;
  /** The path as the client wrote it. */
  readonly text: string;
  /** The path in the form that begins with `$`. */
  readonly rootedText: string;
}

export interface Segment {
  /** Whether the selectors also apply to all descendants, as after `..`. */
  readonly isDescendant: boolean;
  readonly selectors: readonly Selector[];
}

export type Selector =
  | { readonly kind: 'name'; readonly name: string }
  | { readonly kind: 'index'; readonly index: number }
  | { readonly kind: 'wildcard' }
  | Slice
  | { readonly kind: 'filter'; readonly test: Test };

export interface Slice {
  readonly kind: 'slice';
  readonly start: number | undefined;
  readonly end: number | undefined;
  readonly step: number;
}

export type Test =
  | { readonly kind: 'or' | 'and'; readonly tests: readonly Test[] }
  | { readonly kind: 'not'; readonly test: Test }
  | { readonly kind: 'exists'; readonly term: Term }
  | { readonly kind: Operator; readonly left: Term; readonly right: Term };

/** `match` tests a whole string against a regular expression, and `=~` any part of it. */
export type Operator = '==' | '!=' | '<' | '<=' | '>' | '>=' | '=~' | 'match' | 'in';

export type Term =
  | { readonly kind: 'literal'; readonly value: Json }
  | { readonly kind: 'query'; readonly isRelative: boolean; readonly segments: readonly Segment[] }
  | { readonly kind: 'length' | 'count' | 'value'; readonly argument: Term };

/** Whether a segment selects at most one value. */
export function isSingular({ isDescendant, selectors }: Segment): boolean {
  const kind = selectors[0]?.kind;
  return !isDescendant && selectors.length === 1 && (kind === 'name' || kind === 'index');
}

/** Far above the paths that programs build, and parsed within a few milliseconds. */
export const PATH_LENGTH_MAX = 64 * 1024;
/** The most filters, parentheses, functions and literals that may enclose each other. */
export const PATH_DEPTH_MAX = 64;

const ROOTED_START = /^\$(?:$|[ \t\n\r]*[.[])/;
const NAME = /[\w`~+#%$^/:\u0080-\uffff-]+/y;
const INTEGER = /-?(?:0|[1-9]\d*)/y;
const NUMBER = /-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y;
const KEYWORD = /true|false|null/y;
const OPERATOR = /==|!=|<=|>=|=~|<|>|n?in\b/y;
const VALUE_FUNCTION = /(?:length|count|value)\(/y;
const TEST_FUNCTION = /(?:match|search)\(/y;
const ESCAPE = /\\(?:[\\/bfnrt]|u[\da-fA-F]{4})/y;
const BLANKS = /[ \t\n\r]*/y;
const FILTER_START = /[[,][ \t\n\r]*\?/;
const WILDCARD: Selector = { kind: 'wildcard' };

/** What an error says was expected, in the words of Redis. */
const EXPECTED = {
  name: "<string>, '*'",
  segment: "EOI, '..'",
  selector:
    "'<string>[,<string>,...]', '<number>[,<number>,...]', ['start:end:steps'], '*', " +
    "'[?(filter_expression)]'",
  term: "'@', '$', <string>, '<number>', true, false, null",
};

/** The text is no path. Some commands treat that like a path without matches. */
export class PathSyntaxError extends JsonError {}

export function isLegacyPath(text: string): boolean {
  return !ROOTED_START.test(text);
}

/** Needs no parsing, so it is also true for a quoted name that looks like a filter. */
export function mayHaveFilter(text: string): boolean {
  return FILTER_START.test(text);
}

/** Throws JsonError. */
export function parsePath(text: string): JsonPath {
  if (text.length > PATH_LENGTH_MAX) {
    throw new JsonError(`ERR the path is longer than ${PATH_LENGTH_MAX} characters`);
  }
  const isLegacy = isLegacyPath(text);
  const rootedText = isLegacy ? addRoot(text) : text;
  return { segments: new PathParser(rootedText).parse(), isLegacy, text, rootedText };
}

function addRoot(legacy: string): string {
  if (legacy === '.') return '$';
  return legacy.startsWith('.') ? `$${legacy}` : `$.${legacy}`;
}

class PathParser {
  readonly #text: string;
  /** The parser begins after the `$`. */
  #at = 1;
  #depth = 0;

  constructor(text: string) {
    this.#text = text;
  }

  parse(): Segment[] {
    const segments = this.#readSegments();
    if (this.#at < this.#text.length) this.#fail(EXPECTED.segment);
    return segments;
  }

  #readSegments(): Segment[] {
    const segments: Segment[] = [];
    for (;;) {
      const isDescendant = this.#skip('..');
      const hasDot = isDescendant || this.#skip('.');
      if (this.#skip('[')) {
        segments.push({ isDescendant, selectors: this.#readList(']', () => this.#readSelector()) });
      } else if (hasDot) segments.push({ isDescendant, selectors: [this.#readShorthand()] });
      else return segments;
    }
  }

  #readShorthand(): Selector {
    if (this.#skip('*')) return WILDCARD;
    return { kind: 'name', name: this.#match(NAME) ?? this.#fail(EXPECTED.name) };
  }

  /** Reads one or more items with commas between them, and the closing bracket. */
  #readList<Item>(closing: string, readItem: () => Item): Item[] {
    const items = [readItem()];
    while (this.#skip(',')) items.push(readItem());
    this.#expect(closing);
    return items;
  }

  #readSelector(): Selector {
    if (this.#skip('*')) return WILDCARD;
    if (this.#skip('?')) return { kind: 'filter', test: this.#readTest() };
    const name = this.#readString();
    if (name !== undefined) return { kind: 'name', name };
    const start = this.#readInteger();
    if (!this.#skip(':')) return { kind: 'index', index: start ?? this.#fail(EXPECTED.selector) };
    const end = this.#readInteger();
    const step = this.#skip(':') ? this.#readInteger() : undefined;
    return { kind: 'slice', start, end, step: step ?? 1 };
  }

  #readInteger(): number | undefined {
    const digits = this.#match(INTEGER);
    return digits === undefined ? undefined : Number(digits);
  }

  #readTest(): Test {
    const readConjunction = () => this.#readChain('and', '&&', () => this.#readBasicTest());
    return this.#nest(() => this.#readChain('or', '||', readConjunction));
  }

  #readChain(kind: 'and' | 'or', operator: string, readOperand: () => Test): Test {
    const tests = [readOperand()];
    while (this.#skip(operator)) tests.push(readOperand());
    return tests.length === 1 ? (tests[0] as Test) : { kind, tests };
  }

  #readBasicTest(): Test {
    if (this.#skip('!')) return { kind: 'not', test: this.#nest(() => this.#readBasicTest()) };
    if (this.#skip('(')) {
      const test = this.#readTest();
      this.#expect(')');
      return test;
    }
    const call = this.#match(TEST_FUNCTION);
    const left = this.#readTerm();
    if (call !== undefined) {
      this.#expect(',');
      const right = this.#readTerm();
      this.#expect(')');
      return { kind: call === 'match(' ? 'match' : '=~', left, right };
    }
    const operator = this.#match(OPERATOR) as Operator | 'nin' | undefined;
    if (operator === undefined) return { kind: 'exists', term: left };
    const right = this.#readTerm();
    if (operator === 'nin') return { kind: 'not', test: { kind: 'in', left, right } };
    return { kind: operator, left, right };
  }

  #readTerm(): Term {
    const isRelative = this.#skip('@');
    if (isRelative || this.#skip('$')) {
      return { kind: 'query', isRelative, segments: this.#readSegments() };
    }
    const call = this.#match(VALUE_FUNCTION);
    if (call === undefined) return { kind: 'literal', value: this.#readLiteral() };
    const argument = this.#nest(() => this.#readTerm());
    this.#expect(')');
    return { kind: call.slice(0, -1) as 'length' | 'count' | 'value', argument };
  }

  #readLiteral(): Json {
    if (this.#skip('[')) return this.#readChildren(']', () => this.#readLiteral());
    if (this.#skip('{')) return new Map(this.#readChildren('}', () => this.#readMember()));
    const number = this.#match(NUMBER);
    if (number !== undefined) return toNumber(number, !/[.eE]/.test(number));
    const keyword = this.#match(KEYWORD);
    if (keyword !== undefined) return JSON.parse(keyword);
    return this.#readString() ?? this.#fail(EXPECTED.term);
  }

  #readChildren<Child>(closing: string, readChild: () => Child): Child[] {
    return this.#skip(closing) ? [] : this.#nest(() => this.#readList(closing, readChild));
  }

  #readMember(): [string, Json] {
    const name = this.#readString() ?? this.#fail('<string>');
    this.#expect(':');
    return [name, this.#readLiteral()];
  }

  #readString(): string | undefined {
    const quote = ['"', "'"].find((mark) => this.#skip(mark));
    if (quote === undefined) return undefined;
    let value = '';
    for (;;) {
      const character: string = this.#text[this.#at] ?? this.#fail(quote);
      if (character === '\\') {
        value += this.#readEscape(quote);
        continue;
      }
      this.#at++;
      // Half a surrogate pair could become a key that UTF-8 cannot store.
      if (character === quote) return value.isWellFormed() ? value : this.#fail('<string>');
      value += character;
    }
  }

  #readEscape(quote: string): string {
    if (this.#skip(`\\${quote}`)) return quote;
    return JSON.parse(`"${this.#match(ESCAPE) ?? this.#fail('<string>')}"`);
  }

  #nest<Result>(read: () => Result): Result {
    if (++this.#depth > PATH_DEPTH_MAX) {
      throw new JsonError(`ERR the path is nested more than ${PATH_DEPTH_MAX} levels deep`);
    }
    const result = read();
    this.#depth--;
    return result;
  }

  #skipBlanks(): void {
    BLANKS.lastIndex = this.#at;
    BLANKS.test(this.#text);
    this.#at = BLANKS.lastIndex;
  }

  #skip(token: string): boolean {
    this.#skipBlanks();
    if (!this.#text.startsWith(token, this.#at)) return false;
    this.#at += token.length;
    return true;
  }

  #match(token: RegExp): string | undefined {
    this.#skipBlanks();
    token.lastIndex = this.#at;
    const found = token.exec(this.#text)?.[0];
    this.#at += found?.length ?? 0;
    return found;
  }

  #expect(token: string): void {
    if (!this.#skip(token)) this.#fail(`'${token}'`);
  }

  #fail(expected: string): never {
    const before = this.#text.slice(0, this.#at);
    const after = this.#text.slice(this.#at);
    const marked = after === '' ? `${before} <<<<----` : `${before} ---->>>> ${after}`;
    throw new PathSyntaxError(
      `Error occurred on position ${Buffer.byteLength(before)}, "${marked}", ` +
        `expected one of the following: ${expected}.`,
    );
  }
}
