// Parses statements and function bodies (section 2.4 of the manual) by recursive descent.

import { ExpressionParser } from './expression-parser.ts';
import { FunctionScope } from './function-scope.ts';
import type { Lexer } from './lexer.ts';
import type {
  Assignable,
  Block,
  Expression,
  FunctionDefinition,
  Statement,
  Variable,
} from './syntax-tree.ts';

const BLOCK_ENDS = new Set(['end', 'else', 'elseif', 'until', '<eof>']);
/** The hidden state of a `for` loop counts against the limit of local variables. */
const FOR_STATE_SIZE = 3;

/**
 * Parses a Lua chunk. Throws LuaError for a syntax error. `depth` is the nesting depth that the
 * caller has already used.
 */
export function parseChunk(lexer: Lexer, depth: number): FunctionDefinition {
  return new Parser(lexer, depth).parseChunk();
}

class Parser extends ExpressionParser {
  parseChunk(): FunctionDefinition {
    this.scope.isVariadic = true;
    const body = this.#parseStatements();
    this.lexer.expect('<eof>');
    const { tokenCount } = this.lexer;
    return { parameters: [], isVariadic: true, arg: undefined, captures: [], body, tokenCount };
  }

  protected parseFunction(line: number, isMethod: boolean): Expression {
    const { lexer, scope: outer } = this;
    const firstToken = lexer.tokenCount;
    const scope = new FunctionScope(lexer, outer, line);
    this.scope = scope;
    lexer.expect('(');
    const parameters = this.#parseParameters(isMethod);
    const { isVariadic, captures } = scope;
    const variable = isVariadic ? this.#declare('arg') : undefined;
    lexer.expect(')');
    const body = this.#parseStatements();
    lexer.expectClosing('end', 'function', line);
    this.scope = outer;
    const arg = variable && { variable, isTable: !scope.usesVarargs };
    const tokenCount = lexer.tokenCount - firstToken;
    const definition = { parameters, isVariadic, arg, captures, body, tokenCount };
    return { kind: 'function', height: 1, line, definition };
  }

  #parseParameters(isMethod: boolean): Variable[] {
    const { lexer, scope } = this;
    const parameters = isMethod ? [this.#declare('self')] : [];
    if (lexer.token.type === ')') return parameters;
    do {
      if (lexer.token.type === '<name>') parameters.push(this.#declare(this.parseName()));
      else if (lexer.accept('...')) scope.isVariadic = true;
      else throw lexer.errorNearToken("<name> or '...' expected");
    } while (!scope.isVariadic && lexer.accept(','));
    return parameters;
  }

  #declare(name: string): Variable {
    const variable = this.scope.newVariable(name, 0);
    this.scope.visible.push(variable);
    return variable;
  }

  /** Parses statements whose locals stay visible afterwards. */
  #parseStatements(): Block {
    const statements: Statement[] = [];
    this.enterLevel();
    while (!BLOCK_ENDS.has(this.lexer.token.type)) {
      const statement = this.#parseStatement();
      statements.push(statement);
      this.lexer.accept(';');
      if (statement.kind === 'return' || statement.kind === 'break') break;
    }
    this.leaveLevel();
    return statements;
  }

  #parseBlock(): Block {
    const { visible } = this.scope;
    const outerCount = visible.length;
    const block = this.#parseStatements();
    visible.length = outerCount;
    return block;
  }

  #parseStatement(): Statement {
    const { lexer } = this;
    const { line } = lexer;
    switch (lexer.token.type) {
      case 'if':
        return this.#parseIf(line);
      case 'while':
        return this.#parseWhile(line);
      case 'repeat':
        return this.#parseRepeat(line);
      case 'for':
        return this.#parseFor(line);
      case 'function':
        return this.#parseFunctionStatement(line);
      case 'local':
        return this.#parseLocal();
      case 'do': {
        lexer.advance();
        const body = this.#parseBlock();
        lexer.expectClosing('end', 'do', line);
        return { kind: 'do', body };
      }
      case 'return': {
        lexer.advance();
        const isEmpty = BLOCK_ENDS.has(lexer.token.type) || `${lexer.token.type}` === ';';
        return { kind: 'return', values: isEmpty ? [] : this.parseValues() };
      }
      case 'break':
        lexer.advance();
        if (this.scope.loopDepth === 0) throw lexer.errorNearToken('no loop to break');
        return { kind: 'break' };
      default:
        return this.#parseCallOrAssignment();
    }
  }

  #parseIf(line: number): Statement {
    const { lexer } = this;
    const clauses = [];
    lexer.advance();
    do {
      const condition = this.parseValue();
      lexer.expect('then');
      clauses.push({ condition, body: this.#parseBlock() });
    } while (lexer.accept('elseif'));
    const otherwise = lexer.accept('else') ? this.#parseBlock() : [];
    lexer.expectClosing('end', 'if', line);
    return { kind: 'if', clauses, otherwise };
  }

  #parseLoopBody(opener: string, line: number): Block {
    this.scope.loopDepth++;
    const body = this.#parseBlock();
    this.scope.loopDepth--;
    this.lexer.expectClosing('end', opener, line);
    return body;
  }

  #parseWhile(line: number): Statement {
    const { lexer } = this;
    const firstToken = lexer.tokenCount;
    lexer.advance();
    const condition = this.parseValue();
    lexer.expect('do');
    const body = this.#parseLoopBody('while', line);
    return { kind: 'while', condition, body, tokenCount: lexer.tokenCount - firstToken };
  }

  #parseRepeat(line: number): Statement {
    const { lexer, scope } = this;
    const firstToken = lexer.tokenCount;
    const outerCount = scope.visible.length;
    lexer.advance();
    scope.loopDepth++;
    const body = this.#parseStatements();
    scope.loopDepth--;
    lexer.expectClosing('until', 'repeat', line);
    const condition = this.parseValue();
    scope.visible.length = outerCount;
    return { kind: 'repeat', condition, body, tokenCount: lexer.tokenCount - firstToken };
  }

  #parseFor(forLine: number): Statement {
    const { lexer, scope } = this;
    const firstToken = lexer.tokenCount;
    lexer.advance();
    const variables = this.#parseNewVariables(FOR_STATE_SIZE);
    const isNumeric = variables.length === 1 && lexer.accept('=');
    if (!isNumeric && variables.length === 1 && lexer.token.type !== 'in') {
      throw lexer.errorNearToken("'=' or 'in' expected");
    }
    if (!isNumeric) lexer.expect('in');
    const iteratorLine = lexer.line;
    const values = isNumeric ? this.#parseRange() : this.parseValues();
    lexer.expect('do');
    const line = isNumeric ? lexer.previousLine : iteratorLine;
    const outerCount = scope.visible.length;
    for (let count = 0; count < FOR_STATE_SIZE; count++) this.#declare('(for state)');
    scope.visible.push(...variables);
    const body = this.#parseLoopBody('for', forLine);
    scope.visible.length = outerCount;
    const tokenCount = lexer.tokenCount - firstToken;
    const kind = isNumeric ? 'numeric-for' : 'generic-for';
    return { kind, variables, values, body, line, tokenCount };
  }

  #parseRange(): Expression[] {
    const start = this.parseValue();
    this.lexer.expect(',');
    const limit = this.parseValue();
    if (this.lexer.accept(',')) return [start, limit, this.parseValue()];
    return [start, limit, { kind: 'constant', height: 1, line: 0, value: 1 }];
  }

  #parseNewVariables(pending: number): Variable[] {
    const variables: Variable[] = [];
    do variables.push(this.scope.newVariable(this.parseName(), pending + variables.length));
    while (this.lexer.accept(','));
    return variables;
  }

  #parseFunctionStatement(line: number): Statement {
    const { lexer } = this;
    lexer.advance();
    let target = this.scope.resolve(this.parseName());
    let isMethod = false;
    for (let count = 1; !isMethod && ['.', ':'].includes(lexer.token.type); count++) {
      this.scope.checkLimit(count, this.levelsLeft, 'fields in a function name');
      isMethod = lexer.token.type === ':';
      target = this.parseFieldAccess(target);
    }
    const value = this.parseFunction(line, isMethod);
    return { kind: 'assign', targets: [target], values: [value], line };
  }

  #parseLocal(): Statement {
    const { lexer } = this;
    lexer.advance();
    if (lexer.accept('function')) {
      const variable = this.#declare(this.parseName());
      return { kind: 'local-function', variable, value: this.parseFunction(lexer.line, false) };
    }
    const variables = this.#parseNewVariables(0);
    const values = lexer.accept('=') ? this.parseValues() : [];
    this.scope.visible.push(...variables);
    return { kind: 'local', variables, values };
  }

  #parseCallOrAssignment(): Statement {
    const { lexer } = this;
    const first = this.parseSuffixed();
    if (first.kind === 'call') return first;
    const targets = [this.#checkAssignable(first)];
    while (lexer.accept(',')) {
      const target = this.parseSuffixed();
      this.scope.checkLimit(targets.length, this.levelsLeft, 'variables in assignment');
      targets.push(this.#checkAssignable(target));
    }
    lexer.expect('=');
    const values = this.parseValues();
    return { kind: 'assign', targets, values, line: lexer.previousLine };
  }

  #checkAssignable(target: Expression): Assignable {
    const { kind } = target;
    if (kind === 'local' || kind === 'upvalue' || kind === 'global' || kind === 'index') {
      return target;
    }
    throw this.lexer.errorNearToken('syntax error');
  }
}
