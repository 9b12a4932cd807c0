import { equal, ok } from 'node:assert/strict';
import { it } from 'node:test';
import { FailedLogins } from './failed-logins.ts';

it('an address that guesses passwords waits ever longer; other addresses do not wait', () => {
  const failed = new FailedLogins();
  let nowMs = 0;
  for (let tries = 0; tries < 100; tries++) {
    nowMs += failed.reserveCheck('10.0.0.1', nowMs) ?? 0;
    failed.add('10.0.0.1', nowMs);
  }
  ok(nowMs > 150_000, `100 passwords in ${nowMs} ms`);
  equal(failed.reserveCheck('10.0.0.2', nowMs), 0);
});

it('concurrent logins from one address are queued until the queue is too long', () => {
  const failed = new FailedLogins();
  for (let tries = 0; tries < 20; tries++) failed.add('10.0.0.1', 0);
  const waits = Array.from({ length: 8 }, () => failed.reserveCheck('10.0.0.1', 0));
  equal(waits[0], 0);
  for (let place = 1; place < 4; place++) ok((waits[place] ?? 0) > (waits[place - 1] ?? 0));
  equal(waits.at(-1), undefined);
  equal(failed.reserveCheck('10.0.0.1', 61_000), 0, 'a minute later');
});

it('failures that are hours apart do not add up', () => {
  const failed = new FailedLogins();
  for (let hour = 0; hour < 10; hour++) {
    failed.reserveCheck('10.0.0.1', hour * 3_600_000);
    equal(failed.add('10.0.0.1', hour * 3_600_000), 1);
  }
});
