import { deepEqual, equal, ok } from 'node:assert/strict';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { type AddressInfo, connect, createServer } from 'node:net';
import { test } from 'node:test';
import { clockContract } from '../../../test/support/host/clock.contract.ts';
import { nodeClock } from './node-clock.ts';

/** Keeps the process alive while `body` runs, because the clock's timers do not. */
async function keepProcessAlive(body: Promise<void>): Promise<void> {
  const awake = setInterval(() => undefined, 1000);
  await body.finally(() => clearInterval(awake));
}

clockContract('node clock', (body) => keepProcessAlive(body(nodeClock())));

test('computing counts as busy time, and waiting does not', async () => {
  const clock = nodeClock();
  const [fromMs, busyFromMs] = [clock.monotonicMs(), clock.busyMs()];
  while (clock.monotonicMs() - fromMs < 50);
  ok(clock.busyMs() - busyFromMs >= 49, `${clock.busyMs() - busyFromMs} ms of 50`);
  await keepProcessAlive(new Promise((resolve) => clock.after(50, resolve)));
  const [passedMs, busyMs] = [clock.monotonicMs() - fromMs, clock.busyMs() - busyFromMs];
  ok(busyMs < passedMs - 10, `${busyMs} ms of ${passedMs}`);
});

test('runnable time advances while the thread computes, if the system tells it', () => {
  const clock = nodeClock();
  const readMs = () => clock.runnableMs?.() ?? Number.NaN;
  const fromMs = clock.monotonicMs();
  const runnableFromMs = readMs();
  const isTold = existsSync('/proc/thread-self/schedstat');
  while (isTold && readMs() - runnableFromMs < 100) {
    ok(clock.monotonicMs() - fromMs < 60_000, 'the runnable time does not advance');
  }
  // The kernel updates the figure at each of its ticks, which are at most 10 ms apart.
  if (isTold) ok(clock.monotonicMs() - fromMs >= 80);
  else equal(readMs(), 0);
});

test('the time in microseconds follows a step of the wall clock in both directions', (t) => {
  const clock = nodeClock();
  let nowMs = Date.now();
  t.mock.method(Date, 'now', () => nowMs);
  for (const stepMs of [3_600_000, -7_200_000, -5, 5]) {
    nowMs += stepMs;
    equal(Math.floor(clock.wallUs() / 1_000), nowMs);
  }
});

test('a timer is never early, wherever within a millisecond it was set', () => {
  const clock = nodeClock();
  const timers = Array.from({ length: 50 }, (_, n) => {
    const setAtMs = clock.monotonicMs();
    const fired = new Promise<void>((resolve) => clock.after(5, resolve));
    while (clock.monotonicMs() - setAtMs < 0.13);
    return fired.then(() => {
      const tookMs = clock.monotonicMs() - setAtMs;
      ok(tookMs >= 5, `timer ${n} took ${tookMs} ms`);
    });
  });
  return keepProcessAlive(Promise.all(timers).then(() => undefined));
});

test('a promise job of a tick-end callback follows all callbacks of that tick', async () => {
  const clock = nodeClock();
  const order: string[] = [];
  await new Promise<void>((resolve) => {
    clock.atTickEnd(() => queueMicrotask(() => resolve(void order.push('frame'))));
    for (const group of ['a', 'b']) {
      clock.atTickEnd(() => {
        order.push(`route ${group}`);
        clock.atTickEnd(() => order.push(`batch ${group}`));
      });
    }
  });
  deepEqual(order, ['route a', 'route b', 'batch a', 'batch b', 'frame']);
});

test('a nested tick-end callback runs immediately, but only two levels deep', async () => {
  const clock = nodeClock();
  const order: string[] = [];
  await new Promise<void>((resolve) => {
    clock.atTickEnd(() => {
      setImmediate(() => order.push('next tick'));
      clock.atTickEnd(() => {
        order.push('batch');
        clock.atTickEnd(() => {
          order.push('frame');
          clock.atTickEnd(() => resolve(void order.push('again')));
        });
      });
      order.push('route');
    });
  });
  deepEqual(order, ['route', 'batch', 'frame', 'next tick', 'again']);
});

test('afterPoll shares the end of its tick, and afterNextPoll follows more input', async (t) => {
  const clock = nodeClock();
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const sender = connect((server.address() as AddressInfo).port, '127.0.0.1').setNoDelay();
  const [[receiver]] = await Promise.all([once(server, 'connection'), once(sender, 'connect')]);
  t.after(() => {
    sender.destroy();
    server.close();
  });
  const order: string[] = [];
  const { promise, resolve } = Promise.withResolvers<void>();
  receiver.on('data', (chunk: Buffer) => order.push(String(chunk)));
  receiver.once('data', () => {
    sender.write('second');
    clock.atTickEnd(() => order.push('tick end'));
    clock.afterPoll(() => {
      order.push('poll');
      clock.atTickEnd(() => order.push('its work'));
    });
    clock.afterNextPoll(() => {
      order.push('next poll');
      resolve();
    });
  });
  sender.write('first');
  await promise;
  deepEqual(order, ['first', 'poll', 'tick end', 'its work', 'second', 'next poll']);
});
