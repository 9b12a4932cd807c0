// A value that is usually available immediately and only sometimes asynchronously. Always creating
// a promise would cost a request more than the work that it waits for.

export type MaybePromise<T> = T | Promise<T>;

/** Calls `act` with the value: immediately, or once the promise resolves. */
export function thenOrNow<T, Result>(
  value: MaybePromise<T>,
  act: (value: T) => MaybePromise<Result>,
): MaybePromise<Result> {
  return value instanceof Promise ? value.then(act) : act(value);
}

/** Like map(), but awaits each result that is a promise before it takes the next item. */
export function mapInTurn<T, Result>(
  items: readonly T[],
  act: (item: T) => MaybePromise<Result>,
  results: Result[] = [],
): MaybePromise<Result[]> {
  while (results.length < items.length) {
    const result = act(items[results.length] as T);
    if (result instanceof Promise) {
      return result.then((later) => {
        results.push(later);
        return mapInTurn(items, act, results);
      });
    }
    results.push(result);
  }
  return results;
}

/** Like some(), but awaits each result that is a promise before it takes the next item. */
export function someInTurn<T>(
  items: readonly T[],
  holds: (item: T) => MaybePromise<boolean>,
  from = 0,
): MaybePromise<boolean> {
  for (let at = from; at < items.length; at++) {
    const result = holds(items[at] as T);
    if (result instanceof Promise) {
      return result.then((later) => later || someInTurn(items, holds, at + 1));
    }
    if (result) return true;
  }
  return false;
}
