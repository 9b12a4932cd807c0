import { equal, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { expectCode, mutants } from '../../../../test/support/inputs/test-fuzz.ts';
import { parseRestoreTime } from './restore-time.ts';

const NOW_MS = Date.UTC(2026, 10, 20, 14, 5);
const LOCAL_MS = new Date(2026, 10, 20, 14, 5).getTime();
const TIMES = {
  '2026-11-20T14:05:00Z': NOW_MS,
  '2026-11-20 15:05:00.250 +01:00': NOW_MS + 250,
  '2026-11-20T09:05-0500': NOW_MS,
  '2026-11-20 14:05': LOCAL_MS,
  '20 Nov 2026, 14:05:00': LOCAL_MS,
  '3 Sept 2026, 09:00:00': new Date(2026, 8, 3, 9).getTime(),
  '20 Nov 2026 14:05:00.123': LOCAL_MS + 123,
  '2026/11/20 14:05:00': LOCAL_MS,
  '2026-11-20 14:05:00,5': LOCAL_MS + 500,
  'Nov 20, 2026, 2:05:00\u202fPM': LOCAL_MS,
  'Nov 20 14:05:00': LOCAL_MS,
  'Dec  3 14:05:00': new Date(2025, 11, 3, 14, 5).getTime(),
  ' 2026-11-20 14:05:00 UTC\n': NOW_MS,
  '2026-11-20 16:05:00.000123+02': NOW_MS,
  '2026-11-20 19:35:00 +0530 IST': NOW_MS,
  '20261120T140500Z': NOW_MS,
  'Fri 2026-11-20 15:05:00 CET': NOW_MS,
  'Fri, 20 Nov 2026 14:05:00 GMT': NOW_MS,
  'Fri Nov 20 02:05:00 PM UTC 2026': NOW_MS,
  'Fri 20 Nov 14:05:00 GMT 2026': NOW_MS,
  'Sat Nov 21 12:05:00 AM AEST 2026': NOW_MS,
  'Fri Nov 20 06:05:00 2026 -0800': NOW_MS,
  'Fri Nov 20 2026 15:05:00 GMT+0100 (Central European Standard Time)': NOW_MS,
  '[20/Nov/2026:14:05:00 +0000]': NOW_MS,
  [NOW_MS / 1_000]: NOW_MS,
  [`${NOW_MS / 1_000}.250999`]: NOW_MS + 250,
  [NOW_MS + 7]: NOW_MS + 7,
  [`${NOW_MS}000000`]: NOW_MS,
  '1h30m ago': NOW_MS - 5_400_000,
  '10m ago': NOW_MS - 600_000,
  '2 hours ago': NOW_MS - 7_200_000,
};

test('a time has a zone, is local, or is relative', () => {
  for (const [text, ms] of Object.entries(TIMES)) equal(parseRestoreTime(text, NOW_MS), ms, text);
});

test('an incomplete, ambiguous or impossible time is rejected', async () => {
  for (const text of [
    '',
    '14:05',
    '2026-11-20',
    '2026-02-30 10:00',
    '2026-11-20 25:00',
    '03/04/2026 10:00',
    '2026-11-20 14:05 CST',
    '2026-11-20 14:05 AM',
    '20 Nof 2026 14:05',
    '20261120140500',
    '5',
    '5 ago',
  ]) {
    throws(() => parseRestoreTime(text, NOW_MS), { code: 'BAD_OPTION' }, text);
  }
  await fc.assert(
    fc.property(mutants(Object.keys(TIMES).map((text) => Buffer.from(text))), (bytes) => {
      try {
        ok(new Date(parseRestoreTime(String(bytes), NOW_MS)).toISOString());
      } catch (error) {
        expectCode(error, ['BAD_OPTION']);
      }
    }),
  );
});
