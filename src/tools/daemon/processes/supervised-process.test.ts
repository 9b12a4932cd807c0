// Tests the restarts and the watchdog with real child processes and a clock that the test advances.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { type TestContext, test } from 'node:test';
import { silentLog } from '../../../base/host/node-log.ts';
import { SupervisedProcess } from './supervised-process.ts';

/** Reports once, and then hangs without reading its channel. */
const HANGS = `process.send({ kind: 'status', isListening: true }, () => {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 60000);
});`;

function supervise(t: TestContext, command: string, ...words: readonly string[]) {
  const timers = new Set<{ readonly ms: number; run(): void }>();
  let nowMs = 0;
  let child: ChildProcess;
  const after = (ms: number, run: () => void) => {
    const timer = { ms, run };
    timers.add(timer);
    return { cancel: () => void timers.delete(timer) };
  };
  const supervised = new SupervisedProcess({
    name: 'n1',
    clock: { after, monotonicMs: () => nowMs },
    log: silentLog,
    spawn: () => (child = spawn(command, words, { stdio: ['ignore', 'ignore', 'inherit', 'ipc'] })),
    onMessage: () => undefined,
    shouldRestart: () => true,
  });
  t.after(() => child.kill('SIGKILL'));
  supervised.start();
  /** Advances the clock to the only timer, and returns its length. */
  const runTimer = () => {
    const [timer, ...others] = timers;
    ok(timer !== undefined && others.length === 0);
    timers.clear();
    nowMs += timer.ms;
    timer.run();
    return timer.ms;
  };
  return { supervised, runTimer, timers, event: (name: string) => once(child, name) };
}

test('the pause before a restart doubles up to a limit, and a stable run resets it', async (t) => {
  const { event, runTimer, supervised, timers } = supervise(t, 'false');
  const pausesMs: number[] = [];
  while (pausesMs.length < 9) {
    await event('close');
    pausesMs.push(runTimer());
  }
  deepEqual(pausesMs, [100, 200, 400, 800, 1_600, 3_200, 6_400, 10_000, 10_000]);
  for (let second = 0; second < 30; second++) runTimer();
  await event('close');
  equal(runTimer(), 100);
  await event('close');
  supervised.stop();
  deepEqual([await supervised.ended, timers.size], [{ code: 0, signal: null }, 0]);
});

test('a process that hangs gets no connections, and is killed with those it has', async (t) => {
  const { event, runTimer, supervised, timers } = supervise(t, process.execPath, '-e', HANGS);
  await event('message');
  ok(supervised.isListening);
  const server = createServer({ pauseOnConnect: true }, (socket) => supervised.handOver(socket));
  t.after(() => server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const closed: Promise<unknown>[] = [];
  // The second connection waits in the supervisor until the first is confirmed.
  while (closed.length < 2) {
    const client = connect((server.address() as AddressInfo).port, '127.0.0.1').resume();
    closed.push(once(client, 'close'));
    await once(server, 'connection');
  }
  for (let second = 0; second < 3; second++) runTimer();
  equal(supervised.isListening, false);
  while (timers.size > 0) runTimer();
  deepEqual(await event('close'), [null, 'SIGKILL']);
  await Promise.all(closed);
});
