// Lets flushes and compactions remove the expired parts of values even though the storage engine
// does not know their format (like a compaction filter in RocksDB). The engine's owner passes the
// filter to the background jobs and the expiry horizon to the engine. The filter also chooses the
// prefix of a large value that stays in the table, and marks the entries that scans must find.

import type { ByteSpan } from '../../base/bytes.ts';
import type { KeyspaceNumber } from '../../base/ids.ts';
import type { EntrySpan } from './entry-span.ts';
import { ALL_MARKS, NEVER, TABLE_KEY_PREFIX_BYTES, type TableKey, VALUE } from './table-entry.ts';
import type { ValueMetadata } from './values/value-pointer.ts';

export { NEVER, TABLE_KEY_PREFIX_BYTES };

/**
 * Finds and strips the expired parts of values. All methods are pure and accept any bytes. Times
 * are milliseconds since 1970.
 */
export interface ExpiryFilter {
  /** Returns the earliest horizon at which strip() would shorten the value, or NEVER. */
  expiryOf(keyspace: KeyspaceNumber, value: ByteSpan): number;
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
  marksOf(key: TableKey, value: ByteSpan, isPrefix: boolean): number;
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
   * Returns the expiry and prefix to store in a pointer to the entry's value, which must be inline.
   */
  metadataOf({ key, value }: EntrySpan): ValueMetadata {
    const keyspace = key[0] as KeyspaceNumber;
    const bytes = value.view();
    const prefix = bytes.subarray(0, this.filter.prefixLengthOf(keyspace, bytes));
    return { expiresAt: this.filter.expiryOf(keyspace, value), prefix };
  }

  /** Points the entry at its value without the expired parts. Returns whether there were any. */
  strip({ key, kind, value }: EntrySpan): boolean {
    if (kind !== VALUE || this.horizonMs === 0) return false;
    const keyspace = key[0] as KeyspaceNumber;
    if (this.filter.expiryOf(keyspace, value) > this.horizonMs) return false;
    const stripped = this.filter.strip(keyspace, value.view(), this.horizonMs);
    this.bytesStripped += value.length - stripped.length;
    value.pointAt(stripped);
    return true;
  }
}
