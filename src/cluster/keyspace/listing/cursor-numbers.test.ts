import { deepEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import { CURSOR_FORMAT, decodeCursor, encodeCursor, isSavedCursor } from './cursor-numbers.ts';

test('saved cursors have 14 digits, and lie above the cursors without state', () => {
  const slot = (SLOT_COUNT - 1) as Slot;
  const lowest = encodeCursor({ slot: 0 as Slot, issuer: 0, serial: 0 });
  const serial = CURSOR_FORMAT.serials - 1;
  const highest = encodeCursor({ slot, issuer: 255, serial });
  ok(lowest > SLOT_COUNT * 2 ** 32 && highest < 1e14);
  deepEqual([lowest - 1, lowest, highest, highest + 1].filter(isSavedCursor), [lowest, highest]);
  deepEqual(decodeCursor(highest, 300), { slot, issuers: [127, 255] });
});
