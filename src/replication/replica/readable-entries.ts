// Reads what is still readable on a damaged disk. Hints, marks and watermarks are small and
// dispensable: damage among them must not keep a node from starting, or the remaining hints from
// their targets.

import { ALL_SLOTS, type KeyspaceNumber, type Slot } from '../../base/ids.ts';
import type { SlotAt } from '../../protocol/addressing.ts';
import {
  type Engine,
  type Entry,
  isDamage,
  type ScanLimits,
  type ScanPage,
  type ScanRange,
} from '../../storage/engine.ts';

const PAGE = { entriesMax: 1_000, bytesMax: 1024 * 1024 };

/**
 * All entries of the keyspace, except those of slots with damaged entries, which are added to
 * `unreadable`. The engine may not list them as damaged yet.
 */
export function readableEntries(
  engine: Engine,
  keyspace: KeyspaceNumber,
  unreadable = new Set<Slot>(),
): AsyncGenerator<Entry, void> {
  return entriesIn(engine, { keyspace, ...ALL_SLOTS }, unreadable);
}

/** If a page cannot be read, each remaining slot is read by itself. */
async function* entriesIn(
  engine: Engine,
  range: ScanRange,
  unreadable: Set<Slot>,
): AsyncGenerator<Entry, void> {
  let left: ScanRange | undefined = range;
  while (left !== undefined) {
    const page: ScanPage | undefined = await pageOf(engine, left);
    if (page === undefined) {
      yield* entriesBySlot(engine, left, unreadable);
      return;
    }
    yield* page.entries;
    left = page.next;
  }
}

async function* entriesBySlot(
  engine: Engine,
  range: ScanRange,
  unreadable: Set<Slot>,
): AsyncGenerator<Entry, void> {
  const { keyspace, fromSlot, toSlot } = range;
  if (fromSlot === toSlot) {
    unreadable.add(fromSlot);
    return;
  }
  for (let slot = fromSlot; slot <= toSlot; slot++) {
    if (engine.countOf(keyspace, slot) <= 0) continue;
    const part = slot === fromSlot ? range : { keyspace, fromSlot: slot };
    yield* entriesIn(engine, { ...part, toSlot: slot }, unreadable);
  }
}

/** Undefined if the page has damaged entries. */
async function pageOf(
  engine: Engine,
  range: ScanRange,
  limits: ScanLimits = PAGE,
): Promise<ScanPage | undefined> {
  try {
    return await engine.scan(range, limits);
  } catch (error) {
    // Damage that was unknown before this read is known at the next attempt.
    if (!isDamage(error) || limits.isSoundOnly) throw error;
    return undefined;
  }
}

/** The entries before the first damaged place, and all entries of undamaged files. */
export async function* readableIn(
  engine: Engine,
  { keyspace, slot }: SlotAt,
): AsyncGenerator<Entry, void> {
  let left: ScanRange | undefined = { keyspace, fromSlot: slot, toSlot: slot };
  let limits: ScanLimits = PAGE;
  while (left !== undefined) {
    const page: ScanPage | undefined = await pageOf(engine, left, limits);
    if (page === undefined) limits = { ...PAGE, isSoundOnly: true };
    else {
      yield* page.entries;
      left = page.next;
    }
  }
}
