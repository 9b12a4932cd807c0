// This setup module is loaded before every test file.
//
// Property tests generate the same examples in every run, so that only a code change can make `npm
// test` fail. To generate different examples:
//
//   KVORUM_PROPERTY_SEED=random npm test -- src/dynamo/membership     or a number, to repeat a run

import { createHook } from 'node:async_hooks';
import { afterEach, mock, type TestContext } from 'node:test';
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

// Tracking promises too would make `await` fifty times slower.
createHook({
  init(_asyncId, type, _triggerAsyncId, resource) {
    if (type === 'Test') trackTest(resource);
  },
  trackPromises: false,
}).enable();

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
