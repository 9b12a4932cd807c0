// A counted B+tree. Inner nodes store the number of elements below each child, so an element is
// found by its key or by its index in O(log n). The root is stored in the collection's head, so a
// small tree has no pages.
//
// A tree is used in one of two ways. A sorted tree is edited by key, with append(), and with the
// methods that remove by index. A sequence is edited by index alone; its keys are empty or in no
// order, so no method that searches for a key in O(log n) may be used on it.
//
// A page stays at its distance from the leaves for life. So every descent ends, even on a stale
// replica that has a mix of old and new pages.
//
// Returned buffers stay valid after later edits. Returned cells do not. This file finds the places
// of edits, and tree-editor.ts makes them.

import { assert } from '../../../base/assert.ts';
import { badBytes, NO_BYTES } from '../../../base/bytes.ts';
import { checkHeld } from '../command-memory.ts';
import { Cell, type Entry, FIRST_CELL, isLeaf, offsetsOf } from './node.ts';
import { PAGE_NOT_LOADED } from './pages.ts';
import { type Root, TreeEditor, type TreePages } from './tree-editor.ts';

/** Up to this many elements are removed leaf by leaf, which leaves storage nothing to do later. */
const REMOVED_IN_PLACE_MAX = 256;
/** A scan that misses a page loads as many elements as it has read, and at least this many. */
const READ_AHEAD_MIN = 64;
/** Limits what a command loads in vain when it stops visiting neighbouring leaves. */
const READ_AHEAD_BYTES_MAX = 8 * 1024 * 1024;

type Keyed = Pick<Entry, 'key'>;

export class Tree {
  readonly #pages: TreePages;
  /** The saved root, or after an edit the editor, which has the present root. */
  #root: Root;
  /** The last leaf that a descent has reached, and its parent, which is 0 for the root. */
  #lastLeaf = 0;
  #lastParent = 0;
  /** The number of elements in the leaves that have followed another leaf of the same parent. */
  #nearbyCount = 0;

  constructor(pages: TreePages, root: Root) {
    this.#pages = pages;
    this.#root = root;
  }

  /** Returns what the head stores about the tree. */
  saveRoot(): Root {
    const { node, count, bytes } = this.#root;
    if (this.#root instanceof TreeEditor) this.#root = { node, count, bytes };
    return this.#root;
  }

  /** See Root. */
  get bytes(): number {
    return this.#root.bytes;
  }

  get count(): number {
    return this.#root.count;
  }

  /** Whether all elements are in the head. */
  get isInline(): boolean {
    return isLeaf(this.#root.node);
  }

  /** Returns the first cell of the key's leaf that is not lower than the key, or the leaf's end. */
  seek(key: Buffer): Cell {
    let cell = new Cell(this.#root.node);
    while (!isLeaf(cell.node)) cell = this.#descend(moveToChild(cell, key));
    cell.advanceTo(key);
    return cell;
  }

  get(key: Buffer): Buffer | undefined {
    const cell = this.seek(key);
    return cell.hasKey(key) ? cell.value() : undefined;
  }

  /** Like get() for entries with ascending keys, but reads each page only once. */
  getAll(entries: readonly Keyed[]): (Buffer | undefined)[] {
    const values: (Buffer | undefined)[] = [];
    if (entries.length > 0) this.#collect(this.#root.node, entries, values);
    return values;
  }

  /** Inserts or replaces an element, and returns the previous value. */
  set(key: Buffer, value: Buffer): Buffer | undefined {
    const cell = this.seek(key);
    const previous = cell.hasKey(key) ? cell.value() : undefined;
    this.put(cell, { key, value });
    return previous;
  }

  /** Like set(), at the cell that a search for the key has returned. Returns whether it is new. */
  put(cell: Cell, entry: Entry): boolean {
    const isNew = !cell.hasKey(entry.key);
    if (isNew) this.#editor().insert(cell, [entry]);
    else if (!cell.hasValue(entry.value)) this.#editor().replace(cell, entry);
    return isNew;
  }

  /** Like set() for entries with ascending keys, but descends only once to each leaf. */
  setAll(entries: readonly Entry[]): void {
    try {
      for (let start = 0; start < entries.length;) {
        const cell = this.seek(entries[start]!.key);
        const own = entriesOfLeaf(cell, entries, start);
        if (cell.from === cell.to) this.#editor().insert(cell, own);
        else if (!hasEntries(cell, own)) this.#editor().merge(cell, own);
        start += own.length;
      }
    } catch (error) {
      // A page is not in memory, so the pages of all other keys are loaded along with it.
      this.#prefetchKeys(this.#root.node, entries);
      throw error;
    }
  }

  /** Removes an element, and returns its value. */
  delete(key: Buffer): Buffer | undefined {
    const cell = this.seek(key);
    if (!cell.hasKey(key)) return undefined;
    const value = cell.value();
    this.remove(cell);
    return value;
  }

  /** Removes the element that a search has returned. */
  remove(cell: Cell): void {
    this.#editor().remove(cell, 1);
  }

  /** Returns the number of elements with a lower key, which is the key's index if it exists. */
  rank(key: Buffer): number {
    const found = this.seek(key);
    let rank = countBefore(found.parent);
    for (const cell = new Cell(found.node); cell.to < found.from && cell.next();) rank += 1;
    return rank;
  }

  /** Returns undefined if the index is out of range. */
  at(index: number): Entry | undefined {
    return this.cellAt(index)?.entry();
  }

  cellAt(index: number): Cell | undefined {
    return index >= 0 && index < this.count ? this.#seekIndex(index) : undefined;
  }

  /** Returns the elements at the indexes, whose pages are loaded side by side. */
  pick(indexes: readonly number[]): Entry[] {
    // For this many indexes, one pass over all elements is faster than a descent for each.
    if (indexes.length > this.count / 4) {
      const all = this.slice();
      return indexes.map((index) => all[index]!);
    }
    if (indexes.length === 1) return [this.#seekIndex(indexes[0]!).entry()];
    try {
      const entries = this.#readAscending(Float64Array.from(indexes).sort());
      return indexes.map((index) => entries.get(index)!);
    } catch (error) {
      for (const index of indexes) this.prefetchRange(index, index + 1);
      throw error;
    }
  }

  /** Maps ascending indexes to their elements. It descends only once to each leaf. */
  #readAscending(indexes: Iterable<number>): Map<number, Entry> {
    const entries = new Map<number, Entry>();
    let cell: Cell | undefined;
    let at = 0;
    for (const index of indexes) {
      while (at < index && cell?.next()) at += 1;
      if (cell === undefined || at < index) cell = this.#seekIndex(index);
      at = index;
      entries.set(index, cell.entry());
    }
    return entries;
  }

  /** Inserts elements into a sequence, before the element at `index`. */
  insertAt(index: number, entries: readonly Entry[]): void {
    assert(index >= 0 && index <= this.count, 'elements are inserted within the tree');
    if (entries.length === 0) return;
    const cell = index === this.count ? this.#seekEnd() : this.#seekIndex(index);
    this.#editor().insert(cell, entries);
  }

  /**
   * Adds elements at the end, in linear time and into full pages. In a sorted tree their keys must
   * ascend, and be higher than all existing keys.
   */
  append(entries: readonly Entry[]): void {
    this.insertAt(this.count, entries);
  }

  /** Replaces the value of an element. */
  replaceAt(index: number, value: Buffer): void {
    assert(index >= 0 && index < this.count, 'a replaced element exists');
    const cell = this.#seekIndex(index);
    this.#editor().replace(cell, { key: cell.key(), value });
  }

  /** Removes an element and returns it. Returns undefined if the index is out of range. */
  removeAt(index: number): Entry | undefined {
    if (index < 0 || index >= this.count) return undefined;
    const cell = this.#seekIndex(index);
    const entry = cell.entry();
    this.remove(cell);
    return entry;
  }

  /** Removes the elements from `start` to before `end` in O(log n), however many they are. */
  removeRange(start: number, end: number): void {
    assert(start >= 0 && end <= this.count, 'a removed range lies within the tree');
    const mayDetach = end - start > REMOVED_IN_PLACE_MAX;
    if (!mayDetach) this.#prefetchRange(this.#root.node, start, end);
    for (const remaining = this.count - (end - start); this.count > remaining;) {
      const limit = this.count - remaining;
      const cell = this.#seekIndex(start, mayDetach ? limit : 0);
      if (isLeaf(cell.node)) this.#editor().remove(cell, limit);
      else this.#editor().detachChildren(cell, limit);
    }
  }

  clear(): void {
    this.removeRange(0, this.count);
  }

  /** Returns the elements from `start` to before `end`. The range may exceed the tree. */
  slice(start = 0, end = this.count): Entry[] {
    return this.map(start, end, entryAt);
  }

  /** Like slice(), but returns what `read` takes from each cell. It is passed `skipped`. */
  map<Item>(start: number, end: number, read: CellReader<Item>, skipped = 0): Item[] {
    const first = Math.max(start, 0);
    const stop = Math.max(first, Math.min(end, this.count));
    checkHeld(stop - first);
    const items = new Array<Item>(stop - first);
    for (let index = first; index < stop;) {
      const cell = this.#seekForScan(index, index, stop);
      do items[index - first] = read(cell, skipped);
      while (++index < stop && cell.next());
    }
    return items;
  }

  /** Like map() for all cells, without a result. */
  visitAll(visit: CellReader<void>, skipped: number): void {
    const { count } = this;
    for (let index = 0; index < count;) {
      const cell = this.#seekForScan(index, index, count);
      do visit(cell, skipped);
      while (++index < count && cell.next());
    }
  }

  /** Iterates over the cells of a range, for a caller that may stop early and does not edit. */
  *cells(start = 0, end = this.count): Generator<Cell, void> {
    const stop = Math.min(end, this.count);
    for (let index = Math.max(start, 0); index < stop;) {
      const ahead = Math.max(READ_AHEAD_MIN, index - start);
      const cell = this.#seekForScan(index, index, Math.min(stop, index + ahead));
      do yield cell;
      while (++index < stop && cell.next());
    }
  }

  /** Iterates over the same cells as cells(), from the cell before `end` down to `start`. */
  *cellsReversed(start = 0, end = this.count): Generator<Cell, void> {
    const stop = Math.max(start, 0);
    for (let index = Math.min(end, this.count); index > stop;) {
      const ahead = Math.max(READ_AHEAD_MIN, Math.min(end, this.count) - index);
      const cell = this.#seekForScan(index - 1, Math.max(stop, index - ahead), index);
      const offsets = offsetsOf(cell.node);
      for (let at = offsets.indexOf(cell.from); at >= 0 && index > stop; at--, index--) {
        cell.seek(offsets[at]!);
        cell.next();
        yield cell;
      }
    }
  }

  /** Searches in linear time for a key without its first `skipped` bytes. */
  find(key: Buffer, skipped = 0): Cell | undefined {
    const { count } = this;
    for (let index = 0; index < count;) {
      const cell = this.#seekForScan(index, index, count);
      do if (cell.hasKey(key, skipped)) return cell;
      while (++index < count && cell.next());
    }
    return undefined;
  }

  /** Starts to load the pages that lead to a key, and returns whether they can be read already. */
  prefetchKey(key: Buffer): boolean {
    for (let { node } = this.#root; !isLeaf(node);) {
      const { page } = moveToChild(new Cell(node), key);
      if (!this.#pages.prefetch(page)) return false;
      node = this.#pages.read(page);
    }
    return true;
  }

  /** Starts to load the elements from `start` to before `end`. */
  prefetchRange(start: number, end: number): void {
    this.#prefetchRange(this.#root.node, start, end);
  }

  #editor(): TreeEditor {
    const root = this.#root;
    return root instanceof TreeEditor ? root : (this.#root = new TreeEditor(this.#pages, root));
  }

  #collect(node: Buffer, entries: readonly Keyed[], values: (Buffer | undefined)[]): void {
    if (isLeaf(node)) {
      const cell = new Cell(node);
      cell.next();
      for (const { key } of entries) {
        while (cell.from < cell.to && cell.compareKey(key) < 0) cell.next();
        values.push(cell.hasKey(key) ? cell.value() : undefined);
      }
      return;
    }
    for (let start = 0, from = FIRST_CELL; start < entries.length;) {
      const cell = moveToChild(new Cell(node, from), entries[start]!.key);
      const own = entriesOfChild(cell, entries, start);
      this.#collect(this.#pages.read(cell.page), own, values);
      start += own.length;
      from = cell.from;
    }
  }

  #prefetchKeys(node: Buffer, entries: readonly Entry[]): void {
    for (let start = 0, from = FIRST_CELL; start < entries.length && !isLeaf(node);) {
      const cell = moveToChild(new Cell(node, from), entries[start]!.key);
      const own = entriesOfChild(cell, entries, start);
      if (this.#pages.prefetch(cell.page)) this.#prefetchKeys(this.#pages.read(cell.page), own);
      start += own.length;
      from = cell.from;
    }
  }

  #prefetchRange(node: Buffer, start: number, end: number): void {
    if (isLeaf(node) || start >= end) return;
    const cell = new Cell(node);
    for (let first = 0; first < end && cell.nextChild(); first += cell.count) {
      if (first + cell.count <= start || !this.#pages.prefetch(cell.page)) continue;
      this.#prefetchRange(this.#pages.read(cell.page), start - first, end - first);
    }
  }

  /**
   * Returns the cell of an element, or the end of the last leaf. The descent stops early at a child
   * that begins with this element and has at most `subtreeMax` elements.
   */
  #seekIndex(index: number, subtreeMax = 0): Cell {
    let cell = new Cell(this.#root.node);
    let rest = index;
    while (!isLeaf(cell.node)) {
      while (cell.nextChild() && rest >= cell.count && !cell.isLast) rest -= cell.count;
      if (rest === 0 && cell.count <= subtreeMax) return cell;
      cell = this.#descend(cell);
    }
    while (cell.next() && rest > 0) rest -= 1;
    if (cell.from === cell.to && (rest > 0 || index < this.count)) {
      throw badBytes('a page has fewer elements than its parent states');
    }
    return cell;
  }

  /** Returns the end of the last leaf, without reading its cells. */
  #seekEnd(): Cell {
    let cell = new Cell(this.#root.node);
    while (!isLeaf(cell.node)) {
      while (cell.next() && !cell.isLast);
      cell.seek(cell.from);
      cell.nextChild();
      cell = this.#descend(cell);
    }
    cell.seek(cell.node.length);
    cell.next();
    return cell;
  }

  /** Returns the position before the first cell of a cell's child. */
  #descend(cell: Cell): Cell {
    try {
      const node = this.#pages.read(cell.page);
      if (isLeaf(node) && cell.page !== this.#lastLeaf) {
        const parent = cell.parent?.page ?? 0;
        if (parent === this.#lastParent && this.#lastLeaf !== 0) this.#nearbyCount += cell.count;
        this.#lastLeaf = cell.page;
        this.#lastParent = parent;
      }
      return new Cell(node, FIRST_CELL, cell);
    } catch (error) {
      if (error === PAGE_NOT_LOADED) this.#readAhead(cell);
      throw error;
    }
  }

  /**
   * A command that moves through neighbouring leaves starts again after each missing page. Loading
   * as many elements as it has passed keeps the time of all its runs linear.
   */
  #readAhead(child: Cell): void {
    const countMax = (READ_AHEAD_BYTES_MAX * this.count) / this.#root.bytes;
    const count = Math.min(this.#nearbyCount, countMax);
    if (count === 0) return;
    const start = countBefore(child);
    this.prefetchRange(start - count, start + count + 1);
  }

  /** Seeks an element. If a page is not in memory, the whole range is loaded along with it. */
  #seekForScan(index: number, start: number, end: number): Cell {
    try {
      return this.#seekIndex(index);
    } catch (error) {
      this.prefetchRange(start, end);
      throw error;
    }
  }
}

/** Returns the number of elements to the left of a child. */
function countBefore(child: Cell | undefined): number {
  if (child === undefined) return 0;
  const { node, from, parent } = child;
  let count = countBefore(parent);
  for (const cell = new Cell(node); cell.to < from && cell.nextChild();) count += cell.count;
  return count;
}

/** Reads a cell whose key begins with `skipped` bytes that are no part of the element. */
export type CellReader<Item> = (cell: Cell, skipped: number) => Item;

/** The parts of an element, which become buffers only if they are read. */
export type LazyEntry = Pick<Cell, 'key' | 'value'>;
export type EntryReader<Item> = (entry: LazyEntry, skipped: number) => Item;

export function entryAt(cell: LazyEntry, skipped: number): Entry {
  return { key: cell.key(skipped), value: cell.value() };
}

export function keyAt(cell: LazyEntry, skipped: number): Buffer {
  return cell.key(skipped);
}

export function valueAt(cell: LazyEntry): Buffer {
  return cell.value();
}

/** Returns an element of a sequence that needs no key. */
export function valueEntry(value: Buffer): Entry {
  return { key: NO_BYTES, value };
}

/** Whether a leaf already has all the entries, from the given cell on. */
function hasEntries({ node, from }: Cell, entries: readonly Entry[]): boolean {
  const cell = new Cell(node, from);
  for (const { key, value } of entries) {
    cell.advanceTo(key);
    if (!(cell.hasKey(key) && cell.hasValue(value))) return false;
  }
  return true;
}

/** Returns the entry at `start`, and the later entries that belong to the same leaf. */
function entriesOfLeaf(cell: Cell, entries: readonly Entry[], start: number): Entry[] {
  let child = cell.parent;
  while (child?.isLast) child = child.parent;
  return child === undefined ? entries.slice(start) : entriesOfChild(child, entries, start);
}

/** Returns the entry at `start`, and the later entries that belong to the same child. */
function entriesOfChild<Item extends Keyed>(child: Cell, entries: readonly Item[], start: number) {
  const next = new Cell(child.node, child.to);
  let end = next.next() ? start + 1 : entries.length;
  while (end < entries.length && next.compareKey(entries[end]!.key) > 0) end += 1;
  return entries.slice(start, end);
}

/** Moves a cell at least one child ahead, to the last child whose separator is at most the key. */
function moveToChild(cell: Cell, key: Buffer): Cell {
  cell.next();
  const previous = cell.advanceTo(key);
  cell.seek(cell.hasKey(key) ? cell.from : previous);
  cell.nextChild();
  return cell;
}
