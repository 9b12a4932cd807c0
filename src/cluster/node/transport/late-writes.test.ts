import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { testContext } from '../../../../test/support/replication/test-context.ts';
import type { Clock } from '../../../base/host/host.ts';
import { PauseDetector } from '../../../dynamo/admission/pause-detector.ts';
import type { Request, Sent } from '../../../dynamo/protocol/messages/messages.ts';
import { StaleWriteGuard } from '../../../dynamo/replication/replica/stale-write-guard.ts';
import { LateWrites } from './late-writes.ts';

test('a step of the wall clock makes no write late, and no late write timely', () => {
  let [monotonicMs, wallMs] = [0, 1_800_000_000_000];
  const clock = { monotonicMs: () => monotonicMs, wallMs: () => wallMs } as Clock;
  const context = testContext({ engine: { newestTime: () => 0 }, rebuild: {} });
  const replica = { guard: new StaleWriteGuard(context, new PauseDetector(clock)) };
  const writes = new LateWrites({ clock, replica, requestMs: 1_000 }, 7);
  const write = { kind: 'coordinate-write', sentMs: writes.clockMs() } as Request & Sent;
  wallMs += 3_600_000;
  equal(writes.judge(write).refusal, undefined);
  wallMs -= 3_600_000;
  monotonicMs += 1_001;
  equal(writes.judge(write).refusal?.kind, 'clock');
});
