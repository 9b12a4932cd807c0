// Long operations run in steps, between which the caller may let the node do other work. Otherwise
// a union of large sets would silence the leader for so long that its followers replace it. An
// operation on few elements is a single step, and never yields.

import { checkHeld } from './command-memory.ts';
import { PAGE_NOT_LOADED } from './tree/pages.ts';

export type Steps<Result> = Generator<void, Result, void>;

/** The result itself if it takes a single step, because a generator costs more than such a step. */
export type MaybeSteps<Result> = Result | Steps<Result>;

/** A step handles this many elements, which takes a few milliseconds. */
export const STEP_ELEMENTS = 1024;

const GENERATOR_PROTOTYPE: object = Object.getPrototypeOf(stepsOf.prototype);

export function isSteps<Result>(result: MaybeSteps<Result>): result is Steps<Result> {
  return Object.prototype.isPrototypeOf.call(GENERATOR_PROTOTYPE, result as object);
}

export function* stepsOf<Result>(result: MaybeSteps<Result>): Steps<Result> {
  return isSteps(result) ? yield* result : result;
}

/** Calls `act` with the result: immediately, or after its last step. */
export function afterSteps<Result, Next>(
  result: MaybeSteps<Result>,
  act: (result: Result) => MaybeSteps<Next>,
): MaybeSteps<Next> {
  return isSteps(result) ? actAfter(result, act) : act(result);
}

function* actAfter<Result, Next>(
  steps: Steps<Result>,
  act: (result: Result) => MaybeSteps<Next>,
): Steps<Next> {
  return yield* stepsOf(act(yield* steps));
}

/** Runs all steps at once. */
export function finish<Result>(steps: Steps<Result>): Result {
  for (;;) {
    const step = steps.next();
    if (step.done) return step.value;
  }
}

/**
 * Visits the indexes below `count`, until a visit returns `stop`. If a page is not in memory, the
 * command will run again from its start. As many further indexes as have been visited are then
 * tried too, only to load their pages, so that all runs together take linear time.
 */
export function* forEachIndex(
  count: number,
  visit: (index: number) => Steps<unknown>,
): Steps<void> {
  let end = count;
  let isIncomplete = false;
  for (let index = 0; index < end; index++) {
    try {
      if ((yield* visit(index)) === 'stop') break;
    } catch (error) {
      // After an interrupted edit, further errors mean nothing.
      if (isIncomplete) continue;
      if (error !== PAGE_NOT_LOADED) throw error;
      isIncomplete = true;
      end = Math.min(count, 2 * (index + 1));
    }
  }
  if (isIncomplete) throw PAGE_NOT_LOADED;
}

/**
 * Visits the indexes below `count` in consecutive ranges, until `visit` returns `stop`. A visit may
 * itself take steps.
 */
export function forEachRange(
  count: number,
  visit: (start: number, end: number) => unknown,
): Steps<void> {
  return forEachIndex(Math.ceil(count / STEP_ELEMENTS), function* (step) {
    if (step > 0) yield;
    const result = visit(step * STEP_ELEMENTS, Math.min(count, (step + 1) * STEP_ELEMENTS));
    return isSteps(result) ? yield* result : result;
  });
}

/** Passes the items to `count` in batches, and returns the sum of its results. */
export function* sumOverBatches<Item>(
  items: readonly Item[],
  count: (batch: readonly Item[]) => number,
): Steps<number> {
  if (items.length <= STEP_ELEMENTS) return count(items);
  let sum = 0;
  yield* forEachRange(items.length, (start, end) => (sum += count(items.slice(start, end))));
  return sum;
}

/** Like sumOverBatches(), for a method of `target`. */
export function applyInBatches<Target, Item>(
  target: Target,
  method: (this: Target, batch: readonly Item[]) => number,
  items: readonly Item[],
): MaybeSteps<number> {
  if (items.length <= STEP_ELEMENTS) return method.call(target, items);
  return sumOverBatches(items, method.bind(target));
}

/** Passes the items to `convert` in batches, and concatenates its results. */
export function mapBatches<Item, Result>(
  items: readonly Item[],
  convert: (batch: readonly Item[]) => Result[],
): MaybeSteps<Result[]> {
  if (items.length <= STEP_ELEMENTS) return convert(items);
  const results: Result[] = [];
  const steps = forEachRange(items.length, (start, end) => {
    results.push(...convert(items.slice(start, end)));
  });
  return actAfter(steps, () => results);
}

/** Like Array.map(), in steps. */
export function mapInSteps<Item, Result>(
  items: readonly Item[],
  convert: (item: Item) => Result,
): Steps<Result[]> {
  return stepsOf(mapBatches(items, (batch) => batch.map(convert)));
}

/** Concatenates what `itemsOf` returns for consecutive ranges of the indexes below `count`. */
export function* collectRanges<Item>(
  count: number,
  itemsOf: (start: number, end: number) => MaybeSteps<readonly Item[]>,
): Steps<Item[]> {
  if (count > 0 && count <= STEP_ELEMENTS) {
    const result = itemsOf(0, count);
    const only = isSteps(result) ? yield* result : result;
    checkHeld(only.length);
    return only.slice();
  }
  const items: Item[] = [];
  yield* forEachRange(count, (start, end) => {
    return afterSteps(itemsOf(start, end), (range) => checkHeld(items.push(...range)));
  });
  return items;
}

/** Like collectRanges(), but returns the items of a single range at once. */
export function readRanges<Item>(
  count: number,
  itemsOf: (start: number, end: number) => Item[],
): MaybeSteps<Item[]> {
  return count <= STEP_ELEMENTS ? itemsOf(0, count) : collectRanges(count, itemsOf);
}

/** Returns a sorted copy. This is a merge sort, since the built-in sort cannot pause. */
export function* sortInSteps<Item>(
  items: readonly Item[],
  compare: (a: Item, b: Item) => number,
): Steps<Item[]> {
  if (items.length <= STEP_ELEMENTS) return items.toSorted(compare);
  const left = yield* sortInSteps(items.slice(0, items.length >> 1), compare);
  const right = yield* sortInSteps(items.slice(left.length), compare);
  const merged: Item[] = [];
  for (let l = 0, r = 0; merged.length < items.length;) {
    if (merged.length % STEP_ELEMENTS === 0) yield;
    const isLeft = r === right.length || (l < left.length && compare(left[l]!, right[r]!) <= 0);
    merged.push(isLeft ? left[l++]! : right[r++]!);
  }
  return merged;
}
