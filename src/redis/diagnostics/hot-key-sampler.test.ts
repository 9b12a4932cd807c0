import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber } from '../../base/ids.ts';
import { HotKeySampler, sumFrequentKeys } from './hot-key-sampler.ts';

const FIRST = 0 as KeyspaceNumber;

test('the most frequently requested keys are found among many other keys', () => {
  const hot = new HotKeySampler();
  for (let round = 0; round < 20_000; round++) {
    hot.record(FIRST, Buffer.from(`key ${round}`));
    if (round % 10 === 0) hot.record(FIRST, Buffer.from('\xff:hot', 'latin1'));
    if (round % 20 === 0) hot.record(1 as KeyspaceNumber, Buffer.from('warm'));
  }
  const [first, second] = hot.take(2);
  deepEqual([first?.keyspace, first?.key.toString('latin1')], [0, '\xff:hot']);
  deepEqual([second?.keyspace, String(second?.key)], [1, 'warm']);
  equal(hot.take(2).length, 0);
});

test('a key that was sampled twice is not hot, unlike a key that keeps being sampled', () => {
  const rare = { keyspace: FIRST, key: Buffer.from('rare'), count: 2 };
  const steady = { ...rare, key: Buffer.from('steady') };
  deepEqual(sumFrequentKeys([rare, ...new Array(6).fill(steady)]), [{ ...steady, count: 12 }]);
});
