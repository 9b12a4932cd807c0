import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { ByteSpan } from '../../../../base/bytes.ts';
import { DyingKeys } from './dying-keys.ts';

const NO_LIMIT = Number.POSITIVE_INFINITY;

function spanOf(key: string): ByteSpan {
  const span = new ByteSpan();
  span.pointAt(Buffer.from(key));
  return span;
}

test('a key is returned once its last entry is due, never before any entry is', async () => {
  const key = fc.constantFrom('', 'a', 'b', 'ab', 'x'.repeat(300), 'y'.repeat(300));
  const step = fc.record({ key, ms: fc.nat(20), isTake: fc.nat(9).map((n) => n === 0) });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 200, size: 'max' }), (steps) => {
      const list = new DyingKeys({ bytes: 0, ampleBytes: 0 });
      const times = new Map<string, number[]>();
      for (const { key, ms, isTake } of steps) {
        if (!isTake) {
          ok(list.add(spanOf(key), ms, NO_LIMIT));
          times.set(key, [...(times.get(key) ?? []), ms]);
          continue;
        }
        const taken = new Set([...list.takeDead(ms)].map(String));
        for (const name of taken) ok(times.get(name)?.some((each) => each <= ms));
        for (const [name, all] of times) {
          if ((all.at(-1) as number) > ms) continue;
          // -1 marks that the key's last entry has already been returned.
          ok(taken.has(name) || all.at(-1) === -1);
          all.push(-1);
        }
        ok(list.firstMs > ms);
      }
    }),
  );
});

test('renewing the same keys uses no additional memory', () => {
  const memory = { bytes: 0, ampleBytes: 0 };
  const list = new DyingKeys(memory);
  for (let i = 0; i < 20_000; i++) list.add(spanOf(`key-${i % 100}`), i, NO_LIMIT);
  ok(memory.bytes <= 4_096, `${memory.bytes} bytes`);
  equal(new Set([...list.takeDead(20_000)].map(String)).size, 100);
  equal(memory.bytes, 0);
});

test('a full list rejects new keys and keeps its existing keys', () => {
  const memory = { bytes: 0, ampleBytes: 0 };
  const list = new DyingKeys(memory);
  const keys = Array.from({ length: 500 }, (_, i) => `key-${i}`);
  const added = keys.filter((key) => list.add(spanOf(key), 1, 1_024));
  ok(memory.bytes <= 1_024 && added.length > 50 && added.length < 100);
  deepEqual([...list.takeDead(1)].map(String), added);
});
