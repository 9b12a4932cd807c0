// An index determines which of its pieces may contain a key, and where that piece is in the file.
// A table has two levels of them: its directory lists indexes, and each of those lists up to
// INDEX_BLOCKS blocks. An index is searched where it lies in the block cache, without decoding it.
// The layout is documented in sstable-format.ts.
//
// A piece's separator is the shortest key that is greater than the last key of the previous piece
// and not greater than the piece's own first key.

import { type ByteSpan, ByteWriter, badBytes } from '../../../base/bytes.ts';
import type { TableKey } from '../table-entry.ts';

/**
 * Number of blocks in each index but the last. An index and the directory of a table of 64 MiB then
 * take about 3 KiB each.
 */
export const INDEX_BLOCKS = 128;

const COUNT_BYTES = 4;
const RECORD_BYTES = 20;
const LENGTH_AT = 5;
const MARKS_AT = 9;
const SEQUENCE_AT = 10;
const END_AT = 16;

/** The greatest sequence that a record can hold. It stands for any greater or unknown sequence. */
const SEQUENCE_MAX = 2 ** 48 - 1;

/** The place of a piece in a table, including its flag and checksum. */
export interface Extent {
  readonly offset: number;
  readonly length: number;
}

/** What a scan must know of the entries of a piece in order to skip it. */
export interface PieceSummary {
  /** The union of their marks. */
  readonly marks: number;
  readonly sequenceMax: number;
}

class IndexWriter implements PieceSummary {
  readonly #records = new ByteWriter(INDEX_BLOCKS * RECORD_BYTES);
  readonly #separators = new ByteWriter(1024);
  firstSeparator: Buffer = Buffer.alloc(0);
  marks = 0;
  sequenceMax = 0;

  get count(): number {
    return this.#records.length / RECORD_BYTES;
  }

  /** Length of the result of encode(). */
  get length(): number {
    return COUNT_BYTES + this.#records.length + this.#separators.length;
  }

  add(separator: Buffer, { offset, length }: Extent, summary: PieceSummary): void {
    const { marks } = summary;
    const sequence = Math.min(summary.sequenceMax, SEQUENCE_MAX);
    if (this.count === 0) this.firstSeparator = Buffer.from(separator);
    this.marks |= marks;
    this.sequenceMax = Math.max(this.sequenceMax, sequence);
    this.#separators.raw(separator);
    this.#records.u8(Math.floor(offset / 2 ** 32));
    this.#records.u32(offset % 2 ** 32);
    this.#records.u32(length);
    this.#records.u8(marks);
    this.#records.u16(Math.floor(sequence / 2 ** 32));
    this.#records.u32(sequence % 2 ** 32);
    this.#records.u32(this.#separators.length);
  }

  /** Whether the separators are so long that compressing the index is worth the time. */
  get hasLongKeys(): boolean {
    return this.#separators.length > this.#records.length;
  }

  encode(): Buffer {
    const writer = new ByteWriter(this.length);
    writer.u32(this.count);
    writer.raw(this.#records.view());
    writer.raw(this.#separators.view());
    return writer.view();
  }
}

/** Stores a piece and returns its place. */
export type StorePiece = (payload: Buffer, compression: boolean) => Extent;

/** Builds both levels. It stores each index as soon as it is full. */
export class DirectoryWriter {
  readonly #store: StorePiece;
  readonly #directory = new IndexWriter();
  #index = new IndexWriter();

  constructor(store: StorePiece) {
    this.#store = store;
  }

  /** Number of bytes that are not stored yet. */
  get length(): number {
    return this.#directory.length + this.#index.length;
  }

  addBlock(separator: Buffer, block: Extent, summary: PieceSummary): void {
    this.#index.add(separator, block, summary);
    if (this.#index.count === INDEX_BLOCKS) this.endIndex();
  }

  /** Stores the last index. No block may follow. */
  endIndex(): void {
    const index = this.#index;
    if (index.count === 0) return;
    const extent = this.#store(index.encode(), index.hasLongKeys);
    this.#directory.add(index.firstSeparator, extent, index);
    this.#index = new IndexWriter();
  }

  /** Stores the directory, after endIndex(). Returns undefined if there are no blocks. */
  finish(): Extent | undefined {
    const directory = this.#directory;
    if (directory.count === 0) return undefined;
    return this.#store(directory.encode(), directory.hasLongKeys);
  }
}

/** A view of an index that checkIndex() has accepted. One instance can be reused for many. */
export class BlockIndex {
  count = 0;
  #bytes: Buffer = Buffer.alloc(0);
  #recordsAt = 0;

  pointAt(bytes: Buffer, from = 0): this {
    this.#bytes = bytes;
    this.#recordsAt = from + COUNT_BYTES;
    this.count = u32At(bytes, from);
    return this;
  }

  offset(piece: number): number {
    const at = this.#recordsAt + piece * RECORD_BYTES;
    return (this.#bytes[at] as number) * 2 ** 32 + u32At(this.#bytes, at + 1);
  }

  length(piece: number): number {
    return u32At(this.#bytes, this.#recordsAt + piece * RECORD_BYTES + LENGTH_AT);
  }

  marks(piece: number): number {
    return this.#bytes[this.#recordsAt + piece * RECORD_BYTES + MARKS_AT] as number;
  }

  /** Whether the piece may have an entry with a greater sequence. */
  hasChangedSince(piece: number, sequence: number): boolean {
    const at = this.#recordsAt + piece * RECORD_BYTES + SEQUENCE_AT;
    return this.#bytes.readUIntBE(at, 6) > Math.min(sequence, SEQUENCE_MAX - 1);
  }

  extent(piece: number): Extent {
    return { offset: this.offset(piece), length: this.length(piece) };
  }

  /** Points `span` at the separator of `piece`. */
  pointAtSeparator(piece: number, span: ByteSpan): void {
    const endAt = this.#recordsAt + piece * RECORD_BYTES + END_AT;
    const start = piece === 0 ? 0 : u32At(this.#bytes, endAt - RECORD_BYTES);
    const from = this.#recordsAt + this.count * RECORD_BYTES + start;
    span.pointAt(this.#bytes, from, u32At(this.#bytes, endAt) - start);
  }

  /** Returns the only piece that may contain `key`. */
  find(key: TableKey): number {
    let low = 0;
    for (let high = this.count - 1; low < high;) {
      const middle = (low + high + 1) >>> 1;
      if (this.#isNotAbove(middle, key)) low = middle;
      else high = middle - 1;
    }
    return low;
  }

  /** Whether the separator of `piece` is at most `key`. `piece` must not be the first piece. */
  #isNotAbove(piece: number, key: TableKey): boolean {
    const bytes = this.#bytes;
    const endAt = this.#recordsAt + piece * RECORD_BYTES + END_AT;
    const start = u32At(bytes, endAt - RECORD_BYTES);
    const length = u32At(bytes, endAt) - start;
    const from = this.#recordsAt + this.count * RECORD_BYTES + start;
    const common = Math.min(length, key.length);
    for (let index = 0; index < common; index++) {
      const difference = (bytes[from + index] as number) - (key[index] as number);
      if (difference !== 0) return difference < 0;
    }
    return length <= key.length;
  }
}

const checked = new BlockIndex();

/** Throws BAD_BYTES unless the index is well-formed and its pieces ascend up to `endMax`. */
export function checkIndex(payload: Buffer, endMax: number): void {
  const count = payload.length < COUNT_BYTES ? 0 : checked.pointAt(payload).count;
  const separatorBytes = payload.length - COUNT_BYTES - count * RECORD_BYTES;
  if (count === 0 || separatorBytes < 0) throw badBytes('an index has an invalid count');
  let separatorEnd = 0;
  let pieceEnd = 0;
  for (let piece = 0; piece < count; piece++) {
    const end = u32At(payload, COUNT_BYTES + piece * RECORD_BYTES + END_AT);
    const offset = checked.offset(piece);
    if (end < separatorEnd || offset < pieceEnd) throw badBytes('an index is not in order');
    separatorEnd = end;
    pieceEnd = offset + checked.length(piece);
  }
  if (separatorEnd !== separatorBytes || pieceEnd > endMax) {
    throw badBytes('the lengths in an index do not add up');
  }
}

function u32At(bytes: Buffer, at: number): number {
  const high = ((bytes[at] as number) << 24) | ((bytes[at + 1] as number) << 16);
  return (high | ((bytes[at + 2] as number) << 8) | (bytes[at + 3] as number)) >>> 0;
}
