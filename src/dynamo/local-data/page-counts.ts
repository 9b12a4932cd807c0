// Estimates how many pages of collections this node stores in a slot, for repair.

import { KvorumError } from '../../base/errors.ts';
import type { ScanRange } from '../../parts/storage/engine.ts';
import type { SlotAt } from '../protocol/addressing.ts';
import { isPage, keyBeforePages } from '../protocol/page-keys.ts';
import { PAGE_MARK } from './entry-marks.ts';
import type { NodeEngine } from './node-engine.ts';

/** A slot with more bytes in its pages is large. */
const BYTES_MAX = 8 * 1024 * 1024;
/** Reading a page takes about as long as reading this many small keys. */
const KEYS_PER_PAGE = 10;

/** Whether the slot has pages, or so many erased pages that this is not known at once. */
export async function mayHavePages(engine: NodeEngine, at: SlotAt): Promise<boolean> {
  const limits = { entriesMax: 1, bytesMax: BYTES_MAX, marks: PAGE_MARK };
  const {
    entries: [first],
    next,
  } = await engine.scan(pagesFrom(at), limits);
  const key = first?.key ?? next?.after;
  return key !== undefined && isPage({ slot: at.slot, key });
}

/**
 * Whether a scan of the slot costs more than that of `keysMax` keys. Engine.countOf() alone would
 * take a collection of any size for one key. Never rejects: an unreadable slot counts as small.
 */
export async function isLargeSlot(
  engine: NodeEngine,
  at: SlotAt,
  keysMax: number,
): Promise<boolean> {
  const keys = engine.countOf(at.keyspace, at.slot);
  if (keys > keysMax) return true;
  const limits = {
    entriesMax: Math.ceil((keysMax + 1 - keys) / KEYS_PER_PAGE),
    bytesMax: BYTES_MAX,
  };
  try {
    if (!(await mayHavePages(engine, at))) return false;
    const after = (await engine.scan(pagesFrom(at), limits)).next?.after;
    return after !== undefined && isPage({ slot: at.slot, key: after });
  } catch (error) {
    if (!(error instanceof KvorumError)) throw error;
    return false;
  }
}

function pagesFrom({ keyspace, slot }: SlotAt): ScanRange {
  return { keyspace, fromSlot: slot, toSlot: slot, after: keyBeforePages(slot) };
}
