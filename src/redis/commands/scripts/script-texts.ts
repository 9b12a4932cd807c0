// Lists the texts that the expressions of a script may have, for script-channels.ts. It understands
// string constants, KEYS, ARGV, `..`, `and`, `or` and variables. Anything else stands for any text.

import type { Expression, FunctionDefinition } from '../../../parts/lua/lua.ts';
import { FIRST_KEY_AT } from './script-cache.ts';
import { findConstantKey, nameOfGlobal, type ScriptFlow, type Visit } from './script-flow.ts';

type List = 'KEYS' | 'ARGV';
/** A part of a text: a constant, or an element of KEYS or ARGV. Undefined stands for any text. */
type Part = string | { readonly list: List; readonly index: number } | undefined;
export type Text = readonly Part[];

/** An expression stands for any text after this many operands and combinations. */
const STEPS_MAX = 256;

export const ANY_TEXT: readonly Text[] = [[undefined]];

export class ScriptTexts {
  readonly #flow: ScriptFlow;
  /** The expressions that read an element of the unchanged keys or arguments. */
  readonly #elements = new Map<Visit['node'] | undefined, Part>();
  /** A metamethod can give `..` any result. */
  readonly #hasMetatables: boolean;
  #stepsLeft = 0;

  constructor(flow: ScriptFlow, callbacks: Iterable<FunctionDefinition>) {
    const findGlobal = (name: string) => {
      return flow.visits.filter(({ node }) => nameOfGlobal(node) === name);
    };
    this.#flow = flow;
    this.#hasMetatables = findGlobal('setmetatable').length > 0;
    this.#noteElements('KEYS', findGlobal('KEYS'));
    this.#noteElements('ARGV', findGlobal('ARGV'));
    for (const { parameters } of callbacks) {
      const [keys, argv] = parameters;
      if (keys !== undefined) this.#noteElements('KEYS', flow.listReferences(keys));
      if (argv !== undefined) this.#noteElements('ARGV', flow.listReferences(argv));
    }
  }

  list(expression: Expression | undefined): readonly Text[] {
    this.#stepsLeft = STEPS_MAX;
    return this.#follow([expression]);
  }

  #noteElements(list: List, references: readonly Visit[]): void {
    const uses = this.#flow.listUses(references);
    if (!uses.every(isOnlyRead)) return;
    for (const use of uses) {
      const index = findConstantKey(use);
      if (typeof index === 'number') this.#elements.set(use.parent?.node, { list, index });
    }
  }

  #follow(sources: readonly (Expression | undefined)[] | undefined): readonly Text[] {
    if (sources === undefined || !this.#trySpend(sources.length)) return ANY_TEXT;
    return sources.flatMap((node) => {
      switch (node?.kind) {
        case 'constant':
          if (typeof node.value === 'string') return [[node.value]];
          return typeof node.value === 'number' ? ANY_TEXT : [];
        case 'index':
          return [[this.#elements.get(node)]];
        case 'parentheses':
          return this.#follow([node.inner]);
        case 'logical':
          // The left operand of `and` is its value only if it is false or nil, which is no word.
          return this.#follow(node.operator === 'and' ? [node.right] : [node.left, node.right]);
        case 'concat':
          return this.#hasMetatables ? ANY_TEXT : this.#concatenate(node.parts);
        default:
          return this.#follow(node && this.#flow.findSources(node));
      }
    });
  }

  #concatenate(parts: readonly Expression[]): readonly Text[] {
    let heads: readonly Text[] = [[]];
    for (const part of parts) {
      const tails = this.#follow([part]);
      if (!this.#trySpend(heads.length * tails.length)) return ANY_TEXT;
      heads = heads.flatMap((head) => tails.map((tail) => [...head, ...tail]));
    }
    return heads;
  }

  #trySpend(steps: number): boolean {
    this.#stepsLeft -= steps;
    return this.#stepsLeft >= 0;
  }
}

/** Concatenates the parts up to the first unknown part. Without `args`, no element is known. */
export function evaluate(parts: Text, args?: readonly Buffer[]) {
  let text = '';
  for (const part of parts) {
    if (typeof part === 'string') text += part;
    else if (part === undefined || args === undefined) return { text, isComplete: false };
    else {
      const skipped = part.list === 'ARGV' ? Number(args[FIRST_KEY_AT - 1]?.toString()) : 0;
      text += args[FIRST_KEY_AT + skipped + part.index - 1]?.toString('latin1') ?? '';
    }
  }
  return { text, isComplete: true };
}

/** Whether a table at this position can be neither changed nor passed on. */
function isOnlyRead({ node, parent }: Visit): boolean {
  const outer = parent?.node;
  const statement = parent?.parent?.node;
  if (outer?.kind === 'call') {
    const name = nameOfGlobal(outer.callee);
    // These functions return the table, which only a loop keeps to itself.
    if (name !== 'ipairs' && name !== 'pairs') return name === 'unpack' || name === 'type';
    return statement?.kind === 'generic-for' && statement.values[0] === outer;
  }
  if (outer?.kind !== 'index') return outer?.kind === 'unary';
  const isAssigned = statement?.kind === 'assign' && statement.targets.includes(outer);
  return outer.object === node && !isAssigned;
}
