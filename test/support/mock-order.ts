// node:test restores mocks in the order of their creation. A method that a test has mocked twice
// would therefore keep its first mock, in all later test files of the process.

import type { MockTracker } from 'node:test';

interface Restorable {
  restore(): void;
}

/** Changes all trackers of this process, of which `tracker` is any instance. */
export function restoreMocksInReverse(tracker: MockTracker): void {
  const prototype = Object.getPrototypeOf(tracker);
  const { method, reset } = prototype;
  const newestFirst = new WeakMap<MockTracker, Restorable[]>();
  prototype.method = function (this: MockTracker, ...args: unknown[]) {
    const mocked = method.apply(this, args);
    newestFirst.set(this, [mocked.mock, ...(newestFirst.get(this) ?? [])]);
    return mocked;
  };
  prototype.reset = function (this: MockTracker) {
    reset.call(this);
    for (const each of newestFirst.get(this) ?? []) each.restore();
    newestFirst.delete(this);
  };
}
