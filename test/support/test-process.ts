// Loaded before every test file.
//
// Property tests draw the same examples in every run, so that only a change of the code can make
// `npm test` fail. To draw others:
//
//   KVORUM_PROPERTY_SEED=random npm test -- src/membership     or a number, to repeat a run

import hooks, { type HookCallbacks } from 'node:async_hooks';
import fc from 'fast-check';

const wanted = process.env.KVORUM_PROPERTY_SEED ?? '1';
if (wanted !== 'random') {
  const seed = Number(wanted);
  if (!Number.isInteger(seed)) {
    throw new Error(`KVORUM_PROPERTY_SEED is '${wanted}': give a whole number, or random.`);
  }
  fc.configureGlobal({ seed });
}

// node:test follows every promise, only to say in which test one was rejected that nobody awaits.
// That makes `await` fifty times as slow. Without it such a rejection fails the file.
const { createHook } = hooks;
hooks.createHook = (callbacks: HookCallbacks) => createHook({ ...callbacks, trackPromises: false });

// The compile cache is for test files. The programs that they start have their own, and many are
// written for one test.
delete process.env.NODE_COMPILE_CACHE;
