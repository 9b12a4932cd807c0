// Edits the nodes of a tree (tree.ts) at a given cell, and then restores the counts and sizes of
// the nodes above it: a large node is split, a sparse node is merged, and an empty node is freed.
//
// Each edited node is stored before the next page is read. So the nodes of a tree stay readable
// when a page on disk interrupts an edit, which the prefetching of further pages relies on.

import { storeVarint, varintBytes } from '../../../base/bytes.ts';
import {
  bytesOfChild,
  bytesOfEntry,
  Cell,
  type Child,
  countOf,
  EMPTY_LEAF,
  type Entry,
  FIRST_CELL,
  hasSingleChild,
  INNER,
  isLeaf,
  joinNodes,
  storeChild,
  storeEntry,
} from './node.ts';
import type { PageChanges } from './page-changes.ts';
import type { PageSizes, Pages } from './pages.ts';
import { type Growth, splitNode } from './split.ts';

/** What the head stores about a tree. */
export interface Root {
  readonly node: Buffer;
  readonly count: number;
  /** The size of the elements. It is an estimate after subtrees were detached unread. */
  readonly bytes: number;
}

export const EMPTY_ROOT: Root = { node: EMPTY_LEAF, count: 0, bytes: 0 };
const EMPTY_INNER = Buffer.from([INNER]);
const NO_CHILDREN: readonly Child[] = [];

/** The pages of an open collection, including its unsaved changes. */
export interface TreePages extends Pick<Pages, 'read' | 'prefetch'> {
  readonly sizes: PageSizes;
  readonly changes: PageChanges;
}

/** How an edit has changed the number and the size of the elements. */
interface Change {
  readonly count: number;
  readonly bytes: number;
  readonly growth: Growth;
}

interface CellFormat<Item> {
  bytesOf(item: Item): number;
  store(node: Buffer, at: number, item: Item): number;
}

const ENTRY_FORMAT: CellFormat<Entry> = { bytesOf: bytesOfEntry, store: storeEntry };
const CHILD_FORMAT: CellFormat<Child> = { bytesOf: bytesOfChild, store: storeChild };

/** The methods widen or narrow the cell that they get to the bytes that they replace. */
export class TreeEditor implements Root {
  node: Buffer;
  count: number;
  bytes: number;
  readonly #pages: TreePages;

  constructor(pages: TreePages, { node, count, bytes }: Root) {
    this.node = node;
    this.count = count;
    this.bytes = bytes;
    this.#pages = pages;
  }

  /** Inserts elements before a cell of a leaf. */
  insert(cell: Cell, entries: readonly Entry[]): void {
    cell.to = cell.from;
    const growth = isRightmost(cell) ? 'end' : isLeftmost(cell) ? 'start' : 'middle';
    const leaf = this.#putEntries(cell, entries);
    const bytes = leaf.length - cell.node.length;
    this.#rebalance(cell, leaf, { count: entries.length, bytes, growth });
  }

  replace(cell: Cell, entry: Entry): void {
    const leaf = this.#putEntries(cell, [entry]);
    const bytes = leaf.length - cell.node.length;
    this.#rebalance(cell, leaf, { count: 0, bytes, growth: 'middle' });
  }

  /** Inserts or replaces entries with ascending keys in one leaf, from the given cell on. */
  merge(first: Cell, entries: readonly Entry[]): void {
    let { node: leaf, from } = first;
    let count = 0;
    for (let start = 0, end = 1; start < entries.length; start = end++) {
      const { key, value } = entries[start]!;
      const cell = new Cell(leaf, from, first.parent);
      cell.advanceTo(key);
      from = cell.from;
      if (!cell.hasKey(key)) {
        if (cell.from === cell.to) end = entries.length;
        while (end < entries.length && cell.compareKey(entries[end]!.key) > 0) end += 1;
        cell.to = from;
        count += end - start;
      } else if (cell.hasValue(value)) continue;
      leaf = this.#putEntries(cell, entries.slice(start, end));
    }
    const bytes = leaf.length - first.node.length;
    this.#rebalance(first, leaf, { count, bytes, growth: 'middle' });
  }

  /** Removes up to `limit` elements of a leaf, beginning with the cell. */
  remove(cell: Cell, limit: number): void {
    const { from } = cell;
    let count = 1;
    while (count < limit && cell.next()) count += 1;
    cell.from = from;
    const leaf = this.#store(cell, this.#pages.changes.openGap(cell, 0));
    this.#rebalance(cell, leaf, { count: -count, bytes: from - cell.to, growth: 'middle' });
  }

  /** Detaches children with up to `limit` elements in total, beginning with the cell. */
  detachChildren(cell: Cell, limit: number): void {
    const { from } = cell;
    let count = 0;
    do {
      this.#pages.changes.detach(cell.page);
      count += cell.count;
    } while (cell.nextChild() && count + cell.count <= limit);
    cell.to = cell.from;
    cell.from = from;
    const bytes = Math.round((this.bytes * count) / this.count);
    const rest = this.#putChildren(cell, NO_CHILDREN);
    this.#rebalance(cell, rest, { count: -count, bytes: -bytes, growth: 'middle' });
  }

  /** Replaces the bytes of a cell, and returns the new leaf. */
  #putEntries(cell: Cell, entries: readonly Entry[]): Buffer {
    return this.#putCells(cell, entries, ENTRY_FORMAT);
  }

  /** Replaces the bytes of a cell, and returns the new inner node. */
  #putChildren(cell: Cell, children: readonly Child[]): Buffer {
    return this.#putCells(cell, children, CHILD_FORMAT);
  }

  #putCells<Item>(cell: Cell, items: readonly Item[], format: CellFormat<Item>): Buffer {
    let length = 0;
    for (const item of items) length += format.bytesOf(item);
    const node = this.#pages.changes.openGap(cell, length);
    let at = cell.from;
    for (const item of items) at = format.store(node, at, item);
    return this.#store(cell, node);
  }

  /** Replaces the number of elements of a child, and returns the new inner node. */
  #putCount(cell: Cell, count: number): Buffer {
    const length = varintBytes(count);
    if (length !== varintBytes(cell.count)) {
      return this.#putChildren(cell, [{ separator: cell.key(), page: cell.page, count }]);
    }
    cell.from = cell.to - length;
    const node = this.#pages.changes.openGap(cell, length);
    storeVarint(node, cell.from, count);
    return this.#store(cell, node);
  }

  /** Stores the new content of the node that a cell is in. Later edits must use the result. */
  #store({ parent, node: before }: Cell, node: Buffer): Buffer {
    if (parent !== undefined) return this.#pages.changes.write(parent.page, node, before);
    this.node = node;
    return node;
  }

  /** Adapts the ancestors of a cell whose node has become `edited`. */
  #rebalance(first: Cell, edited: Buffer, change: Change): void {
    let node: Buffer | undefined = edited;
    // The ancestors stay as they are if the number of elements and the children are the same.
    for (let cell = first; cell.parent !== undefined && node !== undefined; cell = cell.parent) {
      node = this.#adaptParent(cell, node, change);
    }
    this.#fitRoot(change.growth);
    this.count += change.count;
    const bytes = isLeaf(this.node) ? this.node.length - FIRST_CELL : this.bytes + change.bytes;
    this.bytes = Math.max(bytes, this.count);
  }

  /** Returns the new parent of an edited node, or undefined if the parent is unchanged. */
  #adaptParent(edited: Cell, node: Buffer, change: Change): Buffer | undefined {
    const { pageBytes } = this.#pages.sizes;
    const cell = edited.parent as Cell;
    if (node.length === FIRST_CELL) {
      this.#pages.changes.free(cell.page);
      return this.#putChildren(cell, NO_CHILDREN);
    }
    const count = cell.count + change.count;
    // The pages at both ends may be almost empty, because a queue is about to empty or fill them.
    const isSparse =
      change.bytes < 0 && node.length < pageBytes / 5 && !isLeftmost(cell) && !isRightmost(cell);
    let parent: Buffer | undefined;
    if (node.length > this.#bytesMaxAfter(change)) parent = this.#split(edited, node, change);
    else if (isSparse) parent = this.#mergeWithNeighbour(cell, node, count);
    return parent ?? (change.count === 0 ? undefined : this.#putCount(cell, count));
  }

  /** A scattered write logs whole pages for one element, so it leaves smaller pages behind. */
  #bytesMaxAfter({ count, growth }: Change): number {
    const { pageBytes } = this.#pages.sizes;
    return growth === 'middle' && count === 1 ? pageBytes / 2 : pageBytes;
  }

  /** Returns the new parent, or undefined if the node cannot be divided. */
  #split({ node: before, parent }: Cell, node: Buffer, change: Change): Buffer | undefined {
    const { changes } = this.#pages;
    const cell = parent as Cell;
    const parts = splitNode(node, this.#bytesMaxAfter(change), change.growth);
    if (parts.length === 1) return undefined;
    // A part that equals the old page keeps its number, so a large element is not written again.
    const kept = parts.find((part) => part.node.equals(before)) ?? parts[0]!;
    changes.write(cell.page, kept.node);
    const children = parts.map((part, index) => ({
      separator: index === 0 ? cell.key() : part.separator,
      page: part === kept ? cell.page : changes.add(part.node),
      count: countOf(part.node),
    }));
    return this.#putChildren(cell, children);
  }

  /** Returns the new parent, or undefined if the child does not fit into one page with another. */
  #mergeWithNeighbour(cell: Cell, node: Buffer, count: number): Buffer | undefined {
    const { isFirst, isLast } = cell;
    if (isFirst && isLast) return undefined;
    const { changes, sizes } = this.#pages;
    const other = new Cell(cell.node, isLast ? FIRST_CELL : cell.to, cell.parent);
    while (other.nextChild() && other.to < cell.from);
    const neighbour = this.#pages.read(other.page);
    if (node.length + neighbour.length > sizes.pageBytes) return undefined;
    const left = isLast ? other : cell;
    const right = isLast ? cell : other;
    const joined = isLast
      ? joinNodes(neighbour, right.key(), node)
      : joinNodes(node, right.key(), neighbour);
    changes.write(left.page, joined);
    changes.free(right.page);
    const child = { separator: left.key(), page: left.page, count: count + other.count };
    left.to = right.to;
    return this.#putChildren(left, [child]);
  }

  /** Adds levels until the root fits into the head, and removes levels that it does not need. */
  #fitRoot(growth: Growth): void {
    const { inlineBytes, pageBytes } = this.#pages.sizes;
    if (this.node.length === FIRST_CELL) this.node = EMPTY_LEAF;
    while (this.node.length > (isLeaf(this.node) ? inlineBytes : pageBytes)) {
      if (!this.#addLevel(growth)) break;
    }
    while (hasSingleChild(this.node)) {
      const cell = new Cell(this.node);
      cell.nextChild();
      const child = this.#pages.read(cell.page);
      if (isLeaf(child) && child.length > inlineBytes) break;
      this.#pages.changes.free(cell.page);
      this.node = child;
    }
  }

  /** Moves the cells of the root into pages. Returns false if that would not make it smaller. */
  #addLevel(growth: Growth): boolean {
    const { changes, sizes } = this.#pages;
    const parts = splitNode(this.node, sizes.pageBytes, growth);
    if (parts.length === 1 && !isLeaf(this.node)) return false;
    const children = parts.map(({ separator, node }) => {
      return { separator, page: changes.add(node), count: countOf(node) };
    });
    const end = new Cell(EMPTY_INNER);
    end.next();
    this.#putChildren(end, children);
    return true;
  }
}

function isLeftmost(cell: Cell | undefined): boolean {
  return cell === undefined || (cell.isFirst && isLeftmost(cell.parent));
}

function isRightmost(cell: Cell | undefined): boolean {
  return cell === undefined || (cell.isLast && isRightmost(cell.parent));
}
