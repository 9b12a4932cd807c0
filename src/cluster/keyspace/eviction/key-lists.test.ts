import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import type { Slot } from '../../../base/ids.ts';
import { KeyLists, KeyMetadata } from './key-lists.ts';

const SLOT = 7 as Slot;

test('a list is complete or dropped, and stays within its budget', async () => {
  const changes = fc.array(fc.tuple(fc.nat(40), fc.nat(3)), { maxLength: 200, size: 'max' });
  await fc.assert(
    fc.property(changes, fc.integer({ min: 300, max: 3_000 }), (steps, bytesMax) => {
      const budget = { usedBytes: 0, bytesMax };
      const [lists, model, facts] = [new KeyLists(budget), new Map(), new KeyMetadata()];
      lists.begin(SLOT);
      for (const [number, bytes] of steps) {
        const key = 'k'.repeat(number);
        facts.key.pointAt(Buffer.from(key));
        // Many keys share a hash.
        lists.update(SLOT, Object.assign(facts, { hash: number % 3, bytes }));
        if (bytes === 0) model.delete(key);
        else model.set(key, bytes);
        ok(budget.usedBytes <= bytesMax);
      }
      for (let pass = 0; pass < 2 && lists.has(SLOT); pass++) {
        const found = new Map();
        lists.filter(SLOT, ({ key, bytes }) => found.set(String(key.view()), bytes) && bytes > 1);
        deepEqual(found, model);
        for (const [key, bytes] of model) if (bytes === 1) model.delete(key);
      }
      lists.dropAll();
      equal(budget.usedBytes, 0);
    }),
    { seed: 1 },
  );
});
