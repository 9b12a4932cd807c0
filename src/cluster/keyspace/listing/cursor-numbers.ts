// The numbers of saved cursors (saved-cursors.ts). A number names the slot of its position and the
// member that has issued it:
//
//   first + (slot × issuers + member mod issuers) × serials + serial mod serials
//
// A serial number repeats after 14 million cursors, or by chance after a restart. A node that
// learns two positions for one cursor begins the slot again. But if the earlier position is
// forgotten by then, a client that still has its cursor continues at the new position.

import { SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';

/**
 * The numbers lie above the cursors that need no state, and below 10^14, because Lua keeps
 * 14 digits when it turns a number into text.
 */
export const CURSOR_FORMAT = { first: 70_500_000_000_000, issuers: 128, serials: 14_000_000 };

interface CursorParts {
  readonly slot: Slot;
  readonly issuer: MemberIndex;
  readonly serial: number;
}

export function isSavedCursor(cursor: number): boolean {
  const { first, issuers, serials } = CURSOR_FORMAT;
  return cursor >= first && cursor < first + SLOT_COUNT * issuers * serials;
}

export function encodeCursor({ slot, issuer, serial }: CursorParts): number {
  const { first, issuers, serials } = CURSOR_FORMAT;
  return first + (slot * issuers + (issuer % issuers)) * serials + (serial % serials);
}

/** Returns the slot of a saved cursor, and the members that may have issued it. */
export function decodeCursor(cursor: number, memberCount: number) {
  const { first, issuers, serials } = CURSOR_FORMAT;
  const slotAndIssuer = Math.floor((cursor - first) / serials);
  const lowest = slotAndIssuer % issuers;
  const members: MemberIndex[] = [];
  for (let member = lowest; member < memberCount; member += issuers) members.push(member);
  return { slot: Math.floor(slotAndIssuer / issuers) as Slot, issuers: members };
}
