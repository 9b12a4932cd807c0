// The numbers of saved cursors (saved-cursors.ts). A number names the slot of its position and the
// member that has issued it:
//
//   first + (slot × issuers + member mod issuers) × serials + serial mod serials

import { SLOT_COUNT, type Slot } from '../../base/ids.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';

export interface CursorFormat {
  readonly first: number;
  readonly issuers: number;
  readonly serials: number;
}

/**
 * These cursors lie above the cursors that need no state, and below 10^14, because Lua keeps
 * 14 digits when it turns a number into text.
 */
export const SHORT_CURSORS: CursorFormat = {
  first: 70_500_000_000_000,
  issuers: 128,
  serials: 14_000_000,
};
/** The format of release 0.2.0, which takes a short cursor for the end of the scan. */
export const LONG_CURSORS: CursorFormat = { first: 2 ** 52, issuers: 2 ** 10, serials: 2 ** 28 };

export function hasFormat(cursor: number, { first, issuers, serials }: CursorFormat): boolean {
  return cursor >= first && cursor < first + SLOT_COUNT * issuers * serials;
}

export function encodeCursor(
  { first, issuers, serials }: CursorFormat,
  { slot, issuer, serial }: { slot: Slot; issuer: MemberIndex; serial: number },
): number {
  return first + (slot * issuers + (issuer % issuers)) * serials + (serial % serials);
}

/** Returns the slot of a saved cursor, and the members that may have issued it. */
export function decodeCursor(cursor: number, memberCount: number) {
  const format = hasFormat(cursor, SHORT_CURSORS) ? SHORT_CURSORS : LONG_CURSORS;
  const slotAndIssuer = Math.floor((cursor - format.first) / format.serials);
  const lowest = slotAndIssuer % format.issuers;
  const issuers: MemberIndex[] = [];
  for (let member = lowest; member < memberCount; member += format.issuers) issuers.push(member);
  return { slot: Math.floor(slotAndIssuer / format.issuers) as Slot, issuers };
}
