import assert from 'node:assert/strict';
import { test } from 'node:test';
import { collectRanges, finish, HELD_ELEMENTS_MAX, STEP_ELEMENTS, sortInSteps } from './steps.ts';

const scattered = (count: number) => Array.from({ length: count }, (_, at) => (at * 7919) % 1009);
const ascending = (a: number, b: number) => a - b;

test('a long sort pauses, and a short one does not', () => {
  const items = scattered(5 * STEP_ELEMENTS + 1);
  assert.deepEqual(finish(sortInSteps(items, ascending)), items.toSorted(ascending));
  assert.ok([...sortInSteps(items, ascending)].length > 5);
  assert.equal([...sortInSteps(scattered(STEP_ELEMENTS), ascending)].length, 0);
});

test('a command cannot hold more elements than the limit', () => {
  const batch = scattered(STEP_ELEMENTS);
  const collecting = collectRanges(2 * HELD_ELEMENTS_MAX, () => batch);
  assert.throws(() => finish(collecting), { code: 'VALUE_TOO_LARGE' });
});
