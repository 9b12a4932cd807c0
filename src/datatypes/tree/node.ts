// The byte format of a tree node. Nodes are searched and edited as bytes, and are never modified:
// an edit returns a new buffer.
//
//   node   u8 format │ cell …                 format 1 is a leaf, and format 2 an inner node
//   cell   varint key length │ varint value length │ key │ value
//
// The cells of a leaf are elements. A cell of an inner node describes a child: its key is the
// separator, which is at most the child's lowest key, and its value is
// `varint page number │ varint number of elements`. The first separator of a node is ignored.

import { badBytes, LOOP_BYTES_MAX, storeVarint } from '../../base/bytes.ts';
import type { PageNumber } from './pages.ts';

export const LEAF = 1;
export const INNER = 2;
/** The offset of a node's first cell. */
export const FIRST_CELL = 1;
export const NO_BYTES: Buffer = Buffer.alloc(0);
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

/** A position in a node. It begins before the first cell. */
export class Cell {
  readonly node: Buffer;
  from = 0;
  keyFrom = 0;
  valueFrom = 0;
  to: number;
  /** The child's page and number of elements. Only nextChild() sets these fields. */
  page: PageNumber = 0;
  count = 0;
  #at = 0;

  constructor(node: Buffer, from = FIRST_CELL) {
    this.node = node;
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
    this.#at = to + 2;
    if (!(keyLength < 0x80 && valueLength < 0x80)) {
      this.#at = to;
      keyLength = this.#readVarint();
      valueLength = this.#readVarint();
    }
    this.keyFrom = this.#at;
    this.valueFrom = this.#at + keyLength;
    this.to = this.valueFrom + valueLength;
    if (this.to > node.length) throw badBytes('a cell ends beyond its page');
    return true;
  }

  /** Moves to the next cell of an inner node. */
  nextChild(): boolean {
    if (!this.next()) return false;
    this.#at = this.valueFrom;
    this.page = this.#readVarint();
    this.count = this.#readVarint();
    return true;
  }

  /** Makes next() read the cell at this offset. */
  seek(from: number): void {
    this.to = from;
  }

  key(): Buffer {
    const { keyFrom, valueFrom } = this;
    return keyFrom === valueFrom ? NO_BYTES : this.node.subarray(keyFrom, valueFrom);
  }

  value(): Buffer {
    const { valueFrom, to } = this;
    return valueFrom === to ? NO_BYTES : this.node.subarray(valueFrom, to);
  }

  entry(): Entry {
    return { key: this.key(), value: this.value() };
  }

  /** Returns a negative number if the cell's key is lower than `key`, and 0 if they are equal. */
  compareKey(key: Buffer, skipped = 0): number {
    const { node, valueFrom } = this;
    const keyFrom = this.keyFrom + skipped;
    const length = valueFrom - keyFrom;
    const shared = Math.min(length, key.length);
    for (let at = 0; at < shared; at++) {
      const difference = node[keyFrom + at]! - key[at]!;
      if (difference !== 0) return difference;
      if (at === LOOP_BYTES_MAX) return node.compare(key, at, key.length, keyFrom + at, valueFrom);
    }
    return length - key.length;
  }

  /** Whether the cell's key, without its first `skipped` bytes, equals `key`. */
  hasKey(key: Buffer, skipped = 0): boolean {
    const length = this.valueFrom - this.keyFrom - skipped;
    return length === key.length && this.compareKey(key, skipped) === 0;
  }

  #readVarint(): number {
    const { node } = this;
    let value = 0;
    for (let scale = 1; this.#at < node.length; scale *= 0x80) {
      const byte = node[this.#at++]!;
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) return value;
    }
    throw badBytes('a number ends beyond its page');
  }
}

/** Throws BAD_BYTES for a format that this release does not know. */
export function isLeaf(node: Buffer): boolean {
  if (node[0] === LEAF) return true;
  if (node[0] === INNER) return false;
  throw badBytes(`a page has the unknown format ${node[0]}`);
}

/** Returns the pages that a page refers to. */
export function pagesOfPage(node: Buffer): PageNumber[] {
  const pages: PageNumber[] = [];
  if (isLeaf(node)) return pages;
  for (const cell = new Cell(node); cell.nextChild(); ) pages.push(cell.page);
  return pages;
}

/** Returns the offset of each cell, followed by the length of the node. */
export function offsetsOf(node: Buffer): number[] {
  const offsets = [FIRST_CELL];
  for (const cell = new Cell(node); cell.next(); ) offsets.push(cell.to);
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

/** Returns a leaf in which the entries replace the bytes from `from` to `to`. */
export function withEntries(leaf: Buffer, from: number, to: number, entries: readonly Entry[]) {
  let length = 0;
  for (const { key, value } of entries) length += cellBytes(key.length, value.length);
  const result = withGap(leaf, from, to, length);
  let at = from;
  for (const { key, value } of entries) {
    at = storeBytes(result, storeKey(result, at, key, value.length), value);
  }
  return result;
}

/** Returns an inner node in which the children replace the bytes from `from` to `to`. */
export function withChildren(node: Buffer, from: number, to: number, children: readonly Child[]) {
  let length = 0;
  for (const { separator, page, count } of children) {
    length += cellBytes(separator.length, varintBytes(page) + varintBytes(count));
  }
  const result = withGap(node, from, to, length);
  let at = from;
  for (const { separator, page, count } of children) {
    at = storeKey(result, at, separator, varintBytes(page) + varintBytes(count));
    at = storeVarint(result, storeVarint(result, at, page), count);
  }
  return result;
}

/** Returns a node with the cells from `from` to `to` of another node. */
export function partOf(node: Buffer, from: number, to: number): Buffer {
  const part = Buffer.allocUnsafe(FIRST_CELL + to - from);
  part[0] = node[0]!;
  node.copy(part, FIRST_CELL, from, to);
  return part;
}

/** Joins two neighbours. `separator` is the parent's separator of the right node. */
export function joinNodes(left: Buffer, separator: Buffer, right: Buffer): Buffer {
  if (isLeaf(left)) return Buffer.concat([left, right.subarray(FIRST_CELL)]);
  const first = new Cell(right);
  first.nextChild();
  const child = { separator, page: first.page, count: first.count };
  const separated = withChildren(right, first.from, first.to, [child]);
  return Buffer.concat([left, separated.subarray(FIRST_CELL)]);
}

/** Copies bytes to an offset of `target`, and returns their end. */
export function storeBytes(target: Buffer, at: number, bytes: Buffer): number {
  const { length } = bytes;
  if (length > LOOP_BYTES_MAX) target.set(bytes, at);
  else for (let offset = 0; offset < length; offset++) target[at + offset] = bytes[offset]!;
  return at + length;
}

export function varintBytes(value: number): number {
  let bytes = 1;
  for (let limit = 0x80; value >= limit; limit *= 0x80) bytes += 1;
  return bytes;
}

function cellBytes(keyLength: number, valueLength: number): number {
  return varintBytes(keyLength) + varintBytes(valueLength) + keyLength + valueLength;
}

function storeKey(target: Buffer, at: number, key: Buffer, valueLength: number): number {
  const keyFrom = storeVarint(target, storeVarint(target, at, key.length), valueLength);
  return storeBytes(target, keyFrom, key);
}

function withGap(node: Buffer, from: number, to: number, length: number): Buffer {
  const result = Buffer.allocUnsafe(node.length - (to - from) + length);
  if (length === to - from) {
    result.set(node);
  } else {
    node.copy(result, 0, 0, from);
    node.copy(result, from + length, to);
  }
  return result;
}
