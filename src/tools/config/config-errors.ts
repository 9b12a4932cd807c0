// Collects all errors of a configuration, so that users can correct them together instead of one
// per start. allOf() and eachOf() parse independent parts, continue after an error, and throw all
// errors as one. didYouMean() suggests a correction for a misspelt name.

import { formatErrorWithFix, KvorumError } from '../../base/errors.ts';

class ConfigErrors extends KvorumError {
  readonly all: readonly KvorumError[];

  constructor(all: readonly KvorumError[]) {
    const lines = all.map((each) => `  ${formatErrorWithFix(each)}`);
    const why = `${all.length} faults\n${lines.join('\n')}`;
    super('BAD_OPTION', why, 'Correct each of them.');
    this.all = all;
  }
}

/**
 * Runs every reader and returns the results under the readers' names. Throws the errors of all
 * failed readers together.
 */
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
      faults.push(...unwrapErrors(error));
      return [name, undefined];
    }
  });
  throwIfAny(faults);
  return Object.fromEntries(results);
}

/** Maps a list with `read`. Throws the errors of all failed items together. */
export function eachOf<Item, Result>(
  items: readonly Item[],
  read: (item: Item, index: number) => Result,
): Result[] {
  return Object.values(allOf(items.map((item, index) => () => read(item, index))));
}

/** Returns the configuration errors contained in `error`. Rethrows any other error. */
export function unwrapErrors(error: unknown): readonly KvorumError[] {
  if (error instanceof ConfigErrors) return error.all;
  if (error instanceof KvorumError) return [error];
  throw error;
}

export function throwIfAny(faults: readonly KvorumError[]): void {
  if (faults.length > 0) throw combineErrors(faults);
}

function combineErrors(faults: readonly KvorumError[]): KvorumError {
  const [first, ...others] = faults;
  return first !== undefined && others.length === 0 ? first : new ConfigErrors(faults);
}

/**
 * Combines errors in file order, keeping only the first per location because further errors usually
 * follow from it. `path` is the path of the configuration file.
 */
export function combineInFileOrder(faults: readonly KvorumError[], path: string): KvorumError {
  const byLocation = new Map<string | number, KvorumError>();
  for (const fault of faults) {
    const location = parseLineNumber(fault, path) ?? fault.message.split(/[\s:]/)[0] ?? '';
    if (!byLocation.has(location)) byLocation.set(location, fault);
  }
  const line = (fault: KvorumError) => parseLineNumber(fault, path) ?? 0;
  return combineErrors([...byLocation.values()].sort((a, b) => line(a) - line(b)));
}

/** Returns the line number in an error message, as in kvorum.toml:12. */
function parseLineNumber({ message }: KvorumError, path: string): number | undefined {
  const [, after = ''] = message.split(`${path}:`);
  return /^\d+/.test(after) ? Number.parseInt(after, 10) : undefined;
}

/**
 * Words up to this length allow only one edit, because two edits make a different word: `port` is
 * not `host`.
 */
const SHORT_WORD = 4;

/**
 * Returns the nearest known name if it differs by at most two edits or a third of its letters, or
 * by one edit for a short name.
 */
export function nearestName(typed: string, known: Iterable<string>): string | undefined {
  let nearest: string | undefined;
  const editsMax = typed.length <= SHORT_WORD ? 1 : Math.max(2, Math.floor(typed.length / 3));
  let nearestEdits = editsMax + 1;
  for (const name of known) {
    const edits = editDistance(typed.toLowerCase(), name.toLowerCase());
    if (edits >= nearestEdits) continue;
    nearest = name;
    nearestEdits = edits;
  }
  return nearest;
}

/**
 * Returns a sentence for an error's `fix` that suggests the nearest name, or lists all known names.
 */
export function didYouMean(typed: string, known: readonly string[]): string {
  const nearest = nearestName(typed, known);
  if (nearest !== undefined) return `Did you mean ${nearest}?`;
  return `Valid names: ${known.join(', ')}.`;
}

/** Returns the Levenshtein distance, counting a swap of two adjacent letters as one edit. */
function editDistance(a: string, b: string): number {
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
