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

/** Calls `act` immediately. An error that it throws rejects the promise. */
export function callAsPromise<Result>(act: () => MaybePromise<Result>): Promise<Result> {
  return new Promise((resolve) => resolve(act()));
}
