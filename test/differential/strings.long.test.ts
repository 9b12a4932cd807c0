// Compares the string commands with redis-server, and checks that the comparison finds differences.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { requires } from '../support/tools.ts';
import { Comparison, compareFamilies, type Family } from './test-comparison.ts';
import { generateCommand } from './test-generated-commands.ts';

const KEYS = ['a', 'b', 'c', '{x}d', '{x}e', ''];

const STRINGS: Family = {
  name: 'strings',
  keys: KEYS,
  // The reply to an MGET of more than four keys has several parts.
  generate: (choices) =>
    choices.oneIn(30) ? ['MGET', ...KEYS] : generateCommand(choices.below(2 ** 31)),
};

/** Strings that Kvorum stores in pages, with offsets around the edges of their segments. */
const LARGE_STRINGS: Family = {
  name: 'large strings',
  keys: ['{x}d', '{x}e'],
  setup: [
    ['SET', '{x}d', 'abcdefg'.repeat(5_000)],
    ['SETBIT', '{x}e', '300000', '1'],
  ],
  generate(choices) {
    const [key, other] = choices.pick([
      ['{x}d', '{x}e'],
      ['{x}e', '{x}d'],
    ] as const);
    const offset = () => 4_096 * choices.pick([1, 8, 9]) + choices.below(7) - 3;
    const bit = () => String(8 * offset() + choices.below(8));
    const sign = () => choices.pick(['', '-']);
    const bytes = () => choices.repeat(2, 2, () => sign() + offset());
    const range = () => (choices.oneIn(2) ? bytes() : [sign() + bit(), sign() + bit(), 'BIT']);
    const field = () => [choices.pick(['u5', 'i64']), bit()];
    const onRanges = [
      ['SETBIT', key, bit(), choices.pick(['0', '1'])],
      ['SETRANGE', key, String(offset()), choices.pick(['', 'hello'])],
      ['APPEND', key, choices.pick(['', 'tail'])],
      ['BITFIELD', key, 'INCRBY', field(), choices.integer(), 'GET', field()],
      ['BITFIELD_RO', key, 'GET', field(), 'GET', field()],
      ['GETBIT', key, bit()],
      ['GETRANGE', key, bytes()],
      ['BITCOUNT', key, range()],
      ['BITPOS', key, choices.pick(['0', '1']), range()],
    ];
    const onValues = [
      [
        choices.pick(['GET', 'STRLEN', 'TYPE', 'INCR', 'HLEN', 'PFCOUNT', 'GETDEL', 'PERSIST']),
        key,
      ],
      [choices.pick(['RENAME', 'MGET', 'EXISTS']), key, other],
      ['COPY', key, other, 'REPLACE'],
      ['GETEX', key, 'EXAT', '4102444800'],
      ['SET', key, 'short', choices.pick(['NX', 'XX']), 'GET'],
      ['BITOP', 'XOR', key, key, other],
    ];
    return choices.pick(choices.oneIn(3) ? onValues : onRanges);
  },
};

compareFamilies([STRINGS], 1_000, 'redis7');
compareFamilies([LARGE_STRINGS], 400, 'redis7');

test('canary: a different reply and different data are reported', requires('redis7'), async (t) => {
  const reportsOf = async (...words: string[]) => {
    const comparison = await Comparison.start(t, 'redis7');
    const family = { name: 'canary', keys: ['a'], generate: () => words };
    return comparison.compare(family, { seed: 1, count: 20 });
  };
  assert.match(String(await reportsOf('CONFIG', 'GET', 'port')), /reply of CONFIG/);
  const storeServerInfo = "redis.call('SET', 'a', redis.call('INFO', 'server'))";
  assert.match(String(await reportsOf('EVAL', storeServerInfo, '0')), /data after EVAL/);
});
