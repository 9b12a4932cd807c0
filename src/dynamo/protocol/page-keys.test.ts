import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { SLOT_COUNT, type Slot } from '../../base/ids.ts';
import { slotOf } from '../ring/slot.ts';
import {
  END_OF_PAGES,
  hashesOf,
  hashOfPage,
  isPage,
  keyAfterPages,
  keyBeforePages,
  pageAt,
  pageKey,
} from './page-keys.ts';

test("in no slot does a page have a key that is stored in a client's name", () => {
  for (let slot = 0 as Slot; slot < SLOT_COUNT; slot++) {
    const key = pageKey({ slot, id: 1, page: 1 });
    assert.ok(isPage({ slot, key }) && !isPage({ slot: slotOf(key), key }), `slot ${slot}`);
  }
});

test('a key names its page, and sorts by a hash of its collection', async () => {
  const pages = fc.record({
    slot: fc.nat(SLOT_COUNT - 1).map((slot) => slot as Slot),
    id: fc.maxSafeNat(),
    page: fc.integer({ min: 0, max: END_OF_PAGES - 1 }),
  });
  const property = fc.property(pages, ({ slot, id, page }) => {
    const key = pageKey({ slot, id, page });
    const [hash, [first, last]] = [hashOfPage(key), hashesOf(slot, id)];
    assert.deepEqual(pageAt({ slot, key }), { slot, id, page });
    assert.ok(first <= hash && hash <= last);
    assert.ok(keyBeforePages(slot, hash).compare(key) < 0 && key.compare(keyAfterPages(slot)) < 0);
    assert.ok(hash === 2 ** 32 - 1 || key.compare(keyBeforePages(slot, hash + 1)) < 0);
  });
  await fc.assert(property);
});
