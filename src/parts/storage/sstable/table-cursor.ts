// Iterates over the entries of one table in key order, for scans and compactions. It returns a
// block of entries at a time, so that the caller does not wait for each entry. Consecutive blocks
// are read together. A scan may end soon, so each of its reads is twice as large as the one before;
// a compaction reads everything, so it starts with the largest reads.

import { ByteSpan } from '../../../base/bytes.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import type { TableEntry, TableKey } from '../table-entry.ts';
import { entriesOf } from './block.ts';
import { BlockIndex } from './block-index.ts';
import { BLOCK, DIRECTORY, INDEX, type Stretch, type TablePieces } from './table-pieces.ts';

/** A source of entry blocks in ascending key order. nextBlock() returns undefined at the end. */
export interface EntryBlocks {
  nextBlock(): MaybePromise<readonly TableEntry[] | undefined>;
}

export interface CursorOptions {
  /**
   * Whether blocks that were read are added to the cache; false for a single pass (default: true).
   */
  readonly fillCache?: boolean;
  /** Skips the blocks whose records have none of these marks. */
  readonly marks?: number;
  /** Skips the blocks in which no entry has a greater sequence. */
  readonly changedSince?: number | undefined;
  /** Whether to iterate over the copies of marked entries, instead of the entries themselves. */
  readonly readsCopies?: boolean;
}

/** Both ends are inclusive. If `to` is undefined, the range has no end. */
interface KeyRange {
  readonly from: TableKey;
  readonly to: TableKey | undefined;
}

const READ_BYTES_MIN = 16 * 1024;
/** The blocks of an index usually take two reads of this size. */
const READ_BYTES_MAX = 320 * 1024;
const cached = new ByteSpan();

/** The position in a copy of an index, among the pieces that may have keys of a range. */
class IndexWalk {
  readonly index: BlockIndex;
  readonly first: number;
  readonly last: number;
  at: number;
  readonly #options: CursorOptions;

  constructor(payload: Buffer, { from, to }: KeyRange, options: CursorOptions) {
    this.index = new BlockIndex().pointAt(payload);
    this.first = this.index.find(from);
    this.last = to === undefined ? this.index.count - 1 : this.index.find(to);
    this.at = this.first;
    this.#options = options;
  }

  isWanted(piece: number): boolean {
    const { changedSince, marks } = this.#options;
    if (changedSince !== undefined && !this.index.hasChangedSince(piece, changedSince))
      return false;
    return marks === undefined || (this.index.marks(piece) & marks) !== 0;
  }

  /** Skips unwanted pieces. Returns whether a piece is left. */
  seek(): boolean {
    while (this.at <= this.last && !this.isWanted(this.at)) this.at += 1;
    return this.at <= this.last;
  }
}

export class TableCursor implements EntryBlocks {
  readonly #open: () => MaybePromise<TablePieces>;
  readonly #range: KeyRange;
  readonly #options: CursorOptions;
  #pieces: TablePieces | undefined;
  #indexes: IndexWalk | undefined;
  #blocks: IndexWalk | undefined;
  /** The bytes of the blocks of `#blocks` up to `last`. */
  #ahead: { readonly stretch: Stretch; readonly last: number } | undefined;
  #readBytes: number;

  constructor(open: () => MaybePromise<TablePieces>, range: KeyRange, options: CursorOptions) {
    this.#open = open;
    this.#range = range;
    this.#options = options;
    this.#readBytes = options.fillCache === false ? READ_BYTES_MAX : READ_BYTES_MIN;
  }

  /**
   * Returns the next entries, at least one, or undefined at the end; without a promise if the block
   * is in memory. Do not call it again before the promise has settled. Rejects (or throws) with
   * CORRUPTION or IO_ERROR; the next call then tries the same block again.
   */
  nextBlock(): MaybePromise<readonly TableEntry[] | undefined> {
    for (;;) {
      const blocks = this.#blocks;
      const hasBlock = blocks?.seek() === true;
      const entries = hasBlock ? this.#takeFromMemory(blocks) : undefined;
      if (entries === undefined) {
        const goesOn = hasBlock ? this.#readAhead(blocks) : this.#readNextIndex();
        if (goesOn instanceof Promise) return goesOn.then(() => this.nextBlock());
        if (!goesOn) return undefined;
      } else if (entries.length > 0) return entries;
    }
  }

  /** Takes a step towards the next index. Returns false at the end of the range. */
  #readNextIndex(): MaybePromise<boolean> {
    const pieces = this.#pieces;
    const indexes = this.#indexes;
    const { readsCopies } = this.#options;
    if (pieces === undefined) {
      return thenOrNow(this.#open(), (opened) => {
        this.#pieces = opened;
        return true;
      });
    }
    if (indexes === undefined) {
      const directory = readsCopies ? pieces.outline.copies : pieces.outline.directory;
      if (directory === undefined) return false;
      return thenOrNow(pieces.copyOf(DIRECTORY, directory), (payload) => {
        this.#indexes = new IndexWalk(payload, this.#range, this.#options);
        return true;
      });
    }
    if (!indexes.seek()) return false;
    return thenOrNow(pieces.copyOf(INDEX, indexes.index.extent(indexes.at)), (payload) => {
      this.#blocks = new IndexWalk(payload, this.#range, this.#options);
      this.#ahead = undefined;
      indexes.at += 1;
      return true;
    });
  }

  /** Returns the entries of the next block, or undefined if it must be read. */
  #takeFromMemory(blocks: IndexWalk): TableEntry[] | undefined {
    const pieces = this.#pieces as TablePieces;
    const extent = blocks.index.extent(blocks.at);
    let payload: Buffer;
    if (this.#ahead !== undefined && blocks.at <= this.#ahead.last) {
      payload = pieces.pieceOf(this.#ahead.stretch, BLOCK, extent);
      if (this.#options.fillCache !== false) pieces.addToCache(BLOCK, extent.offset, payload);
    } else if (pieces.peek(extent.offset, cached)) {
      // Entries are views of their block, and the cache reuses its memory.
      payload = Buffer.from(cached.view());
    } else return undefined;
    const bounds = {
      lowest: blocks.at === blocks.first ? this.#range.from : undefined,
      highest: blocks.at === blocks.last ? this.#range.to : undefined,
    };
    const entries = pieces.decoding(extent.offset, () => entriesOf(payload, bounds));
    blocks.at += 1;
    return entries;
  }

  #readAhead(blocks: IndexWalk): MaybePromise<boolean> {
    const pieces = this.#pieces as TablePieces;
    const { index } = blocks;
    const offset = index.offset(blocks.at);
    const endOf = (block: number) => index.offset(block) + index.length(block);
    let last = blocks.at;
    while (last < blocks.last && endOf(last + 1) - offset <= this.#readBytes) {
      const next = index.offset(last + 1);
      if (!blocks.isWanted(last + 1) || pieces.peek(next, cached)) break;
      // Blocks of copies lie far apart.
      if (this.#options.readsCopies && next !== endOf(last)) break;
      last += 1;
    }
    return thenOrNow(pieces.readStretch({ offset, length: endOf(last) - offset }), (stretch) => {
      this.#ahead = { stretch, last };
      this.#readBytes = Math.min(READ_BYTES_MAX, 2 * this.#readBytes);
      return true;
    });
  }
}
