// Writes ascending entries as blocks, with their indexes and their directory. A table has two such
// sequences: all of its entries, and the copies of marked entries.

import { assert } from '../../../base/assert.ts';
import { type EntrySpan, KeyBuffer } from '../entry-span.ts';
import type { TableKey } from '../table-entry.ts';
import { BlockWriter } from './block.ts';
import { DirectoryWriter, type StorePiece } from './block-index.ts';

/**
 * After this many blocks in a row that did not shrink, only one block in as many is tried. Trying
 * is a quarter of the work of a compaction, and encrypted or compressed values never shrink.
 */
const INCOMPRESSIBLE_BLOCKS = 8;

export class IndexedBlocksWriter {
  readonly #store: StorePiece;
  readonly #compression: boolean;
  readonly #block = new BlockWriter();
  readonly #directory: DirectoryWriter;
  /** The separator, the marks and the greatest sequence of the current block. */
  #separator: Buffer = Buffer.alloc(0);
  readonly #separatorBuffer = new KeyBuffer();
  #marks = 0;
  #sequenceMax = 0;
  /** The last key that was added, in the first #lastLength bytes. */
  #last: TableKey = Buffer.alloc(64);
  #lastLength = 0;
  #isEmpty = true;
  /** Number of blocks since the last block that was compressed. */
  #plainBlocks = 0;

  constructor(store: StorePiece, compression: boolean) {
    this.#store = store;
    this.#compression = compression;
    this.#directory = new DirectoryWriter(store);
  }

  /** Size of the current block; 0 if it has no entries. */
  get blockBytes(): number {
    return this.#block.length;
  }

  get isBlockFull(): boolean {
    return this.#block.isFull;
  }

  get unwrittenBytes(): number {
    return this.#block.length + this.#directory.length;
  }

  /** The view is valid until the next add(). */
  get lastKey(): TableKey {
    return this.#last.subarray(0, this.#lastLength);
  }

  /** Copies `entry`, whose key must be greater than all keys before. */
  add(entry: EntrySpan): void {
    const { key } = entry;
    const shared = this.#sharedWithLast(key);
    // The index needs only the shortest prefix that is greater than the previous key.
    if (this.#block.isEmpty) this.#setSeparator(key, Math.min(shared + 1, key.length));
    this.#block.add(entry, shared);
    if (entry.sequence > this.#sequenceMax) this.#sequenceMax = entry.sequence;
    if (key.length > this.#last.length) {
      this.#last = Buffer.concat([this.#last.subarray(0, shared)], 2 * key.length);
    }
    for (let at = shared; at < key.length; at++) this.#last[at] = key[at] as number;
    this.#lastLength = key.length;
    this.#isEmpty = false;
  }

  /** Adds marks to the record of the current block. */
  mark(marks: number): void {
    this.#marks |= marks;
  }

  /** Stores the current block and returns its payload, which is valid until the next call. */
  endBlock(): Buffer {
    const payload = this.#block.finish();
    const summary = { marks: this.#marks, sequenceMax: this.#sequenceMax };
    const plainBlocks = this.#plainBlocks;
    const isTried =
      plainBlocks < INCOMPRESSIBLE_BLOCKS || plainBlocks % INCOMPRESSIBLE_BLOCKS === 0;
    const extent = this.#store(payload, this.#compression && isTried);
    this.#plainBlocks = extent.length < payload.length ? 0 : plainBlocks + 1;
    this.#directory.addBlock(this.#separator, extent, summary);
    this.#marks = 0;
    this.#sequenceMax = 0;
    return payload;
  }

  /** Stores the last block and the last index. */
  end(): void {
    if (!this.#block.isEmpty) this.endBlock();
    this.#directory.endIndex();
  }

  /** Returns the length of the directory, or 0 if no entry was added. */
  writeDirectory(): number {
    return this.#directory.finish()?.length ?? 0;
  }

  #setSeparator(key: TableKey, length: number): void {
    const separator = this.#separatorBuffer.resize(length);
    for (let at = 0; at < length; at++) separator[at] = key[at] as number;
    this.#separator = separator;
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
        : key.length > this.#lastLength || this.#isEmpty;
    assert(isAbove, 'the keys of a table ascend');
    return shared;
  }
}
