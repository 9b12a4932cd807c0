import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { SLOT_COUNT, type Slot } from '../../base/ids.ts';
import { decodeCursor, encodeCursor, LONG_CURSORS, SHORT_CURSORS } from './cursor-numbers.ts';
import { isSavedCursor } from './saved-cursors.ts';

test('short cursors have 14 digits, and lie above the cursors without state', () => {
  const slot = (SLOT_COUNT - 1) as Slot;
  const lowest = encodeCursor(SHORT_CURSORS, { slot: 0 as Slot, issuer: 0, serial: 0 });
  const serial = SHORT_CURSORS.serials - 1;
  const highest = encodeCursor(SHORT_CURSORS, { slot, issuer: 255, serial });
  ok(lowest > SLOT_COUNT * 2 ** 32 && highest < 1e14);
  deepEqual([lowest - 1, lowest, highest, highest + 1].filter(isSavedCursor), [lowest, highest]);
  deepEqual(decodeCursor(highest, 300), { slot, issuers: [127, 255] });
});

test('long cursors have the bits of release 0.2.0', () => {
  const cursor = encodeCursor(LONG_CURSORS, { slot: 5 as Slot, issuer: 3, serial: 9 });
  equal(cursor, 2 ** 52 + 5 * 2 ** 38 + 3 * 2 ** 28 + 9);
  deepEqual(decodeCursor(cursor, 300), { slot: 5, issuers: [3] });
});
