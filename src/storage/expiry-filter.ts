// Lets flushes and compactions remove the expired parts of values, although storage does not know
// their format (the compaction filter of RocksDB). The owner of the engine supplies the filter to
// the background jobs, and the time up to which it applies to the engine.

import type { KeyspaceNumber } from '../base/ids.ts';
import { NEVER, type TableEntry, VALUE } from './table-entry.ts';

export { NEVER };

/** Both methods are pure and accept any bytes. Times are milliseconds since 1970. */
export interface ExpiryFilter {
  /** The earliest time from which strip() shortens the value; NEVER if there is none. */
  expiryOf(keyspace: KeyspaceNumber, value: Buffer): number;
  /**
   * The value without the parts that have expired by `horizonMs`. It replaces the value under the
   * same sequence, so it must have the same effect on the count and the digest of its slot.
   */
  strip(keyspace: KeyspaceNumber, value: Buffer, horizonMs: number): Buffer;
}

export const NO_EXPIRY: ExpiryFilter = { expiryOf: () => NEVER, strip: (_, value) => value };

/** Applies a filter to the entries of one job, and counts the bytes that it removes. */
export class ExpiryStripper {
  readonly filter: ExpiryFilter;
  readonly horizonMs: number;
  bytesStripped = 0;

  constructor(filter: ExpiryFilter, horizonMs: number) {
    this.filter = filter;
    this.horizonMs = horizonMs;
  }

  /** `entry` has a value, not a pointer. */
  expiryOf({ key, value }: TableEntry): number {
    return this.filter.expiryOf(key[0] as KeyspaceNumber, value);
  }

  /** Returns `entry` itself if it is a removal or a pointer, or if nothing in it has expired. */
  strip(entry: TableEntry): TableEntry {
    if (entry.kind !== VALUE || this.expiryOf(entry) > this.horizonMs) return entry;
    const { key, sequence } = entry;
    const value = this.filter.strip(key[0] as KeyspaceNumber, entry.value, this.horizonMs);
    this.bytesStripped += entry.value.length - value.length;
    return { key, kind: VALUE, sequence, value };
  }
}
