import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { isOverdue } from './backup-age.ts';

const MINUTE = 60_000;
const DAY = 1_440 * MINUTE;
const BACKUP = { number: 1, location: '/backups', keys: 1, bytes: 1, tookMs: 0, atMs: 0 };

test('a single backup is overdue after more than a day', () => {
  equal(isOverdue(BACKUP, DAY), false);
  equal(isOverdue(BACKUP, 2 * DAY), true);
});

test('a restore point is overdue after two intervals and ten minutes', () => {
  equal(isOverdue({ ...BACKUP, everyMs: MINUTE }, 12 * MINUTE), false);
  equal(isOverdue({ ...BACKUP, everyMs: MINUTE }, 13 * MINUTE), true);
  equal(isOverdue({ ...BACKUP, everyMs: 7 * DAY }, 6 * DAY), false);
});
