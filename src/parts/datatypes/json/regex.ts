// Tests strings against regular expressions in linear time, by following all states of an automaton
// at once. The RegExp of JavaScript backtracks, so `(a+)+$` could stop a node for years.
//
// Source: Thompson, "Regular Expression Search Algorithm" (CACM 1968).

import type { Steps } from '../steps.ts';
import type { PathBudget } from './path-budget.ts';
import { parseRegex, type RegexNode } from './regex-parser.ts';
import { JsonError } from './value.ts';

/** Limits the length of an expression, also after its repetitions have been written out. */
export const REGEX_SIZE_MAX = 10_000;
/** Compiling the test of a character costs as much as this many visits of states. */
const PATTERN_WORK = 1_000;
/** A Unicode property takes a tenth of a millisecond to compile, and `\w` has four of them. */
const PROPERTIES_MAX = 200;

interface State {
  readonly kind: 'character' | 'assertion' | 'fork' | 'accept';
  readonly pattern: RegExp | undefined;
  readonly next: State[];
  /** The last round in which the state was reached, so that no round follows it twice. */
  round: number;
}

/** Returns undefined for an invalid expression, which in Redis matches nothing. */
export function compileRegex(source: string, budget: PathBudget): Regex | undefined {
  checkSize(source.length);
  budget.charge(source.length);
  let propertyCount = 0;
  const chargePattern = (pattern: string) => {
    const count = pattern.match(/\\p\{/gi)?.length ?? 0;
    budget.charge(PATTERN_WORK * (1 + count));
    propertyCount += count;
    if (propertyCount > PROPERTIES_MAX) {
      throw new JsonError('ERR a regular expression has too many different Unicode classes');
    }
  };
  try {
    return new Regex(parseRegex(source, chargePattern), budget);
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}

export class Regex {
  readonly #accept = createState('accept', []);
  readonly #start: State;
  #size = 0;
  #round = 0;

  constructor(root: RegexNode, budget: PathBudget) {
    this.#start = this.#build(root, this.#accept);
    budget.charge(this.#size);
  }

  /** Returns whether the expression matches the whole text, or else any part of it. */
  *test(text: string, isWhole: boolean, budget: PathBudget): Steps<boolean> {
    let open = [this.#start];
    for (let at = 0; ; at += (text.codePointAt(at) as number) > 0xffff ? 2 : 1) {
      const round = ++this.#round;
      const advanced: State[] = [];
      let visits = 0;
      for (let state = open.pop(); state !== undefined; state = open.pop(), visits++) {
        if (state.round === round) continue;
        state.round = round;
        if (state.pattern !== undefined) {
          state.pattern.lastIndex = at;
          if (!state.pattern.test(text)) continue;
        }
        for (const next of state.next) (state.kind === 'character' ? advanced : open).push(next);
      }
      if (budget.spend(visits)) yield;
      const isAccepted = this.#accept.round === round;
      if (at === text.length || (isAccepted && !isWhole)) return isAccepted;
      if (!isWhole) advanced.push(this.#start);
      if (advanced.length === 0) return false;
      open = advanced;
    }
  }

  /** Returns the first state of a node, whose last states lead to `next`. */
  #build(node: RegexNode, next: State): State {
    checkSize(++this.#size);
    switch (node.kind) {
      case 'character':
      case 'assertion':
        return createState(node.kind, [next], node.pattern);
      case 'sequence':
        return node.nodes.reduceRight((rest, each) => this.#build(each, rest), next);
      case 'choice': {
        const branches = node.nodes.map((each) => this.#build(each, next));
        return branches.length === 1 ? (branches[0] as State) : createState('fork', branches);
      }
      case 'repeat': {
        let first = next;
        if (node.max === Number.POSITIVE_INFINITY) {
          first = createState('fork', [next]);
          first.next.push(this.#build(node.node, first));
        } else {
          for (let count = node.min; count < node.max; count++) {
            first = createState('fork', [this.#build(node.node, first), next]);
          }
        }
        for (let count = 0; count < node.min; count++) first = this.#build(node.node, first);
        return first;
      }
    }
  }
}

function createState(kind: State['kind'], next: State[], pattern?: RegExp): State {
  return { kind, pattern, next, round: 0 };
}

function checkSize(size: number): void {
  if (size <= REGEX_SIZE_MAX) return;
  throw new JsonError(
    `ERR a regular expression has more than ${REGEX_SIZE_MAX} parts, counting each repetition`,
  );
}
