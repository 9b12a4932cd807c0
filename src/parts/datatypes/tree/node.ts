// The byte format of a tree node. Nodes are searched and edited as bytes.
//
//   node   u8 format │ cell …                 format 1 is a leaf, and format 2 an inner node
//   cell   varint key length │ varint value length │ key │ value
//
// The cells of a leaf are elements. A cell of an inner node describes a child: its key is the
// separator, which is at most the child's lowest key, and its value is
// `varint page number │ varint number of elements`. The first separator of a node is ignored.

import {
  badBytes,
  LOOP_BYTES_MAX,
  storeVarint,
  VARINT_BYTES_MAX,
  varintBytes,
} from '../../../base/bytes.ts';
import { allocateNode, copyBytes, stableBytes } from './dirty-nodes.ts';
import type { PageNumber } from './pages.ts';

export const LEAF = 1;
export const INNER = 2;
/** The offset of a node's first cell. */
export const FIRST_CELL = 1;
export const EMPTY_LEAF: Buffer = Buffer.from([LEAF]);

export interface Entry {
  readonly key: Buffer;
  readonly value: Buffer;
}

export interface Child {
  readonly separator: Buffer;
  readonly page: PageNumber;
  readonly count: number;
}

/** A position in a node. It begins before the first cell, and is invalid after an edit. */
export class Cell {
  readonly node: Buffer;
  /** The cell that leads to this node. It is undefined in the root. */
  readonly parent: Cell | undefined;
  from = 0;
  keyFrom = 0;
  valueFrom = 0;
  to: number;
  /** The child's page and number of elements. Only nextChild() sets these fields. */
  page: PageNumber = 0;
  count = 0;

  constructor(node: Buffer, from = FIRST_CELL, parent?: Cell) {
    this.node = node;
    this.parent = parent;
    this.to = from;
  }

  get isFirst(): boolean {
    return this.from === FIRST_CELL;
  }

  get isLast(): boolean {
    return this.to === this.node.length;
  }

  /** Moves to the next cell. After the last cell it returns false, and covers no bytes. */
  next(): boolean {
    const { node, to } = this;
    this.from = to;
    if (to >= node.length) return false;
    let keyLength = node[to]!;
    let valueLength = node[to + 1]!;
    let keyFrom = to + 2;
    if (!(keyLength < 0x80 && valueLength < 0x80)) {
      keyLength = loadVarint(node, to);
      valueLength = loadVarint(node, to + varintBytes(keyLength));
      keyFrom = to + varintBytes(keyLength) + varintBytes(valueLength);
    }
    this.keyFrom = keyFrom;
    this.valueFrom = keyFrom + keyLength;
    this.to = this.valueFrom + valueLength;
    if (this.to > node.length) throw badBytes('a cell ends beyond its page');
    return true;
  }

  /** Moves to the next cell of an inner node. */
  nextChild(): boolean {
    if (!this.next()) return false;
    this.page = loadVarint(this.node, this.valueFrom);
    this.count = loadVarint(this.node, this.valueFrom + varintBytes(this.page));
    return true;
  }

  /**
   * Moves to the next cell whose key is at least `key`, or to the end. Returns the offset of the
   * cell before it.
   */
  advanceTo(key: Buffer): number {
    const { node } = this;
    const { length } = node;
    let previous = this.from;
    for (let at = this.to; ; at = this.to) {
      // This loop takes most of the time of a search, so it passes short cells without decoding.
      while (at + 1 < length) {
        const keyLength = node[at]!;
        const valueLength = node[at + 1]!;
        const next = at + 2 + keyLength + valueLength;
        if ((keyLength | valueLength) >= 0x80 || next > length) break;
        if (compareBytes(node, at + 2, keyLength, key) >= 0) break;
        previous = at;
        at = next;
      }
      this.to = at;
      if (!this.next() || this.compareKey(key) >= 0) return previous;
      previous = at;
    }
  }

  /** Makes next() read the cell at this offset. */
  seek(from: number): void {
    this.to = from;
  }

  /** Returns the key without its first `skipped` bytes. */
  key(skipped = 0): Buffer {
    return stableBytes(this.node, this.keyFrom + skipped, this.valueFrom);
  }

  value(): Buffer {
    return stableBytes(this.node, this.valueFrom, this.to);
  }

  entry(): Entry {
    return { key: this.key(), value: this.value() };
  }

  /** Returns a negative number if the cell's key is lower than `key`, and 0 if they are equal. */
  compareKey(key: Buffer): number {
    return compareBytes(this.node, this.keyFrom, this.valueFrom - this.keyFrom, key);
  }

  /** Whether this is a cell whose key, without its first `skipped` bytes, equals `key`. */
  hasKey(key: Buffer, skipped = 0): boolean {
    const from = this.keyFrom + skipped;
    if (this.valueFrom - from !== key.length || this.from === this.to) return false;
    return compareBytes(this.node, from, key.length, key) === 0;
  }

  hasValue(value: Buffer): boolean {
    const length = this.to - this.valueFrom;
    return length === value.length && compareBytes(this.node, this.valueFrom, length, value) === 0;
  }
}

/** Compares `length` bytes of a node with other bytes. */
function compareBytes(node: Buffer, from: number, length: number, other: Buffer): number {
  const shared = Math.min(length, other.length);
  for (let at = 0; at < shared; at++) {
    const difference = node[from + at]! - other[at]!;
    if (difference !== 0) return difference;
    if (at === LOOP_BYTES_MAX)
      return node.compare(other, at, other.length, from + at, from + length);
  }
  return length - other.length;
}

/** Reads the varint at an offset. varintBytes() returns its size. Throws BAD_BYTES. */
export function loadVarint(bytes: Buffer, from: number): number {
  const first = bytes[from]!;
  if (first < 0x80) return first;
  const second = bytes[from + 1]!;
  if (second < 0x80) return (first & 0x7f) | (second << 7);
  const end = Math.min(bytes.length, from + VARINT_BYTES_MAX);
  let value = 0;
  for (let at = from, scale = 1; at < end; at++, scale *= 0x80) {
    value += (bytes[at]! & 0x7f) * scale;
    if (bytes[at]! < 0x80) return value;
  }
  throw badBytes('a number ends beyond its page');
}

/** Throws BAD_BYTES for a format that this release does not know. */
export function isLeaf(node: Buffer): boolean {
  if (node[0] === LEAF) return true;
  if (node[0] === INNER) return false;
  throw badBytes(`a page has the unknown format ${node[0]}`);
}

export function hasSingleChild(node: Buffer): boolean {
  if (isLeaf(node)) return false;
  const keyLength = loadVarint(node, FIRST_CELL);
  const valueLength = loadVarint(node, FIRST_CELL + varintBytes(keyLength));
  return FIRST_CELL + cellBytes(keyLength, valueLength) === node.length;
}

/** Returns the pages that a page refers to. */
export function childPagesOf(node: Buffer): PageNumber[] {
  const pages: PageNumber[] = [];
  if (isLeaf(node)) return pages;
  for (const cell = new Cell(node); cell.nextChild();) pages.push(cell.page);
  return pages;
}

/** Returns the offset of each cell, followed by the length of the node. */
export function offsetsOf(node: Buffer): number[] {
  const offsets = [FIRST_CELL];
  for (const cell = new Cell(node); cell.next();) offsets.push(cell.to);
  return offsets;
}

/** Returns the number of elements in or below a node. */
export function countOf(node: Buffer): number {
  const cell = new Cell(node);
  let count = 0;
  if (isLeaf(node)) while (cell.next()) count += 1;
  else while (cell.nextChild()) count += cell.count;
  return count;
}

export function bytesOfEntry({ key, value }: Entry): number {
  return cellBytes(key.length, value.length);
}

/** Stores the cell of an element at an offset of a leaf, and returns its end. */
export function storeEntry(leaf: Buffer, at: number, { key, value }: Entry): number {
  return storeBytes(leaf, storeKey(leaf, at, key, value.length), value);
}

export function bytesOfChild({ separator, page, count }: Child): number {
  return cellBytes(separator.length, varintBytes(page) + varintBytes(count));
}

/** Stores the cell of a child at an offset of an inner node, and returns its end. */
export function storeChild(node: Buffer, at: number, { separator, page, count }: Child): number {
  const valueFrom = storeKey(node, at, separator, varintBytes(page) + varintBytes(count));
  return storeVarint(node, storeVarint(node, valueFrom, page), count);
}

/** Returns a node with the cells from `from` to `to` of another node. */
export function partOf(node: Buffer, from: number, to: number): Buffer {
  const part = allocateNode(FIRST_CELL + to - from);
  part[0] = node[0]!;
  copyBytes(node, from, to, part, FIRST_CELL);
  return part;
}

/** Joins two neighbours. `separator` is the parent's separator of the right node. */
export function joinNodes(left: Buffer, separator: Buffer, right: Buffer): Buffer {
  const first = new Cell(right);
  const isInner = !isLeaf(left) && first.nextChild();
  const child = { separator, page: first.page, count: first.count };
  const restAt = left.length + (isInner ? bytesOfChild(child) : 0);
  const joined = allocateNode(restAt + right.length - first.to);
  joined.set(left);
  if (isInner) storeChild(joined, left.length, child);
  copyBytes(right, first.to, right.length, joined, restAt);
  return joined;
}

/** Copies bytes to an offset of `target`, and returns their end. */
export function storeBytes(target: Buffer, at: number, bytes: Buffer): number {
  const { length } = bytes;
  if (length > LOOP_BYTES_MAX) target.set(bytes, at);
  else for (let offset = 0; offset < length; offset++) target[at + offset] = bytes[offset]!;
  return at + length;
}

function cellBytes(keyLength: number, valueLength: number): number {
  return varintBytes(keyLength) + varintBytes(valueLength) + keyLength + valueLength;
}

function storeKey(target: Buffer, at: number, key: Buffer, valueLength: number): number {
  const keyFrom = storeVarint(target, storeVarint(target, at, key.length), valueLength);
  return storeBytes(target, keyFrom, key);
}
