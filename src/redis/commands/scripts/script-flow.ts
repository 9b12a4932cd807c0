// Follows values through the local variables of a script, for script-channels.ts: forward to the
// places where a value is used, and backward to the expressions that a variable may hold. The order
// of the statements is ignored. Nothing is followed through a table or the result of a function.

import type {
  Call,
  Expression,
  FunctionDefinition,
  Statement,
  Variable,
} from '../../../parts/lua/lua.ts';

/** A node of the syntax tree, with its position. */
export interface Visit {
  readonly node: Expression | Statement;
  readonly parent: Visit | undefined;
  /** The enclosing functions, from the outermost. */
  readonly functions: readonly FunctionDefinition[];
}

/** Undefined stands for a value that is not known. */
type Source = Expression | undefined;

export class ScriptFlow {
  /** All statements and expressions, each after its parent. */
  readonly visits: readonly Visit[];
  /** The variable of each reference to a local or an upvalue. */
  readonly #variables = new Map<Visit['node'], Variable>();
  readonly #references = new Map<Variable, Visit[]>();
  /** The variable that each expression initializes. */
  readonly #initialized = new Map<Visit['node'], Variable>();
  /** The variables of loops and the parameters of functions that are passed on are missing. */
  readonly #sources = new Map<Variable, Source[]>();

  constructor(chunk: FunctionDefinition) {
    this.visits = listVisits(chunk);
    for (const visit of this.visits) this.#noteVariables(visit);
    for (const visit of this.visits) this.#noteArguments(visit);
    for (const { node } of this.visits) {
      if (node.kind !== 'assign') continue;
      for (const [at, target] of node.targets.entries()) {
        this.findSources(target)?.push(node.values[at]);
      }
    }
  }

  /** Returns all values of a reference to a variable, or undefined if they are not known. */
  findSources(reference: Expression): Source[] | undefined {
    const variable = this.#variables.get(reference);
    return variable && this.#sources.get(variable);
  }

  listReferences(variable: Variable): readonly Visit[] {
    return this.#references.get(variable) ?? [];
  }

  /** Replaces each expression that initializes a local with the uses of that local. */
  listUses(expressions: readonly Visit[]): Visit[] {
    const reached = new Set(expressions);
    const uses: Visit[] = [];
    for (const visit of reached) {
      const variable = this.#initialized.get(visit.node);
      if (variable === undefined) uses.push(visit);
      else for (const reference of this.listReferences(variable)) reached.add(reference);
    }
    return uses;
  }

  #noteVariables(visit: Visit): void {
    const { functions, node } = visit;
    if (node.kind === 'local-function') this.#declare(node.variable, [node.value]);
    else if (node.kind === 'upvalue') {
      let source: Variable | number = node.index;
      for (let depth = functions.length - 1; typeof source === 'number'; depth--) {
        source = (functions[depth] as FunctionDefinition).captures[source] as Variable | number;
      }
      this.#noteReference(visit, source);
    } else if (node.kind !== 'local') return;
    else if ('variable' in node) this.#noteReference(visit, node.variable);
    else {
      for (const [at, variable] of node.variables.entries()) {
        this.#declare(variable, node.values.length === 0 ? [] : [node.values[at]]);
      }
    }
  }

  #declare(variable: Variable, sources: Source[]): void {
    this.#sources.set(variable, sources);
    for (const source of sources) if (source) this.#initialized.set(source, variable);
  }

  #noteReference(visit: Visit, variable: Variable): void {
    this.#variables.set(visit.node, variable);
    this.#references.getOrInsert(variable, []).push(visit);
  }

  /** The parameters of a function that is only called, and not passed on, hold its arguments. */
  #noteArguments(visit: Visit): void {
    if (visit.node.kind !== 'function') return;
    const calls = this.listUses([visit]).map(findCallOf);
    if (!calls.every((call) => call !== undefined)) return;
    for (const [at, parameter] of visit.node.definition.parameters.entries()) {
      const passed = calls.map(({ args }) => args[at]);
      this.#sources.set(parameter, passed);
    }
  }
}

/** Returns the call in which the expression is the called function. */
export function findCallOf({ node, parent }: Visit): Call | undefined {
  const outer = parent?.node;
  return outer?.kind === 'call' && outer.callee === node && !outer.method ? outer : undefined;
}

export function nameOfGlobal(node: Visit['node']): string | undefined {
  return node.kind === 'global' ? node.name : undefined;
}

export function constantOf(node: Expression | undefined) {
  return node?.kind === 'constant' ? node.value : undefined;
}

/** Returns `key` if the expression is the table in `table[key]`. */
export function findConstantKey({ node, parent }: Visit) {
  const outer = parent?.node;
  return outer?.kind === 'index' && outer.object === node ? constantOf(outer.key) : undefined;
}

function listVisits(chunk: FunctionDefinition): Visit[] {
  const visits: Visit[] = [];
  // The links of a chain refer to the chain itself.
  const seen = new Set<object>();
  const addNodes = (value: unknown, position: Omit<Visit, 'node'>): void => {
    if (typeof value !== 'object' || value === null || seen.has(value)) return;
    seen.add(value);
    if ('kind' in value) visits.push({ ...position, node: value as Visit['node'] });
    else for (const inner of Object.values(value)) addNodes(inner, position);
  };
  addNodes(chunk.body, { parent: undefined, functions: [chunk] });
  for (const parent of visits) {
    const { node } = parent;
    const functions =
      node.kind === 'function' ? [...parent.functions, node.definition] : parent.functions;
    addNodes(Object.values(node), { parent, functions });
  }
  return visits;
}
