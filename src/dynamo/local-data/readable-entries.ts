// Reads the entries that are still readable on a corrupt disk. Hints, marks and watermarks are
// small and dispensable, so their corruption must not prevent a node from starting or the remaining
// hints from being delivered.

import { ALL_SLOTS, type KeyspaceNumber, type Slot } from '../../base/ids.ts';
import {
  type Entry,
  isCorruption,
  type ScanLimits,
  type ScanPortion,
  type ScanRange,
} from '../../parts/storage/engine.ts';
import type { SlotAt } from '../protocol/addressing.ts';
import type { NodeEngine } from './node-engine.ts';

const SCAN_LIMITS = { entriesMax: 1_000, bytesMax: 1024 * 1024 };

/**
 * Yields all entries of the keyspace, except for slots with corrupt entries, which are added to
 * `unreadable`. The engine may not have marked these slots as corrupt yet.
 */
export function readableEntries(
  engine: NodeEngine,
  keyspace: KeyspaceNumber,
  unreadable = new Set<Slot>(),
): AsyncGenerator<Entry, void> {
  return entriesIn(engine, { keyspace, ...ALL_SLOTS }, unreadable);
}

/**
 * Yields the entries of a range. If a portion is unreadable, the remaining slots are read one at a
 * time.
 */
async function* entriesIn(
  engine: NodeEngine,
  range: ScanRange,
  unreadable: Set<Slot>,
): AsyncGenerator<Entry, void> {
  let remaining: ScanRange | undefined = range;
  while (remaining !== undefined) {
    const portion: ScanPortion | undefined = await readPortion(engine, remaining);
    if (portion === undefined) {
      yield* entriesBySlot(engine, remaining, unreadable);
      return;
    }
    yield* portion.entries;
    remaining = portion.next;
  }
}

async function* entriesBySlot(
  engine: NodeEngine,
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

/** Reads one portion. Returns undefined if the portion has corrupt entries. */
async function readPortion(
  engine: NodeEngine,
  range: ScanRange,
  limits: ScanLimits = SCAN_LIMITS,
): Promise<ScanPortion | undefined> {
  try {
    return await engine.scan(range, limits);
  } catch (error) {
    // Corruption that this read has discovered is known to the engine at the next attempt.
    if (!isCorruption(error) || limits.skipsCorrupt) throw error;
    return undefined;
  }
}

/** Yields a slot's entries up to the first corruption, and then all its entries in intact files. */
export async function* readableIn(
  engine: NodeEngine,
  { keyspace, slot }: SlotAt,
): AsyncGenerator<Entry, void> {
  let remaining: ScanRange | undefined = { keyspace, fromSlot: slot, toSlot: slot };
  let limits: ScanLimits = SCAN_LIMITS;
  while (remaining !== undefined) {
    const portion: ScanPortion | undefined = await readPortion(engine, remaining, limits);
    if (portion === undefined) limits = { ...SCAN_LIMITS, skipsCorrupt: true };
    else {
      yield* portion.entries;
      remaining = portion.next;
    }
  }
}
