import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { toBuffers } from './script-words.ts';

const NO_INPUT = { keys: [], args: [], randomState: 0 };

test('a word keeps its bytes while later words replace it in the cache', () => {
  const words = Array.from({ length: 10_000 }, (_, at) => `${at}`.padEnd(at % 70, '\xff'));
  const repeated = words.flatMap((word) => [word, 'GET', '', word]);
  const texts = toBuffers(repeated, NO_INPUT, []).map((bytes) => bytes.toString('latin1'));
  deepEqual(texts, repeated);
});

test('recurring words and long arguments need no new buffers', () => {
  const value = 'v'.repeat(100);
  const received = ['EVAL', 'script', '0', value].map((word) => Buffer.from(word));
  const input = { ...NO_INPUT, args: [value] };
  const convert = () => toBuffers(['HSET', 'queue:jobs:1501', 'data', value], input, received);
  // The first two conversions may straddle the end of a slab.
  convert();
  convert();
  equal(new Set([...convert(), ...convert()]).size, 4);
  equal(convert().at(-1), received.at(-1));
});
