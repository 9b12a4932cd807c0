import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { allowance } from './fair-share.ts';

const usage = (slots: number, bytes: number, volatileBytes = 0) => {
  return { scope: 0, slots, bytes, volatileBytes };
};
const LRU = { bytes: 1_000, policy: 'allkeys-lru' } as const;

test('a node gets its share plus whatever the other nodes leave unused', () => {
  equal(allowance(LRU, usage(4096, 900), [usage(12_288, 9_000)]), 250);
  equal(allowance(LRU, usage(4096, 900), [usage(12_288, 100)]), 900);
  equal(allowance(LRU, usage(4096, 900), []), 250, 'slots without a report keep their share');
});

test('keys that may not be evicted take room from the other nodes', () => {
  const limit = { bytes: 1_000, policy: 'volatile-lru' } as const;
  equal(allowance(limit, usage(8192, 600, 600), [usage(8192, 900, 100)]), 200);
  equal(allowance(limit, usage(8192, 900, 100), [usage(8192, 600, 600)]), 800);
});

test('the nodes together keep the limit, or all data if that is less', async () => {
  const sizes = fc.array(fc.nat(1_000), { minLength: 4, maxLength: 4 });
  await fc.assert(
    fc.property(sizes, (bytes) => {
      const all = bytes.map((each, at) => usage([8192, 4096, 2048, 2048][at]!, each));
      const kept = all.map((own, at) => {
        return Math.min(own.bytes, allowance(LRU, own, all.toSpliced(at, 1)));
      });
      const sum = (figures: number[]) => figures.reduce((a, b) => a + b);
      ok(Math.abs(sum(kept) - Math.min(LRU.bytes, sum(bytes))) <= 2, `${kept}`);
    }),
    { seed: 1 },
  );
});
