// Lets flushes and compactions remove the expired parts of values even though the storage engine
// does not know their format (like a compaction filter in RocksDB). The engine's owner passes the
// filter to the background jobs and the expiry horizon to the engine. The filter also chooses the
// prefix of a large value that stays in the table, and marks the entries that scans must find.

import type { KeyspaceNumber } from '../../base/ids.ts';
import {
  ALL_MARKS,
  NEVER,
  TABLE_KEY_PREFIX_BYTES,
  type TableEntry,
  type TableKey,
  VALUE,
} from './table-entry.ts';
import type { ValueMetadata } from './values/value-pointer.ts';

export { NEVER, TABLE_KEY_PREFIX_BYTES };

/**
 * Finds and strips the expired parts of values. All methods are pure and accept any bytes. Times
 * are milliseconds since 1970.
 */
export interface ExpiryFilter {
  /** Returns the earliest horizon at which strip() would shorten the value, or NEVER. */
  expiryOf(keyspace: KeyspaceNumber, value: Buffer): number;
  /**
   * Returns the value without the parts that have expired by `horizonMs`. The result replaces the
   * value under the same sequence, so it must have the same effect on its slot's key count and
   * digest.
   */
  strip(keyspace: KeyspaceNumber, value: Buffer, horizonMs: number): Buffer;
  /** Returns how many of the first bytes Engine.peekPrefix() needs, or 0 if it needs all. */
  prefixLengthOf(keyspace: KeyspaceNumber, value: Buffer): number;
  /**
   * Returns eight bits for ScanLimits.marks. Of a large value, `value` is the prefix, which may be
   * empty. An entry may have more marks than it needs, but never fewer.
   */
  marksOf(key: TableKey, value: Buffer, isPrefix: boolean): number;
}

export const NO_EXPIRY: ExpiryFilter = {
  expiryOf: () => NEVER,
  strip: (_, value) => value,
  prefixLengthOf: () => 0,
  marksOf: () => ALL_MARKS,
};

/** Applies a filter to the entries of one job, and counts the bytes that it removes. */
export class ExpiryStripper {
  readonly filter: ExpiryFilter;
  readonly horizonMs: number;
  bytesStripped = 0;

  constructor(filter: ExpiryFilter, horizonMs: number) {
    this.filter = filter;
    this.horizonMs = horizonMs;
  }

  /**
   * Returns the earliest expiry in `entry`, which must hold an inline value rather than a pointer.
   */
  expiryOf({ key, value }: TableEntry): number {
    return this.filter.expiryOf(key[0] as KeyspaceNumber, value);
  }

  /**
   * Returns the expiry and prefix to store in a pointer to the entry's value, which must be inline.
   */
  metadataOf(entry: TableEntry): ValueMetadata {
    const { key, value } = entry;
    const prefix = value.subarray(0, this.filter.prefixLengthOf(key[0] as KeyspaceNumber, value));
    return { expiresAt: this.expiryOf(entry), prefix };
  }

  /** Returns `entry` itself if it is a removal or a pointer, or if nothing in it has expired. */
  strip(entry: TableEntry): TableEntry {
    if (entry.kind !== VALUE || this.horizonMs === 0) return entry;
    if (this.expiryOf(entry) > this.horizonMs) return entry;
    const { key, sequence } = entry;
    const value = this.filter.strip(key[0] as KeyspaceNumber, entry.value, this.horizonMs);
    this.bytesStripped += entry.value.length - value.length;
    return { key, kind: VALUE, sequence, value };
  }
}
