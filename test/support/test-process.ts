// This setup module is loaded before every test file.
//
// Property tests generate the same examples in every run, so that only a code change can make `npm
// test` fail. To generate different examples:
//
//   KVORUM_PROPERTY_SEED=random npm test -- src/dynamo/membership     or a number, to repeat a run

import hooks, { type HookCallbacks } from 'node:async_hooks';
import type { TestContext } from 'node:test';
import * as fc from 'fast-check';
import { releaseFinishedTests, trackTest } from './finished-tests.ts';
import { checkInternalErrors, watchChildProcesses } from './internal-errors/internal-errors.ts';
import { restoreMocksInReverse } from './mock-order.ts';

const wanted = process.env.KVORUM_PROPERTY_SEED ?? '1';
if (wanted !== 'random') {
  const seed = Number(wanted);
  if (!Number.isInteger(seed)) {
    throw new Error(`KVORUM_PROPERTY_SEED must be an integer or 'random', but is '${wanted}'.`);
  }
  fc.configureGlobal({ seed });
}

// node:test tracks every promise and callback only to attribute uncaught errors to a test, which
// makes `await` fifty times slower. This hook tracks only the tests themselves. node:test reads
// createHook when it is loaded, so no module that this file imports may import it.
const { createHook } = hooks;
hooks.createHook = ({ init }: HookCallbacks) => {
  return createHook({
    init(asyncId, type, triggerAsyncId, resource) {
      if (type !== 'Test') return;
      trackTest(resource);
      init?.(asyncId, type, triggerAsyncId, resource);
    },
    trackPromises: false,
  });
};
const { afterEach, mock } = process.getBuiltinModule('node:test');
hooks.createHook = createHook;

restoreMocksInReverse(mock);
afterEach(releaseFinishedTests);

const uncaught: unknown[] = [];
process.on('unhandledRejection', (error) => uncaught.push(error));
process.on('uncaughtExceptionMonitor', (error) => uncaught.push(error));

// Child processes must not inherit the test files' compile cache, because they have their own cache
// and many are written for a single test.
delete process.env.NODE_COMPILE_CACHE;

// A warm-up would add seconds to each start of a node. test/cluster/warm-up.long.test.ts has one.
process.env.SKIP_KVORUM_WARM_UP = '1';

// An internal error in a node's log fails the test, and so does an uncaught error. The check is the
// test's last hook, so that it covers the stopping of nodes too.
watchChildProcesses();
afterEach((context) => {
  const t = context as TestContext;
  t.after(() => {
    const errors = uncaught.splice(0);
    checkInternalErrors(t);
    if (errors.length > 0) throw errors[0];
  });
});
