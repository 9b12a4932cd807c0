import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { formatProgress, Progress } from './progress.ts';

test('progress shows the amount done, the rate and the remaining time', () => {
  const from = { share: 0.25, keys: 1_000, bytes: 1_000 };
  const done = { share: 0.5, keys: 6_000, bytes: 2_000_000 };
  equal(
    formatProgress(from, done, 5),
    '50%, 6,000 keys, 1.9 MB, 1,000 a second, 390 KB/s, 10 s left',
  );
  equal(formatProgress({}, { keys: 1 }, 1), '1 key, 1 a second');
  equal(
    formatProgress({}, { share: 0.001, bytes: 500 }, 1),
    '0%, 500 B, 500 B/s',
    'too early to tell',
  );
  equal(formatProgress(done, done, 1), '50%, 6,000 keys, 1.9 MB, 0 a second, 0 B/s', 'stalled');
});

test('a terminal gets an updating line, a log gets lines, and a nightly job nothing', (t) => {
  let nowMs = 0;
  // A method that is mocked twice is not restored for the later tests of the process.
  t.mock.method(performance, 'now', () => nowMs);
  const captureOutput = (isTTY: boolean, isForTerminals: boolean) => {
    nowMs = 0;
    const written: string[] = [];
    const stream = { isTTY, write: (text: string) => written.push(text) };
    const progress = new Progress('read', {
      isForTerminals,
      stream: stream as unknown as NodeJS.WriteStream,
    });
    for (nowMs = 0; nowMs <= 10_000; nowMs += 5_000) progress.show({ share: nowMs / 20_000 });
    progress.end();
    return written;
  };
  const changing = ['\r\x1b[Kread: 25%, 15 s left', '\r\x1b[Kread: 50%, 10 s left', '\r\x1b[K'];
  deepEqual(captureOutput(true, true), changing);
  deepEqual(captureOutput(false, false), ['read: 50%, 10 s left\n']);
  deepEqual(captureOutput(false, true), []);
});
