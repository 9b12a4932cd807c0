// The variables of the function that is being parsed: resolves names and records captures.

import { spend } from '../runtime/meter.ts';
import type { Lexer } from './lexer.ts';
import type { Assignable, Variable } from './syntax-tree.ts';

const LOCALS_MAX = 200;
const UPVALUES_MAX = 60;

export class FunctionScope {
  readonly parent: FunctionScope | undefined;
  /** The locals that are visible, innermost last. */
  readonly visible: Variable[] = [];
  readonly captures: (Variable | number)[] = [];
  isVariadic = false;
  usesVarargs = false;
  loopDepth = 0;
  readonly #lexer: Lexer;
  /** The line of the definition; 0 for the main function. */
  readonly #line: number;

  constructor(lexer: Lexer, parent: FunctionScope | undefined, line: number) {
    this.#lexer = lexer;
    this.parent = parent;
    this.#line = line;
  }

  /**
   * Creates a local variable that is not visible yet. `pending` is the number of other locals being
   * declared before it.
   */
  newVariable(name: string, pending: number): Variable {
    this.checkLimit(this.visible.length + pending + 1, LOCALS_MAX, 'local variables');
    return { name, isCaptured: false };
  }

  checkLimit(count: number, limit: number, what: string): void {
    if (count <= limit) return;
    const owner = this.#line === 0 ? 'main function' : `function at line ${this.#line}`;
    throw this.#lexer.error(`${owner} has more than ${limit} ${what}`);
  }

  resolve(name: string): Assignable {
    const line = this.#lexer.previousLine;
    const found = this.#find(name);
    if (found === undefined) return { kind: 'global', height: 1, line, name };
    if (typeof found === 'number') return { kind: 'upvalue', height: 1, line, index: found, name };
    return { kind: 'local', height: 1, line, variable: found };
  }

  /** Resolves a name to a local variable or the index of an upvalue; undefined for a global. */
  #find(name: string): Variable | number | undefined {
    const { visible, captures } = this;
    spend(visible.length * (1 + (name.length >>> 3)));
    for (let at = visible.length - 1; at >= 0; at--) {
      if (visible[at]?.name === name) return visible[at];
    }
    const outer = this.parent === undefined ? undefined : this.parent.#find(name);
    if (outer === undefined) return undefined;
    if (typeof outer !== 'number') outer.isCaptured = true;
    const known = captures.indexOf(outer);
    if (known >= 0) return known;
    this.checkLimit(captures.length + 1, UPVALUES_MAX, 'upvalues');
    return captures.push(outer) - 1;
  }
}
