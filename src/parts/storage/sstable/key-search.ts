// The way of a lookup through the pieces of a table: filter, directory, index, block. It is the
// extent of the piece that it needs next, so it can wait for the disk between any two of them.

import type { ByteSpan } from '../../../base/bytes.ts';
import type { TableKey } from '../table-entry.ts';
import { BlockIndex, type Extent } from './block-index.ts';
import { mayContain, partitionOf } from './filter.ts';
import type { TableOutline } from './table-outline.ts';
import { BLOCK, DIRECTORY, FILTER, INDEX, type PieceKind } from './table-pieces.ts';

const index = new BlockIndex();

export class KeySearch implements Extent {
  kind: PieceKind = FILTER;
  offset = 0;
  length = 0;
  key: TableKey;
  #hash: number;

  /** `hash` is hashOfTableKey(key). */
  constructor(key: TableKey, hash: number) {
    this.key = key;
    this.#hash = hash;
  }

  /** Reuses this object for another key. */
  of(key: TableKey, hash: number): this {
    this.key = key;
    this.#hash = hash;
    return this;
  }

  begin(outline: TableOutline): this {
    this.kind = FILTER;
    this.offset = filterOffsetOf(outline, this.#hash);
    this.length = outline.filterBytes;
    return this;
  }

  /**
   * Moves on from the current filter, directory or index. Returns false if the key is filtered out.
   */
  advance({ directory }: TableOutline, { bytes, from }: ByteSpan): boolean {
    if (this.kind === FILTER) {
      if (!mayContain(bytes, from, this.#hash)) return false;
      this.kind = DIRECTORY;
      this.offset = directory.offset;
      this.length = directory.length;
      return true;
    }
    const piece = index.pointAt(bytes, from).find(this.key);
    this.kind = this.kind === DIRECTORY ? INDEX : BLOCK;
    this.offset = index.offset(piece);
    this.length = index.length(piece);
    return true;
  }
}

export function filterOffsetOf(outline: TableOutline, hash: number): number {
  return outline.filtersOffset + partitionOf(hash, outline.filters) * outline.filterBytes;
}
