import { deepEqual, equal } from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { test } from 'node:test';

const SETUP = new URL('./test-process.ts', import.meta.url);
const TESTS = `
  import { equal } from 'node:assert/strict';
  import { test } from 'node:test';
  import { setImmediate as nextTick } from 'node:timers/promises';

  test('rejects', async () => {
    await nextTick();
    Promise.reject(new Error('unhandled'));
    await nextTick();
  });
  test('throws', async () => {
    setImmediate(() => { throw new Error('uncaught'); });
    await nextTick();
  });
  test('has untracked promises', () => {
    equal(Object.getOwnPropertySymbols(Promise.resolve()).length, 0);
  });
`;

test('promises are not tracked, and an uncaught error still fails its test', () => {
  const args = [`--import=${SETUP}`, '--test-reporter=tap', '--input-type=module'];
  const env = { ...process.env, NODE_TEST_CONTEXT: undefined };
  const { status, stdout } = spawnSync(process.execPath, args, { env, input: TESTS });
  const results = String(stdout).match(/^(not )?ok .*/gm);
  deepEqual(results, ['not ok 1 - rejects', 'not ok 2 - throws', 'ok 3 - has untracked promises']);
  equal(status, 1);
});

const RETAINING_TESTS = `
  import { equal } from 'node:assert/strict';
  import { test } from 'node:test';
  import { setImmediate as nextTick } from 'node:timers/promises';

  let reference;
  test('refers to an object', async (t) => {
    const cluster = {};
    reference = new WeakRef(cluster);
    t.after(() => void cluster);
    await t.test('in a subtest', () => void cluster);
  });
  test('follows', () => nextTick());
  test('finds the object collected', async () => {
    await nextTick();
    gc();
    equal(reference.deref(), undefined);
  });
`;

test('the subtests and hooks of a finished test keep no object alive', () => {
  const args = [`--import=${SETUP}`, '--expose-gc', '--input-type=module'];
  const env = { ...process.env, NODE_TEST_CONTEXT: undefined };
  const { status, stdout } = spawnSync(process.execPath, args, { env, input: RETAINING_TESTS });
  equal(status, 0, String(stdout));
});
