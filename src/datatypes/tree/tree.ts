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
// Returned buffers are views of pages, and stay valid after later edits.

import { assert } from '../../base/assert.ts';
import { badBytes } from '../../base/bytes.ts';
import { checkHeld } from '../command-memory.ts';
import {
  Cell,
  type Child,
  countOf,
  EMPTY_LEAF,
  type Entry,
  FIRST_CELL,
  INNER,
  isLeaf,
  joinNodes,
  NO_BYTES,
  offsetsOf,
  withChildren,
  withEntries,
} from './node.ts';
import type { PageChanges } from './page-changes.ts';
import { PAGE_NOT_LOADED } from './pages.ts';
import { type Growth, splitNode } from './split.ts';

/** What the head stores about a tree. */
export interface Root {
  readonly node: Buffer;
  readonly count: number;
  /** The size of the elements. It is an estimate after subtrees were detached unread. */
  readonly bytes: number;
}

export const EMPTY_ROOT: Root = { node: EMPTY_LEAF, count: 0, bytes: 0 };

/** Up to this many elements are removed leaf by leaf, which leaves storage nothing to do later. */
const REMOVED_IN_PLACE_MAX = 256;
/** A scan that misses a page loads as many elements as it has read, and at least this many. */
const READ_AHEAD_MIN = 64;
/** Limits what a command loads in vain when it stops visiting neighbouring leaves. */
const READ_AHEAD_BYTES_MAX = 8 * 1024 * 1024;
const EMPTY_INNER = Buffer.from([INNER]);

/** The cells that lead from the root to a node. */
type Path = Cell[];
type Keyed = Pick<Entry, 'key'>;

export class Tree {
  readonly #pages: PageChanges;
  #root: Root;
  /** The last leaf that a descent has reached, and its parent, which is 0 for the root. */
  #lastLeaf = 0;
  #lastParent = 0;
  /** The number of elements in the leaves that have followed another leaf of the same parent. */
  #nearbyCount = 0;

  constructor(pages: PageChanges, root: Root) {
    this.#pages = pages;
    this.#root = root;
  }

  /** Every edit replaces this object. */
  get root(): Root {
    return this.#root;
  }

  get count(): number {
    return this.#root.count;
  }

  /** Whether all elements are in the head. */
  get isInline(): boolean {
    return isLeaf(this.#root.node);
  }

  get(key: Buffer): Buffer | undefined {
    const cell = this.#seekKey(key, []);
    return isAtKey(cell, key) ? cell.value() : undefined;
  }

  /** Like get() for entries with ascending keys, but reads each page only once. */
  getAll(entries: readonly Keyed[]): (Buffer | undefined)[] {
    const values: (Buffer | undefined)[] = [];
    if (entries.length > 0) this.#collect(this.#root.node, entries, values);
    return values;
  }

  /** Inserts or replaces an element, and returns the previous value. */
  set(key: Buffer, value: Buffer): Buffer | undefined {
    const path: Path = [];
    const cell = this.#seekKey(key, path);
    if (!isAtKey(cell, key)) {
      this.#insert(path, cell, [{ key, value }]);
      return undefined;
    }
    const previous = cell.value();
    if (!previous.equals(value)) this.#replace(path, cell, { key, value });
    return previous;
  }

  /** Like set() for entries with ascending keys, but reads and writes each page only once. */
  setAll(entries: readonly Entry[]): void {
    if (entries.length === 0) return;
    const { node } = this.#root;
    try {
      const last = this.at(this.count - 1);
      if (last === undefined || last.key.compare(entries[0]!.key) < 0) {
        this.append(entries);
        return;
      }
      const total = { count: 0, bytes: 0, isChanged: false };
      const merged = this.#merge(node, entries, total);
      if (total.isChanged) this.#rewrite([], merged, { ...total, growth: 'middle' });
    } catch (error) {
      // A page is not in memory, so the pages of all other keys are loaded along with it.
      this.#prefetchKeys(node, entries);
      throw error;
    }
  }

  /** Removes an element, and returns its value. */
  delete(key: Buffer): Buffer | undefined {
    const path: Path = [];
    const cell = this.#seekKey(key, path);
    if (!isAtKey(cell, key)) return undefined;
    const value = cell.value();
    this.#removeCells(path, cell, 1);
    return value;
  }

  /** Returns the number of elements with a lower key, which is the key's index if it exists. */
  rank(key: Buffer): number {
    const path: Path = [];
    const found = this.#seekKey(key, path);
    let rank = countBefore(path);
    for (const cell = new Cell(found.node); cell.to < found.from && cell.next(); ) rank += 1;
    return rank;
  }

  /** Returns undefined if the index is out of range. */
  at(index: number): Entry | undefined {
    return index >= 0 && index < this.count ? this.#seekIndex(index, []).entry() : undefined;
  }

  /** Returns the elements at the indexes, whose pages are loaded side by side. */
  pick(indexes: readonly number[]): Entry[] {
    // For this many indexes, one pass over all elements is faster than a descent for each.
    if (indexes.length > this.count / 4) {
      const all = this.slice();
      return indexes.map((index) => all[index]!);
    }
    if (indexes.length > 1) for (const index of indexes) this.prefetchRange(index, index + 1);
    return indexes.map((index) => this.#seekIndex(index, []).entry());
  }

  /** Inserts elements into a sequence, before the element at `index`. */
  insertAt(index: number, entries: readonly Entry[]): void {
    assert(index >= 0 && index <= this.count, 'elements are inserted within the tree');
    if (entries.length === 0) return;
    const path: Path = [];
    this.#insert(path, this.#seekIndex(index, path), entries);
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
    const path: Path = [];
    const cell = this.#seekIndex(index, path);
    this.#replace(path, cell, { key: cell.key(), value });
  }

  /** Removes an element and returns it. Returns undefined if the index is out of range. */
  removeAt(index: number): Entry | undefined {
    if (index < 0 || index >= this.count) return undefined;
    const path: Path = [];
    const cell = this.#seekIndex(index, path);
    const entry = cell.entry();
    this.#removeCells(path, cell, 1);
    return entry;
  }

  /** Removes the elements from `start` to before `end` in O(log n), however many they are. */
  removeRange(start: number, end: number): void {
    assert(start >= 0 && end <= this.count, 'a removed range lies within the tree');
    const mayDetach = end - start > REMOVED_IN_PLACE_MAX;
    if (!mayDetach) this.#prefetchRange(this.#root.node, start, end);
    for (const remaining = this.count - (end - start); this.count > remaining; ) {
      const limit = this.count - remaining;
      const path: Path = [];
      const cell = this.#seekIndex(start, path, mayDetach ? limit : 0);
      if (isLeaf(cell.node)) this.#removeCells(path, cell, limit);
      else this.#detachChildren(path, cell, limit);
    }
  }

  clear(): void {
    this.removeRange(0, this.count);
  }

  /** Returns the elements from `start` to before `end`. The range may exceed the tree. */
  slice(start = 0, end = this.count): Entry[] {
    const entries: Entry[] = [];
    const stop = Math.min(end, this.count);
    checkHeld(stop - Math.max(start, 0));
    for (let index = Math.max(start, 0); index < stop; ) {
      const cell = this.#seekForScan(index, index, stop);
      do entries.push(cell.entry());
      while (++index < stop && cell.next());
    }
    return entries;
  }

  /** Iterates over what slice() returns, for a caller that may stop early and does not edit. */
  *entries(start = 0, end = this.count): Generator<Entry, void> {
    const stop = Math.min(end, this.count);
    for (let index = Math.max(start, 0); index < stop; ) {
      const ahead = Math.max(READ_AHEAD_MIN, index - start);
      const cell = this.#seekForScan(index, index, Math.min(stop, index + ahead));
      do yield cell.entry();
      while (++index < stop && cell.next());
    }
  }

  /** Iterates over the same elements as entries(), from the one before `end` down to `start`. */
  *entriesReversed(start = 0, end = this.count): Generator<Entry, void> {
    const stop = Math.max(start, 0);
    for (let index = Math.min(end, this.count); index > stop; ) {
      const ahead = Math.max(READ_AHEAD_MIN, Math.min(end, this.count) - index);
      const cell = this.#seekForScan(index - 1, Math.max(stop, index - ahead), index);
      const offsets = offsetsOf(cell.node);
      for (let at = offsets.indexOf(cell.from); at >= 0 && index > stop; at--, index--) {
        cell.seek(offsets[at]!);
        cell.next();
        yield cell.entry();
      }
    }
  }

  /** Searches in linear time for a key without its first `skipped` bytes. */
  find(key: Buffer, skipped = 0): { index: number; entry: Entry } | undefined {
    const { count } = this;
    for (let index = 0; index < count; ) {
      const cell = this.#seekForScan(index, index, count);
      do if (cell.hasKey(key, skipped)) return { index, entry: cell.entry() };
      while (++index < count && cell.next());
    }
    return undefined;
  }

  /** Starts to load the pages that lead to a key, and returns whether they can be read already. */
  prefetchKey(key: Buffer): boolean {
    for (let { node } = this.#root; !isLeaf(node); ) {
      const { page } = childForKey(node, key);
      if (!this.#pages.prefetch(page)) return false;
      node = this.#pages.read(page);
    }
    return true;
  }

  /** Starts to load the elements from `start` to before `end`. */
  prefetchRange(start: number, end: number): void {
    this.#prefetchRange(this.#root.node, start, end);
  }

  #collect(node: Buffer, entries: readonly Keyed[], values: (Buffer | undefined)[]): void {
    if (isLeaf(node)) {
      const cell = new Cell(node);
      cell.next();
      for (const { key } of entries) {
        while (cell.from < cell.to && cell.compareKey(key) < 0) cell.next();
        values.push(isAtKey(cell, key) ? cell.value() : undefined);
      }
      return;
    }
    for (let start = 0, from = FIRST_CELL; start < entries.length; ) {
      const cell = childForKey(node, entries[start]!.key, from);
      const own = entriesOfChild(cell, entries, start);
      this.#collect(this.#pages.read(cell.page), own, values);
      start += own.length;
      from = cell.from;
    }
  }

  #prefetchKeys(node: Buffer, entries: readonly Entry[]): void {
    for (let start = 0, from = FIRST_CELL; start < entries.length && !isLeaf(node); ) {
      const cell = childForKey(node, entries[start]!.key, from);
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

  /** Returns the first cell of the key's leaf that is not lower than the key, or the leaf's end. */
  #seekKey(key: Buffer, path: Path): Cell {
    let { node } = this.#root;
    while (!isLeaf(node)) {
      const child = childForKey(node, key);
      node = this.#descend(path, child);
    }
    const cell = new Cell(node);
    while (cell.next() && cell.compareKey(key) < 0);
    return cell;
  }

  /**
   * Returns the cell of an element, or the end of the last leaf. The descent stops early at a child
   * that begins with this element and has at most `subtreeMax` elements.
   */
  #seekIndex(index: number, path: Path, subtreeMax = 0): Cell {
    let { node } = this.#root;
    let rest = index;
    while (!isLeaf(node)) {
      const child = new Cell(node);
      while (child.nextChild() && rest >= child.count && !child.isLast) rest -= child.count;
      if (rest === 0 && child.count <= subtreeMax) return child;
      node = this.#descend(path, child);
    }
    const cell = new Cell(node);
    while (cell.next() && rest > 0) rest -= 1;
    if (cell.from === cell.to && (rest > 0 || index < this.count)) {
      throw badBytes('a page has fewer elements than its parent states');
    }
    return cell;
  }

  /** Adds a cell to the path, and returns its child. */
  #descend(path: Path, cell: Cell): Buffer {
    const parent = path.at(-1)?.page ?? 0;
    path.push(cell);
    try {
      const node = this.#pages.read(cell.page);
      if (!isLeaf(node) || cell.page === this.#lastLeaf) return node;
      if (parent === this.#lastParent && this.#lastLeaf !== 0) this.#nearbyCount += cell.count;
      this.#lastLeaf = cell.page;
      this.#lastParent = parent;
      return node;
    } catch (error) {
      if (error === PAGE_NOT_LOADED) this.#readAhead(path);
      throw error;
    }
  }

  /**
   * A command that moves through neighbouring leaves starts again after each missing page. Loading
   * as many elements as it has passed keeps the time of all its runs linear.
   */
  #readAhead(path: Path): void {
    const countMax = (READ_AHEAD_BYTES_MAX * this.count) / this.#root.bytes;
    const count = Math.min(this.#nearbyCount, countMax);
    if (count === 0) return;
    const start = countBefore(path);
    this.prefetchRange(start - count, start + count + 1);
  }

  /** Seeks an element. If a page is not in memory, the whole range is loaded along with it. */
  #seekForScan(index: number, start: number, end: number): Cell {
    try {
      return this.#seekIndex(index, []);
    } catch (error) {
      this.prefetchRange(start, end);
      throw error;
    }
  }

  #insert(path: Path, { node, from }: Cell, entries: readonly Entry[]): void {
    let growth: Growth = 'middle';
    if (from === node.length && path.every(isLast)) growth = 'end';
    else if (from === FIRST_CELL && path.every(isFirst)) growth = 'start';
    const leaf = withEntries(node, from, from, entries);
    this.#rewrite(path, leaf, { count: entries.length, bytes: leaf.length - node.length, growth });
  }

  /** Returns the node with the entries, and stores the changed pages below it. */
  #merge(node: Buffer, entries: readonly Entry[], total: Merged): Buffer {
    if (isLeaf(node)) return mergeIntoLeaf(node, entries, total);
    let parent = node;
    for (let start = 0, from = FIRST_CELL; start < entries.length; ) {
      const cell = childForKey(parent, entries[start]!.key, from);
      const own = entriesOfChild(cell, entries, start);
      const { count } = total;
      const child = this.#pages.read(cell.page);
      const merged = this.#merge(child, own, total);
      // Without a loss of bytes, the child is not joined with the cell before `from`.
      const change = { count: total.count - count, bytes: 0, growth: 'middle' } as const;
      if (merged !== child) parent = this.#storeChild([], cell, merged, change) ?? parent;
      start += own.length;
      from = cell.from;
    }
    return parent;
  }

  #replace(path: Path, { node, from, to }: Cell, entry: Entry): void {
    const leaf = withEntries(node, from, to, [entry]);
    this.#rewrite(path, leaf, { count: 0, bytes: leaf.length - node.length, growth: 'middle' });
  }

  /** Removes up to `limit` elements of a leaf, beginning with the cell. */
  #removeCells(path: Path, cell: Cell, limit: number): void {
    const { node, from } = cell;
    let count = 1;
    while (count < limit && cell.next()) count += 1;
    const leaf = withEntries(node, from, cell.to, []);
    this.#rewrite(path, leaf, { count: -count, bytes: from - cell.to, growth: 'middle' });
  }

  /** Detaches children with up to `limit` elements in total, beginning with the cell. */
  #detachChildren(path: Path, cell: Cell, limit: number): void {
    const { node, from } = cell;
    let count = 0;
    do {
      this.#pages.detach(cell.page);
      count += cell.count;
    } while (cell.nextChild() && count + cell.count <= limit);
    const bytes = Math.round((this.#root.bytes * count) / this.count);
    const rest = withChildren(node, from, cell.from, []);
    this.#rewrite(path, rest, { count: -count, bytes: -bytes, growth: 'middle' });
  }

  /** Stores the new content of the node at the end of a path, and adapts its ancestors. */
  #rewrite(path: Path, changed: Buffer, change: Change): void {
    let node = changed;
    for (let cell = path.pop(); cell !== undefined; cell = path.pop()) {
      const parent = this.#storeChild(path, cell, node, change);
      // The ancestors stay as they are if the number of elements and the children are the same.
      node = parent ?? this.#root.node;
      if (parent === undefined) break;
    }
    node = this.#fitRoot(node, change.growth);
    const count = this.count + change.count;
    const bytes = isLeaf(node) ? node.length - FIRST_CELL : this.#root.bytes + change.bytes;
    this.#root = { node, count, bytes: Math.max(bytes, count) };
  }

  /** Stores the child of a cell. Returns the new parent, or undefined if it is unchanged. */
  #storeChild(ancestors: Path, cell: Cell, node: Buffer, change: Change): Buffer | undefined {
    const { pageBytes } = this.#pages.sizes;
    const { node: parent, from, to, page } = cell;
    if (node.length === FIRST_CELL) {
      this.#pages.free(page);
      return withChildren(parent, from, to, []);
    }
    if (node.length > pageBytes) {
      const children = this.#storeParts(cell, node, change.growth);
      if (children.length === 1 && change.count === 0) return undefined;
      return withChildren(parent, from, to, children);
    }
    const count = cell.count + change.count;
    // The pages at both ends may be almost empty, because a queue is about to empty or fill them.
    const isSparse = change.bytes < 0 && node.length < pageBytes / 4 && !isAtEnd(ancestors, cell);
    const merged = isSparse ? this.#mergeWithNeighbour(cell, node, count) : undefined;
    if (merged !== undefined) return merged;
    this.#pages.write(page, node);
    if (change.count === 0) return undefined;
    return withChildren(parent, from, to, [{ separator: cell.key(), page, count }]);
  }

  /** Splits a child. A part that equals the old page keeps it, so a large element is not copied. */
  #storeParts(cell: Cell, node: Buffer, growth: Growth): Child[] {
    const parts = splitNode(node, this.#pages.sizes.pageBytes, growth);
    const old = this.#pages.read(cell.page);
    const unchanged = parts.findIndex((part) => part.node.equals(old));
    if (unchanged < 0) this.#pages.write(cell.page, parts[0]!.node);
    return parts.map((part, index) => ({
      separator: index === 0 ? cell.key() : part.separator,
      page: index === Math.max(unchanged, 0) ? cell.page : this.#pages.add(part.node),
      count: countOf(part.node),
    }));
  }

  /** Returns the new parent, or undefined if the child does not fit into one page with another. */
  #mergeWithNeighbour(cell: Cell, node: Buffer, count: number): Buffer | undefined {
    if (cell.isFirst && cell.isLast) return undefined;
    const other = new Cell(cell.node, cell.isLast ? FIRST_CELL : cell.to);
    while (other.nextChild() && other.to < cell.from);
    const neighbour = this.#pages.read(other.page);
    if (node.length + neighbour.length > this.#pages.sizes.pageBytes) return undefined;
    const [left, right] = cell.isLast ? [other, cell] : [cell, other];
    const joined = cell.isLast
      ? joinNodes(neighbour, right.key(), node)
      : joinNodes(node, right.key(), neighbour);
    this.#pages.write(left.page, joined);
    this.#pages.free(right.page);
    const child = { separator: left.key(), page: left.page, count: count + other.count };
    return withChildren(cell.node, left.from, right.to, [child]);
  }

  /** Adds levels until the root fits into the head, and removes levels that it does not need. */
  #fitRoot(root: Buffer, growth: Growth): Buffer {
    const { inlineBytes, pageBytes } = this.#pages.sizes;
    if (root.length === FIRST_CELL) return EMPTY_LEAF;
    let node = root;
    while (node.length > (isLeaf(node) ? inlineBytes : pageBytes)) {
      const parts = splitNode(node, pageBytes, growth);
      if (parts.length === 1 && !isLeaf(node)) break;
      const children = parts.map(({ separator, node: part }) => {
        return { separator, page: this.#pages.add(part), count: countOf(part) };
      });
      node = withChildren(EMPTY_INNER, FIRST_CELL, FIRST_CELL, children);
    }
    while (!isLeaf(node)) {
      const cell = new Cell(node);
      if (cell.nextChild() && !cell.isLast) break;
      const child = this.#pages.read(cell.page);
      if (isLeaf(child) && child.length > inlineBytes) break;
      this.#pages.free(cell.page);
      node = child;
    }
    return node;
  }
}

/** Returns the number of elements to the left of a path. */
function countBefore(path: Path): number {
  let count = 0;
  for (const { node, from } of path) {
    for (const cell = new Cell(node); cell.to < from && cell.nextChild(); ) count += cell.count;
  }
  return count;
}

/** How an edit has changed the number and the size of the elements. */
interface Change {
  readonly count: number;
  readonly bytes: number;
  readonly growth: Growth;
}

/** Returns an element of a sequence that needs no key. */
export function valueEntry(value: Buffer): Entry {
  return { key: NO_BYTES, value };
}

/** What setAll() has changed so far. */
interface Merged {
  count: number;
  bytes: number;
  isChanged: boolean;
}

/** Returns the leaf with entries whose keys ascend, or the same buffer if it has all of them. */
function mergeIntoLeaf(node: Buffer, entries: readonly Entry[], total: Merged): Buffer {
  let leaf = node;
  for (let start = 0, from = FIRST_CELL; start < entries.length; ) {
    const entry = entries[start]!;
    const cell = new Cell(leaf, from);
    while (cell.next() && cell.compareKey(entry.key) < 0);
    from = cell.from;
    if (isAtKey(cell, entry.key)) {
      if (!cell.value().equals(entry.value)) leaf = withEntries(leaf, from, cell.to, [entry]);
      start += 1;
    } else {
      const added = entriesBefore(cell, entries, start);
      leaf = withEntries(leaf, from, from, added);
      total.count += added.length;
      start += added.length;
    }
  }
  total.bytes += leaf.length - node.length;
  total.isChanged ||= leaf !== node;
  return leaf;
}

/** Returns the entry at `start`, and those after it that belong to the same child. */
function entriesOfChild<Item extends Keyed>(child: Cell, entries: readonly Item[], start: number) {
  const next = new Cell(child.node, child.to);
  next.next();
  return entriesBefore(next, entries, start);
}

/** Returns the entry at `start`, and those after it with a lower key than the cell, if any. */
function entriesBefore<Item extends Keyed>(cell: Cell, entries: readonly Item[], start: number) {
  let end = cell.from === cell.to ? entries.length : start + 1;
  while (end < entries.length && cell.compareKey(entries[end]!.key) > 0) end += 1;
  return entries.slice(start, end);
}

/** Returns the last child, from the offset `first` on, whose separator is at most the key. */
function childForKey(node: Buffer, key: Buffer, first = FIRST_CELL): Cell {
  const cell = new Cell(node, first);
  cell.next();
  let { from } = cell;
  while (cell.next() && cell.compareKey(key) <= 0) from = cell.from;
  cell.seek(from);
  cell.nextChild();
  return cell;
}

function isAtKey(cell: Cell, key: Buffer): boolean {
  return cell.from < cell.to && cell.hasKey(key);
}

function isAtEnd(ancestors: Path, cell: Cell): boolean {
  return (cell.isFirst && ancestors.every(isFirst)) || (cell.isLast && ancestors.every(isLast));
}

function isFirst(cell: Cell): boolean {
  return cell.isFirst;
}

function isLast(cell: Cell): boolean {
  return cell.isLast;
}
