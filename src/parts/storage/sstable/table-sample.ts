// A sample of the bytes of a table, its large values included, from which the engine estimates how
// much of the table is dead without reading it (compaction/dead-bytes.ts).
//
//   sample   number of points varint · point*
//   point    key bytes · represented bytes on disk varint · expiring bytes among them varint ·
//            expiry varint, only if there are expiring bytes
//
// The sample is systematic: it has the entry at every multiple of a stride, so an entry is chosen
// in proportion to its size. Keys are ordered by their slot, which is a hash, so the order is
// unrelated to sizes and lifetimes. The size of the table is unknown in advance: whenever the
// sample is full, every second point is discarded and the stride doubles.

import { ByteReader, ByteWriter, badBytes, copyUnpooled } from '../../../base/bytes.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { EntrySpan } from '../entry-span.ts';
import { type ExpiryFilter, NEVER } from '../expiry-filter.ts';
import { REMOVAL, type TableKey } from '../table-entry.ts';
import { type PointerFields, recordBytesOf } from '../values/value-pointer.ts';

export interface SamplePoint {
  readonly key: TableKey;
  /** Bytes of the table and its value files that this point represents. */
  readonly bytes: number;
  /** The part of `bytes` that expires at `expiresAt`. */
  readonly expiringBytes: number;
  /** Expiry time in Unix milliseconds; NEVER if there are no expiring bytes. */
  readonly expiresAt: number;
}

/**
 * Maximum number of sample points. With 64 to 127 points, the standard error of an estimated share
 * is at most 0.045 to 0.06.
 */
const POINTS_MAX = 128;
/**
 * Minimum number of table bytes between sample points. A point takes about 30 bytes, so the sample
 * of even the smallest table is a small part of it.
 */
const STRIDE_MIN = 256;
/**
 * Maximum total size of the keys in a sample, because a sample is read as a whole. A table with
 * very long keys gets fewer points, but at least 8.
 */
const KEY_BYTES_MAX = 32 * 1024;
const POINTS_MIN = 8;

interface ChosenEntry {
  readonly key: TableKey;
  readonly isLarge: boolean;
  readonly expiringShare: number;
  readonly expiresAt: number;
}

export class TableSampler {
  readonly #filter: ExpiryFilter;
  /** Element i is the entry at byte (i + 1) × stride. A large entry may occur several times. */
  #chosen: ChosenEntry[] = [];
  #stride = STRIDE_MIN;
  #bytes = 0;
  #largeBytes = 0;

  constructor(filter: ExpiryFilter) {
    this.#filter = filter;
  }

  /** `pointer` has the fields of the entry's value, if that is a pointer. */
  add(entry: EntrySpan, pointer: PointerFields | undefined): void {
    const largeBytes = pointer === undefined ? 0 : recordBytesOf(pointer);
    this.#largeBytes += largeBytes;
    this.#bytes += entry.key.length + entry.value.length + largeBytes;
    let chosen: ChosenEntry | undefined;
    while ((this.#chosen.length + 1) * this.#stride <= this.#bytes) {
      chosen ??= this.#describe(entry, pointer);
      this.#chosen.push(chosen);
      if (this.#chosen.length === POINTS_MAX) this.#doubleStride();
    }
  }

  /**
   * Encodes the sample. `tableBytes` is the size of the table on disk, where its entries may be
   * compressed.
   */
  encode(tableBytes: number): Buffer {
    while (this.#chosen.length >= 2 * POINTS_MIN && this.#keyBytes > KEY_BYTES_MAX) {
      this.#doubleStride();
    }
    const pointBytes = this.#bytes / this.#chosen.length;
    const diskShare = tableBytes / (this.#bytes - this.#largeBytes);
    const points = Map.groupBy(this.#chosen, (entry) => entry);
    const writer = new ByteWriter(4096);
    writer.varint(points.size);
    for (const [{ key, isLarge, expiringShare, expiresAt }, { length }] of points) {
      const bytes = Math.round(length * pointBytes * (isLarge ? 1 : diskShare));
      const expiringBytes = Math.round(bytes * expiringShare);
      writer.bytes(key);
      writer.varint(bytes);
      writer.varint(expiringBytes);
      if (expiringBytes > 0) writer.varint(expiresAt);
    }
    return writer.view();
  }

  /** The earliest expiry in the sample that encode() has returned. */
  get firstExpiryMs(): number {
    return Math.min(...this.#chosen.map(({ expiresAt }) => expiresAt));
  }

  get #keyBytes(): number {
    return this.#chosen.reduce((sum, { key }) => sum + key.length, 0);
  }

  #doubleStride(): void {
    this.#chosen = this.#chosen.filter((_, index) => index % 2 === 1);
    this.#stride *= 2;
  }

  /** If parts of a value expire at different times, all count as expiring at the first time. */
  #describe({ key, kind, value }: EntrySpan, pointer: PointerFields | undefined): ChosenEntry {
    const lasting = { key: copyUnpooled(key), isLarge: false, expiringShare: 0, expiresAt: NEVER };
    if (kind === REMOVAL) return lasting;
    if (pointer !== undefined) {
      const { expiresAt } = pointer;
      return { ...lasting, isLarge: true, expiringShare: expiresAt === NEVER ? 0 : 1, expiresAt };
    }
    const keyspace = key[0] as KeyspaceNumber;
    const expiresAt = this.#filter.expiryOf(keyspace, value);
    if (expiresAt === NEVER) return lasting;
    const stripped = this.#filter.strip(keyspace, value.view(), Number.MAX_SAFE_INTEGER);
    const expiringShare = (value.length - stripped.length) / (key.length + value.length);
    return { ...lasting, expiringShare, expiresAt };
  }
}

/** Decodes a sample. The returned keys are views of `sample`. Throws BAD_BYTES. */
export function decodeSample(sample: Buffer): SamplePoint[] {
  const reader = new ByteReader(sample);
  const points: SamplePoint[] = [];
  for (let left = reader.varint(); left > 0; left--) {
    const key = reader.bytes();
    const bytes = reader.varint();
    const expiringBytes = reader.varint();
    if (expiringBytes > bytes) {
      throw badBytes('a point of the sample is invalid');
    }
    const expiresAt = expiringBytes > 0 ? reader.varint() : NEVER;
    points.push({ key, bytes, expiringBytes, expiresAt });
  }
  reader.end();
  return points;
}
