import assert from 'node:assert/strict';
import { test } from 'node:test';
import { fitCommandsToMemory } from './command-memory.ts';
import { collectRanges, finish, STEP_ELEMENTS, sortInSteps } from './steps.ts';

const scattered = (count: number) => Array.from({ length: count }, (_, at) => (at * 7919) % 1009);
const ascending = (a: number, b: number) => a - b;

test('a long sort pauses, and a short one does not', () => {
  const items = scattered(5 * STEP_ELEMENTS + 1);
  assert.deepEqual(finish(sortInSteps(items, ascending)), items.toSorted(ascending));
  assert.ok([...sortInSteps(items, ascending)].length > 5);
  assert.equal([...sortInSteps(scattered(STEP_ELEMENTS), ascending)].length, 0);
});

test('a command cannot hold more elements than the memory setting allows', (t) => {
  t.after(() => fitCommandsToMemory(Number.POSITIVE_INFINITY));
  const batch = scattered(STEP_ELEMENTS);
  const collect = () => finish(collectRanges(200 * STEP_ELEMENTS, () => batch));
  assert.equal(collect().length, 200 * STEP_ELEMENTS);
  fitCommandsToMemory(64 * 1024 * 1024);
  assert.throws(collect, { code: 'VALUE_TOO_LARGE' });
});
