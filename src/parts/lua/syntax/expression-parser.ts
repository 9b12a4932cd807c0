// Parses expressions (section 2.5 of the manual) by precedence climbing.
//
// Error messages name the same line as redis-server does when an expression spans several lines:
// an operation belongs to the line of the last token that was consumed when its value was needed.

import { NATIVE_DEPTH_MAX } from '../runtime/calls.ts';
import { parseNumber } from '../runtime/number-parse.ts';
import { FunctionScope } from './function-scope.ts';
import type { Lexer } from './lexer.ts';
import {
  type ArithmeticOperator,
  CALL_HEIGHT,
  type Call,
  type Chain,
  type ComparisonOperator,
  type Expression,
  type Field,
  type Index,
} from './syntax-tree.ts';

const PRECEDENCE = new Map(
  ['or', 'and', '< > <= >= ~= ==', '..', '+ -', '* / %', '', '^'].flatMap((operators, level) =>
    operators.split(' ').map((operator) => [operator, level + 1] as const),
  ),
);
const COMPARISON_PRECEDENCE = 3;
const UNARY_PRECEDENCE = 7;
const SUFFIX_STARTS = new Set(['.', '[', ':', '(', '{', '<string>']);
/**
 * Number of left-associative operations after which a chain expression is split into another link.
 */
const LINK_LENGTH = 8;

export abstract class ExpressionParser {
  protected readonly lexer: Lexer;
  protected scope: FunctionScope;
  #depth: number;

  /** `depth` is the syntax nesting depth that the caller has already used. */
  constructor(lexer: Lexer, depth: number) {
    this.lexer = lexer;
    this.scope = new FunctionScope(lexer, undefined, 0);
    this.#depth = depth;
  }

  /** Parses the parameters and the body of a function that is defined on `line`. */
  protected abstract parseFunction(line: number, isMethod: boolean): Expression;

  protected enterLevel(): void {
    if (++this.#depth <= NATIVE_DEPTH_MAX) return;
    throw this.lexer.error('chunk has too many syntax levels');
  }

  protected leaveLevel(): void {
    this.#depth--;
  }

  protected get levelsLeft(): number {
    return NATIVE_DEPTH_MAX - this.#depth;
  }

  /** Records that the value of a variable or field is needed at the current position. */
  protected use(expression: Expression): Expression {
    if (expression.kind === 'index' || expression.kind === 'global') {
      expression.line = this.lexer.previousLine;
    }
    return expression;
  }

  protected parseValue(): Expression {
    return this.use(this.#parseOperators(0));
  }

  protected parseValues(): Expression[] {
    const values = [this.#parseOperators(0)];
    while (this.lexer.accept(',')) {
      this.use(values.at(-1) as Expression);
      values.push(this.#parseOperators(0));
    }
    this.use(values.at(-1) as Expression);
    return values;
  }

  protected parseName(): string {
    return this.lexer.expect('<name>').text;
  }

  /** Parses the name after a dot or colon, and indexes `object` with it. */
  protected parseFieldAccess(object: Expression): Index {
    this.use(object);
    this.lexer.advance();
    return this.#index(object, constant(this.parseName()));
  }

  /** Parses an expression whose operators all bind more tightly than `precedence`. */
  #parseOperators(precedence: number): Expression {
    const { lexer } = this;
    this.enterLevel();
    let left = this.#parseUnary();
    let chain: Chain | undefined;
    for (let count = 1; ; count++) {
      const operator = lexer.token.type;
      const own = PRECEDENCE.get(operator) ?? 0;
      if (own <= precedence) break;
      lexer.advance();
      this.use(left);
      if (count % LINK_LENGTH === 0) left = chain = addLink(chain, left);
      const isRightAssociative = operator === '..' || operator === '^';
      const right = this.use(this.#parseOperators(isRightAssociative ? own - 1 : own));
      left = this.#binary(operator, left, right);
    }
    this.leaveLevel();
    return left;
  }

  #binary(operator: string, left: Expression, right: Expression): Expression {
    const height = Math.max(left.height, right.height) + 1;
    const line = this.lexer.previousLine;
    if (operator === '..') {
      if (right.kind !== 'concat') return { kind: 'concat', height, line, parts: [left, right] };
      const parts = [left, ...right.parts];
      return { kind: 'concat', height: Math.max(left.height + 1, right.height), line, parts };
    }
    if (operator === 'and' || operator === 'or') {
      return { kind: 'logical', height, line, operator, left, right };
    }
    if (PRECEDENCE.get(operator) === COMPARISON_PRECEDENCE) {
      const comparison = operator as ComparisonOperator;
      return { kind: 'comparison', height, line, operator: comparison, left, right };
    }
    const arithmetic = operator as ArithmeticOperator;
    return { kind: 'arithmetic', height, line, operator: arithmetic, left, right };
  }

  #parseUnary(): Expression {
    const operator = this.lexer.token.type;
    if (operator !== '-' && operator !== 'not' && operator !== '#') return this.#parseSimple();
    this.lexer.advance();
    const operand = this.use(this.#parseOperators(UNARY_PRECEDENCE));
    if (operator === '-' && operand.kind === 'constant' && typeof operand.value === 'number') {
      return constant(-operand.value);
    }
    const line = this.lexer.previousLine;
    return { kind: 'unary', height: operand.height + 1, line, operator, operand };
  }

  #parseSimple(): Expression {
    const { lexer, scope } = this;
    const { type, text } = lexer.token;
    switch (type) {
      case '<number>':
      case '<string>':
        lexer.advance();
        return constant(type === '<string>' ? text : parseNumber(text));
      case 'nil':
      case 'true':
      case 'false':
        lexer.advance();
        return constant(type === 'nil' ? undefined : type === 'true');
      case '...':
        if (!scope.isVariadic) {
          throw lexer.errorNearToken("cannot use '...' outside a vararg function");
        }
        scope.usesVarargs = true;
        lexer.advance();
        return { kind: 'vararg', height: 1, line: 0 };
      case '{':
        return this.#parseConstructor();
      case 'function':
        lexer.advance();
        return this.parseFunction(lexer.line, false);
      default:
        return this.parseSuffixed();
    }
  }

  /** Parses a name or a parenthesized expression, followed by any indexes and calls. */
  protected parseSuffixed(): Expression {
    let expression = this.#parsePrefix();
    let chain: Chain | undefined;
    for (let count = 1; SUFFIX_STARTS.has(this.lexer.token.type); count++) {
      this.use(expression);
      if (count % LINK_LENGTH === 0) expression = chain = addLink(chain, expression);
      expression = this.#parseSuffix(expression);
    }
    return expression;
  }

  #parsePrefix(): Expression {
    const { lexer } = this;
    if (lexer.token.type === '<name>') return this.scope.resolve(this.parseName());
    const { line } = lexer;
    if (!lexer.accept('(')) throw lexer.errorNearToken('unexpected symbol');
    const inner = this.#parseOperators(0);
    lexer.expectClosing(')', '(', line);
    return { kind: 'parentheses', height: inner.height, line, inner: this.use(inner) };
  }

  #parseSuffix(object: Expression): Expression {
    const { lexer } = this;
    if (lexer.token.type === '.') return this.parseFieldAccess(object);
    if (lexer.token.type === '[') return this.#index(object, this.#parseBracketedKey());
    let method: Call['method'];
    if (lexer.accept(':')) {
      method = { name: this.parseName(), line: lexer.previousLine };
      this.use(object);
    }
    const { line } = lexer;
    const args = this.#parseArguments();
    return { kind: 'call', height: CALL_HEIGHT, line, callee: object, method, args };
  }

  #index(object: Expression, key: Expression): Index {
    const height = Math.max(object.height, key.height) + 1;
    return { kind: 'index', height, line: this.lexer.previousLine, object, key };
  }

  #parseBracketedKey(): Expression {
    this.lexer.advance();
    const key = this.parseValue();
    this.lexer.expect(']');
    return key;
  }

  #parseArguments(): Expression[] {
    const { lexer } = this;
    const { line, token } = lexer;
    if (token.type === '{' || token.type === '<string>') return [this.#parseSimple()];
    if (token.type !== '(') throw lexer.errorNearToken('function arguments expected');
    if (line !== lexer.previousLine) {
      throw lexer.errorNearToken('ambiguous syntax (function call x new statement)');
    }
    lexer.advance();
    const args = lexer.token.type === ')' ? [] : this.parseValues();
    lexer.expectClosing(')', '(', line);
    if (args.length > 0) this.use(args.at(-1) as Expression);
    return args;
  }

  #parseConstructor(): Expression {
    const { lexer } = this;
    const { line } = lexer;
    const fields: Field[] = [];
    let height = 0;
    let hasSeparator = true;
    lexer.advance();
    while (hasSeparator && lexer.token.type !== '}') {
      const key = this.#parseFieldKey();
      const value = this.parseValue();
      fields.push({ key, value, line: lexer.previousLine });
      height = Math.max(height, value.height, key?.height ?? 0);
      hasSeparator = lexer.accept(',') || lexer.accept(';');
      if (key === undefined) this.use(value);
    }
    lexer.expectClosing('}', '{', line);
    const last = fields.at(-1);
    if (last !== undefined && last.key === undefined) this.use(last.value);
    return { kind: 'table', height: height + 1, line, fields };
  }

  #parseFieldKey(): Expression | undefined {
    const { lexer } = this;
    let key: Expression;
    if (lexer.token.type === '[') key = this.#parseBracketedKey();
    else if (lexer.token.type === '<name>' && lexer.peek().type === '=') {
      key = constant(this.parseName());
    } else return undefined;
    lexer.expect('=');
    return key;
  }
}

function constant(value: undefined | boolean | number | string): Expression {
  return { kind: 'constant', height: 1, line: 0, value };
}

function addLink(chain: Chain | undefined, link: Expression): Chain {
  const result: Chain = chain ?? { kind: 'chain', height: CALL_HEIGHT, line: 0, links: [] };
  result.links.push(link);
  return result;
}
