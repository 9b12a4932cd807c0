// Collects all errors of a configuration, so that people can correct them at once instead of one at
// each start. allOf() and eachOf() read independent parts, continue after an error, and throw
// everything that they found as one error. For a misspelt name, didYouMean() suggests the one that
// was probably meant.

import { KvorumError, lineOf } from '../base/errors.ts';

class Faults extends KvorumError {
  readonly all: readonly KvorumError[];

  constructor(all: readonly KvorumError[]) {
    const why = `${all.length} faults\n${all.map((each) => `  ${lineOf(each)}`).join('\n')}`;
    super('BAD_OPTION', why, 'Correct each of them.');
    this.all = all;
  }
}

/** The result of each function, under its name. Throws the errors of all of them. */
export function allOf<Result extends object>(
  readers: {
    readonly [Name in keyof Result]: () => Result[Name];
  },
): Result {
  const faults: KvorumError[] = [];
  const results = Object.entries<() => unknown>(readers).map(([name, read]) => {
    try {
      return [name, read()];
    } catch (error) {
      faults.push(...faultsIn(error));
      return [name, undefined];
    }
  });
  throwFaults(faults);
  return Object.fromEntries(results);
}

/** The results for a list, with the errors of all items. */
export function eachOf<Item, Result>(
  items: readonly Item[],
  read: (item: Item, index: number) => Result,
): Result[] {
  return Object.values(allOf(items.map((item, index) => () => read(item, index))));
}

/** The errors of the configuration in `error`; any other error is thrown again. */
export function faultsIn(error: unknown): readonly KvorumError[] {
  if (error instanceof Faults) return error.all;
  if (error instanceof KvorumError) return [error];
  throw error;
}

export function throwFaults(faults: readonly KvorumError[]): void {
  if (faults.length > 0) throw asOne(faults);
}

function asOne(faults: readonly KvorumError[]): KvorumError {
  const [first, ...others] = faults;
  return first !== undefined && others.length === 0 ? first : new Faults(faults);
}

/**
 * Combines errors in the order of the file, at most one for each location, because further ones
 * mostly follow from the first. `path` is that of the file.
 */
export function sorted(faults: readonly KvorumError[], path: string): KvorumError {
  const byPlace = new Map<string | number, KvorumError>();
  for (const fault of faults) {
    const place = lineIn(fault, path) ?? fault.message.split(/[\s:]/)[0] ?? '';
    if (!byPlace.has(place)) byPlace.set(place, fault);
  }
  const line = (fault: KvorumError) => lineIn(fault, path) ?? 0;
  return asOne([...byPlace.values()].sort((a, b) => line(a) - line(b)));
}

/** The line that a message names, as in kvorum.toml:12. */
function lineIn({ message }: KvorumError, path: string): number | undefined {
  const [, after = ''] = message.split(`${path}:`);
  return /^\d+/.test(after) ? Number.parseInt(after, 10) : undefined;
}

/** With two edits a word of four letters becomes another one: `port` is not `host`. */
const SHORT_WORD = 4;

/**
 * The nearest known name, if it differs by at most two edits or a third of its letters; a short one
 * by one edit.
 */
export function nearestName(typed: string, known: Iterable<string>): string | undefined {
  let nearest: string | undefined;
  const editsMost = typed.length <= SHORT_WORD ? 1 : Math.max(2, Math.floor(typed.length / 3));
  let nearestEdits = editsMost + 1;
  for (const name of known) {
    const edits = editsBetween(typed.toLowerCase(), name.toLowerCase());
    if (edits >= nearestEdits) continue;
    nearest = name;
    nearestEdits = edits;
  }
  return nearest;
}

/** A sentence for the `fix` of an error. It suggests the nearest name, or lists all of them. */
export function didYouMean(typed: string, known: readonly string[]): string {
  const nearest = nearestName(typed, known);
  if (nearest !== undefined) return `Did you mean ${nearest}?`;
  return `Known are: ${known.join(', ')}.`;
}

/** The Levenshtein distance, with a swap of two adjacent letters as one edit. */
function editsBetween(a: string, b: string): number {
  let before: number[] = [];
  let previous = Array.from({ length: b.length + 1 }, (_, i) => i);
  for (let i = 1; i <= a.length; i++) {
    const row = [i];
    for (let j = 1; j <= b.length; j++) {
      const replaced = (previous[j - 1] as number) + (a[i - 1] === b[j - 1] ? 0 : 1);
      let edits = Math.min(replaced, (previous[j] as number) + 1, (row[j - 1] as number) + 1);
      const isSwap = i > 1 && j > 1 && a[i - 1] === b[j - 2] && a[i - 2] === b[j - 1];
      if (isSwap) edits = Math.min(edits, (before[j - 2] as number) + 1);
      row.push(edits);
    }
    before = previous;
    previous = row;
  }
  return previous[b.length] as number;
}
