import { deepEqual, equal, ok } from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import {
  closeSync,
  constants,
  mkdtempSync,
  openSync,
  readFileSync,
  readSync,
  rmSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Log } from './host.ts';
import { type LogLevel, nodeLog, silentLog } from './node-log.ts';

type LogRecord = Readonly<Record<string, unknown>>;

const MINUTE_MS = 60_000;

interface Pipe {
  readonly descriptor: number;
  /** Reads everything that was written since the last call. */
  read(): LogRecord[];
}

/** A pipe that is read only on request. */
function pipe(t: TestContext): Pipe {
  const directory = mkdtempSync(join(tmpdir(), 'kvorum-log-'));
  const path = join(directory, 'pipe');
  execFileSync('mkfifo', [path]);
  const descriptor = openSync(path, constants.O_RDWR | constants.O_NONBLOCK);
  t.after(() => {
    closeSync(descriptor);
    rmSync(directory, { recursive: true });
  });
  let text = '';
  const read = () => {
    const buffer = Buffer.alloc(1024 * 1024);
    try {
      for (;;) text += buffer.toString('utf8', 0, readSync(descriptor, buffer));
    } catch (error) {
      equal((error as NodeJS.ErrnoException).code, 'EAGAIN');
    }
    const lines = text.split('\n');
    text = lines.pop() ?? '';
    return lines.map((line) => JSON.parse(line));
  };
  return { descriptor, read };
}

test('a line is one JSON object with its time, level, node, event and fields', (t) => {
  const { descriptor, read } = pipe(t);
  nodeLog({ node: 'n1', descriptor }).warn('peer-lost', { peer: 'n2', tries: 3 });
  const [line, ...more] = read();
  const { time, ...rest } = line ?? {};
  deepEqual(rest, { level: 'warn', node: 'n1', event: 'peer-lost', peer: 'n2', tries: 3 });
  equal(new Date(String(time)).toISOString(), time);
  equal(more.length, 0);
});

test('lines below the log level are omitted', (t) => {
  const { descriptor, read } = pipe(t);
  const all = (log: Log) => {
    log.error('e');
    log.warn('w');
    log.info('i');
    log.debug('d');
  };
  const eventsAt = (level: LogLevel) => {
    all(nodeLog({ node: 'n1', level, descriptor }));
    return read().map(({ event }) => event);
  };
  deepEqual(eventsAt('debug'), ['e', 'w', 'i', 'd']);
  deepEqual(eventsAt('info'), ['e', 'w', 'i']);
  deepEqual(eventsAt('error'), ['e']);
  deepEqual(eventsAt('silent'), []);
  all(silentLog);
});

test('an unread log does not block the node, and dropped lines are reported later', async (t) => {
  const { descriptor, read } = pipe(t);
  const log = nodeLog({ node: 'n1', descriptor });
  const lines = 5_000;
  for (let number = 0; number < lines; number += 1) log.info('x'.repeat(500), { number });
  const { written, dropped } = log.counts();
  ok(written < lines && dropped > 0, `${written} written, ${dropped} dropped`);
  const all: LogRecord[] = [];
  while (all.at(-1)?.event !== 'log-lines-dropped') {
    all.push(...read());
    await sleep(10);
  }
  const kept = all.slice(0, -1);
  deepEqual(
    kept.map(({ number }) => number),
    Array.from({ length: lines - dropped }, (_, index) => index),
    'the first lines are complete and in order',
  );
  equal(all.at(-1)?.lines, dropped);
  log.info('afterwards');
  equal(read()[0]?.event, 'afterwards');
});

test('a full disk does not block logging', () => {
  const descriptor = openSync('/dev/full', 'w');
  const log = nodeLog({ node: 'n1', descriptor });
  for (let number = 0; number < 5_000; number += 1) log.info('x'.repeat(500), { number });
  log.flush();
  const { written, dropped } = log.counts();
  equal(written, 0);
  ok(dropped > 0);
  closeSync(descriptor);
});

test('lines for a file are written by a thread, in order', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'kvorum-log-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const path = join(directory, 'log');
  const descriptor = openSync(path, 'w');
  const log = nodeLog({ node: 'n1', descriptor });
  for (let number = 0; number < 100; number += 1) log.info('line', { number });
  while (log.counts().written < 100) await sleep(10);
  const lines = readFileSync(path, 'utf8').trimEnd().split('\n');
  deepEqual(
    lines.map((line) => JSON.parse(line).number),
    Array.from({ length: 100 }, (_, index) => index),
  );
  closeSync(descriptor);
});

test('a repeated line is written once, followed by a repeat count', (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const { descriptor, read } = pipe(t);
  const log = nodeLog({ node: 'n1', descriptor });
  const refuse = (port: number) => {
    log.warn('connection-refused', { from: `10.0.0.9:${port}`, why: 'wrong cluster' });
  };
  for (let port = 40_000; port < 40_300; port += 1) refuse(port);
  log.warn('connection-refused', { from: '10.0.0.8:40000', why: 'wrong cluster' });
  deepEqual(
    read().map(({ from }) => from),
    ['10.0.0.9:40000', '10.0.0.8:40000'],
    'each unknown peer is logged once',
  );
  const afterMinutes = (minutes: number) => {
    for (let minute = 0; minute < minutes; minute += 1) t.mock.timers.tick(MINUTE_MS);
    return read().map(({ from, repeated }) => [from, repeated]);
  };
  deepEqual(afterMinutes(1), [['10.0.0.9:40299', 299]]);
  refuse(50_000);
  deepEqual(read(), [], 'the duplicate is still suppressed');
  deepEqual(afterMinutes(1), [['10.0.0.9:50000', 1]]);
  deepEqual(afterMinutes(2), []);
  refuse(50_001);
  equal(read()[0]?.from, '10.0.0.9:50001', 'logged again after a quiet minute');
  equal(log.counts().repeated, 300);
});

test('warnings that differ only in their fields are limited to ten a minute', (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const { descriptor, read } = pipe(t);
  const log = nodeLog({ node: 'n1', descriptor });
  for (let slot = 0; slot < 1_000; slot += 1) log.warn('hint not delivered', { slot });
  for (let table = 0; table < 50; table += 1) log.info('flushed', { table });
  const events = read().map(({ event }) => event);
  equal(events.filter((event) => event === 'hint not delivered').length, 10);
  equal(events.filter((event) => event === 'flushed').length, 50, 'info lines are not suppressed');
  t.mock.timers.tick(MINUTE_MS);
  deepEqual(
    read().map(({ event, similar }) => [event, similar]),
    [['hint not delivered', 990]],
  );
});

test('counts of suppressed lines are reported before the process exits', (t) => {
  const { descriptor, read } = pipe(t);
  const log = nodeLog({ node: 'n1', descriptor });
  for (let i = 0; i < 3; i += 1) log.error('damage-found', { file: 'a' });
  log.flush();
  deepEqual(
    read().map(({ repeated }) => repeated),
    [undefined, 2],
  );
});
