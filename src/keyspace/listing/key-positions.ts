// Compares the positions of a listing with each other and with keys. KeyPosition in
// protocol/request.ts defines which keys a position has passed.

import type { Slot } from '../../base/ids.ts';
import type { KeyPosition } from '../../protocol/request.ts';
import { slotOf } from '../../ring/slot.ts';

/** Keys rarely continue with this many bytes 0xff. */
const HIGH_BYTES = Buffer.alloc(16, 0xff);

export function startOfSlot(slot: number): KeyPosition {
  return { slot: slot as Slot };
}

/** Returns a position shortly before the key. */
export function positionBefore(key: Buffer): KeyPosition {
  return { slot: slotOf(key), after: keyBefore(key) };
}

/** Returns bytes that sort shortly before the key, or undefined if the key is empty. */
export function keyBefore(key: Buffer): Buffer | undefined {
  const last = key.at(-1);
  if (last === undefined) return undefined;
  const front = key.subarray(0, -1);
  return last === 0 ? front : Buffer.concat([front, Buffer.of(last - 1), HIGH_BYTES]);
}

/** Compares two positions of the same listing. */
export function isBefore(a: KeyPosition, b: KeyPosition): boolean {
  if (a.slot !== b.slot) return a.slot < b.slot;
  return b.after !== undefined && (a.after === undefined || a.after.compare(b.after) < 0);
}

/** The positions between which a page lies. `next` is undefined if the page is the last. */
export interface PageBounds {
  readonly from: KeyPosition;
  readonly next: KeyPosition | undefined;
}

export function isOnPage({ from, next }: PageBounds, slot: Slot, key: Buffer): boolean {
  return !hasPassed(from, slot, key) && (next === undefined || hasPassed(next, slot, key));
}

function hasPassed(position: KeyPosition, slot: Slot, key: Buffer): boolean {
  if (slot !== position.slot) return slot < position.slot;
  return position.after !== undefined && key.compare(position.after) <= 0;
}
