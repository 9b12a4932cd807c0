// Merges the keys that several members have listed from the same position, for backups and for the
// change feed. Each member stops where its reply is full. The merged listing ends at the earliest
// of these positions, because it would lack that member's keys beyond it.

import type { SlotKey } from '../../../dynamo/protocol/addressing.ts';
import type { CopyPosition } from '../../../dynamo/protocol/messages/messages.ts';
import { commonEnd, hasPassed } from '../listing/key-positions.ts';

export interface MemberChanges<Item> {
  readonly items: readonly Item[];
  /** Undefined if the member has listed the whole range. */
  readonly next: CopyPosition | undefined;
}

/** The items of one key, one from each member that has listed it. */
export type KeyReports<Item> = [Item, ...Item[]];

export interface MergedChanges<Item> {
  /** In the order of slots and keys. */
  readonly keys: readonly KeyReports<Item>[];
  /** Where the next listing begins; undefined if the range is complete. */
  readonly next: CopyPosition | undefined;
}

export function mergeChanges<Item extends SlotKey>(
  listings: readonly MemberChanges<Item>[],
): MergedChanges<Item> {
  const next = commonEnd(listings);
  const keys: KeyReports<Item>[] = [];
  for (const item of listings.flatMap(({ items }) => items).sort(compareKeys)) {
    if (!isCovered(item, next)) break;
    const last = keys.at(-1);
    if (last !== undefined && compareKeys(last[0], item) === 0) last.push(item);
    else keys.push([item]);
  }
  return { keys, next };
}

/** Whether a listing that continues at `next` has already passed the key. */
export function isCovered({ slot, key }: SlotKey, next: CopyPosition | undefined): boolean {
  return next === undefined || hasPassed(next, slot, key);
}

export function compareKeys(a: SlotKey, b: SlotKey): number {
  return a.slot - b.slot || Buffer.compare(a.key, b.key);
}
