// An SSTable is an immutable file of entries in key order, in which a look-up reads at most one
// block of entries. The index names the only block that can contain a key. The filter rules out
// most absent keys, so that no block is read for them:
//
//   block 0        block 1        index                          filter
//   ant bee cat    dog eel fox    "a" → block 0, "d" → block 1   hashes of keys
//
// Flushes and compactions write a table sequentially, in one pass. The writer holds one block, the
// buffer for the next write, a section of the prefix index, and, per key, 8 bytes for the filter.
// sstable-format.ts describes the bytes, and table-reader.ts reads them.
//
// A table is valid only after finish() has resolved and the caller has synced the directory. If any
// method rejects, the caller must close and remove the file.

import { assert } from '../../../base/assert.ts';
import { ByteSpan, ByteWriter, copyUnpooled } from '../../../base/bytes.ts';
import type { EntrySpan } from '../entry-span.ts';
import { type ExpiryFilter, NO_EXPIRY } from '../expiry-filter.ts';
import { returnJobBuffer, takeJobBuffer } from '../files/job-buffers.ts';
import { writePiece } from '../files/piece.ts';
import { type AppendedFile, appendInSteps } from '../files/whole-file.ts';
import { POINTER, REMOVAL, type TableFile, type TableKey } from '../table-entry.ts';
import { PointerFields, UseCounter } from '../values/value-pointer.ts';
import { BLOCK_BYTES, BlockCursor } from './block.ts';
import type { Extent } from './block-index.ts';
import { FilterWriter, hashOfTableKey } from './filter.ts';
import { IndexedBlocksWriter } from './indexed-blocks-writer.ts';
import { PrefixIndexWriter } from './prefix-index-writer.ts';
import { encodeFooter, encodeProperties, type Layout } from './sstable-format.ts';
import { TableSampler } from './table-sample.ts';

export interface TableWriterOptions {
  /**
   * Whether to compress blocks with LZ4. A block is only compressed if that saves at least an
   * eighth.
   */
  readonly compression: boolean;
  /** Approximate number of entries, for which memory is allocated in advance. */
  readonly expectedEntries: number;
  /** Determines expiries and marks. By default nothing expires, and entries have all marks. */
  readonly expiry?: ExpiryFilter;
}

/** Size of one write, large enough that writing costs little compared with encoding the bytes. */
const WRITE_BYTES = 256 * 1024;
/** Approximate filter size per entry, in bytes. */
const FILTER_BYTES_PER_ENTRY = 1.32;
/**
 * Marked entries are copied if they take less than this share of their block. So copies add at most
 * this share to a table, and a scan for marks reads at most eight times the marked bytes.
 */
const COPIED_SHARE_MAX = 1 / 8;
/** An unmarked value of this length begins a new block if scans for marks read the current one. */
const SEPARATED_BYTES_MIN = 2048;
const NO_BYTES = new ByteSpan();

export class TableWriter {
  readonly #file: AppendedFile;
  readonly #number: number;
  readonly #expiry: ExpiryFilter;
  readonly #blocks: IndexedBlocksWriter;
  readonly #copies: IndexedBlocksWriter;
  readonly #prefixIndex: PrefixIndexWriter;
  /** The marks of each entry of the current block, their union, and the size of marked entries. */
  readonly #entryMarks = new ByteWriter();
  #blockMarks = 0;
  #markedBytes = 0;
  #marks = 0;
  readonly #filter: FilterWriter;
  readonly #sampler: TableSampler;
  readonly #pointer = new PointerFields();
  readonly #cursor = new BlockCursor();
  readonly #buffer = takeJobBuffer();
  /** Bytes that are built but not yet written to the file. */
  readonly #out = new ByteWriter(this.#buffer);
  #written = 0;
  #acceptsEntries = true;
  #firstKey: TableKey = Buffer.alloc(0);
  #entries = 0;
  #removals = 0;
  readonly #uses = new UseCounter();
  #rawBytes = 0;
  #sequenceMin = Number.MAX_SAFE_INTEGER;
  #sequenceMax = 0;

  /** `file` must be new and empty. The caller closes it. */
  constructor(file: AppendedFile, number: number, options: TableWriterOptions) {
    this.#file = file;
    this.#number = number;
    this.#expiry = options.expiry ?? NO_EXPIRY;
    const store = (payload: Buffer, compression: boolean) => this.#writePiece(payload, compression);
    this.#blocks = new IndexedBlocksWriter(store, options.compression);
    this.#copies = new IndexedBlocksWriter(store, options.compression);
    this.#prefixIndex = new PrefixIndexWriter(store);
    this.#filter = new FilterWriter(options.expectedEntries);
    this.#sampler = new TableSampler(this.#expiry);
  }

  /**
   * Copies `entry`, whose key must be greater than all keys before. If a promise is returned, wait
   * for it before the next call. It rejects with DISK_FULL or IO_ERROR.
   */
  add(entry: EntrySpan): void | Promise<void> {
    assert(this.#acceptsEntries, 'add() is not called during a write, or after finish()');
    if (this.#entries === 0) this.#firstKey = copyUnpooled(entry.key);
    const pointer = entry.kind === POINTER ? this.#pointer.read(entry.value) : undefined;
    const marks = this.#marksOf(entry, pointer);
    // Otherwise a scan for changes, or a look-up of the entries before, would read the long value.
    const needsOwnBlock = entry.value.length >= BLOCK_BYTES && this.#blocks.blockBytes > 0;
    if (needsOwnBlock || (marks === 0 && this.#wouldBurdenScans(entry))) this.#endBlock();
    const lengthBefore = this.#blocks.blockBytes;
    this.#blocks.add(entry);
    this.#entryMarks.u8(marks);
    this.#blockMarks |= marks;
    if (marks !== 0) this.#markedBytes += this.#blocks.blockBytes - lengthBefore;
    this.#filter.add(hashOfTableKey(entry.key));
    this.#prefixIndex.add(entry.key);
    this.#recordEntry(entry);
    if (pointer !== undefined) this.#uses.add(pointer);
    this.#sampler.add(entry, pointer);
    if (!this.#blocks.isBlockFull) return;
    this.#endBlock();
    if (this.#out.length >= WRITE_BYTES) return this.#write();
  }

  /** Ends the table and syncs the file. Rejects with DISK_FULL or IO_ERROR. */
  async finish(): Promise<TableFile> {
    assert(this.#entries > 0, 'a table has entries');
    if (this.#blocks.blockBytes > 0) this.#endBlock();
    this.#blocks.end();
    this.#copies.end();
    const prefixIndexBytes = this.#prefixIndex.finish();
    const blocksBytes = this.#offset;
    const filters = await this.#writeFilter();
    const filterBytes = this.#offset - blocksBytes;
    const directoryBytes = this.#blocks.writeDirectory();
    const copiesBytes = this.#copies.writeDirectory();
    const indexBytes = directoryBytes + copiesBytes;
    const sample = this.#sampler.encode(this.#offset);
    const description = this.#describe();
    const rawBytes = this.#rawBytes;
    const parts = { filters, copiesBytes, prefixIndexBytes };
    const properties = encodeProperties({ ...description, ...parts, rawBytes, sample });
    const propertiesBytes = this.#writePiece(properties, false).length;
    const layout: Layout = { blocksBytes, filterBytes, indexBytes, propertiesBytes };
    this.#out.raw(encodeFooter(layout, this.#number));
    await this.#write();
    this.#acceptsEntries = false;
    returnJobBuffer(this.#buffer);
    await this.#file.sync();
    return { number: this.#number, bytes: this.#written, ...description };
  }

  /** Approximate size of the file if the table ended here. */
  get estimatedBytes(): number {
    const unwritten = this.#blocks.unwrittenBytes + this.#copies.unwrittenBytes;
    const filterBytes = Math.ceil(this.#entries * FILTER_BYTES_PER_ENTRY);
    return this.#offset + unwritten + filterBytes + this.#prefixIndex.unwrittenBytes;
  }

  get #offset(): number {
    return this.#written + this.#out.length;
  }

  #marksOf({ key, kind, value }: EntrySpan, pointer: PointerFields | undefined): number {
    if (kind === REMOVAL) return 0;
    if (pointer !== undefined) return this.#expiry.marksOf(key, pointer.prefix ?? NO_BYTES, true);
    return this.#expiry.marksOf(key, value, false);
  }

  #wouldBurdenScans({ value: { length } }: EntrySpan): boolean {
    const bytes = this.#blocks.blockBytes + length;
    return length >= SEPARATED_BYTES_MIN && this.#markedBytes >= COPIED_SHARE_MAX * bytes;
  }

  #recordEntry({ key, kind, sequence, value }: EntrySpan): void {
    this.#entries += 1;
    if (kind === REMOVAL) this.#removals += 1;
    this.#rawBytes += key.length + value.length;
    if (sequence < this.#sequenceMin) this.#sequenceMin = sequence;
    if (sequence > this.#sequenceMax) this.#sequenceMax = sequence;
  }

  #endBlock(): void {
    const marks = this.#blockMarks;
    const isCopied = marks !== 0 && this.#markedBytes < COPIED_SHARE_MAX * this.#blocks.blockBytes;
    if (!isCopied) this.#blocks.mark(marks);
    const payload = this.#blocks.endBlock();
    if (isCopied) this.#copyMarked(payload);
    this.#marks |= marks;
    this.#entryMarks.clear();
    this.#blockMarks = 0;
    this.#markedBytes = 0;
  }

  #copyMarked(payload: Buffer): void {
    const cursor = this.#cursor;
    cursor.pointAt(payload);
    for (const marks of this.#entryMarks.view()) {
      cursor.next();
      if (marks === 0) continue;
      this.#copies.add(cursor.entry);
      this.#copies.mark(marks);
      if (this.#copies.isBlockFull) this.#copies.endBlock();
    }
  }

  /** Resolves with the number of partitions. */
  async #writeFilter(): Promise<number> {
    let partitions = 0;
    for (const partition of this.#filter.finish()) {
      this.#writePiece(partition, false);
      partitions += 1;
      if (this.#out.length >= WRITE_BYTES) await this.#write();
    }
    return partitions;
  }

  #writePiece(payload: Buffer, compression: boolean): Extent {
    const offset = this.#offset;
    writePiece(this.#out, payload, { number: this.#number, offset }, compression);
    return { offset, length: this.#offset - offset };
  }

  async #write(): Promise<void> {
    this.#acceptsEntries = false;
    await appendInSteps(this.#file, this.#out.view());
    this.#written += this.#out.length;
    this.#out.clear();
    this.#acceptsEntries = true;
  }

  #describe(): Omit<TableFile, 'number' | 'bytes'> {
    return {
      entries: this.#entries,
      removals: this.#removals,
      values: this.#uses.uses(),
      firstKey: this.#firstKey,
      lastKey: copyUnpooled(this.#blocks.lastKey),
      sequenceMin: this.#sequenceMin,
      sequenceMax: this.#sequenceMax,
      marks: this.#marks,
      firstExpiryMs: this.#sampler.firstExpiryMs,
    };
  }
}
