// The syntax tree of a chunk. Names are already resolved to locals, upvalues and globals.

export interface Variable {
  readonly name: string;
  /** Whether an inner function refers to the variable. */
  isCaptured: boolean;
}

export interface FunctionDefinition {
  readonly parameters: readonly Variable[];
  readonly isVariadic: boolean;
  /** The local `arg` of a variadic function. It is a table unless the body uses `...`. */
  readonly arg: { readonly variable: Variable; readonly isTable: boolean } | undefined;
  /** The source of each upvalue: a local of the enclosing function, or its upvalue by index. */
  readonly captures: readonly (Variable | number)[];
  readonly body: Block;
  /** The size of the function, as an estimate of the work of running it once. */
  readonly tokenCount: number;
}

export type ArithmeticOperator = '+' | '-' | '*' | '/' | '%' | '^';
export type ComparisonOperator = '==' | '~=' | '<' | '<=' | '>' | '>=';

/** The height of every expression that contains a call. */
export const CALL_HEIGHT = 1_000;

interface Node<Kind extends string> {
  readonly kind: Kind;
  /** The height of the subtree, or at least CALL_HEIGHT if it contains a call. */
  readonly height: number;
  /** The line that an error in this operation reports. */
  line: number;
}

interface Binary<Kind extends string, Operator> extends Node<Kind> {
  readonly operator: Operator;
  readonly left: Expression;
  readonly right: Expression;
}

export type Arithmetic = Binary<'arithmetic', ArithmeticOperator>;
export type Comparison = Binary<'comparison', ComparisonOperator>;
export type Logical = Binary<'logical', 'and' | 'or'>;

export interface Index extends Node<'index'> {
  readonly object: Expression;
  readonly key: Expression;
}

export interface Call extends Node<'call'> {
  /** The called expression or, in a method call, the object. */
  readonly callee: Expression;
  readonly method: { readonly name: string; readonly line: number } | undefined;
  readonly args: readonly Expression[];
}

export interface Field {
  /** The key of a table constructor field; undefined for a positional item. */
  readonly key: Expression | undefined;
  readonly value: Expression;
  readonly line: number;
}

export interface Constructor extends Node<'table'> {
  readonly fields: readonly Field[];
}

/**
 * A long left-associative chain such as `a + b + c + …`, cut into links so that the tree stays
 * shallow. Inside a link, a reference to the chain itself stands for the previous link's value.
 */
export interface Chain extends Node<'chain'> {
  readonly links: Expression[];
}

export type Assignable =
  | (Node<'local'> & { readonly variable: Variable })
  | (Node<'upvalue'> & { readonly index: number; readonly name: string })
  | (Node<'global'> & { readonly name: string })
  | Index;

export type Expression =
  | Assignable
  | Arithmetic
  | Comparison
  | Logical
  | Call
  | Constructor
  | Chain
  | Node<'vararg'>
  | (Node<'constant'> & { readonly value: undefined | boolean | number | string })
  | (Node<'function'> & { readonly definition: FunctionDefinition })
  | (Node<'unary'> & { readonly operator: '-' | 'not' | '#'; readonly operand: Expression })
  | (Node<'concat'> & { readonly parts: readonly Expression[] })
  | (Node<'parentheses'> & { readonly inner: Expression });

interface Loop<Kind extends string> {
  readonly kind: Kind;
  readonly body: Block;
  /** The size of the loop, as an estimate of the work of one iteration. */
  readonly tokenCount: number;
}

export interface ForLoop extends Loop<'numeric-for' | 'generic-for'> {
  readonly variables: readonly Variable[];
  readonly values: readonly Expression[];
  readonly line: number;
}

export interface ConditionalLoop extends Loop<'while' | 'repeat'> {
  readonly condition: Expression;
}

export interface Assignment {
  readonly kind: 'assign';
  readonly targets: readonly Assignable[];
  readonly values: readonly Expression[];
  readonly line: number;
}

export interface Conditional {
  readonly kind: 'if';
  readonly clauses: readonly { readonly condition: Expression; readonly body: Block }[];
  readonly otherwise: Block;
}

export type Statement =
  | Assignment
  | Conditional
  | ConditionalLoop
  | ForLoop
  | Call
  | {
      readonly kind: 'local';
      readonly variables: readonly Variable[];
      readonly values: readonly Expression[];
    }
  | { readonly kind: 'local-function'; readonly variable: Variable; readonly value: Expression }
  | { readonly kind: 'do'; readonly body: Block }
  | { readonly kind: 'return'; readonly values: readonly Expression[] }
  | { readonly kind: 'break' };

export type Block = readonly Statement[];
