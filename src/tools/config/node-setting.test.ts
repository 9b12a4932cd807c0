import { equal, throws } from 'node:assert/strict';
import { test } from 'node:test';
import { hasCode } from '../../base/errors.ts';
import { byteSize, durationMs, parseTimeoutMs } from './node-setting.ts';

const from = '--memory';
const MIB = 1024 * 1024;

test('sizes are parsed in all common spellings', () => {
  const cases = [
    ['16mb', 16 * MIB],
    ['1.5GB', 1536 * MIB],
    ['16384kb', 16 * MIB],
    ['1tb', 1024 * 1024 * MIB],
    ['2 GB', 2048 * MIB],
    ['2GiB', 2048 * MIB],
    [' 512 Mi ', 512 * MIB],
  ] as const;
  for (const [value, bytes] of cases) equal(byteSize({ value, from }, 16 * MIB), bytes);
});

test('an invalid size is rejected with the option name', () => {
  for (const value of [
    '',
    '16',
    'mb',
    '-1gb',
    '1,5gb',
    '16m',
    '1g',
    '15.9mb',
    '99999999999tb',
    'NaNmb',
  ]) {
    throws(
      () => byteSize({ value, from }, 16 * MIB),
      (error) => hasCode(error, 'BAD_OPTION') && error.message.includes('--memory'),
      value,
    );
  }
});

test('an ambiguous size is rejected with the correct spelling', () => {
  const fixes = { '2g': /Write 2gb: /, '512M': /Write 512mb: /, '2147483648': /Give a unit: / };
  for (const [value, fix] of Object.entries(fixes)) {
    throws(() => byteSize({ value, from }, 0), { fix });
  }
});

test('durations are parsed in all common spellings', () => {
  const cases = [
    ['1ms', 1],
    ['10s', 10_000],
    ['1.5s', 1_500],
    ['5m', 300_000],
    ['2h', 7_200_000],
    ['7d', 604_800_000],
    ['1w', 604_800_000],
    ['100 ms', 100],
    ['100MS', 100],
    [' 10 seconds ', 10_000],
    ['5 mins', 300_000],
    ['1 hour', 3_600_000],
    ['7 Days', 604_800_000],
  ] as const;
  for (const [text, ms] of cases) equal(durationMs(text, '--ttl'), ms);
});

test('an invalid duration is rejected with the option name', () => {
  for (const text of [
    '',
    '10',
    's',
    '-1s',
    '0s',
    '0.1ms',
    '1y',
    '5M',
    '1,5s',
    '5m30s',
    '99999999999999d',
  ]) {
    throws(
      () => durationMs(text, '--ttl'),
      (error) => hasCode(error, 'BAD_OPTION') && error.message.includes('--ttl'),
    );
  }
});

test('a number without a unit is rejected with advice to add one', () => {
  throws(() => durationMs('30', '--ttl'), { fix: /^Give a unit: / });
});

test('a timeout beyond the timer limit is rejected', () => {
  equal(parseTimeoutMs('24d'), 24 * 86_400_000);
  throws(() => parseTimeoutMs('25d'), /--timeout "25d" is longer than 24 days/);
});
