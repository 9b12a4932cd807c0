// How the margin changes with the number of postponed expiries.

import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { ExpirySchedule, MANY_POSTPONED } from './expiry-schedule.ts';

const itemOf = (name: number | string) => ({ keyspace: '0', key: Buffer.from(String(name)) });

test('the full margin returns with fewer expiries, and stays after a missed deadline', (t) => {
  let nowMs = 0;
  const schedule = new ExpirySchedule(30_000, () => nowMs);
  t.after(() => schedule.close());
  const countNear = () => {
    schedule.adjustMargin();
    return schedule.listNear().length;
  };
  for (let index = 0; index < MANY_POSTPONED; index++) schedule.add([itemOf(index)], 1_000);
  schedule.add([itemOf('later')], 40_000);
  nowMs = 20_000;
  equal(countNear(), 0);
  schedule.remove(itemOf(0));
  equal(countNear(), 1);
  schedule.add([itemOf(0)], 1_000);
  equal(countNear(), 0);

  // The short margin leaves the same room for differences between clocks.
  nowMs = 37_001;
  equal(schedule.isOverdue, true);
  schedule.remove(itemOf('later'));
  schedule.add([itemOf('later')], 60_000);
  schedule.keepFullMargin();
  equal(countNear(), 1);
});
