// Tests where the merged listing of several members ends.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { Slot } from '../../../base/ids.ts';
import { mergeChanges } from './merged-changes.ts';

const keyAt = (slot: number, name: string) => ({ slot: slot as Slot, key: Buffer.from(name) });
const FIRST = keyAt(1, 'z');
const SECOND = keyAt(2, '');
const THIRD = keyAt(2, 'a');

it('complete listings are grouped by key, in the order of slots and keys', () => {
  const listings = [
    [SECOND, THIRD],
    [FIRST, THIRD],
  ].map((items) => ({ items, next: undefined }));
  assert.deepEqual(mergeChanges(listings), {
    keys: [[FIRST], [SECOND], [THIRD, THIRD]],
    next: undefined,
  });
});

it('a listing ends where the first member has stopped', () => {
  const longer = { items: [FIRST, SECOND, THIRD], next: { slot: THIRD.slot, after: THIRD.key } };
  for (const [after, keys] of [
    [undefined, [[FIRST]]],
    [SECOND.key, [[FIRST], [SECOND]]],
  ] as const) {
    const next = { slot: SECOND.slot, after };
    assert.deepEqual(mergeChanges([longer, { items: [], next }]), { keys, next });
  }
});
