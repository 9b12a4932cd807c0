import { match } from 'node:assert/strict';
import { test } from 'node:test';
import { formatDateTime } from './formatting.ts';

test('a time beyond the range of dates is shown as later than the last date', () => {
  match(formatDateTime(Date.UTC(2030, 0, 15)), /^1[45] Jan 2030, /);
  match(formatDateTime(8.64e15), /^1[23] Sept? 275760, /);
  match(formatDateTime(8.64e15 + 1), /^After 1[23] Sept? 275760, /);
  match(formatDateTime(Number.MAX_SAFE_INTEGER), /^After /);
});
