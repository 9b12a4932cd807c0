// Lists the pages that this node stores in a slot, in the order of their hashes, for repair.

import { ByteReader } from '../../base/bytes.ts';
import { KvorumError } from '../../base/errors.ts';
import { readVersion } from '../../causality/object-format.ts';
import type { SlotAt } from '../../protocol/addressing.ts';
import type { HashRange, ListedKey } from '../../protocol/messages/messages.ts';
import { hashOfPage, isPage, keyBeforePages } from '../../protocol/page-keys.ts';
import type { Engine, ScanPage, ScanRange } from '../../storage/engine.ts';

/** A listing takes no further hash once it has this many pages, or has read this many bytes. */
const PAGES_MAX = 2_048;
const BYTES_MAX = 8 * 1024 * 1024;
const SCAN_PAGE_OPTIONS = { entriesMax: 512, bytesMax: 1024 * 1024 };
/** Reading a page takes about as long as reading this many small keys. */
const KEYS_PER_PAGE = 10;

export interface PageListing {
  readonly entries: readonly ListedKey[];
  /** The pages are complete up to this hash, inclusive. */
  readonly toHash: number;
}

/** Rejects if Engine.scan does. */
export async function listLocalPages(
  engine: Engine,
  at: SlotAt,
  { fromHash, toHash }: HashRange,
): Promise<PageListing> {
  const entries: ListedKey[] = [];
  let bytes = 0;
  let range: ScanRange | undefined = pagesFrom(at, fromHash);
  // Most slots have no pages, which the first entry shows.
  let limits = { ...SCAN_PAGE_OPTIONS, entriesMax: 1 };
  while (range !== undefined) {
    const found: ScanPage = await engine.scan(range, limits);
    for (const entry of found.entries) {
      const { key, slot, value } = entry;
      const hash = isPage(entry) ? hashOfPage(key) : Number.POSITIVE_INFINITY;
      if (hash > toHash) return { entries, toHash };
      const isFull = entries.length >= PAGES_MAX || bytes >= BYTES_MAX;
      if (isFull && hash !== entries.at(-1)?.hash) return { entries, toHash: hash - 1 };
      entries.push({ slot, hash, key, version: readVersion(new ByteReader(value)) });
      bytes += value.length;
    }
    range = found.next;
    limits = SCAN_PAGE_OPTIONS;
  }
  return { entries, toHash };
}

/** Whether the slot has pages, or so many erased pages that this is not known at once. */
export async function mayHavePages(engine: Engine, at: SlotAt): Promise<boolean> {
  const limits = { ...SCAN_PAGE_OPTIONS, entriesMax: 1 };
  const {
    entries: [first],
    next,
  } = await engine.scan(pagesFrom(at, 0), limits);
  const key = first?.key ?? next?.after;
  return key !== undefined && isPage({ slot: at.slot, key });
}

/**
 * Whether a scan of the slot costs more than that of `keysMax` keys. Engine.countOf() alone would
 * take a collection of any size for one key. Never rejects: an unreadable slot counts as small.
 */
export async function isLargeSlot(engine: Engine, at: SlotAt, keysMax: number): Promise<boolean> {
  const keys = engine.countOf(at.keyspace, at.slot);
  if (keys > keysMax) return true;
  const limits = {
    entriesMax: Math.ceil((keysMax + 1 - keys) / KEYS_PER_PAGE),
    bytesMax: BYTES_MAX,
  };
  try {
    if (!(await mayHavePages(engine, at))) return false;
    const after = (await engine.scan(pagesFrom(at, 0), limits)).next?.after;
    return after !== undefined && isPage({ slot: at.slot, key: after });
  } catch (error) {
    if (!(error instanceof KvorumError)) throw error;
    return false;
  }
}

function pagesFrom({ keyspace, slot }: SlotAt, hash: number): ScanRange {
  return { keyspace, fromSlot: slot, toSlot: slot, after: keyBeforePages(slot, hash) };
}
