// Parses the expressions of APPLY and FILTER. The operators bind as in Redis, from loose to tight:
//
//   ||     &&     !     == != < <= > >=     + -     * / %     ^ (from the right)     a sign
//
// An operand is a number, a quoted string, NULL, @property, function(…) or (…).

import { abbreviate, refuse, refuseUnsupported } from '../option-reader.ts';
import { findWordEnd, removeEscapes, removePunctuationEscapes } from '../words.ts';
import { type BuiltIn, FUNCTIONS } from './functions.ts';
import type { Scalar } from './values.ts';

/** Parsing and evaluating recurse, so the depth and the length of an expression are limited. */
export const NESTING_MAX = 128;
export const TOKENS_MAX = 4_096;

const PRECEDENCES = {
  '||': 1,
  '&&': 2,
  '==': 4,
  '!=': 4,
  '<': 4,
  '<=': 4,
  '>': 4,
  '>=': 4,
  '+': 5,
  '-': 5,
  '*': 6,
  '/': 6,
  '%': 6,
  '^': 7,
} as const;
const NOT_PRECEDENCE = 3;
const SIGN_PRECEDENCE = 8;

const SPACES = /[\0- ]*/y;
const TOKEN = /(?:\d+\.?\d*|\.\d+)(?:e[+-]?\d+)?|[a-z]\w*|[=!<>]=|&&|\|\||[\s\S]/iy;

export type Operator = keyof typeof PRECEDENCES;

export type Expression =
  | { readonly kind: 'literal'; readonly value: Scalar }
  | { readonly kind: 'property'; readonly name: string }
  | { readonly kind: 'not'; readonly operand: Expression }
  | { readonly kind: 'operation'; readonly operator: Operator; readonly operands: Pair }
  | { readonly kind: 'call'; readonly callee: BuiltIn; readonly operands: readonly Expression[] };

type Pair = readonly [Expression, Expression];

export function parseExpression(text: string): Expression {
  return new ExpressionParser(text).parse();
}

class ExpressionParser {
  readonly #text: string;
  /** The next token, which is empty at the end, and its offset. */
  #token = '';
  #offset = 0;
  #tokenCount = 0;
  #nesting = 0;

  constructor(text: string) {
    this.#text = text;
  }

  parse(): Expression {
    this.#advance();
    const expression = this.#parseOperations(0);
    this.#expect('');
    return expression;
  }

  /** Parses an operand, and the following operators that bind at least as tightly as `least`. */
  #parseOperations(least: number): Expression {
    if (++this.#nesting > NESTING_MAX) {
      refuse(`ERR an expression may nest ${NESTING_MAX} levels. Split it with APPLY.`);
    }
    let left = this.#parseOperand();
    while (Object.hasOwn(PRECEDENCES, this.#token)) {
      const operator = this.#token as Operator;
      const precedence = PRECEDENCES[operator];
      if (precedence < least) break;
      this.#advance();
      const right = this.#parseOperations(operator === '^' ? precedence : precedence + 1);
      left = { kind: 'operation', operator, operands: [left, right] };
    }
    this.#nesting -= 1;
    return left;
  }

  #parseOperand(): Expression {
    const token = this.#token;
    if (!/^(?:[(!+-]$|[a-z\d]|\.\d|[@'"].)/is.test(token)) this.#refuseToken();
    this.#advance();
    if (token === '(') {
      const inner = this.#parseOperations(0);
      this.#expect(')');
      return inner;
    }
    if (token === '!') return { kind: 'not', operand: this.#parseOperations(NOT_PRECEDENCE) };
    if (token === '-' || token === '+') {
      const sign: Expression = { kind: 'literal', value: token === '-' ? -1 : 1 };
      const operand = this.#parseOperations(SIGN_PRECEDENCE);
      return { kind: 'operation', operator: '*', operands: [sign, operand] };
    }
    if (token[0] === '@') return { kind: 'property', name: removeEscapes(token.slice(1)) };
    if (/^['"]/.test(token)) {
      return { kind: 'literal', value: removePunctuationEscapes(token.slice(1, -1)) };
    }
    if (/^[\d.]/.test(token)) return { kind: 'literal', value: Number(token) };
    if (this.#token === '(') return this.#parseCall(token);
    if (token === 'NULL') return { kind: 'literal', value: null };
    if (token.toLowerCase() === 'inf') return { kind: 'literal', value: Number.POSITIVE_INFINITY };
    return refuse(`Unknown symbol '${abbreviate(token)}'`);
  }

  #parseCall(spelling: string): Expression {
    const name = spelling.toLowerCase();
    if (name === 'matched_terms') refuseUnsupported('the function matched_terms');
    const callee = FUNCTIONS.get(name) ?? refuse(`Unknown function name '${abbreviate(spelling)}'`);
    const operands: Expression[] = [];
    this.#expect('(');
    while (this.#token !== ')') {
      if (operands.length > 0) this.#expect(',');
      operands.push(this.#parseOperations(0));
    }
    this.#expect(')');
    const [least, most] = callee.arity;
    if (operands.length < least || operands.length > most) {
      const expected = least === most ? least : `between ${least} and ${most}`;
      refuse(`Function '${spelling}' expects ${expected} arguments, but got ${operands.length}`);
    }
    return { kind: 'call', callee, operands };
  }

  #expect(token: string): void {
    if (this.#token !== token) this.#refuseToken();
    this.#advance();
  }

  #advance(): void {
    SPACES.lastIndex = this.#offset + this.#token.length;
    SPACES.test(this.#text);
    this.#offset = SPACES.lastIndex;
    this.#token = this.#text.slice(this.#offset, this.#findTokenEnd());
    if (this.#token !== '' && ++this.#tokenCount > TOKENS_MAX) {
      refuse(`ERR an expression may have ${TOKENS_MAX} tokens. Split it with APPLY.`);
    }
  }

  /** A quote that is not closed is a token by itself, which no rule accepts. */
  #findTokenEnd(): number {
    const text = this.#text;
    const first = text[this.#offset];
    if (first === '@') return findWordEnd(text, this.#offset + 1);
    if (first === '"' || first === "'") {
      for (let at = this.#offset + 1; at < text.length; at += text[at] === '\\' ? 2 : 1) {
        if (text[at] === first) return at + 1;
      }
    }
    TOKEN.lastIndex = this.#offset;
    return TOKEN.test(text) ? TOKEN.lastIndex : this.#offset;
  }

  #refuseToken(): never {
    return refuse(`Syntax error at offset ${this.#offset} near '${abbreviate(this.#token)}'`);
  }
}
