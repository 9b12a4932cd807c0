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

compareFamilies([STRINGS], 1_000, 'redis7');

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
