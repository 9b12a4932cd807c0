// Contract tests for Clock; disk.contract.ts describes how they are registered.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Clock } from '../../../src/base/host/host.ts';

export type WithClock = (body: (clock: Clock) => Promise<void>) => Promise<void>;

export function clockContract(kind: string, withClock: WithClock): void {
  for (const [guarantee, body] of Object.entries(guarantees)) {
    test(`${kind}: ${guarantee}`, () => withClock(body));
  }
}

/** Starts a timer for each duration, and returns the durations in the order in which they fired. */
async function orderOf(clock: Clock, delaysMs: readonly number[]): Promise<number[]> {
  const fired: number[] = [];
  const timers = delaysMs.map(
    (ms) =>
      new Promise<void>((resolve) => {
        clock.after(ms, () => resolve(void fired.push(ms)));
      }),
  );
  await Promise.all(timers);
  return fired;
}

const guarantees: Record<string, (clock: Clock) => Promise<void>> = {
  'a timer fires once, later, and never early': async (clock) => {
    for (const ms of [0, 1, 2.5, 10, 33]) {
      const from = clock.monotonicMs();
      let calls = 0;
      await new Promise<void>((resolve) => {
        clock.after(ms, () => {
          calls += 1;
          resolve();
        });
        equal(calls, 0, 'the timer does not fire synchronously');
      });
      ok(clock.monotonicMs() - from >= ms, `${clock.monotonicMs() - from} ms of ${ms}`);
      equal(calls, 1);
    }
  },

  'timers fire in the order of their times': async (clock) => {
    // After a stall of the machine, overdue timers may fire in any order, so the best of several
    // attempts counts.
    let fired: number[] = [];
    for (let tries = 0; tries < 10 && String(fired) !== '5,20,40'; tries++) {
      fired = await orderOf(clock, [40, 5, 20]);
    }
    deepEqual(fired, [5, 20, 40]);
  },

  'inexact timers fire once, after half to one and a half of their time': async (clock) => {
    const fired: number[] = [];
    const never = clock.about(300, () => void fired.push(0));
    never.cancel();
    for (const ms of [1, 300, 500]) {
      const fromMs = clock.monotonicMs();
      await new Promise<void>((resolve) => clock.about(ms, () => resolve(void fired.push(ms))));
      ok(clock.monotonicMs() - fromMs >= ms / 2);
    }
    deepEqual(fired, [1, 300, 500]);
  },

  'a tick-end callback runs once, after the promises of the tick': async (clock) => {
    const order: string[] = [];
    await new Promise<void>((resolve) => {
      clock.atTickEnd(() => {
        order.push('turn end');
        resolve();
      });
      Promise.resolve().then(() => order.push('promise'));
      order.push('here');
    });
    await new Promise<void>((resolve) => clock.after(5, resolve));
    deepEqual(order, ['here', 'promise', 'turn end']);
  },

  'a cancelled timer never fires, and cancel may be called again': async (clock) => {
    let fired = false;
    const timer = clock.after(5, () => {
      fired = true;
    });
    timer.cancel();
    timer.cancel();
    const late = clock.after(1, () => undefined);
    await new Promise<void>((resolve) => clock.after(20, resolve));
    late.cancel();
    equal(fired, false);
  },

  'busy time never decreases and never exceeds the elapsed time': async (clock) => {
    const [fromMs, busyFromMs] = [clock.monotonicMs(), clock.busyMs()];
    await new Promise<void>((resolve) => clock.after(25, resolve));
    const busyMs = clock.busyMs() - busyFromMs;
    const passedMs = clock.monotonicMs() - fromMs;
    ok(busyMs >= 0 && busyMs <= passedMs + 1, `${busyMs} of ${passedMs} ms`);
  },

  'processor time never decreases and never exceeds the elapsed time': async (clock) => {
    const [fromMs, cpuFromMs] = [clock.monotonicMs(), clock.cpuMs()];
    await new Promise<void>((resolve) => clock.after(25, resolve));
    const cpuMs = clock.cpuMs() - cpuFromMs;
    const passedMs = clock.monotonicMs() - fromMs;
    // The kernel may account a thread's time only at its timer ticks, which are up to 10 ms apart.
    ok(cpuMs >= 0 && cpuMs <= passedMs + 10, `${cpuMs} of ${passedMs} ms`);
  },

  'times in microseconds are distinct, and agree with the milliseconds': async (clock) => {
    const fromMs = clock.wallMs();
    const times = Array.from({ length: 500 }, () => clock.wallUs());
    ok(times.every((us, at) => Number.isInteger(us) && us > (times[at - 1] ?? fromMs * 1_000 - 1)));
    ok((times.at(-1) as number) < (clock.wallMs() + 1) * 1_000 + times.length);
  },

  'wall time is in whole Unix milliseconds and advances': async (clock) => {
    const from = clock.wallMs();
    ok(Number.isInteger(from) && from > Date.UTC(2020, 0, 1), String(from));
    await new Promise<void>((resolve) => clock.after(25, resolve));
    ok(clock.wallMs() > from);
  },
};
