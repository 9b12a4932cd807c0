import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { CACHED_BYTES_MAX, toByteString } from './byte-strings.ts';

test('bytes are converted exactly, whichever byte or length differs from an earlier call', () => {
  const bytes = Buffer.alloc(CACHED_BYTES_MAX + 4);
  const check = (to: number) => equal(toByteString(bytes, 1, to), bytes.toString('latin1', 1, to));
  for (let to = 1; to < bytes.length; to++) {
    for (let at = 0; at <= to; at++) {
      for (const byte of [0xff, 0]) {
        bytes[at] = byte;
        check(to);
        check(to);
      }
    }
  }
});

test('recurring keys are converted once', (t) => {
  const keys = ['wait', 'active', 'events', 'meta'].map((name) => Buffer.from(`queue:${name}`));
  const conversions = keys.map((key) => t.mock.method(key, 'toString').mock);
  for (let round = 0; round < 10; round++) for (const key of keys) toByteString(key);
  for (const each of conversions) equal(each.callCount(), 1);
});
