import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { fromMillis, millisOf } from '../../causality/hybrid-clock.ts';
import type { BaseContext } from './base-context.ts';
import { ReplicaClock } from './replica-clock.ts';

const CLUSTER_MS = Date.UTC(2027, 0, 1);
const HOUR_MS = 3_600_000;

function createClock(ownMs: number): ReplicaClock {
  const context = {
    clock: { wallMs: () => ownMs },
    engine: { newestTime: () => 0 },
    view: { recentMs: () => CLUSTER_MS },
  };
  return new ReplicaClock(context as BaseContext);
}

test('a write lags at most three seconds behind cluster time', () => {
  equal(millisOf(createClock(CLUSTER_MS - 1_000).next()), CLUSTER_MS - 1_000);
  equal(millisOf(createClock(CLUSTER_MS - HOUR_MS).next()), CLUSTER_MS - 3_000);
});

test('a write follows a received copy, even if the local clock is far behind', () => {
  const clock = createClock(CLUSTER_MS - HOUR_MS);
  const received = fromMillis(CLUSTER_MS);
  clock.observe(received);
  ok(clock.next() > received);
});
