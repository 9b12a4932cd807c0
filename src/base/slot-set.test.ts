import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { SLOT_COUNT, type Slot } from './ids.ts';
import { SlotSet, uniformSpans } from './slot-set.ts';

/** Generates slots near both ends of the ring, so that ranges touch, overlap and share bytes. */
const anySlot = fc.integer({ min: -40, max: 40 }).map((at) => (at & (SLOT_COUNT - 1)) as Slot);
const anySlots = fc.array(fc.tuple(anySlot, fc.nat(20)), { maxLength: 6 }).map((ranges) => {
  return ranges.flatMap(([from, length]) => {
    return Array.from({ length }, (_, i) => ((from + i) % SLOT_COUNT) as Slot);
  });
});

function sorted(slots: Iterable<Slot>): Slot[] {
  return [...slots].sort((a, b) => a - b);
}

test('sets of slots combine as sets of numbers do', async () => {
  const check = fc.property(anySlots, anySlots, anySlot, fc.nat(30), (a, b, slot, count) => {
    const [one, other] = [SlotSet.of(a), SlotSet.of(b)];
    const [model, otherModel] = [new Set(a), new Set(b)];
    const pairs = [
      [one.union(other), model.union(otherModel)],
      [one.intersection(other), model.intersection(otherModel)],
      [one.without(other), model.difference(otherModel)],
      [one.first(count), new Set(sorted(model).slice(0, count))],
      [
        one.within({ fromSlot: 3 as Slot, toSlot: slot }),
        new Set(a.filter((s) => s >= 3 && s <= slot)),
      ],
    ] as const;
    for (const [set, expected] of pairs) {
      deepEqual([...set], sorted(expected));
      equal(set.size, expected.size);
      equal(set.has(slot), expected.has(slot));
      equal(set.equals(one), expected.symmetricDifference(model).size === 0);
      const firsts = sorted(expected).filter((each) => !expected.has((each - 1) as Slot));
      equal(set.spans().length, firsts.length);
    }
  });
  await fc.assert(check, { numRuns: 1_000 });
});

test('slot s is bit s % 8 of byte s / 8', async () => {
  const check = fc.property(anySlots, (slots) => {
    const bits = Buffer.alloc(SLOT_COUNT / 8);
    for (const slot of slots) (bits[slot >> 3] as number) |= 1 << (slot & 7);
    deepEqual(SlotSet.of(slots).toBits(), bits);
    deepEqual([...SlotSet.ofBits(bits)], sorted(new Set(slots)));
  });
  await fc.assert(check, { numRuns: 1_000 });
  equal(SlotSet.ofBits(Buffer.alloc(0)).size, 0);
});

test('a span ends wherever one of the tables changes', () => {
  const one = new Uint8Array(SLOT_COUNT).fill(1, 5, 9);
  const other = new Uint16Array(SLOT_COUNT).fill(300, 9, SLOT_COUNT - 1);
  const spans = uniformSpans(one, other).map(({ fromSlot, toSlot }) => `${fromSlot}-${toSlot}`);
  deepEqual(spans, ['0-4', '5-8', '9-16382', '16383-16383']);
});

test('uniform spans begin exactly where a value changes', async () => {
  const check = fc.property(anySlots, fc.constantFrom(1, 256), (slots, value) => {
    const table = value === 1 ? new Uint8Array(SLOT_COUNT) : new Uint16Array(SLOT_COUNT);
    for (const slot of slots) table[slot] = value;
    const candidates = sorted(new Set([0, ...slots, ...slots.map((slot) => slot + 1)] as Slot[]));
    const isChange = (slot: Slot) => slot < SLOT_COUNT && table[slot] !== table[slot - 1];
    const starts = uniformSpans(table).map(({ fromSlot }) => fromSlot);
    deepEqual(starts, candidates.filter(isChange));
  });
  await fc.assert(check);
});
