import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { isOnPage } from '../../cluster/keyspace/listing/key-positions.ts';
import { slotOf } from '../../dynamo/ring/slot.ts';
import { ChangedKeys } from './changed-keys.ts';

test('a page has exactly the changed keys between its positions', async () => {
  const keys = Array.from({ length: 1_500 }, (_, n) => Buffer.from(`{${n % 3}}é${n}`));
  const changed = new ChangedKeys(keys.slice(0, 1_200));
  changed.update(keys.slice(1_100, 1_300));
  changed.update(keys.slice(1_100));
  const positions = fc
    .tuple(fc.constantFrom(...keys), fc.constantFrom(0, 2 ** 31), fc.boolean())
    .map(([key, hash, hasKey]) => ({ slot: slotOf(key), hash, after: hasKey ? key : undefined }));
  const pages = fc.record({ from: positions, next: fc.option(positions, { nil: undefined }) });
  await fc.assert(
    fc.property(pages, (page) => {
      const expected = keys.filter((key) => isOnPage(page, slotOf(key), key));
      deepEqual([...changed.onPage(page)].map(String).sort(), expected.map(String).sort());
    }),
  );
});
