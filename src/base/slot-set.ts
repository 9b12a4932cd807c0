// A set of slots, stored as ranges. The slots that nodes hold, migrate or rebuild form a few dozen
// ranges, so a set operation takes microseconds. A pass over all 16,384 slots would take a
// millisecond in cold code, and block all requests.

import { SLOT_COUNT, type Slot } from './ids.ts';
import { countBelow } from './lists/bisect.ts';

/** A range of slots, with both ends inclusive. */
export interface SlotSpan {
  readonly fromSlot: Slot;
  readonly toSlot: Slot;
}

/** An immutable set of slots. */
export class SlotSet implements Iterable<Slot> {
  static readonly NONE = new SlotSet([]);
  static readonly ALL = new SlotSet([0, SLOT_COUNT]);

  readonly size: number = 0;
  /**
   * The range boundaries, strictly ascending: the first slot of a range, the slot after its last,
   * and so on.
   */
  readonly #borders: readonly number[];

  private constructor(borders: readonly number[]) {
    this.#borders = borders;
    for (let at = 0; at < borders.length; at += 2) {
      this.size += (borders[at + 1] as number) - (borders[at] as number);
    }
  }

  /** Creates a set from slots in any order. */
  static of(slots: Iterable<Slot>): SlotSet {
    const borders: number[] = [];
    for (const slot of Uint16Array.from(slots).sort()) append(borders, slot, slot + 1);
    return new SlotSet(borders);
  }

  /** Creates a set from spans, which must be in ascending order. */
  static ofSpans(spans: readonly SlotSpan[]): SlotSet {
    const borders: number[] = [];
    for (const { fromSlot, toSlot } of spans) append(borders, fromSlot, toSlot + 1);
    return new SlotSet(borders);
  }

  /** Decodes the output of toBits(). Missing bytes count as 0. */
  static ofBits(bits: Buffer): SlotSet {
    const borders: number[] = [];
    let before = 0;
    for (let at = 0; at < bits.length; at++) {
      const byte = bits[at] as number;
      if (byte === 0xff * before) continue;
      for (let bit = 0; bit < 8; bit++) {
        if (((byte >> bit) & 1) === before) continue;
        borders.push(8 * at + bit);
        before ^= 1;
      }
    }
    if (before === 1) borders.push(8 * bits.length);
    return new SlotSet(borders);
  }

  /** Encodes the set as a bitmap of 2,048 bytes: slot s is bit s % 8 of byte s / 8. */
  toBits(): Buffer {
    const bits = Buffer.alloc(SLOT_COUNT / 8);
    for (const { fromSlot, toSlot } of this.spans()) {
      const first = fromSlot >> 3;
      const last = toSlot >> 3;
      (bits[first] as number) |= 0xff << (fromSlot & 7);
      if (last > first) bits.fill(0xff, first + 1, last + 1);
      (bits[last] as number) &= 0xff >> (7 - (toSlot & 7));
    }
    return bits;
  }

  has(slot: Slot): boolean {
    return countBelow(this.#borders, slot + 1) % 2 === 1;
  }

  /** Returns the lowest slot of the set that is not below `slot`. */
  findFrom(slot: Slot): Slot | undefined {
    const passed = countBelow(this.#borders, slot + 1);
    return passed % 2 === 1 ? slot : (this.#borders[passed] as Slot | undefined);
  }

  equals(other: SlotSet): boolean {
    return this.size === other.size && this.without(other).size === 0;
  }

  union(other: SlotSet): SlotSet {
    if (this.size === 0 || this === other) return other;
    return other.size === 0 ? this : this.#combined(other, (here, there) => here || there);
  }

  intersection(other: SlotSet): SlotSet {
    if (this.size === 0 || other.size === 0) return SlotSet.NONE;
    return this.#combined(other, (here, there) => here && there);
  }

  without(other: SlotSet): SlotSet {
    if (this.size === 0 || other.size === 0) return this;
    return this.#combined(other, (here, there) => here && !there);
  }

  within(span: SlotSpan): SlotSet {
    return this.intersection(SlotSet.ofSpans([span]));
  }

  /** Returns the lowest `count` slots of the set, or all if there are fewer. */
  first(count: number): SlotSet {
    const borders: number[] = [];
    let left = count;
    for (const { fromSlot, toSlot } of this.spans()) {
      const length = Math.min(left, toSlot + 1 - fromSlot);
      append(borders, fromSlot, fromSlot + length);
      left -= length;
    }
    return new SlotSet(borders);
  }

  /** Returns the set as the fewest possible spans, in ascending order. */
  spans(): SlotSpan[] {
    const borders = this.#borders;
    const spans: SlotSpan[] = [];
    for (let at = 0; at < borders.length; at += 2) {
      const toSlot = ((borders[at + 1] as number) - 1) as Slot;
      spans.push({ fromSlot: borders[at] as Slot, toSlot });
    }
    return spans;
  }

  /** Iterates over the slots in ascending order. */
  [Symbol.iterator](): Iterator<Slot> {
    const slots: Slot[] = [];
    for (const { fromSlot, toSlot } of this.spans()) {
      for (let slot = fromSlot; slot <= toSlot; slot++) slots.push(slot);
    }
    return slots.values();
  }

  #combined(other: SlotSet, isIn: (here: boolean, there: boolean) => boolean): SlotSet {
    const ours = this.#borders;
    const theirs = other.#borders;
    const borders: number[] = [];
    for (let here = 0, there = 0; here < ours.length || there < theirs.length;) {
      const our = here < ours.length ? (ours[here] as number) : BEYOND;
      const their = there < theirs.length ? (theirs[there] as number) : BEYOND;
      if (our <= their) here++;
      if (their <= our) there++;
      const wasIn = borders.length % 2 === 1;
      if (isIn(here % 2 === 1, there % 2 === 1) !== wasIn) borders.push(Math.min(our, their));
    }
    return new SlotSet(borders);
  }
}

const BEYOND = SLOT_COUNT + 1;

function append(borders: number[], from: number, end: number): void {
  if (end <= from) return;
  if (from <= (borders.at(-1) ?? -1)) borders[borders.length - 1] = end;
  else borders.push(from, end);
}

/**
 * Returns the maximal spans in which every table is constant. Each table has one value per slot.
 */
export function uniformSpans(...tables: readonly (Uint8Array | Uint16Array)[]): SlotSpan[] {
  const starts = new Set([0]);
  for (const table of tables) addChanges(table, starts);
  return spansStartingAt(starts);
}

/** Returns the maximal spans that lie within one span of each list. Both lists cover all slots. */
export function commonSpans(some: readonly SlotSpan[], others: readonly SlotSpan[]): SlotSpan[] {
  return spansStartingAt(new Set([...some, ...others].map(({ fromSlot }) => fromSlot)));
}

function spansStartingAt(starts: ReadonlySet<number>): SlotSpan[] {
  const sorted = [...starts].sort((a, b) => a - b) as Slot[];
  return sorted.map((fromSlot, at) => {
    return { fromSlot, toSlot: ((sorted[at + 1] ?? SLOT_COUNT) - 1) as Slot };
  });
}

/** Adds the slots whose value differs from that of the previous slot. */
function addChanges(table: Uint8Array | Uint16Array, slots: Set<number>): void {
  const view = new DataView(table.buffer, table.byteOffset, table.byteLength);
  const width = table.BYTES_PER_ELEMENT;
  const end = SLOT_COUNT * width;
  for (let at = width; at < end; at += width) {
    // Changes are rare, so four bytes are compared at a time.
    while (at + 4 < end && view.getInt32(at, true) === view.getInt32(at - width, true)) at += 4;
    const slot = at / width;
    if (table[slot] !== table[slot - 1]) slots.add(slot);
  }
}
