import { equal, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { expectCode, mutants } from '../../../test/support/inputs/test-fuzz.ts';
import { parseRestoreTime } from './select-backup.ts';

const NOW_MS = Date.UTC(2026, 10, 20, 14, 5);
const TIMES = {
  '2026-11-20T14:05:00Z': NOW_MS,
  '2026-11-20 15:05:00.250 +01:00': NOW_MS + 250,
  '2026-11-20T09:05-0500': NOW_MS,
  '2026-11-20 14:05': new Date(2026, 10, 20, 14, 5).getTime(),
  '10m ago': NOW_MS - 600_000,
  '2 hours ago': NOW_MS - 7_200_000,
};

test('a time has a zone, is local, or is relative', () => {
  for (const [text, ms] of Object.entries(TIMES)) equal(parseRestoreTime(text, NOW_MS), ms, text);
});

test('an incomplete or impossible time is rejected', () => {
  for (const text of [
    '',
    '14:05',
    '2026-11-20',
    '2026-02-30 10:00',
    '2026-11-20 25:00',
    '5',
    '5 ago',
  ]) {
    throws(() => parseRestoreTime(text, NOW_MS), { code: 'BAD_OPTION' }, text);
  }
  fc.assert(
    fc.property(mutants(Object.keys(TIMES).map((text) => Buffer.from(text))), (bytes) => {
      try {
        ok(new Date(parseRestoreTime(String(bytes), NOW_MS)).toISOString());
      } catch (error) {
        expectCode(error, ['BAD_OPTION']);
      }
    }),
  );
});
