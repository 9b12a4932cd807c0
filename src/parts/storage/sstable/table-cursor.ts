// Iterates over the entries of one table in key order, for scans. It returns a block of entries at
// a time, so that the caller does not wait for each entry. Consecutive blocks are read together. A
// scan may end soon, so each of its reads is twice as large as the one before; a single pass reads
// everything, so it starts with the largest reads.

import { ByteSpan } from '../../../base/bytes.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import type { TableEntry, TableKey } from '../table-entry.ts';
import { entriesOf } from './block.ts';
import { BlockIndex } from './block-index.ts';
import { narrowRanges } from './prefix-index.ts';
import { hasPrefix, type PrefixRanges, progressAt } from './prefix-ranges.ts';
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
  /**
   * Limits the entries to these ranges, and skips the other blocks. The cursor then also returns
   * reports of its progress.
   */
  readonly ranges?: PrefixRanges | undefined;
  /** Whether to do without the prefix index, which may be the damaged part of a table. */
  readonly ignoresPrefixIndex?: boolean;
  /** Limits the size of a read, unless that would leave only a few blocks. */
  readonly readBytesMax?: number;
}

/** Both ends are inclusive. If `to` is undefined, the range has no end. */
interface KeyRange {
  readonly from: TableKey;
  readonly to: TableKey | undefined;
}

const READ_BYTES_MIN = 16 * 1024;
/** The blocks of an index usually take two reads of this size. */
const READ_BYTES_MAX = 320 * 1024;
const BLOCKS_PER_PROGRESS = 8;
const cached = new ByteSpan();
const lowest = new ByteSpan();
const highest = new ByteSpan();

/** The position in a copy of an index, among the pieces that may have keys of a range. */
class IndexWalk {
  readonly index: BlockIndex;
  readonly first: number;
  readonly last: number;
  at: number;
  readonly #options: CursorOptions;
  /** The separator that follows the last piece; undefined at the end of the table. */
  readonly #end: ByteSpan | undefined;

  constructor(payload: Buffer, { from, to }: KeyRange, options: CursorOptions, end?: ByteSpan) {
    this.index = new BlockIndex().pointAt(payload);
    this.first = this.index.find(from);
    this.last = to === undefined ? this.index.count - 1 : this.index.find(to);
    this.at = this.first;
    this.#options = options;
    this.#end = end;
  }

  /** Returns the separator that follows a piece, for which it may use `span`. */
  separatorAfter(piece: number, span: ByteSpan): ByteSpan | undefined {
    if (piece + 1 === this.index.count) return this.#end;
    this.index.pointAtSeparator(piece + 1, span);
    return span;
  }

  isWanted(piece: number): boolean {
    const { changedSince, marks, ranges } = this.#options;
    if (changedSince !== undefined && !this.index.hasChangedSince(piece, changedSince))
      return false;
    if (marks !== undefined && (this.index.marks(piece) & marks) === 0) return false;
    if (ranges === undefined) return true;
    this.index.pointAtSeparator(piece, lowest);
    return ranges.overlaps(lowest, this.separatorAfter(piece, highest));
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
  #options: CursorOptions;
  #pieces: TablePieces | undefined;
  #indexes: IndexWalk | undefined;
  #blocks: IndexWalk | undefined;
  /** The bytes of the blocks of `#blocks` up to `last`. */
  #ahead: { readonly stretch: Stretch; readonly last: number } | undefined;
  #readBytes: number;
  readonly #readBytesMax: number;
  #blocksSinceProgress = 0;

  constructor(open: () => MaybePromise<TablePieces>, range: KeyRange, options: CursorOptions) {
    this.#open = open;
    this.#range = range;
    this.#options = options;
    const { fillCache = true, readBytesMax = READ_BYTES_MAX } = options;
    this.#readBytesMax = Math.max(READ_BYTES_MIN, Math.min(READ_BYTES_MAX, readBytesMax));
    this.#readBytes = fillCache ? READ_BYTES_MIN : this.#readBytesMax;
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
      const entries = hasBlock
        ? (this.#reportProgress(blocks) ?? this.#takeFromMemory(blocks))
        : undefined;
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
    if (pieces === undefined) return thenOrNow(this.#open(), (opened) => this.#begin(opened));
    if (indexes === undefined) {
      if (this.#options.ranges?.slots.size === 0) return false;
      const directory = readsCopies ? pieces.outline.copies : pieces.outline.directory;
      if (directory === undefined) return false;
      return thenOrNow(pieces.copyOf(DIRECTORY, directory), (payload) => {
        this.#indexes = new IndexWalk(payload, this.#range, this.#options);
        return true;
      });
    }
    if (!indexes.seek()) return false;
    return thenOrNow(pieces.copyOf(INDEX, indexes.index.extent(indexes.at)), (payload) => {
      const end = indexes.separatorAfter(indexes.at, new ByteSpan());
      this.#blocks = new IndexWalk(payload, this.#range, this.#options, end);
      this.#ahead = undefined;
      indexes.at += 1;
      return true;
    });
  }

  #begin(pieces: TablePieces): MaybePromise<true> {
    const { ignoresPrefixIndex, ranges } = this.#options;
    const narrowing = ranges && !ignoresPrefixIndex ? narrowRanges(pieces, ranges) : ranges;
    return thenOrNow(narrowing, (narrowed) => {
      if (narrowed !== ranges) this.#options = { ...this.#options, ranges: narrowed };
      this.#pieces = pieces;
      return true;
    });
  }

  /** Returns a report if one is due before the next block. */
  #reportProgress({ at, index }: IndexWalk): TableEntry[] | undefined {
    const { ranges } = this.#options;
    if (ranges === undefined || this.#blocksSinceProgress < BLOCKS_PER_PROGRESS) return undefined;
    index.pointAtSeparator(at, lowest);
    const separator = lowest.view();
    if (hasPrefix(separator, ranges.prefix)) return undefined;
    this.#blocksSinceProgress = 0;
    return [progressAt(separator)];
  }

  /** Returns the entries of the next block, or undefined if it must be read. */
  #takeFromMemory(blocks: IndexWalk): TableEntry[] | undefined {
    const pieces = this.#pieces as TablePieces;
    const extent = blocks.index.extent(blocks.at);
    const { fillCache = true, ranges } = this.#options;
    const stretch = blocks.at <= (this.#ahead?.last ?? -1) ? this.#ahead?.stretch : undefined;
    let payload: Buffer;
    if (stretch !== undefined) {
      payload = pieces.pieceOf(stretch, BLOCK, extent);
    } else if (pieces.peek(extent.offset, cached)) {
      // Entries are views of their block, and the cache reuses its memory.
      payload = Buffer.from(cached.view());
    } else return undefined;
    const bounds = {
      lowest: blocks.at === blocks.first ? this.#range.from : undefined,
      highest: blocks.at === blocks.last ? this.#range.to : undefined,
    };
    const all = pieces.decoding(extent.offset, () => entriesOf(payload, bounds));
    const entries = ranges ? all.filter(({ key }) => hasPrefix(key, ranges.prefix)) : all;
    // A block without a key of the prefix would only displace a useful block.
    const isWorthCaching = fillCache && (ranges === undefined || entries.length > 0);
    if (stretch !== undefined && isWorthCaching) pieces.addToCache(BLOCK, extent.offset, payload);
    blocks.at += 1;
    this.#blocksSinceProgress += 1;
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
      this.#readBytes = Math.min(this.#readBytesMax, 2 * this.#readBytes);
      return true;
    });
  }
}
