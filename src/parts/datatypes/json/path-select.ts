// Finds the values that a path selects. Where Redis and RFC 9535 disagree, this follows Redis:
//
// - A negative index before the start of an array selects the first element.
// - A filter on a scalar tests that scalar, so `$.price[?(@ < 10)]` can make a write conditional.
// - A comparison is true if any pair of values from its sides satisfies it. `!=` negates `==`.
// - `false` is less than `true`.

import { checkHeld } from '../command-memory.ts';
import type { Steps } from '../steps.ts';
import { PathBudget } from './path-budget.ts';
import type { Operator, Segment, Selector, Slice, Term, Test } from './path-parser.ts';
import { compileRegex, type Regex } from './regex.ts';
import { type Container, isContainer, isEqual, isNumber, type Json, sizeOf } from './value.ts';

/** A selected value and its place in the document. */
export interface Match {
  readonly value: Json;
  /** Undefined for the root. Its value is a container. */
  readonly parent: Match | undefined;
  /** The index or name of the value in its parent. */
  readonly key: string | number;
}

type Comparison = Extract<Test, { readonly kind: Operator }>;

/** Starting a test or a query costs as much as this many visits. */
const TEST_WORK = 4;

export function selectInSteps(
  segments: readonly Segment[],
  root: Json,
  budget = new PathBudget(),
): Steps<Match[]> {
  return new Selection(root, budget).follow(segments, root);
}

class Selection {
  readonly #root: Json;
  readonly #budget: PathBudget;
  /** The latest regular expression of each test, which may come from the document. */
  #regexes: Map<Test, { readonly source: string; readonly regex: Regex | undefined }> | undefined;

  constructor(root: Json, budget: PathBudget) {
    this.#root = root;
    this.#budget = budget;
  }

  *follow(segments: readonly Segment[], start: Json): Steps<Match[]> {
    let matches: Match[] = [{ value: start, parent: undefined, key: 0 }];
    for (const segment of segments) {
      if (matches.length === 0) break;
      const found: Match[] = [];
      for (const match of matches) yield* this.#applySegment(segment, match, found);
      matches = found;
    }
    return matches;
  }

  *#applySegment(segment: Segment, parent: Match, found: Match[]): Steps<void> {
    const { value } = parent;
    for (const selector of segment.selectors) {
      if (this.#budget.spend(1)) yield;
      const test = selector.kind === 'filter' ? selector.test : undefined;
      if (!isContainer(value)) {
        if (test && !segment.isDescendant && (yield* this.#passes(test, value))) found.push(parent);
        continue;
      }
      for (const [key, child] of candidatesOf(selector, value)) {
        if (this.#budget.spend(1)) yield;
        if (test && !(yield* this.#passes(test, child))) continue;
        checkHeld(found.push({ value: child, parent, key }));
      }
    }
    if (!segment.isDescendant || !isContainer(value)) return;
    for (const [key, child] of value.entries()) {
      if (this.#budget.spend(1)) yield;
      if (isContainer(child))
        yield* this.#applySegment(segment, { value: child, parent, key }, found);
    }
  }

  *#passes(test: Test, current: Json): Steps<boolean> {
    if (this.#budget.spend(TEST_WORK)) yield;
    switch (test.kind) {
      case 'or':
      case 'and': {
        const decisive = test.kind === 'or';
        for (const operand of test.tests) {
          if ((yield* this.#passes(operand, current)) === decisive) return decisive;
        }
        return !decisive;
      }
      case 'not':
        return !(yield* this.#passes(test.test, current));
      case 'exists':
        return (yield* this.#evaluate(test.term, current)).length > 0;
      default: {
        const isAnyMatch = yield* this.#matchesAnyPair(test, current);
        return test.kind === '!=' ? !isAnyMatch : isAnyMatch;
      }
    }
  }

  /** Whether a left and a right value satisfy the comparison. For `!=`, whether they are equal. */
  *#matchesAnyPair(test: Comparison, current: Json): Steps<boolean> {
    const { kind } = test;
    const lefts = yield* this.#evaluate(test.left, current);
    if (lefts.length === 0) return false;
    const rights = yield* this.#evaluate(test.right, current);
    for (const right of kind === 'in' ? elementsOf(rights) : rights) {
      for (const left of lefts) {
        if (this.#budget.spend(1)) yield;
        if (kind !== '=~' && kind !== 'match') {
          if (this.#compare(kind === '!=' || kind === 'in' ? '==' : kind, left, right)) return true;
        } else if (typeof left === 'string' && typeof right === 'string') {
          const regex = this.#compile(test, right);
          if (regex && (yield* regex.test(left, kind === 'match', this.#budget))) return true;
        }
      }
    }
    return false;
  }

  *#evaluate(term: Term, current: Json): Steps<Json[]> {
    if (term.kind === 'literal') return [term.value];
    if (this.#budget.spend(TEST_WORK)) yield;
    if (term.kind === 'query') {
      const matches = yield* this.follow(term.segments, term.isRelative ? current : this.#root);
      return matches.map(({ value }) => value);
    }
    const values = yield* this.#evaluate(term.argument, current);
    if (term.kind === 'count') return [BigInt(values.length)];
    const value = onlyValueOf(values);
    if (term.kind === 'value') return value === undefined ? [] : [value];
    if (isContainer(value)) return [BigInt(sizeOf(value))];
    if (typeof value !== 'string') return [];
    this.#budget.chargeText(value);
    return [BigInt(countCodePoints(value))];
  }

  #compare(operator: '==' | '<' | '<=' | '>' | '>=', left: Json, right: Json): boolean {
    if (operator === '<' || operator === '>') {
      return operator === '<' ? this.#order(left, right) < 0 : this.#order(left, right) > 0;
    }
    const isSame = isEqual(left, right, (a, b) => this.#order(a, b) === 0, this.#budget);
    if (operator === '==') return isSame;
    return isSame || this.#compare(operator === '<=' ? '<' : '>', left, right);
  }

  /** Returns the sign of the difference, or NaN if the values have no order. */
  #order(a: Json, b: Json): number {
    if (typeof a === 'string') this.#budget.chargeText(a);
    if (a === b) return 0;
    const isOrdered = isNumber(a) ? isNumber(b) : typeof a === typeof b && typeof a !== 'object';
    if (!isOrdered || a === null || b === null) return Number.NaN;
    return a < b ? -1 : Number(a > b);
  }

  #compile(test: Test, source: string): Regex | undefined {
    this.#budget.chargeText(source);
    const latest = this.#regexes?.get(test);
    if (latest?.source === source) return latest.regex;
    const regex = compileRegex(source, this.#budget);
    (this.#regexes ??= new Map()).set(test, { source, regex });
    return regex;
  }
}

type Child = readonly [key: string | number, value: Json];

/** Returns the children that a selector selects, or that its filter must test. */
function candidatesOf(selector: Selector, container: Container): Iterable<Child> {
  if (selector.kind === 'wildcard' || selector.kind === 'filter') return container.entries();
  if (selector.kind === 'name') {
    const child = Array.isArray(container) ? undefined : container.get(selector.name);
    return child === undefined ? [] : [[selector.name, child]];
  }
  if (!Array.isArray(container)) return [];
  if (selector.kind === 'slice') return sliceOf(container, selector);
  const index =
    selector.index < 0 ? Math.max(0, container.length + selector.index) : selector.index;
  return index < container.length ? [[index, container[index] as Json]] : [];
}

function* sliceOf(array: readonly Json[], { start, end, step }: Slice): Generator<Child, void> {
  if (step === 0) return;
  const lowest = step > 0 ? 0 : -1;
  const highest = lowest + array.length;
  const resolve = (bound: number) => {
    return Math.min(Math.max(bound < 0 ? array.length + bound : bound, lowest), highest);
  };
  const first = resolve(start ?? -step * Number.POSITIVE_INFINITY);
  const stop = resolve(end ?? step * Number.POSITIVE_INFINITY);
  for (let index = first; step > 0 ? index < stop : index > stop; index += step) {
    yield [index, array[index] as Json];
  }
}

function* elementsOf(values: readonly Json[]): Generator<Json, void> {
  for (const value of values) if (Array.isArray(value)) yield* value;
}

function onlyValueOf(values: readonly Json[]): Json | undefined {
  return values.length === 1 ? values[0] : undefined;
}

function countCodePoints(text: string): number {
  let count = 0;
  for (let at = 0; at < text.length; count++)
    at += (text.codePointAt(at) as number) > 0xffff ? 2 : 1;
  return count;
}
