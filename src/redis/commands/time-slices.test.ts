// These tests count work instead of timing it: the server's clock advances by a millisecond
// whenever it is read, and the work done in each event-loop tick is recorded.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { connect } from 'node:net';
import { type TestContext, test } from 'node:test';
import { startTestServer } from '../../../test/support/server/test-resp-server.ts';
import type { Clock } from '../../base/host/host.ts';
import { nodeClock } from '../../base/host/node-clock.ts';
import { SLICE_MS, TimeSlices } from '../../base/host/time-slices.ts';
import { SharedWork } from './shared-work.ts';

function tickingClock(t: TestContext): Clock {
  // The interval keeps the process alive, because the clock's timers do not.
  const awake = setInterval(() => undefined, 1_000);
  t.after(() => clearInterval(awake));
  let nowMs = 0;
  return { ...nodeClock(), monotonicMs: () => nowMs++ };
}

/** Returns the largest increase of `counter` within one event-loop tick while `work` runs. */
async function maxPerTick(counter: () => number, work: () => Promise<unknown>): Promise<number> {
  let [before, maximum, isDone] = [counter(), 0, false];
  const done = work().finally(() => {
    isDone = true;
  });
  do {
    await new Promise((resolve) => setImmediate(resolve));
    maximum = Math.max(maximum, counter() - before);
    before = counter();
  } while (!isDone);
  await done;
  return maximum;
}

/** Sends the commands in one write, and returns the replies when the server has closed. */
async function exchange(port: number, commands: string): Promise<string> {
  const socket = connect(port, '127.0.0.1').end(commands);
  return (await socket.toArray()).join('');
}

test('a filter pauses after each slice, and keeps the order', async (t) => {
  const slices = new TimeSlices(tickingClock(t));
  const items = [...Array(40).keys()];
  let visited = 0;
  const filter = async () => {
    deepEqual(await slices.filter(items, (item) => ++visited > 0 && item > 0), items.slice(1));
  };
  // The first sample may include both the first slice and the second.
  const maximum = await maxPerTick(() => visited, filter);
  ok(maximum <= 2 * SLICE_MS, `${maximum} items in one tick`);
});

test('a pipeline of synchronous commands yields to other clients', async (t) => {
  const server = await startTestServer({ clock: tickingClock(t) });
  t.after(() => server.close());
  const numbers = Array.from({ length: 2_000 }, (_, index) => 1_000 + index);
  const pipeline = async () => {
    const replies = await exchange(server.info.port, numbers.map((n) => `ECHO ${n}\n`).join(''));
    equal(replies, numbers.map((n) => `$4\r\n${n}\r\n`).join(''));
  };
  const maximum = await maxPerTick(() => server.info.counters.commands, pipeline);
  ok(maximum <= 4 * SLICE_MS, `${maximum} commands in one tick`);
});

test('commands that waited behind another also yield, and keep their order', async (t) => {
  const server = await startTestServer({ clock: tickingClock(t) });
  t.after(() => server.close());
  // Quick writes widen the window, so that many commands can wait behind the pause.
  const writes = Array.from({ length: 10 }, (_, index) => `INCR k${index}\n`).join('');
  const echoes = 'ECHO a\n'.repeat(100);
  const commands = `${writes}CLIENT PAUSE 200\nDBSIZE\n${echoes}MULTI\nNOPE\nEXEC\n`;
  const pipeline = async () => {
    const replies = await exchange(server.info.port, commands);
    match(replies, /:10\r\n(\$1\r\na\r\n){100}\+OK\r\n-ERR unknown.*\r\n-EXECABORT/);
  };
  const calls = () => server.info.counters.byCommand.get('echo')?.calls ?? 0;
  const maximum = await maxPerTick(calls, pipeline);
  ok(maximum <= 6 * SLICE_MS, `${maximum} commands in one tick`);
});

test('work that becomes ready together shares a quota, and runs in order', async (t) => {
  const [clock, quota] = [tickingClock(t), new SharedWork()];
  const numbers = [...Array(40).keys()];
  const done: number[] = [];
  const runAll = () => Promise.all(numbers.map((n) => quota.run(clock, async () => done.push(n))));
  const maximum = await maxPerTick(() => done.length, runAll);
  ok(maximum <= 2 * SLICE_MS, `${maximum} pieces in one tick`);
  deepEqual(done, numbers);
});
