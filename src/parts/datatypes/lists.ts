// The semantics of a list. Its elements are the values of one tree, which is ordered by counts
// alone, so both ends and every index are reached in O(log n).

import type { Collection } from './collection.ts';
import { checkHeld } from './command-memory.ts';
import type { EncodingLimits } from './encoding-limits.ts';
import { STEP_ELEMENTS, type Steps } from './steps.ts';
import type { Entry } from './tree/node.ts';
import { type Tree, valueAt, valueEntry } from './tree/tree.ts';

export type ListEnd = 'left' | 'right';

/** Redis' size limit for a listpack whose limit is a number of elements. */
const COUNTED_LISTPACK_BYTES = 8_192;
const LISTPACK_HEADER_BYTES = 7;

export interface ListSearch {
  readonly from: ListEnd;
  /** The number of matches that are left out, and the maximum number that is returned. */
  readonly skipped?: number;
  readonly count: number;
  /** The maximum number of elements that are compared. */
  readonly compared?: number;
}

export class List {
  readonly #collection: Collection;
  readonly #tree: Tree;
  readonly #limits: EncodingLimits;

  constructor(collection: Collection, limits: EncodingLimits) {
    this.#collection = collection;
    this.#tree = collection.tree(0);
    this.#limits = limits;
  }

  get length(): number {
    return this.#tree.count;
  }

  /** Pushes the values one after the other, so on the left they end up in reverse order. */
  push(end: ListEnd, values: readonly Buffer[]): void {
    const entries = values.map(valueEntry);
    if (end === 'left') this.#tree.insertAt(0, entries.reverse());
    else this.#tree.append(entries);
    this.#updateEncoding();
  }

  /** Removes and returns an element of a list that is not empty. It needs only one descent. */
  pop(end: ListEnd): Buffer {
    const { value } = this.#tree.removeAt(end === 'left' ? 0 : this.length - 1) as Entry;
    this.#updateEncoding();
    return value;
  }

  /** Returns the elements from `start` to before `stop`, both counted from one end. */
  sliceFrom(end: ListEnd, start: number, stop: number): Buffer[] {
    const { length } = this;
    if (end === 'left') return this.#tree.map(start, stop, valueAt);
    return this.#tree.map(length - stop, length - start, valueAt).reverse();
  }

  /** Removes up to `count` elements without reading them. */
  drop(end: ListEnd, count: number): void {
    const { length } = this;
    const start = end === 'left' ? 0 : Math.max(0, length - count);
    this.#tree.removeRange(start, Math.min(length, start + count));
    this.#updateEncoding();
  }

  /** Here and below, a negative index counts from the end. */
  get(index: number): Buffer | undefined {
    return this.#tree.at(this.#resolve(index))?.value;
  }

  /** Returns false if the index is out of range. */
  set(index: number, value: Buffer): boolean {
    const at = this.#resolve(index);
    if (at < 0 || at >= this.length) return false;
    this.#tree.replaceAt(at, value);
    this.#updateEncoding();
    return true;
  }

  /** Returns the elements from `first` to `last`, both included. */
  range(first: number, last: number): Buffer[] {
    return this.#tree.map(...this.span(first, last), valueAt);
  }

  /** Returns the indexes of what range() returns: from `start` to before `end`. */
  span(first: number, last: number): [start: number, end: number] {
    const start = Math.max(0, this.#resolve(first));
    const end = Math.min(this.length, this.#resolve(last) + 1);
    return start < end ? [start, end] : [0, 0];
  }

  /** Keeps only what range() returns. */
  trim(first: number, last: number): void {
    const [start, end] = this.span(first, last);
    this.#tree.removeRange(end, this.length);
    this.#tree.removeRange(0, start);
    this.#updateEncoding();
  }

  /** Inserts beside the first element that equals `pivot`. Returns false if there is none. */
  *insert(
    side: 'before' | 'after',
    { pivot, value }: { pivot: Buffer; value: Buffer },
  ): Steps<boolean> {
    const [index] = yield* this.indexesOf(pivot, { from: 'left', count: 1 });
    if (index === undefined) return false;
    this.#tree.insertAt(side === 'before' ? index : index + 1, [valueEntry(value)]);
    this.#updateEncoding();
    return true;
  }

  /** Removes the first `count` elements, seen from one end, that equal `value`. Counts them. */
  *remove(value: Buffer, from: ListEnd, count: number): Steps<number> {
    const indexes = yield* this.indexesOf(value, { from, count });
    if (from === 'right') indexes.reverse();
    // Neighbours are removed together, and from the back, so that the other indexes stay valid.
    for (let end = indexes.length, runs = 1; end > 0; runs++) {
      if (runs % STEP_ELEMENTS === 0) yield;
      let start = end - 1;
      while (indexes[start - 1] === indexes[start]! - 1) start -= 1;
      this.#tree.removeRange(indexes[start]!, indexes[end - 1]! + 1);
      end = start;
    }
    this.#updateEncoding();
    return indexes.length;
  }

  /** Returns the indexes of the elements that equal `value`, in the order of the search. */
  *indexesOf(value: Buffer, search: ListSearch): Steps<number[]> {
    const { length } = this;
    const { from, count, compared: searched = length } = search;
    const cells =
      from === 'left'
        ? this.#tree.cells(0, searched)
        : this.#tree.cellsReversed(length - searched, length);
    const indexes: number[] = [];
    let distance = 0;
    let skipped = search.skipped ?? 0;
    for (const cell of cells) {
      if (cell.hasValue(value) && skipped-- <= 0) {
        if (indexes.push(from === 'left' ? distance : length - 1 - distance) >= count) break;
        checkHeld(indexes.length);
      }
      if (++distance % STEP_ELEMENTS === 0) yield;
    }
    return indexes;
  }

  #resolve(index: number): number {
    return index < 0 ? this.length + index : index;
  }

  /**
   * Like Redis 7.2, a list returns to the compact encoding when it has shrunk to half the limit.
   */
  #updateEncoding(): void {
    const { listSize } = this.#limits;
    const share = this.#collection.encoding === 'listpack' ? 1 : 1 / 2;
    const bytesMax = listSize < 0 ? 2_048 << Math.min(-listSize, 5) : COUNTED_LISTPACK_BYTES;
    const countMax = listSize < 0 ? Number.POSITIVE_INFINITY : Math.max(listSize, 1);
    const bytes = LISTPACK_HEADER_BYTES + this.#tree.bytes;
    const fits = this.length <= share * countMax && bytes <= share * bytesMax;
    this.#collection.encoding = fits ? 'listpack' : 'quicklist';
  }
}
