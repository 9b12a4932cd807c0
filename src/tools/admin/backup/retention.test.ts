import { deepEqual, equal, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { expectCode } from '../../../../test/support/inputs/test-fuzz.ts';
import { parseRetentionRules, type RestorePoint, selectExpired } from './retention.ts';

const MINUTE_MS = 60_000;
const RETENTION = { rules: parseRetentionRules('all:10m,10m:1h,1h:5h') };

/** Adds a point at each of the minutes, and returns the minutes of the points that stay. */
function thin(minutes: Iterable<number>, initial: RestorePoint[] = []): number[] {
  let points = initial;
  for (const minute of minutes) {
    points.push({ atMs: minute * MINUTE_MS, isPeriodic: true });
    const expired = selectExpired(points, RETENTION);
    points = points.filter((point) => !expired.includes(point));
  }
  return points.map(({ atMs }) => atMs / MINUTE_MS);
}

test('each time in a period has a point at most one interval before it', () => {
  const kept = thin(Array(1_000).keys());
  for (let age = 0; age <= 300; age++) {
    const distance = 999 - age - (kept.findLast((minute) => minute <= 999 - age) ?? 0);
    ok(distance < (age <= 10 ? 1 : age <= 60 ? 10 : 60), `${distance} minutes at age ${age}`);
  }
  equal(kept.length, 22);
});

test('rules remove neither a single backup, nor the last point before an outage', () => {
  deepEqual(thin([1, 2, 3, 9_000, 9_001], [{ atMs: 0, isPeriodic: false }]), [0, 3, 9_000, 9_001]);
});

test('a rule may be only a period, and may have weeks, months and years', () => {
  deepEqual(parseRetentionRules('4w'), parseRetentionRules('all:28d'));
  deepEqual(parseRetentionRules('1w:2mo, 1mo:1 year'), parseRetentionRules('7d:62d,31d:366d'));
});

test('bad rules are explained', async () => {
  for (const text of ['', 'all', ':1h', '1h:2h:3h', '7d:1h', 'all:7', 'all:1d,']) {
    throws(() => parseRetentionRules(text), { code: 'BAD_OPTION' }, text);
  }
  const texts = fc.string({ unit: fc.constantFrom('all', '1h', '7d', ':', ',', '0', ' ') });
  await fc.assert(
    fc.property(texts, (text) => {
      try {
        ok(parseRetentionRules(text).every(({ periodMs }) => periodMs > 0));
      } catch (error) {
        expectCode(error, ['BAD_OPTION']);
      }
    }),
  );
});
