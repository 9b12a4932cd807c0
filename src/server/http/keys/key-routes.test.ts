import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import { parseRange } from './key-routes.ts';

const TAG = '"t"';
const WHOLE = undefined;

const CASES: readonly [range: string | undefined, wanted: unknown][] = [
  [undefined, WHOLE],
  ['bytes=0-0', { from: 0, end: 1 }],
  ['bytes=2-5', { from: 2, end: 6 }],
  ['Bytes=2-5', { from: 2, end: 6 }],
  ['bytes=2-', { from: 2, end: 10 }],
  ['bytes=2-99', { from: 2, end: 10 }],
  ['bytes=-3', { from: 7, end: 10 }],
  ['bytes=-30', { from: 0, end: 10 }],
  ['bytes=-0', 'unsatisfiable'],
  ['bytes=10-', 'unsatisfiable'],
  ['bytes=5-2', WHOLE],
  ['bytes=-', WHOLE],
  ['bytes=0-1,4-5', WHOLE],
  ['lines=0-1', WHOLE],
  ['bytes=a-b', WHOLE],
];

for (const [range, wanted] of CASES) {
  test(`parses ${range} for 10 bytes`, () => deepEqual(parseRange({ range }, TAG, 10), wanted));
}

test('no range of an empty value is satisfiable', () => {
  deepEqual(parseRange({ range: 'bytes=0-' }, TAG, 0), 'unsatisfiable');
  deepEqual(parseRange({ range: 'bytes=-5' }, TAG, 0), 'unsatisfiable');
});

test('If-Range returns the range if the tag matches, and otherwise the whole value', () => {
  deepEqual(parseRange({ range: 'bytes=1-', 'if-range': TAG }, TAG, 3), { from: 1, end: 3 });
  deepEqual(parseRange({ range: 'bytes=1-', 'if-range': '"old"' }, TAG, 3), WHOLE);
});
