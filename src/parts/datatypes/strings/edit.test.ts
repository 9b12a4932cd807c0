import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { casesOf } from '../../../../test/support/inputs/test-repeats.ts';
import { EDIT_NAMES, type Edit, evaluateEdit, validateEdit } from './edit.ts';
import { formatLongDouble, parseLongDouble, sumOf } from './long-double.ts';

const edit = (name: Edit['name'], ...words: string[]): Edit => {
  return { kind: 'edit', name, words: words.map((word) => Buffer.from(word, 'latin1')) };
};

const word = fc.constantFrom('0', '1', '-1', '7', '200', 'x', '', 'u8', '#2', 'set', 'get', 'nx');
const anyEdit = fc
  .tuple(fc.constantFrom(...EDIT_NAMES), fc.array(word, { maxLength: 5 }))
  .map(([name, words]) => edit(name, ...words));
const anyBefore = fc.option(
  fc.record({ value: fc.uint8Array({ maxLength: 9 }).map(Buffer.from), expiresAt: fc.nat(9) }),
  { nil: undefined },
);

test('an Edit does not mutate the previous value and reports the correct new length', async () => {
  await fc.assert(
    fc.property(anyEdit, anyBefore, (each, before) => {
      const copy = before && Buffer.from(before.value);
      const { next, answer } = evaluateEdit(each, before);
      if (next !== undefined && next !== 'deleted') assert.equal(next.make().length, next.length);
      assert.deepEqual(before?.value, copy);
      assert.deepEqual(evaluateEdit(each, before).answer, answer);
    }),
    casesOf(1_000),
  );
});

test('an Edit is rejected before sending only if it is invalid for every value', async () => {
  await fc.assert(
    fc.property(anyEdit, anyBefore, (each, before) => {
      const refusal = validateEdit(each);
      if (refusal !== undefined) assert.deepEqual(evaluateEdit(each, before).answer, refusal);
    }),
    casesOf(1_000),
  );
});

test('a long value is not allocated before its size has been checked', () => {
  const { next, answer } = evaluateEdit(edit('set-range', '400000000', 'x'), undefined);
  assert.equal(answer, 400_000_001);
  assert.equal(typeof next === 'object' && next.length, 400_000_001);
});

/** Expected sums, taken from redis-server 7.0.15 on x86-64. */
const SUMS: readonly (readonly [string, string, string | undefined])[] = [
  ['10.5', '0.1', '10.6'],
  ['3.0', '1.000000000000000005', '4.00000000000000001'],
  ['0', '0x1p-3', '0.125'],
  ['0', '1e20', '100000000000000000000'],
  ['0', '1e-18', '0'],
  ['-0.5', '0.5', '0'],
  ['1e4932', '0', undefined],
];

test('numbers have 64 significant bits and 17 digits after the point', () => {
  for (const [a, b, text] of SUMS) {
    const [x, y] = [parseLongDouble(a), parseLongDouble(b)];
    assert.ok(x !== undefined && y !== undefined);
    const sum = sumOf(x, y);
    assert.ok(sum !== 'infinite');
    if (text !== undefined) assert.equal(formatLongDouble(sum), text);
  }
  for (const text of ['', 'x', ' 1', '1 ', 'nan', '1e4933', '1e-5000', '.', '1e999999999']) {
    assert.equal(parseLongDouble(text), undefined, text);
  }
});
