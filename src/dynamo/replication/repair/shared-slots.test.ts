import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { createSlotQueries } from '../../../../test/support/replication/test-context.ts';
import { SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import type { ClusterView } from '../../protocol/cluster-view.ts';
import { DEFAULT_KEYSPACE } from '../../protocol/keyspace.ts';
import { SlotSharing, SyncTimes } from './shared-slots.ts';

const LAST = SLOT_COUNT - 1;
/** Node 0 shares all slots with node 1, and slots from 100 on with node 2 too. */
const ONE = 1;
const primaries = (_: unknown, slot: Slot) => (slot < 100 ? [0, 1] : [0, 1, 2]);
const VIEW = { self: 0, epoch: 1, ...createSlotQueries(primaries) } as unknown as ClusterView;
const KEYSPACES = [DEFAULT_KEYSPACE];

function newTimes(): SyncTimes {
  return new SyncTimes(VIEW, new SlotSharing(VIEW));
}

const slots = fc.oneof(fc.nat(LAST), fc.constantFrom(0, 99, 100, LAST));
const ends = fc.tuple(slots, slots).map((ends) => ends.sort((a, b) => a - b));
const ranges = fc.oneof(fc.constant([0, LAST]), ends);
const exceptions = fc.array(slots, { maxLength: 5 });
const notes = fc.array(fc.tuple(fc.constantFrom(1, 2), ranges, exceptions), { maxLength: 8 });

test("a slot's sync time is the time of the last comparison that found it equal", async () => {
  const check = fc.property(notes, (notes) => {
    const times = newTimes();
    const model = [1, 2].map(() => new Float64Array(SLOT_COUNT));
    for (const [i, [member, [from, to], except]] of notes.entries()) {
      const range = { fromSlot: from as Slot, toSlot: to as Slot };
      const excepted = new Set(except.filter((slot) => member === ONE || slot >= 100) as Slot[]);
      const compared = { member, keyspace: DEFAULT_KEYSPACE, ...range };
      const inRange = [...excepted].filter(
        (slot) => slot >= range.fromSlot && slot <= range.toSlot,
      );
      times.note(compared, new Set(inRange), 1_000 + i);
      for (let slot = from as number; slot <= (to as number); slot++) {
        if (!excepted.has(slot as Slot)) (model[member - 1] as Float64Array)[slot] = 1_000 + i;
      }
    }
    const [one, two] = model as [Float64Array, Float64Array];
    equal(times.oldestMs(KEYSPACES, 1), Math.min(...one));
    equal(times.oldestMs(KEYSPACES, 2), Math.min(...two.subarray(100)));
    const found = times.slotsOf(DEFAULT_KEYSPACE).flatMap(({ fromSlot, toSlot, inSyncMs }) => {
      return Array.from({ length: toSlot - fromSlot + 1 }, () => inSyncMs);
    });
    const expected = Array.from(one, (ms, slot) =>
      slot < 100 ? ms : Math.min(ms, two[slot] ?? 0),
    );
    deepEqual(found, expected);
  });
  await fc.assert(check, { numRuns: 30 });
});

test('the sync time with a node that shares no slot is 0', () => {
  equal(newTimes().oldestMs([], 1), 0);
});
