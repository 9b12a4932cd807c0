// Compares the positions of a listing with each other and with keys. KeyPosition in
// protocol/request.ts defines which keys a position has passed.

import type { Slot } from '../../../base/ids.ts';
import { keyBefore } from '../../../dynamo/local-data/client-keys.ts';
import type { KeyPosition } from '../../../dynamo/protocol/request.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';

export function startOfSlot(slot: number): KeyPosition {
  return { slot: slot as Slot };
}

/** Returns a position shortly before the key. */
export function positionBefore(key: Buffer): KeyPosition {
  return { slot: slotOf(key), after: keyBefore(key) };
}

/** Compares two positions of the same listing. */
export function isBefore(a: KeyPosition, b: KeyPosition): boolean {
  if (a.slot !== b.slot) return a.slot < b.slot;
  return b.after !== undefined && (a.after === undefined || a.after.compare(b.after) < 0);
}

/** The position up to which all listings are complete; undefined if all are complete to the end. */
export function commonEnd<Position extends KeyPosition>(
  listings: readonly { readonly next: Position | undefined }[],
): Position | undefined {
  let first: Position | undefined;
  for (const { next } of listings) {
    if (next !== undefined && (first === undefined || isBefore(next, first))) first = next;
  }
  return first;
}

/** The positions between which a page lies. `next` is undefined if the page is the last. */
export interface PageBounds {
  readonly from: KeyPosition;
  readonly next: KeyPosition | undefined;
}

export function isOnPage({ from, next }: PageBounds, slot: Slot, key: Buffer): boolean {
  return !hasPassed(from, slot, key) && (next === undefined || hasPassed(next, slot, key));
}

export function hasPassed(position: KeyPosition, slot: Slot, key: Buffer): boolean {
  if (slot !== position.slot) return slot < position.slot;
  return position.after !== undefined && key.compare(position.after) <= 0;
}
