// The way of a lookup through the pieces of a table: filter, directory, index, block. It is the
// extent of the piece that it needs next, so it can wait for the disk between any two of them.

import type { ByteSpan } from '../../../base/bytes.ts';
import type { TableKey } from '../table-entry.ts';
import { BlockIndex, type Extent } from './block-index.ts';
import { findInCompactIndex } from './compact-index.ts';
import { mayContain, partitionOf } from './filter.ts';
import type { TableOutline } from './table-outline.ts';
import {
  BLOCK,
  COMPACT_INDEX,
  DIRECTORY,
  FILTER,
  INDEX,
  OLDEST_FILTER,
  type PieceKind,
} from './table-pieces.ts';

const index = new BlockIndex();

export class KeySearch implements Extent {
  kind: PieceKind = FILTER;
  offset = 0;
  length = 0;
  /** Whether the table's filter has said that the key may be present. */
  hasPassedFilter = false;
  key: TableKey;
  #hash: number;

  /** `hash` is hashOfTableKey(key). */
  constructor(key: TableKey, hash: number) {
    this.key = key;
    this.#hash = hash;
  }

  get isAtFilter(): boolean {
    return this.kind === FILTER || this.kind === OLDEST_FILTER;
  }

  /** Reuses this object for another key. */
  of(key: TableKey, hash: number): this {
    this.key = key;
    this.#hash = hash;
    return this;
  }

  /** `isOldest` says that no other table is searched after this table. */
  begin(outline: TableOutline, isOldest: boolean): this {
    this.kind = isOldest ? OLDEST_FILTER : FILTER;
    this.offset = filterOffsetOf(outline, this.#hash);
    this.length = outline.filterBytes;
    this.hasPassedFilter = false;
    return this;
  }

  skipFilter({ directory }: TableOutline): void {
    this.kind = DIRECTORY;
    this.offset = directory.offset;
    this.length = directory.length;
  }

  /**
   * Moves on from the current filter, directory or index. Returns false if the key is filtered out.
   */
  advance(outline: TableOutline, piece: ByteSpan): boolean {
    if (this.isAtFilter) {
      if (!mayContain(piece.bytes, piece.from, this.#hash)) return false;
      this.hasPassedFilter = true;
      this.skipFilter(outline);
    } else if (this.kind === COMPACT_INDEX) {
      findInCompactIndex(piece, this.key, this);
      this.kind = BLOCK;
    } else {
      const found = index.pointAt(piece.bytes, piece.from).find(this.key);
      // The indexes of a table of an earlier format are in memory as they are.
      const indexKind = outline.converted === undefined ? COMPACT_INDEX : INDEX;
      this.kind = this.kind === DIRECTORY ? indexKind : BLOCK;
      this.offset = index.offset(found);
      this.length = index.length(found);
    }
    return true;
  }
}

export function filterOffsetOf(outline: TableOutline, hash: number): number {
  return outline.filtersOffset + partitionOf(hash, outline.filters) * outline.filterBytes;
}
