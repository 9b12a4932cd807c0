// An SSTable is an immutable file of entries in key order, in which a look-up reads at most one
// block of entries. The index names the only block that can contain a key. The filter rules out
// most absent keys, so that no block is read for them:
//
//   block 0        block 1        filter           index
//   ant bee cat    dog eel fox    hashes of keys   "a" → block 0, "d" → block 1
//
// Flushes and compactions write a table sequentially, in one pass. The writer holds one block, the
// buffer for the next write, and, per key, 8 bytes for the filter and half a byte of index.
// sstable-format.ts describes the bytes, and table-reader.ts reads them.
//
// A table is valid only after finish() has resolved and the caller has synced the directory. If any
// method rejects, the caller must close and remove the file.

import { assert } from '../../base/assert.ts';
import { ByteWriter, copyUnpooled } from '../../base/bytes.ts';
import { crc32 } from '../../base/checksum.ts';
import type { DiskFile } from '../../host/host.ts';
import { type ExpiryFilter, NO_EXPIRY } from '../expiry-filter.ts';
import { PLAIN, seedOf, writePiece } from '../files/piece.ts';
import { appendInSteps } from '../files/whole-file.ts';
import {
  POINTER,
  REMOVAL,
  type TableEntry,
  type TableFile,
  type TableKey,
} from '../table-entry.ts';
import { decodePointer, UseCounter } from '../values/value-pointer.ts';
import { BlockWriter } from './block.ts';
import { IndexWriter } from './block-index.ts';
import { FilterWriter, hashOfTableKey } from './filter.ts';
import { encodeFooter, encodeProperties, type Layout } from './sstable-format.ts';
import { TableSampler } from './table-sample.ts';

export interface TableWriterOptions {
  /**
   * Whether to compress blocks with LZ4. A block is only compressed if that saves at least an
   * eighth.
   */
  readonly compression: boolean;
  /** Approximate number of entries, which determines the shape of the filter. */
  readonly expectedEntries: number;
  /** Determines which bytes expire, for the table's sample. By default nothing expires. */
  readonly expiry?: ExpiryFilter;
}

/** Size of one write, large enough that writing costs little compared with encoding the bytes. */
const WRITE_BYTES = 256 * 1024;
/** Approximate filter size per entry, in bytes. */
const FILTER_BYTES_PER_ENTRY = 1.14;

export class TableWriter {
  readonly #file: DiskFile;
  readonly #number: number;
  readonly #compression: boolean;
  readonly #block = new BlockWriter();
  readonly #index = new IndexWriter();
  readonly #filter: FilterWriter;
  readonly #sampler: TableSampler;
  /** Bytes that are built but not yet written to the file. */
  readonly #out = new ByteWriter();
  #written = 0;
  #isWriting = false;
  #firstKey: TableKey = Buffer.alloc(0);
  /** The last key that was added, in the first #lastLength bytes. */
  #last: TableKey = Buffer.alloc(64);
  #lastLength = 0;
  #entries = 0;
  #removals = 0;
  readonly #uses = new UseCounter();
  #rawBytes = 0;
  #sequenceMin = Number.MAX_SAFE_INTEGER;
  #sequenceMax = 0;

  /** `file` must be new and empty. The caller closes it. */
  constructor(file: DiskFile, number: number, options: TableWriterOptions) {
    this.#file = file;
    this.#number = number;
    this.#compression = options.compression;
    this.#filter = new FilterWriter(options.expectedEntries);
    this.#sampler = new TableSampler(options.expiry ?? NO_EXPIRY);
  }

  /**
   * Copies `entry`, whose key must be greater than all keys before. If a promise is returned, wait
   * for it before the next call. It rejects with DISK_FULL or IO_ERROR.
   */
  add(entry: TableEntry): void | Promise<void> {
    assert(!this.#isWriting, "add() is only called after the previous call's promise has settled");
    const shared = this.#sharedWithLast(entry.key);
    if (this.#block.isEmpty) {
      if (this.#entries === 0) this.#firstKey = copyUnpooled(entry.key);
      // The index needs only the shortest prefix that is greater than the previous key.
      this.#index.begin(entry.key.subarray(0, Math.min(shared + 1, entry.key.length)));
    }
    this.#block.add(entry, shared);
    this.#filter.add(hashOfTableKey(entry.key));
    this.#recordEntry(entry, shared);
    this.#sampler.add(entry);
    if (!this.#block.isFull) return;
    this.#endBlock();
    if (this.#out.length >= WRITE_BYTES) return this.#write();
  }

  /** Ends the table and syncs the file. Rejects with DISK_FULL or IO_ERROR. */
  async finish(): Promise<TableFile> {
    assert(this.#entries > 0, 'a table has entries');
    if (!this.#block.isEmpty) this.#endBlock();
    const blocksBytes = this.#offset;
    const filterBytes = await this.#writeFilter();
    const indexBytes = this.#writePiece(this.#index.encode(), false);
    const description = this.#describe();
    const sample = this.#sampler.encode(this.#offset);
    const properties = encodeProperties({ ...description, rawBytes: this.#rawBytes, sample });
    const propertiesBytes = this.#writePiece(properties, false);
    const layout: Layout = { blocksBytes, filterBytes, indexBytes, propertiesBytes };
    this.#out.raw(encodeFooter(layout, this.#number));
    await this.#write();
    await this.#file.sync();
    return { number: this.#number, bytes: this.#written, ...description };
  }

  /** Approximate size of the file if the table ended here. */
  get estimatedBytes(): number {
    const parts = this.#index.length + Math.ceil(this.#entries * FILTER_BYTES_PER_ENTRY);
    return this.#offset + this.#block.length + parts;
  }

  get #offset(): number {
    return this.#written + this.#out.length;
  }

  /** Returns the length of the common prefix of `key` and the previous key. */
  #sharedWithLast(key: TableKey): number {
    const last = this.#last;
    const sharedMax = Math.min(key.length, this.#lastLength);
    let shared = 0;
    while (shared < sharedMax && key[shared] === last[shared]) shared += 1;
    const isAbove =
      shared < sharedMax
        ? (key[shared] as number) > (last[shared] as number)
        : key.length > this.#lastLength || this.#entries === 0;
    assert(isAbove, 'the keys of a table ascend');
    return shared;
  }

  #recordEntry({ key, kind, sequence, value }: TableEntry, shared: number): void {
    if (key.length > this.#last.length) {
      this.#last = Buffer.concat([this.#last.subarray(0, shared)], 2 * key.length);
    }
    for (let at = shared; at < key.length; at++) this.#last[at] = key[at] as number;
    this.#lastLength = key.length;
    this.#entries += 1;
    if (kind === REMOVAL) this.#removals += 1;
    if (kind === POINTER) this.#uses.add(decodePointer(value));
    this.#rawBytes += key.length + value.length;
    if (sequence < this.#sequenceMin) this.#sequenceMin = sequence;
    if (sequence > this.#sequenceMax) this.#sequenceMax = sequence;
  }

  #endBlock(): void {
    const payload = this.#block.finish();
    this.#index.end(this.#writePiece(payload, this.#compression));
  }

  /**
   * Writes the filter as one piece, each of its parts with a separate write. Resolves with its
   * length.
   */
  async #writeFilter(): Promise<number> {
    const offset = this.#offset;
    let sum = seedOf(this.#number, offset);
    const flag = Buffer.from([PLAIN]);
    this.#out.raw(flag);
    sum = crc32(flag, sum);
    for (const part of this.#filter.finish()) {
      this.#out.raw(part);
      sum = crc32(part, sum);
      await this.#write();
    }
    this.#out.u32(sum);
    return this.#offset - offset;
  }

  /** Appends a piece and returns its length. */
  #writePiece(payload: Buffer, compression: boolean): number {
    const location = { number: this.#number, offset: this.#offset };
    writePiece(this.#out, payload, location, compression);
    return this.#offset - location.offset;
  }

  async #write(): Promise<void> {
    this.#isWriting = true;
    await appendInSteps(this.#file, this.#out.view());
    this.#written += this.#out.length;
    this.#out.clear();
    this.#isWriting = false;
  }

  #describe(): Omit<TableFile, 'number' | 'bytes'> {
    return {
      entries: this.#entries,
      removals: this.#removals,
      values: this.#uses.uses(),
      firstKey: this.#firstKey,
      lastKey: copyUnpooled(this.#last.subarray(0, this.#lastLength)),
      sequenceMin: this.#sequenceMin,
      sequenceMax: this.#sequenceMax,
    };
  }
}
